"""The package as a released commit has it, for tests that run its processes beside today's."""

import io
import os
import shutil
import subprocess
import zipfile

import pytest

from tests.support import ROOT

#: The processes of these releases can share a file with the current code.
SHARING_RELEASES = ("3f31529", "19c7b6c", "2436b7b")


def export_release(commit, folder):
    """Writes that commit's package into `folder`, and returns the folder. Skips the test if the
    history of the repository is unavailable, as in an sdist. Under `.ci/run` the test fails
    instead, or a shallow clone would pass without any check of compatibility."""
    command = ["git", "archive", "--format=zip", commit, "bunqueue_py"]
    done = shutil.which("git") and subprocess.run(command, cwd=ROOT, capture_output=True)
    if not done or done.returncode:
        reason = f"needs a clone of the repository that has commit {commit}"
        if os.environ.get("BUNQUEUE_TEST_RELEASES") == "required":
            pytest.fail(f"This test {reason}. In a shallow clone, run `git fetch --unshallow`.")
        pytest.skip(reason)
    zipfile.ZipFile(io.BytesIO(done.stdout)).extractall(folder)
    return folder


def read_page(manual, name):
    """Returns a page from a folder of the fixture `manual`. Skips the test if a release lacks the
    page, because a release stores only the pages whose code has changed."""
    if manual != ROOT / "docs" and not (manual / name).exists():
        pytest.skip(f"this release has no new code in {name}")
    return (manual / name).read_text(encoding="utf-8")

"""The example of a document pipeline runs as described."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support import ROOT


@pytest.mark.slow
def test_the_document_pipeline_shows_what_each_policy_does(tmp_path: Path) -> None:
    path = tmp_path / "book.txt"
    path.write_text("three words here\n" * 100, encoding="utf-8")  # five pages
    done = subprocess.run(
        [sys.executable, str(ROOT / "examples" / "documents.py"), str(path)],
        env={**os.environ, "PYTHONPATH": str(ROOT)},
        capture_output=True,
        text=True,
        timeout=100,
        check=True,
    )
    said = {line[:18].strip(): line[19:] for line in done.stdout.splitlines()[:5]}
    assert said["fail_parent"].startswith("FAILED: child ")
    assert said["fail_parent"].endswith("ValueError: the page is torn")
    # The parent runs at once, so its word count depends on how many pages have finished.
    assert said["continue_parent"].endswith("1 pages lost")
    assert said["ignore_dependency"] == "book.txt: 240 words, 1 pages lost"
    assert said["remove_dependency"] == "book.txt: 240 words, 0 pages lost"
    assert said["wait"] == "book.txt: 300 words, 0 pages lost"
    assert "`-- merge (documents) failed" in done.stdout
    assert "failed permanently, attempt 1 of 1: ValueError: the page is torn" in done.stderr

"""The quickstart works when a reader edits `shop.py` step by step and types its commands."""

import os
import re
import signal
import subprocess
import sys
from contextlib import contextmanager
from pathlib import Path
from urllib.request import HTTPCookieProcessor, ProxyHandler, build_opener

import pytest

from tests.support import ROOT
from tests.support.manual import TIMEOUT, blocks_of, files_of_the_tutorial

pytestmark = [
    pytest.mark.slow,
    pytest.mark.posix,  # the commands are written for a POSIX shell
]


def shell(command):
    done = subprocess.run(command, shell=True, capture_output=True, text=True, timeout=TIMEOUT)
    assert done.returncode == 0, done.stdout + done.stderr
    return done


@contextmanager
def service(command):
    options = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT, "text": True}
    with subprocess.Popen(command.split(), **options) as process:
        try:
            yield process
        finally:
            process.send_signal(signal.SIGTERM)


def test_the_tutorial_works_step_by_step(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PATH", str(Path(sys.executable).parent), prepend=os.pathsep)
    blocks = blocks_of((ROOT / "docs" / "quickstart.md").read_text(encoding="utf-8"))
    files = files_of_the_tutorial()
    transcripts = "\n".join(block.code for block in blocks if block.language == "console")
    steps = [step.strip().partition("\n")[::2] for step in transcripts.split("$ ")[2:]]
    (first, receipt), (run, _), (add, second_receipt), (status, _), (by_task, _), (web, _) = steps
    shop = Path("shop.py")

    shop.write_text(next(block.code for block in blocks if block.language == "python"))
    assert shell(first).stdout.strip() == receipt

    shop.write_text(files.pop("shop.py"))
    done = shell(first)
    assert done.stdout.strip() == receipt
    assert "the mail server is busy" in done.stderr

    with service(run):
        assert shell(add).stdout.strip() == second_receipt
        assert "2 completed" in shell(status).stdout
        assert "send_receipt" in shell(by_task).stdout
        with service(f"{web} --port 0") as dashboard:
            found = (re.search(r"http://127\.0\.0\.1:\S+", line) for line in dashboard.stdout)
            link = next(filter(None, found))[0]
            browser = build_opener(ProxyHandler({}), HTTPCookieProcessor())
            with browser.open(link, timeout=TIMEOUT) as page:
                assert "2 completed" in page.read().decode()

    for name, code in files.items():
        Path(name).write_text(code)
    assert "2 passed" in shell("pytest -q -p no:cacheprovider").stdout

"""The examples run as a reader would run them."""

import os
import re
import signal
import subprocess
import sys
from hashlib import sha256
from pathlib import Path

import pytest

from tests.support import ROOT

EXAMPLES = ROOT / "examples"


def run(name: str, folder: Path, *arguments: str) -> str:
    made = subprocess.run(
        [sys.executable, EXAMPLES / name, *arguments],
        cwd=folder,
        env={**os.environ, "PYTHONPATH": str(ROOT)},
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        timeout=60,
    )
    assert made.returncode == 0, made.stdout + made.stderr
    assert made.stderr == ""
    return made.stdout


def test_the_readme_of_the_examples_lists_each_one_once() -> None:
    readme = (EXAMPLES / "README.md").read_text(encoding="utf-8")
    rows = re.findall(r"^\| \[(\S+)\]\(\1\) \| (.+?) \|", readme, re.M)
    assert sorted(name for name, _ in rows) == sorted(path.name for path in EXAMPLES.glob("*.py"))
    for name, written_with in rows:
        source = (EXAMPLES / name).read_text(encoding="utf-8")
        assert ("Tasks(" in source) == (written_with == "`Tasks`"), name


@pytest.mark.slow
def test_the_cpu_bound_worker_counts_all_primes(tmp_path: Path) -> None:
    assert run("cpu_bound.py", tmp_path).startswith("14683 primes below 160,000")


@pytest.mark.slow
def test_the_map_with_a_progress_bar_reads_every_result(tmp_path: Path) -> None:
    pytest.importorskip("tqdm")
    lucky = sum(sha256(b"%d" % number).digest()[0] == 0 for number in range(30_000))
    assert run("progress_bar.py", tmp_path) == f"{lucky} of 30,000 numbers are lucky\n"


@pytest.mark.slow
def test_the_crawler_fetches_every_page_once(tmp_path: Path) -> None:
    assert run("crawler.py", tmp_path) == "40 pages fetched, 0 failed\n"


@pytest.mark.slow
@pytest.mark.posix
def test_the_pipeline_repeats_no_call_after_ctrl_c(tmp_path: Path) -> None:
    with subprocess.Popen(
        [sys.executable, EXAMPLES / "pipeline.py"],
        cwd=tmp_path,
        env={**os.environ, "PYTHONPATH": str(ROOT)},
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        # a shell starts background commands with SIGINT ignored, which the example would inherit
        preexec_fn=lambda: signal.signal(signal.SIGINT, signal.SIG_DFL),
    ) as process:
        assert process.stdout is not None
        first = process.stdout.readline() + process.stdout.readline()
        process.send_signal(signal.SIGINT)
        first += process.stdout.read()
    assert process.returncode == 0, first
    assert first.endswith("Stopped. Start it again to continue.\n")

    second = run("pipeline.py", tmp_path, "0")
    calls = [line for line in (first + second).splitlines() if line.startswith("API call")]
    assert len(calls) == len(set(calls)) == 17
    results = run("pipeline.py", tmp_path, "0")
    assert results.splitlines() == [
        "contract.pdf: a summary of 4 pages",
        "invoice.pdf: a summary of 2 pages",
        "report.pdf: a summary of 5 pages",
    ]
    assert second.endswith(results)

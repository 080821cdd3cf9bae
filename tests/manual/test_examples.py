"""The examples run as a reader would run them."""

import asyncio
import importlib.util
import json
import os
import re
import signal
import subprocess
import sys
from hashlib import sha256
from pathlib import Path
from typing import Any

import pytest

from bunqueue_py import QueueManager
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


def test_the_web_app_adds_a_job_and_waits_for_it() -> None:
    pytest.importorskip("starlette")
    spec = importlib.util.spec_from_file_location("web_app", EXAMPLES / "web_app.py")
    assert spec is not None
    assert spec.loader is not None
    module = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)

    async def main() -> Any:
        async with module.lifespan(module.app):
            status, made = await call(module.app, "POST", "/images", {"image": "cat.png"})
            assert (await call(module.app, "GET", "/images/unknown"))[0] == 404
            return status, await call(module.app, "GET", f"/images/{made['id']}")

    with QueueManager() as manager, module.tasks.on(manager):
        answers = asyncio.run(asyncio.wait_for(main(), 30))
    assert answers == (202, (200, {"image": "cat.png", "width": 80}))


async def call(app: Any, method: str, path: str, body: Any = None) -> tuple[int, Any]:
    """One request by the protocol of ASGI, without a server."""
    sent: list[dict[str, Any]] = []

    async def receive() -> dict[str, Any]:
        return {"type": "http.request", "body": json.dumps(body).encode(), "more_body": False}

    async def send(message: dict[str, Any]) -> None:
        sent.append(message)

    scope = {
        "type": "http",
        "asgi": {"version": "3.0"},
        "http_version": "1.1",
        "method": method,
        "path": path,
        "raw_path": path.encode(),
        "root_path": "",
        "scheme": "http",
        "query_string": b"",
        "headers": [(b"content-type", b"application/json")],
        "client": ("127.0.0.1", 1),
        "server": ("127.0.0.1", 80),
    }
    await app(scope, receive, send)
    text = b"".join(m.get("body", b"") for m in sent if m["type"] == "http.response.body")
    return sent[0]["status"], json.loads(text)

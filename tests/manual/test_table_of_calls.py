"""Every call and option in the table of docs/coming_from/bunqueue.md runs as it is written."""

import inspect
import re

import pytest

import bunqueue_py
from bunqueue_py import FlowNode, QueueManager, Worker
from bunqueue_py.testing import Harness
from tests.support import ROOT


def code_in_the_table() -> list[str]:
    """Returns all code of our column."""
    page = (ROOT / "docs" / "coming_from" / "bunqueue.md").read_text(encoding="utf-8")
    section = page.partition("## Calls and options\n")[2].partition("\n## ")[0]
    cells = re.findall(r"^\|.+\|(.+)\|$", section, re.M)
    found = [code for cell in cells for code in re.findall(r"`(.+?)`", cell)]
    assert found
    return sorted(set(found))


@pytest.mark.parametrize("code", code_in_the_table())
def test_the_code_in_the_table_runs(code: str) -> None:
    if re.match(r"\w+=", code):
        code = f"manager.push(queue, {code}); queue.add(name, {code})"
    with Harness() as h:
        queue = h.queue("mail")
        queue.add("welcome")
        job = h.manager.pull(queue)
        if re.search(r"(result|wait_for)\(", code):
            h.manager.ack(job)
        elif ".dlq" in code:
            h.manager.fail(job, "refused", unrecoverable=True)
        names = {
            **{name: getattr(bunqueue_py, name) for name in bunqueue_py.__all__},
            **{name: name for name in ("name", "data", "key", "result", "error", "text")},
            "QueueManager": inspect.signature(QueueManager).bind,  # opens no storage
            "manager": h.manager,
            "queue": queue,
            "worker": Worker(queue, str),
            "job": job,
            "job_id": job.id,
            "child": FlowNode(queue, "child"),
            "handler": str,
            "fn": str,
            "url": "https://example.invalid/hook",  # No job completes, so nothing is sent.
        }
        exec(code, names)

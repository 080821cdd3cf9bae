"""The calls in the tables of the core's pages run as they are written."""

import re

import pytest

import bunqueue_py
from tests.support import ROOT

PUBLIC = {name: getattr(bunqueue_py, name) for name in bunqueue_py.__all__}


def calls_in(heading, start):
    """Returns the code that begins with `start` in the tables of a section of queues.md."""
    page = (ROOT / "docs/core/queues.md").read_text(encoding="utf-8")
    section = page.partition(f"## {heading}\n")[2].partition("\n## ")[0]
    rows = "\n".join(line for line in section.splitlines() if line.startswith("|"))
    found = [code for code in re.findall(r"`(.+?)`", rows) if code.startswith(start)]
    assert found
    return found


@pytest.mark.parametrize("code", calls_in("Finding and changing jobs", ("mail.", "job.", "len(")))
def test_each_call_that_finds_or_changes_jobs_runs(h, code):
    mail = h.queue("mail")
    job = mail.add("welcome")
    if "retry" in code or "wait_until_empty" in code:
        h.manager.ack(h.manager.pull(mail))
    exec(code, {"mail": mail, "job": job, "data": "new"})


@pytest.mark.parametrize(
    ("code", "added"),
    [*zip(calls_in("Deduplication", "Deduplication("), (1, 3), strict=True)],
)
def test_each_kind_of_key_drops_the_jobs_that_its_row_says(h, code, added):
    """Two adds follow each other, and the third comes after the job has completed."""
    mail, key = h.queue("mail"), eval(code, {**PUBLIC, "key": "k"})
    jobs = [mail.add("welcome", deduplication=key) for _ in range(2)]
    h.manager.ack(h.manager.pull(mail))
    jobs.append(mail.add("welcome", deduplication=key))
    assert sum(not job.duplicate for job in jobs) == added

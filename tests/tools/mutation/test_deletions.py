"""`deletions.py` finds lines whose deletion no test notices."""

from __future__ import annotations

import subprocess
import sys

import pytest

from tests.tools.mutation.deletions import KEPT, PACKAGE, deletions, of_the_road

SOURCE = """
class Job:
    def start(self, queue, now):
        if self.state:
            self.started = self.seen = now
        first, queue.last = queue.last, self
        job_id = self.number = queue.next()
        queue.active[job_id] = self
        queue.total += 1
        del queue.waiting[job_id]
        queue.tell(job_id)
        return queue.total

    def check(self):
        self.asked = True
"""


def test_each_statement_with_an_effect_is_deleted_separately() -> None:
    found = list(deletions(SOURCE, "job.py"))
    assert [deletion.text for deletion in found] == [
        "(first, queue.last) = (queue.last, self)",
        "self.number = queue.next()",
        "queue.active[job_id] = self",
        "queue.total += 1",
        "del queue.waiting[job_id]",
        "queue.tell(job_id)",
        "self.started = now",
        "self.seen = now",
    ]
    assert {deletion.name for deletion in found} == {"Job.start"}
    assert len({deletion.code for deletion in found}) == len(found)


@pytest.mark.slow
def test_every_accepted_deletion_still_exists_in_the_source() -> None:
    assert KEPT.keys() <= set(map(str, of_the_road()))


@pytest.mark.slow
@pytest.mark.posix
@pytest.mark.parametrize(
    ("tests", "missed"),
    [
        pytest.param("contract/operating/test_health_checks", True, marks=pytest.mark.long),
        ("core/api/test_errors", False),
    ],
)
def test_a_deleted_line_that_no_test_detects_is_reported(tests: str, missed: bool) -> None:
    """All lines take much longer: `python -m tests.tools.mutation.deletions`."""
    module = [sys.executable, "-m", "tests.tools.mutation.deletions"]
    done = subprocess.run(
        [*module, "queue.started_ms", "--tests", f"tests/{tests}.py"],
        cwd=PACKAGE.parent,
        stderr=subprocess.PIPE,
        text=True,
        check=False,
    )
    assert (
        "core/memory/ops/start.py start_run: queue.started_ms = now" not in done.stderr
    ) is missed
    assert (done.returncode == 0) is missed, done.stderr

"""The harness packs the events and jobs of a long test, and returns them unchanged."""

from __future__ import annotations

from datetime import timedelta
from typing import Any

import pytest

from bunqueue_py import Job, JobSpec, KeepJobs
from bunqueue_py.testing import Harness, history

pytestmark = pytest.mark.not_on(
    "file shared", reason="it chooses memory or a file for the harness itself"
)

PARTS = (
    "id name data state created_at run_at started_at tags token priority attempt max_attempts "
    "custom_id"
).split()


def story(h: Harness) -> dict[str, Any]:
    """Completes, fails and deletes jobs, and returns what the harness reports about them."""
    queue = h.queue("q")

    def run(job: Job) -> Any:
        job.update_progress(50, "half")
        if job.data["n"] % 5 == 0:
            raise LookupError(f"no {job.data['n']}")
        return {"n": job.data["n"]}

    h.worker(queue, run)
    queue.schedulers.upsert("s", every=60, job=JobSpec("s", {"n": 1}, remove_on_complete=True))
    jobs = [
        queue.add(
            f"job{n % 3}",
            {"n": n},
            delay=n,
            priority=n % 4,
            attempts=1 + n % 2,
            custom_id=f"c{n}",
            tags=("a", "b")[: n % 3],
            remove_on_complete=(True, False, KeepJobs(count=2))[n % 3],
            remove_on_fail=n % 10 == 0,
        )
        for n in range(40)
    ]
    h.advance(minutes=30, raise_errors=False)
    report = h.drain(raise_errors=False)
    return {
        "events": h.events,
        "timelines": [h.timeline(job) for job in jobs],
        "added": [[getattr(job, part) for part in PARTS] for job in h.added(queue)],
        "some": [job.id for job in h.added(queue, "job1", {"n": 7})],
        "waits": [job.id for job in report.waits],
        "text": str(h),
    }


def test_packed_events_read_the_same_as_unpacked_ones(monkeypatch: pytest.MonkeyPatch) -> None:
    with Harness() as h:
        plain = story(h)
        assert not h._simulation.history._packed
    monkeypatch.setattr(history, "CHUNK", 4)
    monkeypatch.setattr(history, "PREFIX", 13)
    monkeypatch.setattr(history, "MAX_UNPACKED", 2)
    with Harness() as h:
        packed = story(h)
        assert len(h._simulation.history._packed) > 50
        assert len(h._simulation.jobs._packed) > 10
        assert len(h._simulation.history.recent) < 4
    assert packed == plain


def test_events_that_cannot_be_packed_are_kept_unchanged(monkeypatch: pytest.MonkeyPatch) -> None:
    class Text(str):
        """A subclass of `str`, which cannot be packed."""

    monkeypatch.setattr(history, "CHUNK", 2)
    monkeypatch.setattr(history, "PREFIX", 13)
    monkeypatch.setattr(history, "MAX_UNPACKED", 1)
    with Harness() as h:
        queue = h.queue("q")
        h.worker(queue, lambda job: None)
        for n in range(9):
            queue.add("x", n, custom_id=Text(f"c{n}"), remove_on_complete=True)
            h.run_until_idle()
        assert [job.custom_id for job in h.added(queue)] == [f"c{n}" for n in range(9)]
        h._simulation.history.recent.append(("progress", "q", "j", 0, 99, {"message": Text("m")}))
        h._simulation.history.recent.append(("progress", "q", "j", 0, 100, {"message": "n"}))
        h._simulation.history.pack()
        assert [event.message for event in h.timeline("j")] == ["m", "n"]


def test_a_final_failure_is_raised_at_any_place_in_the_history(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(history, "CHUNK", 2)
    with Harness() as h:
        queue = h.queue("q")
        h.worker(queue, {"good": lambda job: None, "bad": lambda job: 1 / 0})
        for n in range(20):
            queue.add("bad" if n == 9 else "good", delay=timedelta(seconds=n + 1), attempts=1)
        with pytest.raises(ZeroDivisionError):
            h.drain()
        assert h.drain().failed == []

"""The same random actions give the same events each time, in memory and on a file."""

from __future__ import annotations

import tempfile
from contextlib import suppress
from pathlib import Path
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from bunqueue_py import Backoff, BunqueueError, Deduplication, UnrecoverableError
from bunqueue_py.testing import Harness, hang
from tests.support.checks import check

NAMES = ("fine", "fails", "flaky", "stuck", "adds", "waits", "slow", "bare")
QUEUES = ("a", "b")

add = st.fixed_dictionaries(
    {"verb": st.just("add"), "queue": st.sampled_from(QUEUES), "name": st.sampled_from(NAMES)},
    optional={
        "delay": st.integers(0, 50),
        "priority": st.integers(0, 2),
        "attempts": st.integers(1, 3),
        "timeout": st.integers(1, 40),
        "ttl": st.integers(1, 60),
        "group": st.sampled_from(["g", "h"]),
        "lifo": st.booleans(),
        "remove_on_complete": st.booleans(),
        "durable": st.booleans(),
        "deduplication": st.builds(Deduplication, st.sampled_from(["k", "l"]), st.just(20)),
    },
).filter(lambda call: call.get("delay", 0) < call.get("ttl", 99))
plain = st.sampled_from(
    [
        *({"verb": verb} for verb in ("idle", "drain", "wall", "crash", "lose", "fail_next")),
        *({"verb": verb} for verb in ("pull", "pause", "resume", "expire", "limit", "worker")),
    ]
)
move = st.builds(lambda n: {"verb": "advance", "seconds": n}, st.integers(0, 120))
stories = st.lists(st.one_of(add, add, move, move, plain), max_size=30)


def play(story: list[dict[str, Any]], storage: Path | None, *, crashes: bool) -> list[Any]:
    """Runs the actions, checks the engine after each one, and returns the observations."""
    with Harness(storage, seed=1, raise_errors=False) as h:
        seen: list[Any] = []

        def handler(job: Any) -> Any:
            seen.append((job.id, job.attempt, job.now))
            if job.name == "fails" or (job.name == "flaky" and job.attempt < 2):
                raise OSError("no")
            if job.name == "stuck" and job.attempt < 3:
                return hang()
            if job.name == "adds":
                h.queue(QUEUES[job.queue == "a"]).add("fine", delay=job.attempt)
            if job.name == "waits":
                return h.queue("b").add("fine").result(timeout=1)
            if job.name == "slow":
                h.advance(seconds=35)
            if job.name == "bare":
                raise UnrecoverableError("never")
            return job.name

        workers = [h.worker(queue, handler, concurrency=2) for queue in QUEUES]
        for step in story:
            options = {k: v for k, v in step.items() if k not in ("verb", "queue", "name")}
            queue = h.queue(step.get("queue", "a"))
            match step["verb"]:
                case "add":
                    queue.add(step["name"], backoff=Backoff.exponential(1), **options)
                case "advance":
                    h.advance(seconds=step["seconds"])
                case "idle":
                    seen.append(h.run_until_idle().runs)
                case "drain":
                    report = h.drain(raise_errors=False)
                    seen.append([job.id for job in report.waits])
                case "wall":
                    h.set_wall_clock(h.now.replace(year=2029))
                case "crash" if crashes:
                    seen.append(h.crash_and_restart())
                case "lose":
                    if workers[0] in h._simulation.workers:
                        h.lose_worker(workers[0])
                case "worker":
                    workers.append(h.worker("a", handler))
                case "fail_next":
                    h.fail_next("a", "as planned")
                case "pull":
                    h.manager.pull("a", lock_duration=20)
                case "pause":
                    queue.pause()
                case "resume":
                    queue.resume()
                case "limit":
                    queue.limits.set_rate_limit(2, per=30)
                case "expire":
                    for job in queue.get_jobs("active", limit=1):
                        h.expire_lock(job)
            check(h.manager)
            str(h)
            for job in queue.get_jobs(limit=3):
                # The job may be in any state, so ignore a failed assertion. Record the job's result
                # or the type of its error, which must be the same in every run.
                with suppress(AssertionError):
                    h.assert_completed(job)
                try:
                    seen.append(job.result())
                except BunqueueError as error:
                    seen.append(type(error))
        seen += h.events
        seen.append(h.now)
        seen.append(h.manager.counts())
        return seen


@pytest.mark.slow
@settings(max_examples=25)
@given(stories)
def test_the_same_actions_give_the_same_events_in_memory(story: list[dict[str, Any]]) -> None:
    assert play(story, None, crashes=True) == play(story, None, crashes=True)


@pytest.mark.slow
@settings(max_examples=15)
@given(stories)
def test_the_same_actions_give_the_same_events_on_a_file(story: list[dict[str, Any]]) -> None:
    with tempfile.TemporaryDirectory() as folder:
        first = play(story, Path(folder, "a.db"), crashes=True)
        assert first == play(story, Path(folder, "b.db"), crashes=True)


@pytest.mark.slow
@settings(max_examples=15)
@given(stories)
def test_the_same_actions_give_the_same_events_in_memory_and_on_a_file(
    story: list[dict[str, Any]],
) -> None:
    with tempfile.TemporaryDirectory() as folder:
        on_file = play(story, Path(folder, "a.db"), crashes=False)
        assert on_file == play(story, None, crashes=False)

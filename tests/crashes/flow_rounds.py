"""One round of the crash test for flows: checks the file after the kill, and runs it to the end."""

from __future__ import annotations

import random
from collections import Counter
from pathlib import Path

from bunqueue_py import QueueManager
from bunqueue_py.core.memory.ops.dependencies import dependency_status
from bunqueue_py.core.memory.registries.dependencies import DEAD, DONE, GONE, LIVE
from bunqueue_py.core.model.job_record import BLOCKED, COMPLETED, FAILED, JobRecord, links_of
from bunqueue_py.core.model.links import (
    FAIL,
    FAILED_CHILD,
    IGNORED,
    MET,
    UNMET,
    WAIT,
    policy_of,
    status_of,
)
from tests.crashes.books import Journal
from tests.crashes.flow_child import BIG
from tests.crashes.rounds import kill_one, left_behind, plan_of, stored_jobs
from tests.support.checks import check
from tests.support.storage_check import check_storage


class Found(Counter[str]):
    """The sums over all rounds."""

    def report(self) -> str:
        return ", ".join(f"{what}: {n}" for what, n in sorted(self.items()))


def play_flows(path: Path, seed: int, found: Found) -> None:
    """Starts and kills one or two child processes in turn, and then finishes all jobs."""
    for generation in range(random.Random(seed).choice((1, 1, 2))):
        plan = {**plan_of(seed + 1000 * generation), "module": "tests.crashes.flow_child"}
        journal = kill_one(path, generation, plan)
        if not path.exists():
            return
        found["kills"] += 1
        whole_or_not_at_all(path, generation, journal, found)
    manager = QueueManager(path)
    try:
        check(manager)
        no_effect_is_half_applied(manager, found)
        check_storage(manager, str(path))
        finish_all(manager)
        no_effect_is_half_applied(manager, found)
        check_storage(manager, str(path))
    finally:
        manager.close()


def play_big_flow(path: Path, seed: int, found: Found) -> None:
    """A child is killed while it adds a flow of 10,000 jobs: all of it is there, or nothing."""
    plan = {**plan_of(seed), "module": "tests.crashes.flow_child", "big": True, "span": 2.0}
    kill_one(path, 0, plan)
    text = path.with_name("journal0").read_text()
    found["kills"] += 1
    found["killed while it was being added"] += '"added"' not in text
    if not path.exists():
        return
    manager = QueueManager(path)
    try:
        there = manager.counts().total
        assert there in (0, BIG), f"{there} of {BIG} jobs are there"
        assert there or '"flushed"' not in text, "a flow was on disk and is lost"
        found["whole" if there else "nothing"] += 1
        edges = [links_of(record) for record in manager.backend.state.index.values()]
        assert sum(len(links.edges) for links in edges if links is not None) in (0, BIG - 1)
        check(manager)
        no_effect_is_half_applied(manager, Found())
        check_storage(manager, str(path))
    finally:
        manager.close()


def whole_or_not_at_all(path: Path, generation: int, journal: Journal, found: Found) -> None:
    """A flow must be complete or absent. If its add has returned, the flow must be complete."""
    there: Counter[tuple[int, int]] = Counter()
    sizes: dict[tuple[int, int], int] = {}
    roots: set[tuple[int, int]] = set()
    with left_behind(path) as connection:
        if connection is None:
            return
        for job in stored_jobs(connection):
            of, t = (int(part[1:]) for part in job.queue.split("-")[:2])
            if of == generation:
                key = (t, job.data["flow"])
                there[key] += 1
                sizes[key] = job.data["of"]
                if job.data["root"]:
                    roots.add(key)
    for t, op in journal.under_way.items():
        if op["flow"] is not None and there[t, op["flow"]]:
            assert there[t, op["flow"]] == sizes[t, op["flow"]], "a flow is incomplete"
            found["adds that were killed and are whole"] += 1
        elif op["flow"] is not None:
            found["adds that were killed and left nothing"] += 1
    for t, done in journal.done.items():
        for op in done:
            if op["flow"] is not None:
                assert (t, op["flow"]) in roots, "a flow was added and is lost"
                found["committed flows"] += 1


def no_effect_is_half_applied(manager: QueueManager, found: Found) -> None:
    """No job waits for a finished one, and none continued or failed without a reason."""
    state = manager.backend.state
    assert not state.dependencies.pending
    for record in state.index.values():
        links = links_of(record)
        if links is None or not links.edges:
            continue
        found["jobs with children"] += 1
        seen = {other: dependency_status(state, other) for other in links.edges}
        kinds = {other: found_.kind for other, found_ in seen.items()}
        for other, code in links.edges.items():
            assert not (
                record.state == BLOCKED and status_of(code) == UNMET and seen[other].deleted
            )
            _edge_makes_sense(record, code, kinds[other], f"{record.id} of {other}")
            if record.state < COMPLETED and status_of(code) == MET and kinds[other] == DONE:
                found["results read"] += 1
        if record.state == BLOCKED:
            assert links.unmet, "a blocked job has no unmet dependency"
        failure = None if record.extras is None else record.extras.failure
        if record.state == FAILED and failure and failure.reason == "dependency_failed":
            assert any(kind in (DEAD, GONE, LIVE, DONE) for kind in kinds.values())
        if record.state in (BLOCKED, FAILED):
            values = manager.children_values(record.id)
            assert all(value == f"result of {other}" for other, value in values.items())


def _edge_makes_sense(record: JobRecord, code: int, kind: int, what: str) -> None:
    status, policy = status_of(code), policy_of(code)
    if status == UNMET and record.state == BLOCKED:
        assert kind == LIVE or (kind == DEAD and policy == WAIT), f"{what}: waits for what ended"
    elif status == UNMET:
        assert record.state == FAILED, f"{what}: went on without it"
    elif status in (IGNORED, FAILED_CHILD):
        assert policy not in (FAIL, WAIT), f"{what}: went on against its policy"


def finish_all(manager: QueueManager) -> None:
    """Runs all jobs that can run; then only dependents of failed jobs are blocked."""
    while True:
        ran = 0
        for queue in manager.queues():
            for job in manager.pull_batch(queue, 1_000):
                manager.ack(job, f"result of {job.id}")
                ran += 1
        if not ran:
            break
    state = manager.backend.state
    for record in state.index.values():
        links = links_of(record)
        if record.state != BLOCKED or links is None:
            continue
        for other in links.waited_for():
            seen = state.index[other]
            assert seen.state in (BLOCKED, FAILED), "a blocked job would wait forever"

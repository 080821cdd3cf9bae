"""`iter_jobs` while jobs change, `counts_per_priority`, and the cost of reads in long queues."""

import gc
import sys
import tracemalloc
from collections import Counter
from collections.abc import Callable
from datetime import datetime, timedelta, timezone
from functools import partial
from itertools import islice
from types import FrameType
from typing import Any

import pytest

import bunqueue_py
from bunqueue_py import (
    Backoff,
    Job,
    JobSpec,
    ManagerClosedError,
    ManagerConfig,
    Queue,
    QueueManager,
    ValidationError,
)
from bunqueue_py.testing import VirtualClock
from tests.support.checks import peak_bytes
from tests.support.internals import memory_engine

START = datetime(2030, 1, 1, tzinfo=timezone.utc)
PAGE = 500
"""How many jobs a walk reads at a time."""
SMALL_PAGE = 50


@pytest.fixture
def small_pages(engine: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """Lets a test cross as many page boundaries with a tenth of the jobs."""
    monkeypatch.setattr("bunqueue_py.core.memory.ops.iteration.PAGE", SMALL_PAGE)
    monkeypatch.setattr("bunqueue_py.share.peer_handlers.PAGE", SMALL_PAGE // 5)
    monkeypatch.setattr("bunqueue_py.share.waits.PAGE", SMALL_PAGE // 5)
    if engine == "postgres":
        monkeypatch.setattr("bunqueue_py.postgres.selection.PAGE", SMALL_PAGE)


@pytest.fixture
def clock() -> VirtualClock:
    return VirtualClock(START)


@pytest.fixture
def config():
    return ManagerConfig(shards=1)


@pytest.fixture
def queue(manager: QueueManager) -> Queue:
    return Queue("mail", manager)


FILLS: dict[str, Callable[[Queue, Any, int], list[JobSpec]]] = {
    "waiting": lambda queue, manager, n: [JobSpec("job", i) for i in range(n)],
    "low": lambda queue, manager, n: [JobSpec("job", i, priority=-1 - i % 5) for i in range(n)],
    "prioritized": lambda queue, manager, n: [
        JobSpec("j", i, priority=1 + i % 5) for i in range(n)
    ],
    "lifo": lambda queue, manager, n: [JobSpec("job", i, lifo=True) for i in range(n)],
    "delayed": lambda queue, manager, n: [
        JobSpec("job", i, delay=100 + i % 7, priority=i % 3) for i in range(n)
    ],
    "on the wall clock": lambda queue, manager, n: [
        JobSpec("job", i, run_at=START + timedelta(days=1 + i % 3)) for i in range(n)
    ],
}


def fill(queue: Queue, n: int, kinds: Any = FILLS) -> list[Job]:
    manager: Any = queue.manager
    return [job for kind in kinds for job in queue.add_bulk(FILLS[kind](queue, manager, n))]


def finish(queue: Queue, n: int) -> list[Job]:
    """Adds `n` completed, `n` failed and `n` active jobs."""
    manager: Any = queue.manager
    if not n:
        return []
    queue.add_bulk([JobSpec("job", i, priority=1_000_000, attempts=1) for i in range(3 * n)])
    held = manager.pull_batch(queue, 3 * n)
    for job in held[:n]:
        manager.ack(job)
    for job in held[n : 2 * n]:
        manager.fail(job, "no")
    return held  # type: ignore[no-any-return]


def ids(jobs: Any) -> list[str]:
    return sorted(job.id for job in jobs)


@pytest.mark.slow
@pytest.mark.parametrize(
    "n", [0, 1, SMALL_PAGE - 1, SMALL_PAGE, SMALL_PAGE + 1, 3 * SMALL_PAGE + 10]
)
@pytest.mark.usefixtures("small_pages")
def test_iter_jobs_yields_every_job_once(queue: Queue, n: int) -> None:
    jobs = [*finish(queue, n), *fill(queue, n)]
    assert ids(queue.iter_jobs()) == ids(jobs)


@pytest.mark.parametrize(
    "states",
    ["waiting", "prioritized", "delayed", "active", "completed", "failed", ("failed", "waiting")],
)
@pytest.mark.slow
@pytest.mark.usefixtures("small_pages")
def test_iter_jobs_yields_only_the_given_states(
    clock: VirtualClock, queue: Queue, states: Any
) -> None:
    finish(queue, SMALL_PAGE + 3)
    fill(queue, SMALL_PAGE + 3)
    clock.advance(seconds=103)  # Some of the delayed jobs are now due.
    assert ids(queue.iter_jobs(states)) == ids(queue.get_jobs(states, limit=100_000))


def test_iter_jobs_includes_only_jobs_added_before_its_start(queue: Queue) -> None:
    fill(queue, 3)
    walk = queue.iter_jobs()
    late = queue.add("before the first")
    first = next(walk)
    too_late = queue.add("after the first", priority=5)
    rest = list(walk)
    assert late in rest
    assert too_late not in [first, *rest]


@pytest.mark.engine_independent
@pytest.mark.parametrize("states", ["paused", "nothing", 5, ["waiting", None]])
def test_an_invalid_state_is_refused_at_the_call(queue: Queue, states: Any) -> None:
    with pytest.raises((ValidationError, TypeError)):
        queue.iter_jobs(states)


@pytest.mark.usefixtures("small_pages")
def test_iter_jobs_ends_with_the_manager(manager: QueueManager, queue: Queue) -> None:
    fill(queue, SMALL_PAGE)
    walk = queue.iter_jobs()
    next(walk)
    manager.close()
    with pytest.raises(ManagerClosedError):
        list(walk)
    with pytest.raises(ManagerClosedError):
        queue.iter_jobs()


def retry_and_finish(manager: QueueManager, queue: Queue, job: Job) -> None:
    queue.retry(job)
    queue.change_priority(job, 1_000_000)
    held = manager.pull("mail")
    assert held == job
    if job.state == "completed":
        manager.ack(held)
    else:
        manager.fail(held, "no", unrecoverable=True)


def release_and_pull(manager: QueueManager, queue: Queue, job: Job) -> None:
    delivery = memory_engine(manager).state.index[job.id].delivery
    assert delivery is not None
    manager.release(job.id, token=delivery.token)
    if job._state == "active" and len(queue) % 2:
        queue.change_priority(job, 1_000_000)
        manager.pull("mail")


def pull_and_release(manager: QueueManager, queue: Queue, job: Job) -> None:
    queue.change_priority(job, 1_000_000)
    queue.promote(job)
    held = manager.pull("mail")
    assert held == job
    manager.release(held)
    queue.change_priority(job, 5)


def lose_and_ack_late(manager: QueueManager, queue: Queue, job: Job) -> None:
    queue.change_priority(job, 1_000_000)
    queue.promote(job)
    held = manager.pull("mail", lock_duration=0.001)
    assert held == job
    manager.backend.clock.advance(milliseconds=1)  # type: ignore[attr-defined]
    manager.run_pending()
    manager.ack(held)


CHANGES: dict[str, tuple[tuple[str, ...], Callable[[QueueManager, Queue, Job], Any]]] = {
    "retry": (("completed", "failed"), lambda m, q, job: q.retry(job)),
    "retry and finish": (("completed", "failed"), retry_and_finish),
    "release": (("active",), release_and_pull),
    "promote": (("delayed", "waiting", "prioritized"), lambda m, q, job: q.promote(job)),
    "up": (("delayed", "waiting", "prioritized"), lambda m, q, job: q.change_priority(job, 9)),
    "down": (("delayed", "waiting", "prioritized"), lambda m, q, job: q.change_priority(job, -9)),
    "later": (("delayed", "waiting", "prioritized"), lambda m, q, job: q.change_delay(job, 10**6)),
    "now": (("delayed",), lambda m, q, job: q.change_delay(job, 0)),
    "pull and release": (("delayed", "waiting", "prioritized"), pull_and_release),
    "lose and ack late": (("delayed", "waiting", "prioritized"), lose_and_ack_late),
    "discard": (("delayed", "waiting", "prioritized"), lambda m, q, job: q.discard(job)),
    "remove": (("delayed", "waiting", "prioritized", "failed"), lambda m, q, job: q.remove(job)),
}


NEEDS_TOKEN = pytest.mark.not_on("postgres", reason="it reads a token from the memory engine")


@pytest.mark.parametrize(
    "change", [pytest.param(c, marks=NEEDS_TOKEN) if c == "release" else c for c in CHANGES]
)
@pytest.mark.slow
@pytest.mark.usefixtures("small_pages")
def test_a_job_that_changes_its_state_after_it_was_yielded_is_not_yielded_again(
    manager: QueueManager, queue: Queue, change: str
) -> None:
    """Jobs that keep their state must also be yielded exactly once."""
    states, act = CHANGES[change]
    finish(queue, SMALL_PAGE // 2)
    fill(queue, SMALL_PAGE // 2)
    seen: Counter[str] = Counter()
    moved: set[str] = set()
    everybody = set(ids(queue.get_jobs(limit=100_000)))
    for n, job in enumerate(queue.iter_jobs()):
        seen[job.id] += 1
        if n % 3 == 0 and job.state in states:
            moved.add(job.id)
            act(manager, queue, job)
    assert len(moved) > SMALL_PAGE // 8
    assert set(seen) == everybody, "every job must be yielded"
    assert max(seen.values()) == 1


@pytest.mark.slow
@pytest.mark.parametrize("change", ["promote", "up", "later", "discard", "remove"])
@pytest.mark.usefixtures("small_pages")
def test_a_job_that_changes_its_state_before_it_was_yielded_is_yielded_at_most_once(
    manager: QueueManager, queue: Queue, change: str
) -> None:
    states, act = CHANGES[change]
    fill(queue, SMALL_PAGE)
    walk = queue.iter_jobs()
    seen = Counter(job.id for job in islice(walk, SMALL_PAGE + 10))
    moved = set()
    for job in queue.get_jobs(limit=100_000)[::2]:
        if job.state in states and job.id not in seen:
            act(manager, queue, job)
            moved.add(job.id)
    stayed = set(ids(queue.get_jobs(limit=100_000))) - moved
    seen.update(job.id for job in walk)
    assert max(seen.values()) == 1
    assert stayed <= set(seen)


def test_a_delayed_job_that_becomes_ready_is_yielded_once(
    clock: VirtualClock, manager: QueueManager, queue: Queue
) -> None:
    """The jobs are due before the iteration begins. During it, a pull moves them out of the delayed
    index."""
    jobs = queue.add_bulk([JobSpec("job", n, delay=1 + n % 3) for n in range(3 * PAGE)])
    clock.advance(seconds=10)
    walk = queue.iter_jobs()
    seen = [next(walk).id]
    held = manager.pull_batch("mail", 5)
    seen += [job.id for job in walk]
    assert len(seen) == len(set(seen))
    assert set(ids(jobs)) - set(ids(held)) <= set(seen)


def test_jobs_that_expired_together_are_yielded_once(
    clock: VirtualClock, manager: QueueManager, queue: Queue
) -> None:
    """The jobs have the same timestamp and fill more than a page, so only their admission numbers
    tell where the next page begins."""
    jobs = queue.add_bulk([JobSpec("job", n, ttl=1) for n in range(PAGE + 10)])
    clock.advance(seconds=1)
    manager.run_pending()
    assert ids(queue.iter_jobs("failed")) == ids(jobs)


@pytest.mark.usefixtures("small_pages")
def test_a_retried_job_is_yielded_once(
    clock: VirtualClock, manager: QueueManager, queue: Queue
) -> None:
    jobs = queue.add_bulk(
        [JobSpec("j", n, backoff=Backoff.fixed(0)) for n in range(2 * SMALL_PAGE)]
    )
    held = manager.pull_batch("mail", SMALL_PAGE + 20)
    seen: Counter[str] = Counter()
    for n, job in enumerate(queue.iter_jobs()):
        seen[job.id] += 1
        if n < len(held):
            manager.fail(held[n], "again")
    assert max(seen.values()) == 1
    assert set(ids(jobs)) - set(ids(held)) <= set(seen)


def test_iter_jobs_continues_over_many_removed_jobs(manager: QueueManager, queue: Queue) -> None:
    jobs = fill(queue, 4 * PAGE, ["waiting"])
    gone = {job.id for n, job in enumerate(jobs) if n % 6 == 0 or 300 <= n < 420}
    walk = queue.iter_jobs()
    seen = [next(walk).id]
    for job_id in gone - set(seen):
        queue.change_priority(job_id, 0, lifo=True)
    seen += [job.id for job in walk]
    assert len(seen) == len(set(seen))
    assert set(ids(jobs)) - gone <= set(seen)


# -- counts_per_priority -------------------------------------------------------------------------


def test_counts_per_priority_start_with_the_highest(
    clock: VirtualClock, manager: QueueManager, queue: Queue
) -> None:
    for priority in (0, 0, 3, -5, 1_000_000):
        queue.add("job", priority=priority)
    queue.add("job", priority=3, delay=5)
    queue.add("job", priority=-6, run_at=START + timedelta(seconds=7))
    assert list(queue.counts_per_priority().items()) == [
        (1_000_000, 1),
        (3, 2),
        (0, 2),
        (-5, 1),
        (-6, 1),
    ]
    queue.pause()
    clock.advance(seconds=6)
    assert queue.counts_per_priority()[3] == 2
    queue.resume()
    assert len(manager.pull_batch("mail", 5)) == 5
    assert queue.counts_per_priority() == {-5: 1, -6: 1}
    queue.drain()
    assert queue.counts_per_priority() == {}


# -- cost ----------------------------------------------------------------------------------------

PACKAGE = bunqueue_py.__path__[0]


def steps(call: Callable[[], Any]) -> int:
    """Counts the lines that the call runs in the package and in sortedcontainers. Each iteration of
    a generator counts as at least one line. A copy is only one line, so check `peak_bytes` too."""
    count = 0

    def line(frame: FrameType, event: str, arg: Any) -> Any:
        nonlocal count
        count += event == "line"
        return line

    def enter(frame: FrameType, event: str, arg: Any) -> Any:
        nonlocal count
        name = frame.f_code.co_filename
        if not name.startswith(PACKAGE) and "sortedcontainers" not in name:
            return None
        count += event == "call"
        return line

    before = sys.gettrace()
    sys.settrace(enter)
    try:
        call()
    finally:
        sys.settrace(before)
    return count


KINDS = ("waiting", "low", "prioritized", "delayed", "due")
READS: dict[str, Callable[[Queue], Any]] = {
    "counts": lambda queue: queue.counts(),
    "counts_per_priority": lambda queue: queue.counts_per_priority(),
    "the first page": lambda queue: queue.get_jobs(limit=10),
    "the first page, newest first": lambda queue: queue.get_jobs(limit=10, newest_first=True),
    "the first waiting": lambda queue: queue.get_jobs("waiting", limit=10),
    "the first delayed": lambda queue: queue.get_jobs("delayed", limit=10),
    "the first prioritized": lambda queue: queue.get_jobs("prioritized", limit=10),
    "a change of priority": lambda queue: queue.change_priority(queue.get_jobs(limit=1)[0], 77),
    "clean": lambda queue: queue.clean(0, state="waiting", limit=10),
}


def long_queue(clock: VirtualClock, manager: QueueManager, kind: str, n: int) -> Queue:
    """A queue of `n` jobs of one kind. Unless they are delayed, a quarter of them have run."""
    queue = Queue(f"{kind}-{n}", manager)
    fill(queue, n, ["delayed" if kind == "due" else kind])
    if kind == "due":
        clock.advance(seconds=200)
    if kind != "delayed":
        for job in manager.pull_batch(queue, n // 4):
            manager.ack(job)
        completed = memory_engine(manager).state.queues[queue.name].completed
        for record in completed.first(n):
            completed.discard(record)
    return queue


@pytest.mark.not_on("file shared postgres", reason="it needs tens of thousands of calls")
@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.slow
def test_the_cost_of_a_read_does_not_grow_with_the_queue(clock: VirtualClock, kind: str) -> None:
    """With 32 times as many jobs, a read takes less than twice the steps. It must visit neither the
    jobs that it skips (other priorities, delayed, deleted) nor those after the page."""
    config = ManagerConfig(shards=1)
    with QueueManager(clock=clock, background=False, config=config) as manager:
        short = long_queue(clock, manager, kind, 500)
        long = long_queue(clock, manager, kind, 16_000)
        dear = []
        for read, call in READS.items():
            for queue in (short, long):
                call(queue)  # The first read builds the indexes.
            few = steps(lambda call=call: call(short))  # type: ignore[misc]
            many = steps(lambda call=call: call(long))  # type: ignore[misc]
            if many > 1.8 * few + 60:
                dear.append(f"{read}: {few} steps with 500 jobs, {many} with 16,000")
            few = peak_bytes(partial(call, short))
            many = peak_bytes(partial(call, long))
            if many > few + 16_000:  # A copy of the long queue takes at least 96,000 bytes.
                dear.append(f"{read}: {few} bytes with 500 jobs, {many} with 16,000")
        assert not dear, "\n".join(dear)


# Each function says whether the i-th of n jobs is due, although it is still in the delayed index.
AMID: dict[str, Callable[[int, int], bool]] = {
    "all are due": lambda i, n: True,
    "the first half is due": lambda i, n: i < n // 2,
    "the second half is due": lambda i, n: i >= n // 2,
    "every other one is due": lambda i, n: bool(i % 2),
    "one in twenty is delayed": lambda i, n: bool(i % 20),
    "both come in stretches": lambda i, n: bool(i // 37 % 2),
    "a few are delayed, far apart": lambda i, n: i % (n // 16) != n // 32,
    "the last ones are delayed": lambda i, n: i < n - 10,
}


@pytest.mark.not_on("file shared postgres", reason="it needs tens of thousands of calls")
@pytest.mark.parametrize("newest_first", [False, True])
@pytest.mark.parametrize("amid", AMID)
@pytest.mark.slow
def test_a_page_of_delayed_jobs_excludes_those_that_are_due(
    clock: VirtualClock, manager: QueueManager, amid: str, newest_first: bool
) -> None:
    """Due jobs stay in the delayed index until a pull. Skipping n of them must take O(log n)
    steps."""
    taken = {}
    for n in (250, 4000):
        queue = Queue(f"q{n}", manager)
        due = [AMID[amid](i, n) for i in range(n)]
        queue.add_bulk([JobSpec("job", i, delay=1 if due[i] else 999) for i in range(n)])
        clock.advance(seconds=10)
        page: list[Job] = []

        def read(queue: Queue = queue, page: list[Job] = page) -> None:
            page += queue.get_jobs("delayed", limit=10, newest_first=newest_first)

        taken[n] = steps(read)
        waiting = [i for i in range(n) if not due[i]]
        if newest_first:
            waiting.reverse()
        assert [job.data for job in page] == waiting[:10]
    assert taken[4000] <= 1.8 * taken[250]


@pytest.mark.slow
@pytest.mark.extra
def test_the_cost_of_iter_jobs_per_page_does_not_grow_with_the_queue(
    clock: VirtualClock, manager: QueueManager, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("bunqueue_py.core.memory.shard.tail.SHARED_BYTES", 0)
    pages = {}
    for n in (8000, 64_000):  # On a file, both queues have a tail, whose pages cost more.
        queue = Queue(f"q{n}", manager)
        fill(queue, n // 4, ["waiting", "low", "prioritized", "delayed"])
        walk = queue.iter_jobs()
        pages[n] = [steps(lambda walk=walk: list(islice(walk, PAGE))) for _ in range(n // PAGE)]  # type: ignore[misc]
    assert max(pages[64_000]) <= 1.5 * max(pages[8000])


@pytest.mark.not_on("file shared postgres", reason="it looks into the memory engine")
@pytest.mark.parametrize("kind", ["waiting", "low", "prioritized", "delayed"])
def test_a_page_of_iter_jobs_does_not_copy_the_queue(
    manager: QueueManager, monkeypatch: pytest.MonkeyPatch, kind: str
) -> None:
    # The jobs of a full page take more memory than a copy of the queue, and would hide the copy.
    monkeypatch.setattr("bunqueue_py.core.memory.ops.iteration.PAGE", 2)

    def peak_of_first_pages(n: int) -> int:
        queue = Queue(f"q{n}", manager)
        fill(queue, n, [kind])
        return peak_bytes(lambda: list(islice(queue.iter_jobs(), 6)))

    with_few = peak_of_first_pages(100)
    assert peak_of_first_pages(4000) < with_few + 8000


@pytest.mark.slow
@pytest.mark.extra
def test_the_cost_of_iter_jobs_per_page_does_not_grow_with_the_groups(
    manager: QueueManager, queue: Queue
) -> None:
    """Covers many groups with ready jobs, and many groups without any."""
    pages = {}
    for n in (2 * PAGE, 12 * PAGE):
        many = Queue(f"q{n}", manager)
        many.add_bulk([JobSpec("job", i, group=f"g{i}", delay=100 * (i % 2)) for i in range(n)])
        many.add_bulk([JobSpec("job", i, group=f"last{i}") for i in range(PAGE)])
        walk = many.iter_jobs(["waiting"])
        pages[n] = [steps(lambda walk=walk: next(walk))]  # type: ignore[misc]
        pages[n] += [
            steps(lambda walk=walk: list(islice(walk, PAGE // 2))) for _ in range(n // PAGE)
        ]  # type: ignore[misc]
        assert len(list(walk)) == n // 2 + PAGE - 1 - PAGE // 2 * (n // PAGE)
    assert max(pages[12 * PAGE]) <= 1.3 * max(pages[2 * PAGE])


@pytest.mark.usefixtures("small_pages")
def test_iter_jobs_continues_when_its_current_group_is_deleted(
    manager: QueueManager, queue: Queue
) -> None:
    # The custom ids keep the jobs out of a tail, which would end the first page early.
    jobs = queue.add_bulk(
        [JobSpec("job", i, group=f"g{i}", custom_id=f"c{i}") for i in range(3 * SMALL_PAGE)]
    )
    walk = queue.iter_jobs()
    seen = [next(walk) for _ in range(SMALL_PAGE)]
    for job in jobs[SMALL_PAGE - 5 : SMALL_PAGE + 5]:
        queue.remove(job)
    again = queue.add_bulk(
        [JobSpec("again", group=f"g{i}") for i in (0, SMALL_PAGE, SMALL_PAGE + 1)]
    )
    seen += walk
    assert ids(seen) == ids([*jobs[:SMALL_PAGE], *jobs[SMALL_PAGE + 5 :]])
    assert not set(ids(again)) & set(ids(seen))


@pytest.mark.slow
@pytest.mark.not_on("file shared postgres", reason="it looks into the memory engine")
def test_ten_thousand_deleted_groups_leave_no_memory_behind(
    manager: QueueManager, queue: Queue
) -> None:
    for i in range(10_000):
        queue.remove(queue.add("job", group=f"g{i}"))
    groups = memory_engine(manager).state.queues["mail"].groups
    assert groups is not None
    assert (len(groups.by_name), len(groups.by_number)) == (0, 0)
    assert len(groups.numbered) < 100


def fill_groups(queue: Queue, n: int, groups: int) -> list[Job]:
    """Adds `n` grouped jobs, of which more than half are in their groups' FIFO lanes."""
    return queue.add_bulk(
        [
            JobSpec(
                "job",
                i,
                group=f"g{i % groups}",
                priority=(0, 0, 0, 0, 5, -5)[i // groups % 6],
                lifo=i // groups % 5 == 3,
                delay=100 if i // groups % 7 == 6 else 0,
            )
            for i in range(n)
        ]
    )


@pytest.mark.parametrize("groups", [1, 7, SMALL_PAGE + 1])
@pytest.mark.parametrize("n", [1, SMALL_PAGE - 1, SMALL_PAGE, SMALL_PAGE + 1, 3 * SMALL_PAGE + 10])
@pytest.mark.usefixtures("small_pages")
def test_iter_jobs_yields_every_job_of_every_group_once(queue: Queue, n: int, groups: int) -> None:
    jobs = fill_groups(queue, n, groups)
    plain = queue.add_bulk([JobSpec("job", i) for i in range(5)])
    assert ids(queue.iter_jobs()) == ids([*jobs, *plain])
    for state in ("waiting", "prioritized", "delayed"):
        assert ids(queue.iter_jobs(state)) == ids(queue.get_jobs(state, limit=100_000))


def pull_and_release_grouped(manager: QueueManager, queue: Queue, job: Job) -> None:
    """Moves the job from its group's FIFO lane to the heap."""
    queue.change_priority(job, 1_000_000)
    queue.promote(job)
    assert job.group is not None
    held = manager.pull("mail", group=job.group)
    assert held == job
    manager.release(held)
    queue.change_priority(job, 0)


GROUP_CHANGES: dict[str, Callable[[QueueManager, Queue, Job], Any]] = {
    "up": lambda manager, queue, job: queue.change_priority(job, 9),
    "down": lambda manager, queue, job: queue.change_priority(job, -9),
    "later": lambda manager, queue, job: queue.change_delay(job, 10**6),
    "remove": lambda manager, queue, job: queue.remove(job),
    "pull and release": pull_and_release_grouped,
}


@pytest.mark.parametrize("groups", [1, 7])
@pytest.mark.parametrize("change", GROUP_CHANGES)
@pytest.mark.usefixtures("small_pages")
def test_a_grouped_job_that_changes_its_position_is_yielded_at_most_once(
    manager: QueueManager, queue: Queue, change: str, groups: int
) -> None:
    """This holds whether or not the job was yielded before the change. Unchanged jobs are yielded
    exactly once."""
    jobs = fill_groups(queue, 3 * SMALL_PAGE, groups)
    walk = queue.iter_jobs()
    seen = Counter(job.id for job in islice(walk, SMALL_PAGE + 10))
    moved = jobs[::3]
    for job in moved:
        GROUP_CHANGES[change](manager, queue, job)
    seen.update(job.id for job in walk)
    assert max(seen.values()) == 1
    assert {job.id for job in jobs} - {job.id for job in moved} <= set(seen)


@pytest.mark.usefixtures("small_pages")
def test_iter_jobs_excludes_grouped_jobs_added_during_the_iteration(
    manager: QueueManager, queue: Queue
) -> None:
    jobs = fill_groups(queue, 2 * SMALL_PAGE, 3)
    walk = queue.iter_jobs()
    seen = [next(walk).id]
    for i in range(SMALL_PAGE):
        queue.add("late", group=f"g{i % 5}", priority=i % 2)
    seen += [job.id for job in walk]
    assert sorted(seen) == ids(jobs)


def test_jobs_of_a_group_run_in_order_after_they_changed_positions(
    manager: QueueManager, queue: Queue
) -> None:
    """Mixes FIFO jobs with a LIFO job and other priorities. Released jobs keep their positions."""
    for name in ("first", "second", "third"):
        queue.add(name, group="a")
    queue.add("high", group="a", priority=1)
    queue.add("low", group="a", priority=-1)
    queue.add("newest", group="a", lifo=True)
    pulled = manager.pull_batch("mail", 3)
    assert [job.name for job in pulled] == ["high", "newest", "first"]
    for job in pulled:
        assert manager.release(job)
    order = [job.name for job in manager.pull_batch("mail", 10)]
    assert order == ["high", "newest", "first", "second", "third", "low"]


# -- cost ----------------------------------------------------------------------------------------


@pytest.mark.parametrize("blocked", [0, 99])
def test_a_grouped_job_costs_at_most_50_percent_more_than_a_plain_job(
    manager: QueueManager, blocked: int
) -> None:
    """The ratio must hold however many groups are blocked and however many jobs wait."""

    def cycles(queue: Queue, group: str | None) -> int:
        queue.add_bulk([JobSpec("job", group=group) for _ in range(50)])

        def some() -> None:
            for _ in range(20):
                job = manager.pull(queue)
                assert job is not None
                assert job.group == group
                manager.ack(job)

        return steps(some)

    plain, grouped = Queue("plain", manager), Queue("grouped", manager)
    for i in range(blocked):
        grouped.groups[f"blocked{i}"].set_concurrency(1)
        grouped.add_bulk([JobSpec("job", group=f"blocked{i}") for _ in range(5)])
        assert manager.pull(grouped, group=f"blocked{i}") is not None
    cycles(plain, None)
    assert cycles(grouped, "free") <= 1.5 * cycles(plain, None)


@pytest.mark.slow
@pytest.mark.extra
def test_a_group_with_one_job_takes_less_than_two_kilobytes(manager: QueueManager) -> None:
    manager.push("q", group="first")
    specs = [JobSpec("job", group=f"g{i}") for i in range(1_000)]
    others = [JobSpec("job", group="first") for _ in range(1_000)]
    gc.collect()
    tracemalloc.start()
    try:
        before = tracemalloc.get_traced_memory()[0]
        jobs = manager.push_batch("q", others)
        between = tracemalloc.get_traced_memory()[0]
        jobs += manager.push_batch("q", specs)
        after = tracemalloc.get_traced_memory()[0]
    finally:
        tracemalloc.stop()
    assert len(jobs) == 2_000
    assert (after - between) - (between - before) < 2_000 * 1_000

"""The long queues of a manager share one budget of memory, and the rest is in their tails."""

import pytest

from bunqueue_py import JobSpec, Queue, QueueManager
from bunqueue_py.core.memory.shard import tail
from tests.support.internals import memory_engine

HEAD, ROOM = 3, 10


@pytest.fixture
def little_room(monkeypatch):
    monkeypatch.setattr(tail, "HEAD", HEAD)
    monkeypatch.setattr(tail, "SHARED_BYTES", ROOM * 510)


def fill(manager, queue, jobs=20, data=None, **options):
    for number in range(jobs):
        manager.push(queue, data or number, **options)


def in_memory(manager, queue):
    return sum(record.queue.name == queue for record in memory_engine(manager).state.index.values())


def run_all(manager, queue):
    data = []
    while job := manager.pull(queue):
        data.append(job.data)
        manager.ack(job)
    return data


def test_a_few_thousand_small_jobs_need_no_tail(path):
    with QueueManager(path) as manager:
        Queue("q", manager).add_bulk([JobSpec("job", number) for number in range(3000)])
        assert in_memory(manager, "q") == 3000


@pytest.mark.parametrize("group", [None, "g"])
@pytest.mark.parametrize("restarts", [False, True])
def test_a_second_queue_finds_the_room_used_up(path, little_room, group, restarts):
    manager = QueueManager(path)
    fill(manager, "a", group=group)
    if restarts:
        manager.close()
        manager = QueueManager(path)
    with manager:
        fill(manager, "b")
        assert (in_memory(manager, "a"), in_memory(manager, "b")) == (HEAD + ROOM, HEAD)
        assert run_all(manager, "a") == run_all(manager, "b") == list(range(20))


@pytest.mark.parametrize(
    "empty", [run_all, lambda manager, name: Queue(name, manager).obliterate()]
)
def test_the_room_of_jobs_that_have_left_is_used_again(path, little_room, empty):
    with QueueManager(path) as manager:
        fill(manager, "a")
        empty(manager, "a")
        fill(manager, "b")
        assert in_memory(manager, "b") == HEAD + ROOM


def test_large_jobs_take_more_of_the_room(path, little_room):
    with QueueManager(path) as manager:
        fill(manager, "q", data="x" * 2000)
        assert in_memory(manager, "q") == HEAD + 2


def test_a_long_group_gets_the_tail_beside_a_much_shorter_lane(path, little_room):
    with QueueManager(path) as manager:
        fill(manager, "q", HEAD)
        fill(manager, "q", 50, group="g")
        assert in_memory(manager, "q") < 25


def test_the_longest_lane_gets_the_tail_although_another_finds_no_room_first(path, little_room):
    with QueueManager(path) as manager:
        fill(manager, "q", HEAD + ROOM // 2 + 1, group="big")
        fill(manager, "q", HEAD + ROOM // 2, group="small")
        fill(manager, "q", 50, group="big")
        assert in_memory(manager, "q") == 2 * HEAD + ROOM + 1
        assert len(run_all(manager, "q")) == 2 * HEAD + ROOM + 51


def test_jobs_that_were_read_from_the_file_share_their_tags(path):
    with QueueManager(path) as manager:
        fill(manager, "q", 2, tags=["a"])
    with QueueManager(path) as manager:
        first, second = memory_engine(manager).state.index.values()
        assert first.extras is second.extras
        manager.pull("q").update_progress(50)
        assert not manager.pull("q").progress

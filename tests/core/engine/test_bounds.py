"""Input far beyond a limit is refused quickly, and without the memory that it would take."""

import dataclasses
import tracemalloc
from itertools import count

import pytest

from bunqueue_py import (
    Ack,
    FlowError,
    FlowNode,
    FlowProducer,
    JobSpec,
    JsonSerializer,
    ManagerConfig,
    Queue,
    QueueManager,
    SerializationError,
    ValidationError,
)
from bunqueue_py.testing import Harness

TEXT = "x" * 100_000


@dataclasses.dataclass
class Pair:
    left: object
    right: object


def doubled(times, pair, value=1):
    for _ in range(times):
        value = pair(value, value)
    return value


@pytest.fixture(params=["memory", "joined"])
def manager(request, tmp_path):
    serializer = JsonSerializer()
    serializer.register(Pair)
    config = ManagerConfig(serializer=serializer, max_data_bytes=200_000)
    if request.param == "memory":
        with QueueManager(config=config) as manager:
            yield manager
    else:
        path = tmp_path / "jobs.db"
        with (
            QueueManager(path, config=config, share=True),
            QueueManager(path, config=config, share="join") as manager,
        ):
            yield manager


LARGE = {
    "list": [TEXT] * 200,
    "flat dict": dict.fromkeys(map(str, range(200)), TEXT),
    "keys": [{TEXT: 1}] * 200,
    "text": TEXT * 200,
    "bytes": (TEXT.encode(),) * 200,
    "lists": doubled(8, lambda a, b: [a, b], TEXT),
    "tuples": doubled(8, lambda a, b: (a, b), TEXT),
    "dataclasses": doubled(8, Pair, TEXT),
}


@pytest.mark.parametrize("kind", LARGE)
def test_oversize_data_and_results_are_refused_before_they_are_encoded(manager, kind):
    manager.push("q")
    job = manager.pull("q")
    tracemalloc.start()
    try:
        with pytest.raises(SerializationError, match="max_data_bytes is 200,000"):
            manager.push("q", LARGE[kind])
        assert manager.ack(job, LARGE[kind])
        with pytest.raises(SerializationError, match="max_data_bytes is 200,000"):
            job.result()
        peak = tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()
    assert peak < 5_000_000


def test_shared_parts_within_the_bound_are_stored(manager):
    data = doubled(10, Pair, [(1, "a")])
    assert manager.get_job(manager.push("q", data).id).data == data


def test_a_serializer_with_its_own_dumps_is_still_called():
    class Upper(JsonSerializer):
        def dumps(self, value):
            return super().dumps(value).upper()

    with QueueManager(config=ManagerConfig(serializer=Upper())) as manager:
        assert manager.push("q", "a").data == "A"


def node():
    return FlowNode("q", "job")


BATCH_CALLS = {
    "add_bulk": (100_000, lambda: ("job", 1), lambda m, items: m.push_batch("q", items)),
    "ack_batch": (100_000, lambda: Ack("id"), QueueManager.ack_batch),
    "heartbeat_batch": (100_000, lambda: "id", QueueManager.heartbeat_batch),
    "flows": (10_000, node, lambda m, items: FlowProducer(m).add_bulk(items)),
    "chain": (10_000, node, lambda m, items: FlowProducer(m).chain(items)),
    "fan_in": (10_000, node, lambda m, items: FlowProducer(m).fan_in(items, node())),
    "children": (
        10_000,
        node,
        lambda m, items: FlowProducer(m).add(FlowNode("q", "parent", children=items)),
    ),
}


@pytest.mark.slow
@pytest.mark.parametrize("name", BATCH_CALLS)
def test_an_endless_iterator_is_refused_at_the_limit(manager, name):
    limit, make, call = BATCH_CALLS[name]

    def endless():
        for number in count():
            assert number <= limit, "read past the limit"
            yield make()

    with pytest.raises((ValidationError, FlowError), match=f"at most {limit:,}"):
        call(manager, endless())
    assert not manager.counts().waiting


def test_tags_are_bounded_and_stored_jobs_with_more_still_open(tmp_path, monkeypatch):
    tags = tuple(map(str, range(10_001)))
    with monkeypatch.context() as earlier_release, Harness(tmp_path / "jobs.db") as h:
        earlier_release.setattr("bunqueue_py.core.model.options.MAX_TAGS", 20_000)
        h.queue("q").add("stored", tags=tags)
        h.queue("q").schedulers.upsert("often", every=60, job=JobSpec("planned", tags=tags))
    with Harness(tmp_path / "jobs.db") as h:
        h.advance(seconds=60)
        queue = Queue("q", h.manager)
        assert [job.tags for job in queue.get_jobs()] == [tags, tags]
        queue.add("most", tags=tags[1:])
        with pytest.raises(ValidationError, match="at most 10,000 names"):
            queue.add("new", tags=tags)

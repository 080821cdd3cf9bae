"""A custom id drops only a duplicate of the same task."""

import sqlite3
from contextlib import closing

import pytest

from bunqueue_py import (
    BulkAddError,
    Deduplication,
    DuplicateJobError,
    FlowError,
    FlowProducer,
    Queue,
    Tasks,
    ValidationError,
)
from bunqueue_py.testing import Harness


def invoice(order): ...


def ship(order): ...


def pair(manager, **options):
    tasks = Tasks(manager)
    return tasks.task(invoice).using(**options), tasks.task(name="ship")(ship).using(**options)


def test_the_id_of_another_task_is_refused_until_its_job_ends(manager):
    one, other = pair(manager, custom_id="order-7")
    job = one.delay(7)
    assert one.delay(8).duplicate
    with pytest.raises(DuplicateJobError, match="not a call of 'ship'") as caught:
        other.delay(7)
    assert (caught.value.key, caught.value.owner) == ("order-7", job.id)
    with pytest.raises(FlowError, match="a flow needs jobs of its own"):
        FlowProducer(manager).add(other.node(7))
    assert manager.counts().total == 1
    manager.ack(manager.pull("default"))
    assert other.delay(7).name == "ship"


def test_a_batch_stops_at_the_id_of_another_task(manager):
    one, other = pair(manager, custom_id="order-7")
    with pytest.raises(BulkAddError) as caught:
        manager.push_batch("default", [one.spec(7), other.spec(7), ("later", None)])
    assert caught.value.index == manager.counts().total == 1
    assert isinstance(caught.value.__cause__, DuplicateJobError)


def test_plain_jobs_and_deduplication_keys_are_shared_by_the_queue(manager):
    queue = Queue("default", manager)
    assert [queue.add(name, custom_id="7").duplicate for name in "ab"] == [False, True]
    one, other = pair(manager, deduplication=Deduplication("order-7"))
    assert one.delay(7).id == other.delay(7).id


@pytest.mark.engine_independent
def test_a_job_from_an_sqlite_transaction_becomes_a_dead_letter(tmp_path):
    with Harness(tmp_path / "jobs.db") as h, closing(sqlite3.connect(tmp_path / "app.db")) as app:
        one, other = pair(h.manager, custom_id="order-7")
        one.delay(7)
        with app, h.manager.joining(app):
            other.delay(7)
        h.advance(seconds=5)
        [dead] = h.queue("default").get_jobs("failed")
        assert dead.name == "ship"
        assert "not a call of 'ship'" in dead.error


@pytest.mark.engine_independent
def test_an_id_that_all_calls_would_share_is_refused(manager):
    tasks = Tasks(manager)
    with pytest.raises(ValidationError, match="Tasks cannot have a custom_id"):
        Tasks(manager, custom_id="job")
    with pytest.raises(ValidationError, match="no template"):
        tasks.task(custom_id="invoice-{order}")(invoice)
    labelled = tasks.task(invoice).using(custom_id="label")
    for start in (labelled.map, labelled.amap):
        with pytest.raises(ValidationError, match="cannot have a custom_id"):
            start([1, 2])

    @tasks.task(custom_id="rebuild")
    def rebuild(): ...

    assert rebuild.delay().id == rebuild.delay().id


@pytest.mark.engine_independent
def test_a_task_may_meet_its_own_key(h):
    tasks, crawled, synced = Tasks(h.manager), [], []

    @tasks.task(unique_by="url")
    def crawl(url):
        crawled.append(url)
        for link in ("/", "/shop") if url == "/" else ():
            crawl.delay(link)

    @tasks.task(unique_by="document", debounce=0, max_wait=60)
    def sync(document, page):
        synced.append(page)
        if page < 3:
            sync.delay(document, page + 1)

    with tasks.workers():
        crawl.delay("/")
        sync.delay(7, 1)
        h.drain()
    assert (crawled, synced) == (["/", "/shop"], [1, 2, 3])

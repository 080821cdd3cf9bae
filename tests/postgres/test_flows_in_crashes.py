"""No parent computes a wrong sum because the server has lost the outcomes of its children."""

import asyncio
import random
import time

import pytest

from bunqueue_py import Backoff, FlowNode, FlowProducer, LockError, QueueManager, Worker
from tests.support.postgres_server import Server, needs_programs
from tests.support.process_handlers import sum_children_when_told
from tests.support.waiting import TIMEOUT, until

pytestmark = [pytest.mark.slow, pytest.mark.posix, needs_programs]


@pytest.fixture
def server():
    # The delay keeps lazy commits in the server's memory, where a crash loses them.
    with Server(fsync="off", wal_writer_delay="10s") as server:
        yield server


def bill(data=None):
    options = {"attempts": 100, "backoff": Backoff.fixed(0)}
    items = [FlowNode("items", "item", price, **options) for price in (40, 2)]
    return FlowNode("bills", "bill", data, children=items, **options)


def complete_items(manager):
    while item := manager.pull("items"):
        manager.ack(item, item.data)


def test_a_crash_takes_no_result_from_a_parent_that_has_started(server):
    with QueueManager(server.address, background=False) as manager:
        FlowProducer(manager).add(bill())
        complete_items(manager)
        job = manager.pull("bills")
        server.stop()
        server.start()
        assert list(job.children_values().values()) == [40, 2]


async def sum_children_in_a_coroutine(job):
    await asyncio.to_thread(sum_children_when_told, job)


def test_parents_whose_claims_a_failover_has_lost_get_an_error(server, tmp_path):
    folders = [tmp_path / str(number) for number in range(3)]
    with Server(server) as standby, QueueManager(f"{standby.address},{server.folder}") as manager:
        for folder in folders:
            folder.mkdir()
            FlowProducer(manager).add(bill(str(folder)))
        ((written,),) = server.sql("select pg_current_wal_lsn()")
        caught_up = f"select pg_last_wal_replay_lsn() >= '{written}'"
        until(lambda: standby.sql(caught_up)[0][0], "the flows are replicated")
        standby.stop("fast")
        complete_items(manager)
        pulled = manager.pull("bills")
        options = {"manager": manager, "concurrency": 1}
        with (
            Worker("bills", sum_children_when_told, prefetch=1, **options),
            Worker("bills", sum_children_in_a_coroutine, **options),
        ):
            try:
                until(lambda: len(list(tmp_path.glob("*/started"))) == 2, "the parents run")
                server.stop()
                standby.start()
                standby.run("pg_ctl", "promote")
            finally:
                for folder in folders:
                    (folder / "go").touch()
            until(lambda: len(list(tmp_path.glob("*/read *"))) == 2, "the parents have read")
        assert {path.name for path in tmp_path.glob("*/read *")} == {"read LockError"}
        with pytest.raises(LockError):
            pulled.children_values()


def test_crashes_under_flows_cause_no_wrong_sum(server, slow_rounds):
    chance = random.Random(1)
    rounds = slow_rounds(2, 30)
    sums = []

    def add_up(job):
        time.sleep(0.05)  # Most crashes then fall between a parent's claim and its read.
        sums.append(sum(job.children_values().values()))

    with QueueManager(server.address) as manager:
        options = {"manager": manager, "concurrency": 2, "lock_duration": 2}
        with Worker("items", lambda job: job.data, **options), Worker("bills", add_up, **options):
            for _ in range(rounds):
                wanted = len(sums) + chance.randint(1, 5)
                flows = FlowProducer(manager).add_bulk([bill() for _ in range(10)])
                until(lambda wanted=wanted: len(sums) >= wanted, "some parents have run")
                server.stop()
                server.start()
                for flow in flows:
                    flow.job.result(TIMEOUT)
        assert manager.verify().ok
    print(f"{rounds} crashes, {len(sums)} sums")
    assert set(sums) == {42}

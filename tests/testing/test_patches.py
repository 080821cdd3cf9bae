"""The usual patches and mocks of a user's tests do what the test expects."""

import asyncio
import copy
import gc
import weakref
from types import MethodType
from unittest.mock import AsyncMock, MagicMock, create_autospec, patch

import pytest

from bunqueue_py import Queue, Tasks, ValidationError, Worker
from tests.support.failing import dead_letter
from tests.support.waiting import TIMEOUT


@pytest.fixture
def send(h):
    @Tasks(h.manager).task
    def send(to): ...

    return send


def test_a_patch_of_aio_delay_catches_every_async_way_to_enqueue(h, send):
    async def enqueue():
        await send.aio.delay("a")
        await send.aio.after(60, "b")
        await send.aio.at(h.now, "c")
        await send.using(priority=1).aio.delay("d")

    with patch.object(send.aio, "delay") as delay:
        asyncio.run(enqueue())
    assert [call.args for call in delay.await_args_list] == [("a",), ("b",), ("c",), ("d",)]
    assert not h.added(send)
    asyncio.run(enqueue())
    assert len(h.added(send)) == 4


def test_a_patch_of_aio_delay_reaches_the_copies_of_a_task_only_while_it_lasts(send):
    earlier = send.using(priority=7)
    with patch.object(send.aio, "delay") as delay:
        copies = [earlier, send.using(priority=8)]
        asyncio.run(earlier.aio.delay("ada"))
    assert delay.await_count == 1
    assert [asyncio.run(each.aio.delay("ada")).priority for each in copies] == [7, 8]


def test_a_patch_that_was_ended_by_an_assignment_hides_no_patch_of_the_class(queue):
    queue.dlq.purge = queue.dlq.purge
    with patch.object(type(queue.dlq), "purge") as purge:
        queue.dlq.purge()
    assert purge.call_count == 1


def test_a_copy_of_a_queue_has_parts_of_its_own(queue):
    dead_letters = queue.dlq
    dead_letter(queue.manager, queue.name)
    other = copy.copy(queue)
    Queue.__init__(other, "other", queue.manager)
    other.dlq.purge()
    assert len(dead_letters) == 1


@pytest.mark.parametrize(
    ("part", "method"),
    [
        ("aio", "add"),
        ("dlq", "retry_all"),
        ("deduplication", "release"),
        ("stalls", "configure"),
        ("limits", "set_rate_limit"),
        ("schedulers", "upsert"),
    ],
)
def test_a_patch_of_a_part_affects_that_queue_until_it_ends(queue, part, method):
    with patch.object(getattr(queue, part), method) as mock:
        assert getattr(getattr(queue, part), method) is mock
        assert getattr(getattr(Queue(queue), part), method) is not mock
    assert getattr(getattr(queue, part), method) is not mock


def test_a_patch_of_the_managers_schedulers_takes_effect(manager):
    with patch.object(manager.schedulers, "upsert") as upsert:
        manager.cron.upsert("q", "report", every=60)
    assert (upsert.call_count, len(manager.schedulers)) == (1, 0)


def test_a_copy_of_a_queue_adds_through_itself(manager):
    class TenantQueue(Queue):
        tenant = "first"

        def add(self, name, data=None, **options):
            return super().add(name, self.tenant, **options)

    first = TenantQueue("q", manager)
    first.aio
    second = copy.copy(first)
    second.tenant = "second"
    assert [asyncio.run(q.aio.add("n")).data for q in (second, first)] == ["second", "first"]


def test_a_queue_whose_dead_letters_were_read_is_freed_without_the_collector(manager):
    queue = Queue("q", manager)
    assert len(queue.dlq) == 0
    freed = weakref.ref(queue)
    gc.disable()
    try:
        del queue
        assert freed() is None
    finally:
        gc.enable()


def test_options_apply_after_a_patch_was_ended_by_an_assignment(send):
    # That is how the monkeypatch of pytest 8 ends a patch.
    send.delay, send.aio.delay = send.delay, send.aio.delay
    jobs = [send.after(60, "ada"), asyncio.run(send.aio.after(60, "ada"))]
    assert [job.state for job in jobs] == ["delayed", "delayed"]
    assert asyncio.run(send.using(priority=3).aio.delay("ada")).priority == 3


@pytest.mark.parametrize("kind", ["plain", "method", "bound mock"])
def test_a_patch_of_delay_catches_after_and_using(h, send, kind):
    calls = []

    def delay(task, to):
        calls.append(to)

    stub = {
        "plain": calls.append,
        "method": MethodType(delay, send),
        "bound mock": MethodType(MagicMock(side_effect=delay), send),
    }[kind]
    with patch.object(send, "delay", stub):
        send.after(60, "ada")
        send.using(priority=3).delay("bob")
    assert (calls, h.added(send)) == (["ada", "bob"], [])


class Mailer:
    def send(self, job): ...

    async def send_async(self, job): ...


@pytest.mark.threads
@pytest.mark.parametrize(
    "make",
    [
        lambda: create_autospec(Mailer, instance=True).send,
        lambda: create_autospec(Mailer, instance=True).send_async,
        lambda: MagicMock(spec=Mailer.send_async),
        AsyncMock,
    ],
)
def test_a_mock_is_a_handler_of_the_kind_that_it_stands_for(queue, make):
    handler = make()
    handler.return_value = "sent"
    with Worker(queue, handler):
        assert queue.add("welcome", attempts=1).result(TIMEOUT) == "sent"
    assert handler.call_count == 1


@pytest.mark.threads
def test_a_mocked_sleep_does_not_keep_a_wait_from_letting_the_worker_run(queue):
    async def poll(job):
        await asyncio.sleep(3600)
        return "in stock"

    async def main():
        with patch("asyncio.sleep", AsyncMock()):
            async with Worker(queue, poll):
                job = await queue.aio.add("poll")
                await queue.aio.wait_until_empty(TIMEOUT)
        return job

    assert asyncio.run(main()).result(0) == "in stock"


def test_added_takes_a_task(h, send):
    job = send.delay("ada")
    send.delay("bob")
    h.queue(send.queue).add("other", {"to": "ada"})
    assert h.added(send, data={"to": "ada"}) == [job]
    with pytest.raises(ValidationError, match="a task has its own name"):
        h.added(send, "other")

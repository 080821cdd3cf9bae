"""The events of a takeover reach listeners and webhooks, once and in order."""

import json
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from bunqueue_py import ManagerConfig, Queue, QueueEvents, QueueManager, Worker
from bunqueue_py.core.memory.engine import MemoryEngine
from bunqueue_py.share.peer_handlers import PeerChanges
from bunqueue_py.testing import Harness, VirtualClock
from tests.share import restart_trial
from tests.share.programs import address_file, program
from tests.support.internals import claim_with_prefetch, memory_engine
from tests.support.waiting import TIMEOUT, until
from tests.support.webhook_server import HookServer

CONFIG = ManagerConfig(allow_private_webhooks=True)
OWNER = """
config = ManagerConfig(allow_private_webhooks=True)
with QueueManager(path, share=True, config=config):
    say("open")
    input()
"""


@pytest.fixture(autouse=True)
def patient_close(monkeypatch):
    """A closing manager sends all its deliveries, however slow the machine is."""
    monkeypatch.setattr("bunqueue_py.webhooks.sender.CLOSE_S", TIMEOUT)


def listen(sharers, *types):
    """Subscribes in the process that reports last. Returns a function that returns its events."""
    events = []
    sharers.second.events.subscribe(events.append, queue="q", types=types)

    def heard():
        sharers.second._engine.calls.link.peer.notices.drain()
        sharers.second.run_pending()
        numbers = [event.sequence for event in events]
        assert numbers == sorted(set(numbers))
        return [(event.type, event.job_id) for event in events]

    return heard


@pytest.mark.parametrize(
    ("call", "expected"),
    [
        (lambda manager, run: manager.ack(run), ["completed", "empty"]),
        (lambda manager, run: manager.fail(run, "refused"), ["failed", "empty"]),
        (lambda manager, run: manager.release(run), ["released"]),
        (lambda manager, run: manager.push("q"), ["pushed"]),
    ],
)
def test_a_listener_hears_of_a_call_that_another_process_has_resent(sharers, call, expected):
    sharers.joined.push("q", attempts=1)
    run = sharers.joined.pull("q")
    heard = listen(sharers, "pushed", "active", "completed", "failed", "released", "empty")
    sharers.die_in_next_call(made=False, meanwhile=sharers.close_owner)
    call(sharers.joined, run)
    assert [kind for kind, _ in heard()] == expected


def test_a_run_that_continues_has_one_active_event_and_keeps_its_timeout(sharers):
    heard = listen(sharers, "active", "failed")
    job = sharers.second.push("q", timeout=60, attempts=1)
    sharers.second.pull("q", lock_duration=600)
    for _ in range(2):
        sharers.close_owner()
        sharers.change_owner()
    assert heard() == [("active", job.id)]
    sharers.clock.advance(seconds=61)
    sharers.owner.run_pending()
    assert heard() == [("active", job.id), ("failed", job.id)]


def test_a_prefetched_job_that_starts_while_there_is_no_owner_has_one_active_event(sharers):
    heard = listen(sharers, "active")
    jobs = sharers.joined.push_batch("q", [("job", n) for n in range(3)])
    engine = sharers.joined.backend
    _, before, during = claim_with_prefetch(engine, "q", 3, timeout_ms=0)
    assert engine.begin(before.id, before.token)
    sharers.close_owner()
    assert engine.begin(during.id, during.token)
    sharers.change_owner()
    assert heard() == [("active", job.id) for job in jobs]


def test_a_prefetched_job_that_is_released_in_a_takeover_has_no_active_event(sharers):
    heard = listen(sharers, "active", "released")
    sharers.joined.push_batch("q", [("job", n) for n in range(2)])
    engine = sharers.joined.backend
    first, unstarted = claim_with_prefetch(engine, "q", 2, timeout_ms=0)
    sharers.die_in_next_call(made=False, meanwhile=sharers.close_owner)
    engine.release_unstarted([(job.id, job.token) for job in (first, unstarted)])
    assert heard() == [("active", first.id), ("released", first.id), ("released", unstarted.id)]
    assert sharers.joined.pull_batch("q", 2) == [first, unstarted]


@pytest.mark.slow
@pytest.mark.threads
def test_a_listener_hears_of_a_change_that_the_owner_is_making_when_it_closes(path, monkeypatch):
    monkeypatch.setattr("bunqueue_py.share.server.LAST_CHANGES_S", TIMEOUT)
    make, heard, is_making = PeerChanges.make, [], threading.Event()

    def slow_make(changes, *args):
        is_making.set()
        until(lambda: not address_file(path).exists(), "the owner closes")
        threading.Event().wait(0.2)  # An owner that does not wait has disconnected by then.
        return make(changes, *args)

    with (
        QueueManager(path, share=True) as owner,
        QueueManager(path, share=True) as guest,
        ThreadPoolExecutor() as threads,
    ):
        job = guest.push("q")
        guest.events.subscribe(heard.append, types="cancelled")
        with monkeypatch.context() as patch:
            patch.setattr(PeerChanges, "make", slow_make)
            cancelling = threads.submit(job.cancel)
            assert is_making.wait(TIMEOUT)
        # Keep the engine open until the change is made, as a slow listener of another process does.
        seal = MemoryEngine._seal
        monkeypatch.setattr(MemoryEngine, "_seal", lambda e: (threading.Event().wait(0.5), seal(e)))
        owner.close()
        assert cancelling.result(TIMEOUT)
    assert [event.job_id for event in heard] == [job.id]


@pytest.mark.threads
def test_a_closing_owner_serves_the_others_while_it_waits_for_a_receiver(path):
    with (
        HookServer() as receiver,
        QueueManager(path, share=True, config=CONFIG) as owner,
        QueueManager(path, share="join", config=CONFIG) as guest,
        ThreadPoolExecutor() as pool,
    ):
        webhooks = memory_engine(owner).webhooks
        guest.webhooks.add(receiver.url("/hang"), "job.pushed", queue="q")
        guest.push("q")
        until(lambda: receiver.requests, "the request")
        closing = pool.submit(owner.close)
        until(lambda: webhooks._is_closing, "the owner waits for the receiver")
        guest.ack(guest.pull("q"))
        assert not closing.done()
        receiver.release.set()


def test_an_owner_that_refuses_a_private_address_leaves_the_events_to_the_next(path):
    with HookServer() as receiver:
        with Harness(path, config=CONFIG) as h:
            h.manager.webhooks.add(receiver.url("/ok"), "job.pushed")
        clock = VirtualClock()
        with QueueManager(path, clock=clock, background=False) as script:
            script.push_batch("q", [("job", n) for n in range(25)])
            for _ in range(3):
                script.run_pending()
                clock.advance(days=2)
            (hook,) = script.webhooks.list()
        assert (hook.enabled, hook.dead, receiver.requests) == (True, 1, [])
        assert "not a public address" in hook.last_error
        with QueueManager(path, clock=clock, background=False, config=CONFIG) as service:
            clock.advance(minutes=5)
            service.webhooks.retry(hook)
        assert len(receiver.requests) == 25


@pytest.mark.slow
@pytest.mark.threads
def test_a_close_with_a_timeout_does_not_wait_for_a_change_that_hangs(path, monkeypatch):
    monkeypatch.setattr("bunqueue_py.share.server.LAST_CHANGES_S", 3600)
    is_making, may_end = threading.Event(), threading.Event()

    def hanging_make(changes, *args):
        is_making.set()
        may_end.wait(TIMEOUT)

    with (
        QueueManager(path, share=True) as owner,
        QueueManager(path, share=True) as guest,
        ThreadPoolExecutor() as threads,
    ):
        job = guest.push("q")
        with monkeypatch.context() as patch:
            patch.setattr(PeerChanges, "make", hanging_make)
            cancelling = threads.submit(job.cancel)
            assert is_making.wait(TIMEOUT)
        try:
            threads.submit(owner.close, 0.2).result(TIMEOUT / 2)
        finally:
            may_end.set()
        assert cancelling.result(TIMEOUT)


@pytest.mark.slow
@pytest.mark.threads
def test_a_script_gets_the_drained_event_of_a_job_that_ends_while_there_is_no_owner(path):
    is_drained, may_end = threading.Event(), threading.Event()
    with program(path, OWNER) as first:
        first.read()
        with QueueManager(path, share="join", config=CONFIG) as manager:
            queue = Queue("q", manager)
            job = queue.add("job")
            worker = Worker(queue, lambda job: may_end.wait(TIMEOUT))
            worker.on("drained", is_drained.set)
            with worker:
                until(lambda: job.refresh().state == "active", "the job runs")
                first.go_on()
                first.process.wait(TIMEOUT)
                may_end.set()
                with program(path, OWNER) as second:
                    assert is_drained.wait(TIMEOUT)
                    second.read()
                    worker.close()
                    manager.close()


@pytest.mark.slow
@pytest.mark.threads
def test_the_process_that_takes_over_reports_a_lost_run_to_its_listener_and_the_webhook(path):
    pulling = OWNER.replace("config):", "config) as manager:").replace(
        "    say(", "    manager.push('q', attempts=1); manager.pull('q'); manager.flush(); say("
    )
    failures = []
    with HookServer() as receiver, program(path, pulling) as owner:
        owner.read()
        with QueueManager(path, share=True, config=CONFIG) as manager:
            manager.webhooks.add(receiver.url("/ok"), "job.failed")
            with QueueEvents(Queue("q", manager)) as events:
                events.on("failed", failures.append)
                owner.kill()
                manager.queues()  # This returns once the takeover lets calls through.
    assert len(failures) == 1
    assert [json.loads(each.body)["jobId"] for each in receiver.requests] == [failures[0].job_id]


@pytest.mark.slow
@pytest.mark.threads
def test_a_start_after_all_processes_were_killed_reports_the_lost_runs_to_webhooks(path):
    consumer = """
        config = ManagerConfig(allow_private_webhooks=True)
        manager = QueueManager(path, share="join", config=config)
        manager.webhooks.add(os.environ["URL"], "job.failed")
        manager.push("q", attempts=1)
        say(manager.pull("q").id)
        input()
    """
    with HookServer() as receiver:
        with (
            program(path, OWNER) as owner,
            program(path, consumer, URL=receiver.url("/ok")) as guest,
        ):
            job_id = guest.read()
            owner.kill()
        with QueueManager(path, share=True, config=CONFIG) as manager:
            assert manager.get_state(job_id) == "failed"
    assert [json.loads(request.body)["jobId"] for request in receiver.requests] == [job_id]


@pytest.mark.slow
@pytest.mark.posix
@pytest.mark.threads
def test_restarts_of_the_workers_lose_no_webhook_and_no_event(tmp_path, monkeypatch, slow_rounds):
    monkeypatch.chdir(tmp_path)
    of_webhook, of_listener, _ = restart_trial.run(slow_rounds(3, 10), jobs_per_second=20)
    for found in (of_webhook, of_listener):
        assert not found.missing
        # A closing worker requeues a job that it has just been given, which then starts again.
        assert set(found.doubled) <= {"job.started", "active"}

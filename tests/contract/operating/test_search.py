"""The calls of commands and dashboards: the overview, searches, causes, flows, and managing
schedulers. Queries are tested in memory, through a read-only view, after a restart, and from a
connected process."""

from datetime import timedelta
from functools import partial

import pytest

from bunqueue_py import (
    Backoff,
    FlowNode,
    FlowProducer,
    JobSpec,
    Queue,
    QueueManager,
    ValidationError,
)
from bunqueue_py.testing import Harness, VirtualClock
from bunqueue_py.types import ResultOf
from tests.support.checks import check
from tests.support.failing import dead_letter


class GatewayTimeout(Exception):
    pass


class World:
    """A test makes its changes through `manager`, and then queries the manager that `read()`
    returns."""

    def __init__(self, how, path):
        self.how, self.path, self.clock = how, path, VirtualClock()
        self.harness = Harness() if how == "joined" else None
        self.manager = self.harness.join() if self.harness else self.open()
        self.queue = Queue("q", self.manager)

    def open(self):
        storage = None if self.how == "memory" else self.path
        return QueueManager(storage, clock=self.clock, background=False)

    def advance(self, seconds):
        (self.harness or self.clock).advance(seconds=seconds)
        # Run several passes and flushes, because a scheduler's job can be pulled only once it is on
        # disk.
        for _ in range(3):
            self.manager.run_pending()
            self.manager.flush()

    def fail(self, name, error, data=None):
        self.queue.add(name, data, attempts=1)
        job = self.manager.pull("q", owner="ada")
        self.manager.fail(job, error)
        return job

    def read(self):
        self.manager.flush()
        if self.how == "view":
            return QueueManager.open_readonly(self.path, clock=self.clock)
        if self.how == "restart":
            self.manager.close()
            self.manager = self.open()
            self.queue = Queue("q", self.manager)
        return self.manager


@pytest.fixture(params=["memory", "view", "restart", "joined"])
def world(request, path):
    world = World(request.param, path)
    yield world
    check(world.harness.manager if world.harness else world.manager)
    (world.harness or world.manager).close()


def test_an_attempt_names_its_exception_and_worker(world):
    job = world.queue.add("pay", attempts=4, backoff=Backoff.fixed(0))
    for owner, error in [("a", GatewayTimeout("x")), ("b", KeyError()), (None, "Some: text")]:
        world.manager.fail(world.manager.pull("q", owner=owner), error)
    assert [(a.error_type, a.worker) for a in world.read().get_job(job.id).failed_attempts] == [
        (f"{__name__}.GatewayTimeout", "a"),
        ("KeyError", "b"),
        (None, None),
    ]


@pytest.mark.parametrize(
    "options", [{}, {"priority": 3}, {"priority": -3}, {"lifo": True}, {"group": "g"}, {"delay": 4}]
)
def test_the_overview_has_the_age_of_the_oldest_ready_job(world, options):
    job = world.queue.add("old", **options)
    Queue("later", world.manager).add("later", delay=1000)
    world.advance(10)
    world.queue.add("new", priority=9)
    world.advance(5)
    manager = world.read()
    later, queue = manager.overview()
    assert (queue.ready, queue.oldest_ready_age) == (2, 15 - options.get("delay", 0))
    assert (manager.now - manager.get_job(job).entered_at).seconds == queue.oldest_ready_age
    assert (later.ready, later.oldest_ready_age, later.counts.delayed) == (0, None, 1)


def test_the_overview_says_since_when_a_queue_is_paused(world):
    world.queue.add("a")
    world.queue.pause()
    since = world.manager.now
    world.advance(60)
    world.queue.pause()
    manager = world.read()
    (queue,) = manager.overview()
    assert (queue.paused, queue.paused_since, queue.counts) == (True, since, manager.counts("q"))
    assert Queue("q", manager).find("waiting").total == 1
    world.queue.resume()
    assert world.read().overview()[0].paused_since is None


def test_the_overview_has_the_last_sixty_minutes(world):
    world.fail("too long ago", "no")
    world.advance(30 * 60)
    world.fail("a", "no")
    world.advance(57 * 60)
    world.queue.add("b")
    world.manager.ack(world.manager.pull("q"))
    world.advance(2 * 60)
    (queue,) = world.read().overview()
    assert queue.failed_by_minute == (1, *[0] * 59)
    assert queue.completed_by_minute == (*[0] * 57, 1, 0, 0)


def test_jobs_and_dead_letters_are_found_by_name_error_cause_and_text(world):
    a = world.fail("pay", GatewayTimeout("no answer"), {"to": 'Åda "L"'})
    b = world.fail("pay", ValueError("timeout must be a number"), "x" * 5_000 + "far")
    c = world.fail("mail", "refused", "x" * 70_000 + "far")
    queue = Queue("q", world.read())
    for terms, expected in [
        ({"name": "pay"}, [a, b]),
        ({"name": "pa"}, []),
        ({"error": "TIMEOUT"}, [a, b]),
        ({"error": "timeout", "name": "mail"}, []),
        ({"cause": "ValueError"}, [b]),
        ({"cause": "max_attempts_exceeded"}, [c]),
        ({"text": 'åda "l"'}, [a]),
        ({"text": "far"}, [b]),
        ({"text": c.id}, [c]),
        ({"text": "refused"}, [c]),
        ({"text": "%"}, []),
    ]:
        assert queue.find(**terms).jobs == expected[::-1], terms
        assert [entry.job for entry in queue.dlq.entries(**terms)] == expected, terms
        assert sum(cause.count for cause in queue.dlq.causes(**terms)) == len(expected), terms


def test_a_search_is_bounded_and_reports_how_many_jobs_it_scanned(world):
    world.queue.add_bulk([("odd" if n % 2 else "even", n) for n in range(20)])
    queue = Queue("q", world.read())
    found = queue.find(text="odd", look_at=10, offset=1, limit=2)
    assert [job.data for job in found.jobs] == [17, 15]
    assert (found.matches, found.looked_at, found.total) == (5, 10, 20)
    found = queue.find(limit=2)
    assert ([job.data for job in found.jobs], found.matches) == ([19, 18], 20)
    assert queue.find("failed").total == 0


def test_a_search_without_a_queue_covers_all_queues_newest_first(world):
    due = world.manager.push("c", "due", name="odd", delay=3.5)
    for n in range(6):
        world.manager.push("ab"[n % 2], n, name="odd" if n % 2 else "even")
        world.advance(1)
    later = world.manager.push("c", "later", delay=60)
    manager = world.read()
    found = manager.find_jobs(None)
    assert [job.data for job in found.jobs] == ["later", 5, 4, "due", 3, 2, 1, 0]
    assert manager.find_jobs(None, "delayed").jobs == [later]
    assert manager.find_jobs(None, "waiting", offset=2, limit=1).jobs == [due]
    found = manager.find_jobs(None, "waiting", text="odd", look_at=5, offset=1)
    assert [job.data for job in found.jobs] == ["due", 3]
    assert (found.matches, found.looked_at, found.total) == (3, 5, 7)


@pytest.mark.parametrize("terms", [{"name": "rare"}, {"tag": "rare"}, {"group": "rare"}])
def test_a_label_is_looked_for_beyond_the_bound(world, terms):
    oldest = world.queue.add("rare", tags=["rare"], group="rare")
    world.queue.add_bulk([("common", "rare")] * 20)
    found = Queue("q", world.read()).find(look_at=5, **terms)
    assert (found.jobs, found.looked_at, found.total, found.cursor) == ([oldest], 21, 21, None)


def all_pages(find, **options):
    found = find(**options)
    jobs = list(found.jobs)
    while found.cursor is not None:
        found = find(cursor=found.cursor, **options)
        jobs += found.jobs
        assert len(jobs) < 1000, "the search does not end"
    return jobs


@pytest.mark.parametrize("terms", [{}, {"text": "odd"}, {"name": "odd"}], ids=str)
@pytest.mark.parametrize(("look_at", "limit"), [(1, 100), (4, 100), (100, 3), (7, 2)])
def test_a_cursor_leads_through_every_match_once(world, terms, look_at, limit):
    manager = world.manager
    for n in range(24):  # Several jobs share each millisecond, in every queue and state.
        delay = (0, 0, 1, 3600)[n % 4]
        job = manager.push("abc"[n % 3], n, name="odd" if n % 2 else "even", delay=delay)
        if n % 5 == 0:
            job.discard()
        if n % 8 == 7:
            world.advance(2)
    find = partial(world.read().find_jobs, None, **terms)
    expected = find().jobs
    assert len(expected) == (12 if terms else 24)
    assert all_pages(find, look_at=look_at, limit=limit) == expected


def test_a_search_misses_no_job_although_newer_ones_come_and_go(world):
    jobs = world.queue.add_bulk([("job", n) for n in range(10)])
    world.advance(1)
    newer = world.queue.add_bulk([("job", n) for n in range(10, 14)])
    first = Queue("q", world.read()).find(look_at=6)
    assert [job.data for job in first.jobs] == [13, 12, 11, 10, 9, 8]
    manager = world.manager
    for job in (*newer, jobs[8]):
        manager.remove(job.id)
    manager.push("q", "newest")
    rest = Queue("q", world.read()).find(cursor=first.cursor)
    assert {job.data for job in rest.jobs} - {9} == set(range(8))


@pytest.mark.parametrize("cursor", ["", "soon", "1.", "1.\0", "9" * 30 + ".a", 5])
def test_a_cursor_that_no_search_has_returned_is_refused(queue, cursor):
    with pytest.raises(ValidationError, match="cursor must be"):
        queue.find(cursor=cursor)


def test_dead_letters_are_counted_by_name_and_cause(world):
    world.fail("mail", KeyError(0))
    first = world.manager.now
    world.fail("pay", KeyError(1))
    world.advance(5)
    newest = world.fail("pay", KeyError(2))
    discarded = world.queue.add("pay")
    world.manager.fail(world.manager.pull("q"), KeyError(3))
    discarded.discard()
    most, *others = Queue("q", world.read()).dlq.causes()
    assert (most.name, most.cause, most.count, most.error) == ("pay", "KeyError", 2, "KeyError: 2")
    assert (most.oldest, most.newest, most.newest_id) == (first, world.manager.now, newest.id)
    assert [(c.name, c.cause) for c in others] == [("mail", "KeyError")]


def test_dead_letters_of_all_queues_are_counted_by_queue(world):
    for queue in "bab":
        dead_letter(world.manager, queue)
    causes = world.read().dlq_causes(None)
    assert [(cause.queue, cause.count) for cause in causes] == [("b", 2), ("a", 1)]


def test_filtered_dead_letters_can_be_retried_with_a_spread_or_purged(world):
    jobs = [world.fail("pay", GatewayTimeout()) for _ in range(4)]
    kept, _ = world.fail("pay", "other"), world.fail("mail", "other")
    assert world.queue.dlq.retry_all(error="Timeout", spread=600) == 4
    assert world.queue.dlq.purge(name="mail") == 1
    manager = world.read()
    assert [(manager.get_job(j).run_at - manager.now).seconds for j in jobs] == [0, 150, 300, 450]
    assert manager.get_jobs("q", "failed") == [kept]
    assert world.manager.pull_batch("q", 9) == jobs[:1]


def test_the_ttl_of_a_spread_retry_starts_when_it_is_ready(world):
    for _ in range(2):
        dead_letter(world.manager, ttl=10)
    world.queue.dlq.retry_all(spread=100)
    world.manager.ack(world.manager.pull("q"))
    world.advance(55)
    assert world.manager.pull("q") is not None


def test_a_wrong_filter_purges_nothing(world):
    world.fail("pay", "no")
    for terms in ({"text": ""}, {"name": 5}, {"eror": "x"}):
        with pytest.raises((ValidationError, TypeError), match=next(iter(terms))):
            world.queue.dlq.purge(**terms)
    assert len(world.queue.dlq) == 1


def test_a_manager_cancels_a_running_job(world):
    job = world.queue.add("a")
    running = world.manager.pull("q")
    assert world.manager.cancel(job, "wrong file")
    assert running.cancelled.reason == "cancelled"
    assert not world.manager.cancel(job)
    assert world.read().get_job(job).error == "cancelled: wrong file"


def test_recent_flows_are_found_by_their_roots(world):
    flows, leaf = FlowProducer(world.manager), lambda: FlowNode("q", "leaf")
    flows.add(FlowNode("q", "tree", children=[FlowNode("q", "branch", children=[leaf()])]))
    flows.fan_in([leaf() for _ in range(100)], FlowNode("a", "wide"))
    flows.chain([leaf(), leaf(), FlowNode("r", "chain")])
    world.queue.add("plain")
    flows = FlowProducer(world.read())
    assert [job.name for job in flows.recent().jobs] == ["chain", "wide", "tree"]
    found = flows.recent(look_at=4)
    assert (found.matches, found.looked_at, found.total) == (1, 4, 108)


@pytest.mark.parametrize("timing", [{"every": 60}, {"cron": "* * * * *"}])
def test_a_paused_scheduler_adds_nothing_until_it_is_resumed(world, timing):
    world.queue.schedulers.upsert("s", every=5)
    world.queue.schedulers.pause("s")
    world.queue.schedulers.upsert("s", catch_up=False, immediately=True, **timing)
    found = world.read().schedulers.get("q", "s")
    assert (found.paused, found.next_run_at) == (True, None)
    world.advance(600)
    world.queue.schedulers.resume("s")
    world.advance(59)
    assert len(world.queue) == 0
    world.advance(1)
    assert len(world.queue) == 1


def test_run_now_adds_the_job_without_changing_the_schedule(world):
    before = world.queue.schedulers.upsert("s", every=60, job=JobSpec("report", 7, priority=2))
    job = world.queue.schedulers.run_now("s")
    assert (job.name, job.data, job.priority) == ("report", 7, 2)
    after = world.read().schedulers.get("q", "s")
    assert (after.runs, after.next_run_at) == (0, before.next_run_at)
    world.queue.schedulers.run_now("s").discard()
    world.advance(60)
    assert len(world.queue) == 1, "the planned run would overlap"


def test_a_scheduler_remembers_the_outcomes_of_its_last_ten_jobs(world):
    world.queue.schedulers.upsert("s", every=60, job=JobSpec("a", remove_on_complete=True))
    assert world.read().schedulers.history("q", "s") == []
    for _ in range(9):
        world.advance(60)
        world.manager.ack(world.manager.pull("q"))
    for end in (world.queue.discard, world.queue.remove, lambda job: None):
        end(world.queue.schedulers.run_now("s"))
    world.queue.clean(0, state="cancelled")
    history = world.read().schedulers.history("q", "s")
    assert [job.state for job in history] == ["waiting", "unknown", "cancelled", *["completed"] * 7]
    assert history[-1].added_at == world.manager.now - timedelta(minutes=6)
    world.queue.schedulers.remove("s")
    world.queue.schedulers.upsert("s", every=60)
    assert world.read().schedulers.history("q", "s") == []


def test_a_scheduler_that_does_not_exist_is_named(world):
    schedulers = world.queue.schedulers
    for call in (schedulers.pause, schedulers.resume, schedulers.run_now, schedulers.history):
        with pytest.raises(ValidationError, match="no scheduler 's'"):
            call("s")


def test_an_id_is_found_only_as_a_whole_or_by_its_shown_ending(manager, queue):
    other = queue.add("ship", "other")
    number = other.id[19:23]
    dependent = queue.add("bill", ResultOf(other.id), depends_on=[other])
    customer = queue.add("ship", {"customer": number})
    other.cancel()  # The error of its dependent now has its id too.
    assert queue.find(text=number).jobs == [customer]
    assert queue.find(error=number).jobs == queue.find(text=other.id[-7:]).jobs == []
    for text in (other.id, other.id[-8:].upper()):
        assert {job.id for job in queue.find(text=text).jobs} == {other.id, dependent.id}

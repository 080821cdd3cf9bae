"""Random calls give the same answers whether or not the jobs of a queue wait in its tail."""

import random  # noqa: TID251

import pytest

from bunqueue_py import BunqueueError, Job, JobSpec
from bunqueue_py.core.memory.registries import payloads
from bunqueue_py.core.memory.shard import tail
from bunqueue_py.testing import Harness
from tests.support.checks import break_off, check
from tests.support.internals import memory_engine
from tests.support.storage_check import check_storage

OPTIONS = (
    *[{}] * 8,
    {"tags": ["t"]},
    {"timeout": 3600},
    {"priority": 2},
    {"priority": -1},
    {"lifo": True},
    {"delay": 2},
    {"ttl": 3},
    {"group": "g"},
    {"custom_id": "c"},
)


class Calls:
    """Each public method makes one call, and returns its answer."""

    def __init__(self, h, chance, groups):
        self._groups = groups
        self._group = groups[0]
        self._h = h
        self._chance = chance
        self._ids = ["unknown"]

    @property
    def _queue(self):
        return self._h.queue("q")

    def _id(self):
        return self._chance.choice(self._ids[-25:])

    def _spec(self):
        data = f"job {self._chance.randrange(100)}" + "x" * self._chance.choice([0, 500, 5000])
        options = {"group": self._group} | self._chance.choice(OPTIONS)
        return JobSpec("n", data, backoff=0, **options)

    def add_bulk(self):
        jobs = self._queue.add_bulk([self._spec() for _ in range(self._chance.randrange(1, 9))])
        self._ids += [job.id for job in jobs]
        return jobs

    def add(self):
        self._ids.append(self._queue.add("plain", len(self._ids)).id)

    def change_lane(self):
        self._group = self._chance.choice(self._groups)

    def add_dependent(self):
        return self._queue.add("dependent", depends_on=[self._id()])

    def run(self):
        jobs = self._h.manager.pull_batch("q", self._chance.randrange(1, 5))
        for job in jobs:
            if self._chance.random() < 0.3:
                self._h.manager.fail(job, "again")
            else:
                self._h.manager.ack(job)
        return jobs

    def get_job(self):
        return self._queue.get_job(self._id())

    def why_waiting(self):
        job = self._queue.get_job(self._id())
        return job and job.why_waiting()

    def ack_without_run(self):
        return self._h.manager.ack(self._id(), token="never issued")

    def remove(self):
        return self._queue.remove(self._id())

    def cancel(self):
        return self._h.manager.cancel(self._id())

    def update_data(self):
        return self._queue.update_data(self._id(), "y" * self._chance.choice([1, 500, 5000]))

    def change_priority(self):
        return self._queue.change_priority(self._id(), self._chance.choice([0, 3]))

    def counts(self):
        return self._queue.counts(), self._queue.counts_per_priority()

    def page(self):
        offset = self._chance.randrange(8)
        newest_first = self._chance.random() < 0.5
        return self._queue.get_jobs("waiting", offset=offset, limit=7, newest_first=newest_first)

    def iter_jobs(self):
        return sorted(self._queue.iter_jobs("waiting"), key=lambda job: job.id)

    def find(self):
        terms = self._chance.choice([{"text": "job 1"}, {"tag": "t"}, {"name": "plain"}])
        # A repair renumbers only queues without a tail, which reorders the jobs of one millisecond.
        return sorted(self._queue.find(**terms).jobs, key=lambda job: job.id)

    def task_overview(self):
        return self._h.manager.task_overview()

    def clean(self):
        return self._queue.clean(older_than=1, state="waiting", limit=3)

    def advance(self):
        self._h.advance(seconds=1)

    def rarely(self):
        what = self._chance.randrange(8)
        if what == 0:
            return self._queue.drain()
        if what == 1:
            return self._queue.obliterate()
        if len(self._groups) > 2:
            return None  # After a restart, the round-robin may begin with any of several groups.
        if what < 5:
            return self._h.crash_and_restart().lost
        return break_off(self._h.manager)


class GroupCalls(Calls):
    """Adds the calls that limit, pause, list and cancel a group."""

    def _some_group(self):
        return self._queue.groups[self._chance.choice(list(filter(None, self._groups)))]

    def add_within_limit(self):
        limit = self._chance.randrange(1, 20)
        return self._queue.add("limited", group=self._some_group().name, group_limit=limit)

    def pause_or_resume(self):
        group = self._some_group()
        return group.pause() if self._chance.random() < 0.3 else group.resume()

    def limit_concurrency(self):
        return self._some_group().set_concurrency(self._chance.choice([None, 1, 2]))

    def limit_rate(self):
        group = self._some_group()
        return (
            group.set_rate_limit(2, 1) if self._chance.random() < 0.4 else group.clear_rate_limit()
        )

    def run_group(self):
        job = self._h.manager.pull("q", group=self._some_group().name)
        return [job, job and self._h.manager.ack(job)]

    def describe_group(self):
        group = self._some_group()
        jobs = sorted(group.jobs(), key=lambda job: job.id)
        return [jobs, group.pending(), group.counts_per_priority(), sorted(self._queue.groups)]

    def cancel_group(self):
        return self._some_group().cancel() if self._chance.random() < 0.3 else None


def names_of(*classes):
    names = [name for each in classes for name in vars(each) if name[0] != "_"]
    return names + ["add_bulk", "add", "run"] * 2


def plain(answer):
    if isinstance(answer, Job):
        return answer.id, answer.state, answer.data, answer.tags, answer.created_at
    return [plain(each) for each in answer] if isinstance(answer, list) else answer


def answers(path, seed, groups, kind):
    """Returns the answers, and whether the queue ever had a tail."""
    chance = random.Random(seed)
    result = []
    had_tail = False
    with Harness(path) as h:
        calls = kind(h, chance, groups)
        for name in chance.choices(names_of(*kind.__mro__[:-1]), k=150):
            try:
                result.append((name, plain(getattr(calls, name)())))
            except BunqueueError as error:
                result.append((name, repr(error)))
            check(h.manager)
            had_tail |= bool(memory_engine(h.manager).state.tails)
        check_storage(h.manager, str(path))
    return result, had_tail


@pytest.mark.parametrize(
    ("groups", "kind"),
    [
        ([None], Calls),
        (["g", None], Calls),
        (["g", "h", None], Calls),
        (["g", None], GroupCalls),
        (["g", "h", None], GroupCalls),
    ],
    ids=lambda value: getattr(value, "__name__", str(value)),
)
@pytest.mark.parametrize("seed", range(6))
def test_no_call_can_tell_that_a_queue_has_a_tail(tmp_path, monkeypatch, seed, groups, kind):
    expected, had_tail = answers(tmp_path / "without.db", seed, groups, kind)
    assert not had_tail
    monkeypatch.setattr(tail, "HEAD", seed % 3)
    monkeypatch.setattr(tail, "SHARED_BYTES", seed % 4 // 3 * 1500)
    monkeypatch.setattr(tail, "PAGE", 2 + seed % 2)
    monkeypatch.setattr(payloads, "RECENT_BYTES", 0)
    got, had_tail = answers(tmp_path / "with.db", seed, groups, kind)
    assert had_tail
    for number, (answer, wanted) in enumerate(zip(got, expected, strict=True)):
        assert answer == wanted, f"call {number}"

"""Every option, name and number is checked by every call, and a refused call changes nothing."""

import gc
import math
import tracemalloc
from collections.abc import Callable, Iterator
from datetime import date, datetime, timedelta, timezone
from enum import Enum, IntEnum
from pathlib import Path
from typing import Any

import pytest

from bunqueue_py import (
    Ack,
    Backoff,
    Deduplication,
    Job,
    JobOptions,
    JobSpec,
    KeepJobs,
    Queue,
    QueueManager,
    RateLimit,
    Repeat,
    ValidationError,
)
from bunqueue_py.testing import VirtualClock
from tests.support.checks import check

UTC = timezone.utc
START = datetime(2030, 1, 1, tzinfo=UTC)
LONGEST = timedelta(days=36_500)
MS = timedelta(milliseconds=1)
BILLION_YEARS = 1e9 * 365 * 86_400
KNOWN = sorted(JobOptions.__annotations__)
SURROGATE = "\ud83d"


@pytest.fixture
def manager() -> Iterator[QueueManager]:
    with QueueManager(clock=VirtualClock(START), background=False) as opened:
        yield opened


AddJob = Callable[[QueueManager, str, dict[str, Any]], Job]


def by_push(manager: QueueManager, queue: str, options: dict[str, Any]) -> Job:
    return manager.push(queue, **options)


def by_add(manager: QueueManager, queue: str, options: dict[str, Any]) -> Job:
    return Queue(queue, manager).add("job", **options)


def by_batch(manager: QueueManager, queue: str, options: dict[str, Any]) -> Job:
    return manager.push_batch(queue, [JobSpec("a"), JobSpec("b", **options)])[1]


def by_bulk(manager: QueueManager, queue: str, options: dict[str, Any]) -> Job:
    return Queue(queue, manager).add_bulk([("a", 1), JobSpec("b", **options)])[1]


def by_defaults(manager: QueueManager, queue: str, options: dict[str, Any]) -> Job:
    return Queue(queue, manager, defaults=options).add("job")


WAYS_TO_ADD: list[AddJob] = [by_push, by_add, by_batch, by_bulk, by_defaults]


def known_ids(manager: QueueManager) -> list[str]:
    return sorted(job.id for queue in manager.queues() for job in manager.iter_jobs(queue))


def visible_state(manager: QueueManager) -> object:
    """The state that a refused call must leave unchanged."""
    check(manager)
    return manager.queues(), manager.counts(), known_ids(manager), manager.next_due()


def no_numbers(*rest: object) -> list[object]:
    return ["5", b"5", [], {}, object(), 1j, True, False, math.nan, math.inf, -math.inf, *rest]


BAD_INTS = no_numbers(None, 1.0, 1e300, 10**400, timedelta(1))
BAD_DURATIONS = no_numbers(
    -1, -0.001, -1e-9, 1e300, 10**400, BILLION_YEARS, timedelta.max, timedelta.min,
    LONGEST + MS, LONGEST.total_seconds() + 0.001, -MS, START,
)  # fmt: skip
NOT_ZERO = [0, 0.0, timedelta(0)]
BAD_BOOLS = [0, 1, 1.0, None, "yes", "True", [], math.nan]
BAD_NAMES = [
    "",
    "x" * 257,
    "a\0b",
    SURROGATE,
    "ok" + SURROGATE,
    5,
    5.0,
    True,
    b"x",
    ["x"],
    object(),
]
BAD_KEEPS = [
    0, 1, -1, 1.0, None, "5", [], math.nan, timedelta(1),
    KeepJobs(),
    *(KeepJobs(count=n) for n in (True, -1, 1_000_001, 1.0, "5", math.nan, math.inf, 1e300)),
    *(KeepJobs(age=age) for age in BAD_DURATIONS),
    KeepJobs(count=-1, age=5),
]  # fmt: skip
BAD_DEDUPLICATIONS = [
    0, 1, True, "key", ("key",), ("key", None, "skip", "live"), {"key": "key"}, Deduplication,
    *(Deduplication(name) for name in BAD_NAMES), Deduplication(None),
    *(Deduplication("key", ttl) for ttl in (*BAD_DURATIONS, *NOT_ZERO)),
    *(Deduplication("key", mode=bad) for bad in ("", "Skip", "keep", None, 0, True, math.nan, [])),
    *(Deduplication("key", 1, hold=bad) for bad in ("", "LIVE", "ever", None, 0, True, {})),
    Deduplication("key", hold="ttl"),
]  # fmt: skip
BAD_BACKOFFS = [None, *BAD_DURATIONS, "fixed", lambda attempt, error: 1]

BAD: dict[str, list[object]] = {
    "priority": [*BAD_INTS, -1_000_001, 1_000_001],
    "delay": BAD_DURATIONS,
    "run_at": [
        0, 5, 5.0, True, "2031-01-01", math.nan, date(2031, 1, 1), timedelta(1),
        datetime(2031, 1, 1), datetime.max, datetime.max.replace(tzinfo=UTC),
        START + LONGEST + MS,
    ],
    "attempts": [*BAD_INTS, 0, -1, 1001],
    "backoff": BAD_BACKOFFS,
    "timeout": [*BAD_DURATIONS, *NOT_ZERO],
    "ttl": [*BAD_DURATIONS, *NOT_ZERO],
    "custom_id": BAD_NAMES,
    "deduplication": BAD_DEDUPLICATIONS,
    "group": BAD_NAMES,
    "sequence": BAD_NAMES,
    "sequence_on_fail": [None, "", "skip", True, ["hold"]],
    "group_limit": [*(bad for bad in BAD_INTS if bad is not None), 0, -1, 1_000_001],
    "lifo": BAD_BOOLS,
    "remove_on_complete": BAD_KEEPS,
    "remove_on_fail": BAD_KEEPS,
    "tags": ["abc", "", 5, b"ab", {"a"}, iter(["a"]), *([name] for name in BAD_NAMES),
             ["ok", ""]],
    "stack_trace_limit": [*BAD_INTS, -1, 1001],
    "stall_timeout": [*BAD_DURATIONS, *NOT_ZERO],
    "durable": BAD_BOOLS,
    "repeat": [
        5,
        "daily",
        Repeat(),
        Repeat(every=5, cron="* * * * *"),
        Repeat(every=0),
        Repeat(every=-1),
        Repeat(every=True),
        Repeat(every=5, tz="Europe/Rome"),
        Repeat(every=5, limit=0),
        Repeat(every=5, limit=True),
        Repeat(every=5, start=datetime(2030, 1, 1)),
        Repeat(every=5, end=datetime(2020, 1, 1, tzinfo=timezone.utc)),
    ],
    "depends_on": [
        None, 5, 5.0, True, "abc", b"abc", {"a"}, {"a": 1}, iter(["a"]), object(),
        [None], [5], [b"a"], [["a"]], [JobSpec("of no call")], ["x"] * 10_001,
    ],
    "on_dependency_failure": ["", "Fail", "fail_parent", None, 0, True, b"fail", ["fail"]],
}  # fmt: skip
GOOD: dict[str, list[object]] = {
    "priority": [0, 1, -1, -1_000_000, 1_000_000],
    "delay": [0, 0.0, 0.001, 1, 1.5, 1e-9, timedelta(0), timedelta(hours=1), LONGEST,
              LONGEST.total_seconds(), None],
    "run_at": [START, START - timedelta(days=20_000), START + MS, START + LONGEST, None,
               datetime.min.replace(tzinfo=UTC),
               datetime(2031, 1, 1, tzinfo=timezone(timedelta(hours=14)))],
    "attempts": [1, 3, 1000],
    "backoff": [0, 1, 2.5, timedelta(minutes=1), LONGEST, Backoff.fixed(5),
                Backoff.exponential(1, max_delay=10, jitter=0), Backoff.custom(lambda n, error: n)],
    "timeout": [0.001, 1e-9, 5, LONGEST, None],
    "ttl": [0.001, 1e-9, 5, LONGEST, None],
    "custom_id": ["x", "x" * 256, "\N{SNOWMAN} with spaces", None],
    "deduplication": [None, Deduplication("x"), Deduplication("\N{SNOWMAN}" * 256),
                      Deduplication("a", 1e-9, "extend"), Deduplication("a", LONGEST, "replace"),
                      Deduplication("b", timedelta(seconds=1), hold="ttl")],
    "group": ["x", "x" * 256, "\N{SNOWMAN} with spaces", None],
    "group_limit": [1, 1_000_000, None],
    "sequence": ["x", "x" * 256, "\N{SNOWMAN} with spaces", None],
    "sequence_on_fail": ["hold", "continue"],
    "lifo": [True, False],
    "remove_on_complete": [True, False, KeepJobs(count=0), KeepJobs(count=1_000_000),
                           KeepJobs(age=0), KeepJobs(age=LONGEST), KeepJobs(count=5, age=1.5)],
    "remove_on_fail": [True, False, KeepJobs(count=0), KeepJobs(age=timedelta(1))],
    "tags": [[], (), ["a"], ("a", "a"), ["x" * 256], ["\N{SNOWMAN}"]],
    "stack_trace_limit": [0, 10, 1000],
    "stall_timeout": [0.001, 1e-9, 5, LONGEST, None],
    "durable": [True, False],
    "repeat": [None, Repeat(every=60), Repeat(cron="@daily", tz="Europe/Rome", limit=3)],
    "depends_on": [(), []],
    "on_dependency_failure": ["fail", "wait", "ignore"],
}  # fmt: skip
NEEDS: dict[str, dict[str, Any]] = {"group_limit": {"group": "acme"}}
"""Options that the option requires."""


def test_the_tables_of_this_file_have_every_option() -> None:
    assert sorted(BAD) == sorted(GOOD) == KNOWN


@pytest.mark.parametrize("add_job", WAYS_TO_ADD)
@pytest.mark.parametrize("option", KNOWN)
def test_an_invalid_value_is_refused_by_option_and_changes_nothing(
    manager: QueueManager, option: str, add_job: AddJob
) -> None:
    """Every option with 0, -1, NaN, inf, 1e300, True, '5', None and their like."""
    manager.push("mail", delay=60)
    before = visible_state(manager)
    for value in BAD[option]:
        with pytest.raises(ValidationError) as caught:
            add_job(manager, "mail", {option: value})
            pytest.fail(f"{option}={value!r} was accepted")
        assert option in str(caught.value), f"{option}={value!r} says {caught.value}"
        assert visible_state(manager) == before


@pytest.mark.parametrize("add_job", [by_batch, by_bulk])
@pytest.mark.parametrize("option", KNOWN)
def test_the_error_of_an_invalid_value_in_a_batch_names_its_job(
    manager: QueueManager, option: str, add_job: AddJob
) -> None:
    with pytest.raises(ValidationError, match=r"^jobs\[1\]: "):
        add_job(manager, "mail", {option: BAD[option][0]})


@pytest.mark.parametrize("add_job", WAYS_TO_ADD)
@pytest.mark.parametrize("option", KNOWN)
def test_a_valid_value_is_accepted(manager: QueueManager, option: str, add_job: AddJob) -> None:
    for value in GOOD[option]:
        add_job(manager, "mail", {option: value, **NEEDS.get(option, {})})
        check(manager)
        manager.obliterate("mail")


@pytest.mark.parametrize("add_job", WAYS_TO_ADD)
def test_a_group_limit_without_a_group_is_refused(manager: QueueManager, add_job: AddJob) -> None:
    before = visible_state(manager)
    for options in ({"group_limit": 5}, {"group_limit": 5, "group": None}):
        with pytest.raises(ValidationError, match="group_limit needs a group"):
            add_job(manager, "mail", options)
    assert manager.counts() == before[1]  # type: ignore[index]


@pytest.mark.parametrize("add_job", WAYS_TO_ADD)
@pytest.mark.parametrize("option", KNOWN)
def test_a_misspelt_option_raises_a_type_error_that_lists_the_known_options(
    manager: QueueManager, option: str, add_job: AddJob
) -> None:
    manager.push("mail")
    before = visible_state(manager)
    for misspelt in (option + "s", option.upper(), option[1:]):
        for value in (GOOD[option][0], ["unhashable"]):
            with pytest.raises(TypeError) as caught:
                add_job(manager, "mail", {misspelt: value})
            text = str(caught.value)
            assert repr(misspelt) in text
            assert all(known in text for known in KNOWN)
            assert visible_state(manager) == before


@pytest.mark.parametrize("add_job", WAYS_TO_ADD)
def test_a_misspelt_option_is_found_among_valid_options(
    manager: QueueManager, add_job: AddJob
) -> None:
    options = {"priority": 5, "tags": ["a"], "attempts": 2, "atempts": 2, "retries": 1}
    with pytest.raises(TypeError, match=r"'atempts', 'retries'"):
        add_job(manager, "mail", options)


@pytest.mark.parametrize(
    ("given", "meant"),
    [
        ({"retries": 3, "countdown": 3}, "'attempts', 'delay'"),  # Huey, Celery
        ({"job_timeout": 3, "at_front": True}, "'timeout', 'lifo'"),  # RQ
        (
            {"max_retries": 3, "time_limit": 5, "max_age": 9},
            "'attempts', 'timeout', 'ttl'",
        ),  # dramatiq
        ({"_job_id": "a", "_defer_until": START}, "'custom_id', 'run_at'"),  # arq
        ({"jobId": "a", "prio": 1, "unique": True}, "'custom_id', 'priority', 'deduplication'"),
        ({"retries": 3, "atempts": 3, "colour": "red"}, "'attempts'"),
        ({"removeOnComplete": True, "priorty": 1}, "'remove_on_complete', 'priority'"),
    ],
)
def test_the_error_suggests_the_intended_option(
    manager: QueueManager, given: dict[str, Any], meant: str
) -> None:
    with pytest.raises(TypeError) as caught:
        manager.push("mail", **given)
    assert f"did you mean {meant}? The options are" in str(caught.value)


def test_no_option_is_suggested_for_an_unrelated_word(manager: QueueManager) -> None:
    with pytest.raises(TypeError, match="unknown job option 'colour'; the options are"):
        manager.push("mail", colour="red")


class Priority(IntEnum):
    HIGH = 10
    LOW = -10


class Tries(int, Enum):
    FEW = 2


@pytest.mark.parametrize("add_job", WAYS_TO_ADD)
def test_members_of_an_int_enum_are_stored_as_plain_ints(
    manager: QueueManager, add_job: AddJob
) -> None:
    job = add_job(manager, "mail", {"priority": Priority.HIGH, "attempts": Tries.FEW})
    assert (job.priority, job.max_attempts) == (10, 2)
    assert {type(job.priority), type(job.max_attempts)} == {int}


def test_int_enum_members_are_accepted_everywhere_and_stored_in_a_file(tmp_path: Path) -> None:
    options: dict[str, Any] = {
        "priority": Priority.HIGH,
        "group": "acme",
        "group_limit": Tries.FEW,
        "remove_on_complete": KeepJobs(count=Tries.FEW),
        "stack_trace_limit": Tries.FEW,
    }
    clock = VirtualClock(START)
    with QueueManager(tmp_path / "jobs.db", clock=clock, background=False) as manager:
        mail = Queue("mail", manager)
        job = mail.add("n", repeat=Repeat(every=60, limit=Tries.FEW), **options)
        mail.schedulers.upsert("daily", every=60, limit=Tries.FEW, job=JobSpec("n", **options))
        mail.change_priority(job, Priority.LOW)
        mail.limits.set_concurrency(Tries.FEW)
        mail.limits.set_rate_limit(Tries.FEW, per=1)
        mail.stalls.configure(max_stalls=Tries.FEW)
        mail.dlq.configure(max_retries=Tries.FEW)
        assert len(mail.get_jobs(limit=Tries.FEW)) == 1
    with QueueManager(tmp_path / "jobs.db", clock=clock, background=False) as manager:
        mail = Queue("mail", manager)
        assert mail.get_jobs()[0].priority == -10
        status = mail.limits.status()
        assert (status.concurrency, status.rate_limit) == (2, RateLimit(2, 1))
        (daily,) = mail.schedulers.list()
        assert daily.limit == 2
        clock.advance(seconds=60)
        manager.run_pending()
        assert sorted(job.priority for job in mail.get_jobs()) == [-10, 10]


@pytest.mark.parametrize("add_job", [by_push, by_batch])
@pytest.mark.parametrize(
    "options",
    [{"attempts": 0}, {"priority": True}, {"prioritty": 1}, {"run_at": datetime(2031, 1, 1)}],
)
def test_a_refused_push_does_not_create_a_queue(
    manager: QueueManager, options: dict[str, Any], add_job: AddJob
) -> None:
    with pytest.raises((ValidationError, TypeError)):
        add_job(manager, "fresh", options)
    assert manager.queues() == []


@pytest.mark.parametrize(
    "defaults", [{"attempts": 0}, {"prioritty": 1}, {"delay": 1, "run_at": START}]
)
def test_invalid_defaults_do_not_create_a_queue(
    manager: QueueManager, defaults: dict[str, Any]
) -> None:
    with pytest.raises((ValidationError, TypeError)):
        Queue("fresh", manager, defaults=defaults)
    assert manager.queues() == []


@pytest.mark.parametrize(
    "option", ["attempts", "stack_trace_limit", "timeout", "ttl", "lifo", "durable"]
)
def test_an_equal_value_of_the_wrong_type_is_refused_even_after_a_valid_one(
    manager: QueueManager, option: str
) -> None:
    """`True`, `1` and `1.0` compare equal, but an option accepts only some of these types."""
    good = True if option in ("lifo", "durable") else 1
    manager.push("mail", **{option: good})
    for bad in [value for value in (True, 1.0, 1) if type(value) is not type(good)]:
        if option in ("timeout", "ttl") and type(bad) is float:
            manager.push("mail", **{option: bad})  # a float is a duration too
            continue
        with pytest.raises(ValidationError, match=option):
            manager.push("mail", **{option: bad})


@pytest.mark.parametrize("option", ["remove_on_complete", "remove_on_fail"])
@pytest.mark.parametrize(
    ("good", "bad"),
    [
        (KeepJobs(count=1), KeepJobs(count=True)),
        (KeepJobs(count=1), KeepJobs(count=1.0)),
        (KeepJobs(age=1), KeepJobs(age=True)),
    ],
)
def test_an_equal_retention_of_the_wrong_type_is_refused_even_after_a_valid_one(
    manager: QueueManager, option: str, good: KeepJobs, bad: KeepJobs
) -> None:
    with pytest.raises(ValidationError, match=option):
        manager.push("mail", **{option: bad})
    manager.push("mail", **{option: good})
    with pytest.raises(ValidationError, match=option):
        manager.push("mail", **{option: bad})


def test_jobs_with_equal_options_share_one_options_object(manager: QueueManager) -> None:
    def settings(**options: Any) -> object:
        return manager.push("mail", **options)._options

    assert settings() is settings(priority=5) is settings(tags=["a"])
    assert settings(attempts=5) is settings(attempts=5, priority=7, delay=3)
    assert settings(attempts=5) is not settings(attempts=6)
    assert settings(timeout=1, lifo=True) is settings(timeout=1, lifo=True)
    assert settings(backoff=Backoff.fixed(1)) is settings(backoff=Backoff.fixed(1))


@pytest.mark.slow
def test_options_and_names_of_deleted_jobs_take_little_memory(
    manager: QueueManager,
) -> None:
    def come_and_go(first: int, last: int) -> None:
        specs = [JobSpec(f"job {n}", timeout=n + 1) for n in range(first, last)]
        assert [job.name for job in manager.push_batch("mail", specs)] == [s.name for s in specs]
        assert manager.drain("mail") == len(specs)

    come_and_go(0, 1_100)
    gc.collect()
    tracemalloc.start()
    try:
        before = tracemalloc.get_traced_memory()[0]
        come_and_go(1_100, 2_600)
        gc.collect()
        assert tracemalloc.get_traced_memory()[0] - before < 450_000
    finally:
        tracemalloc.stop()


def test_options_arrive_as_they_were_given(manager: QueueManager) -> None:
    job = manager.push(
        "mail",
        {"to": "ada"},
        name="welcome",
        priority=7,
        delay=1.5,
        attempts=4,
        custom_id="w-1",
        tags=["a", "b", "a"],
    )
    for seen in (job, manager.get_job(job.id)):
        assert (seen.queue, seen.name, seen.data) == ("mail", "welcome", {"to": "ada"})
        assert (seen.priority, seen.max_attempts, seen.custom_id) == (7, 4, "w-1")
        assert seen.tags == ("a", "b", "a")
        assert seen.created_at == START
        assert seen.run_at == START + timedelta(seconds=1.5)
        assert seen.state == "delayed"
        assert not seen.duplicate


def test_options_that_are_not_given_have_the_documented_defaults(manager: QueueManager) -> None:
    job = manager.push("mail")
    assert (job.name, job.data, job.priority, job.max_attempts) == ("default", None, 0, 3)
    assert (job.custom_id, job.tags, job.run_at, job.state) == (None, (), START, "waiting")


# -- when --------------------------------------------------------------------------------------


@pytest.mark.parametrize("delay", [LONGEST, LONGEST.total_seconds()])
def test_a_delay_of_exactly_36500_days_is_kept(
    manager: QueueManager, delay: timedelta | float
) -> None:
    job = manager.push("mail", delay=delay)
    assert job.run_at == START + LONGEST
    assert manager.next_due() == START + LONGEST


def test_a_run_at_of_exactly_36500_days_is_kept_and_counted_from_the_wall_clock() -> None:
    clock = VirtualClock(START)
    clock.set_wall_clock(START + timedelta(days=10))
    with QueueManager(clock=clock, background=False) as manager:
        edge = START + timedelta(days=10) + LONGEST
        assert manager.push("mail", run_at=edge).run_at == edge
        with pytest.raises(ValidationError, match="run_at must be at most 36,500 days from now"):
            manager.push("mail", run_at=edge + MS)


def test_delay_and_run_at_together_are_refused(manager: QueueManager) -> None:
    before = visible_state(manager)
    with pytest.raises(ValidationError, match="delay or run_at, not both"):
        manager.push("mail", delay=0, run_at=START)
    assert manager.counts() == before[1]


def test_a_delay_of_a_fraction_of_a_millisecond_is_respected(manager: QueueManager) -> None:
    assert manager.push("mail", delay=0.0001).run_at == START + MS
    moment = START + timedelta(seconds=5, microseconds=1)
    assert manager.push("mail", run_at=moment).run_at == START + timedelta(seconds=5) + MS


@pytest.mark.parametrize("days", [1, 20_000])
def test_a_run_at_in_the_past_means_now(manager: QueueManager, days: int) -> None:
    job = manager.push("mail", run_at=START - timedelta(days=days))
    assert job.state == "waiting"
    assert manager.pull("mail") == job


def test_a_run_at_in_the_distant_past_does_not_overtake_a_higher_priority() -> None:
    clock = VirtualClock(START)
    with QueueManager(clock=clock, background=False) as manager:
        clock.set_wall_clock(START + timedelta(seconds=1))
        low = manager.push("mail", run_at=datetime(1970, 1, 1, tzinfo=UTC), priority=-5)
        high = manager.push("mail", priority=5)
        check(manager)
        assert [manager.pull("mail"), manager.pull("mail")] == [high, low]


# -- defaults of a queue -----------------------------------------------------------------------


def test_options_of_a_call_override_single_defaults_of_its_queue(manager: QueueManager) -> None:
    queue = Queue("mail", manager, defaults={"attempts": 5, "priority": 2, "tags": ["all"]})
    plain, own = queue.add("a"), queue.add("b", priority=9)
    assert (plain.max_attempts, plain.priority, plain.tags) == (5, 2, ("all",))
    assert (own.max_attempts, own.priority, own.tags) == (5, 9, ("all",))


def test_defaults_apply_to_bulk_adds_and_only_to_their_queue_object(
    manager: QueueManager,
) -> None:
    queue = Queue("mail", manager, defaults={"attempts": 5, "priority": 2})
    jobs = queue.add_bulk([("a", 1), JobSpec("b", 2, priority=9)])
    assert [(job.max_attempts, job.priority) for job in jobs] == [(5, 2), (5, 9)]
    assert manager.push("mail").max_attempts == 3
    assert Queue("mail", manager).add("c").max_attempts == 3


def test_defaults_are_copied(manager: QueueManager) -> None:
    defaults: JobOptions = {"attempts": 5}
    queue = Queue("mail", manager, defaults=defaults)
    defaults["attempts"] = 9
    assert queue.add("a").max_attempts == 5


def test_run_at_and_delay_in_a_call_each_override_a_default_of_the_other(
    manager: QueueManager,
) -> None:
    moment = START + timedelta(days=2)
    by_delay = Queue("mail", manager, defaults={"delay": 60})
    assert by_delay.add("a").run_at == START + timedelta(seconds=60)
    assert by_delay.add("b", run_at=moment).run_at == moment
    assert by_delay.add_bulk([JobSpec("c", run_at=moment)])[0].run_at == moment
    by_moment = Queue("mail", manager, defaults={"run_at": moment})
    assert by_moment.add("d").run_at == moment
    assert by_moment.add("e", delay=5).run_at == START + timedelta(seconds=5)
    with pytest.raises(ValidationError, match="not both"):
        by_delay.add("f", delay=5, run_at=moment)


def test_a_job_spec_can_be_reused_after_adding_it(manager: QueueManager) -> None:
    spec = JobSpec("a", {"n": 1}, priority=5, delay=60, attempts=2)
    shown = repr(spec)
    first, second = manager.push_batch("mail", [spec, spec])
    assert first.id != second.id
    assert (first.priority, second.priority, second.max_attempts) == (5, 5, 2)
    assert repr(spec) == shown
    assert "priority=5" in shown


# -- names -------------------------------------------------------------------------------------


@pytest.mark.parametrize("name", [*BAD_NAMES, None])
def test_an_invalid_job_name_is_refused_by_every_call(manager: QueueManager, name: Any) -> None:
    manager.push("mail")
    before = visible_state(manager)
    queue = Queue("mail", manager)
    for refuse in (
        lambda: manager.push("mail", name=name),
        lambda: queue.add(name),
        lambda: queue.add_bulk([("ok", 1), (name, 2)]),
        lambda: manager.push_batch("mail", [JobSpec("ok"), JobSpec(name)]),
    ):
        with pytest.raises(ValidationError, match="name"):
            refuse()
        assert visible_state(manager) == before


@pytest.mark.parametrize("name", ["x", "x" * 256, "\N{SNOWMAN}", " ", "a\nb", "1.0"])
def test_any_text_of_up_to_256_characters_is_a_valid_job_name(
    manager: QueueManager, name: str
) -> None:
    assert manager.push("mail", name=name).name == name
    assert manager.pull("mail").name == name


@pytest.mark.parametrize(
    "name", [*BAD_NAMES, None, "a b", "a/b", "a\n", "caf\u00e9", "a,b", "*", "\N{SNOWMAN}"]
)
def test_an_invalid_queue_name_is_refused_by_every_call(manager: QueueManager, name: Any) -> None:
    for refuse in (
        lambda: Queue(name, manager),
        lambda: manager.push(name),
        lambda: manager.push_batch(name, []),
        lambda: manager.pull(name),
        lambda: manager.pull_batch(name, 1),
        lambda: manager.get_jobs(name),
        lambda: manager.get_job(queue=name, custom_id="x"),
        lambda: manager.pause(name),
        lambda: manager.drain(name),
    ):
        with pytest.raises(ValidationError, match="queue"):
            refuse()
    if name is not None:  # For `counts`, None means all queues.
        with pytest.raises(ValidationError, match="queue"):
            manager.counts(name)
    assert manager.queues() == []


def test_a_queue_name_may_have_letters_digits_and_five_other_characters(
    manager: QueueManager,
) -> None:
    names = ["a", "x" * 256, "ABCxyz019", "_.:-", "eu-west.1:mail_out"]
    for name in names:
        assert Queue(name, manager).add("job").queue == name
    assert manager.queues() == sorted(names)


def test_a_subclass_of_str_is_accepted_as_a_name(manager: QueueManager) -> None:
    class Name(str):
        pass

    job = manager.push(Name("mail"), name=Name("welcome"), custom_id=Name("w"))
    assert (type(job.queue), type(job.name), type(job.custom_id)) == (str, str, str)
    assert manager.get_job(queue="mail", custom_id="w") == job


@pytest.mark.parametrize("owner", BAD_NAMES)
def test_an_invalid_owner_is_refused_and_no_job_pulled(manager: QueueManager, owner: Any) -> None:
    manager.push("mail")
    with pytest.raises(ValidationError, match="owner"):
        manager.pull("mail", owner=owner)
    with pytest.raises(ValidationError, match="owner"):
        manager.pull_batch("mail", 1, owner=owner)
    assert manager.counts("mail").active == 0


# -- custom ids --------------------------------------------------------------------------------


def test_a_push_with_the_custom_id_of_a_live_job_returns_it_unchanged(
    manager: QueueManager,
) -> None:
    first = manager.push("mail", {"n": 1}, custom_id="x", priority=1)
    again = manager.push("mail", {"n": 2}, custom_id="x", priority=9)
    assert again.duplicate
    assert (again.id, again.data, again.priority) == (first.id, {"n": 1}, 1)
    assert again.token is None
    assert manager.counts("mail").total == 1
    check(manager)


def test_a_custom_id_finds_its_job_in_every_live_state(manager: QueueManager) -> None:
    job = manager.push("mail", custom_id="x", delay=60)
    assert manager.push("mail", custom_id="x").id == job.id
    manager.backend.clock.advance(seconds=60)
    assert manager.push("mail", custom_id="x").id == job.id
    held = manager.pull("mail")
    found = manager.push("mail", custom_id="x")
    assert found.id == job.id
    assert found.state == "active"
    manager.fail(held, "no")
    assert manager.push("mail", custom_id="x").id == job.id
    check(manager)


def test_the_duplicate_of_a_running_job_does_not_carry_its_token(manager: QueueManager) -> None:
    manager.push("mail", custom_id="x")
    held = manager.pull("mail")
    duplicate = manager.push("mail", custom_id="x")
    assert held.token
    assert duplicate.token is None


@pytest.mark.parametrize("remove", [False, True, KeepJobs(count=5)])
@pytest.mark.parametrize("how", ["completed", "failed"])
def test_reusing_the_custom_id_of_a_finished_job_replaces_it_with_a_fresh_job(
    manager: QueueManager, how: str, remove: bool | KeepJobs
) -> None:
    clock = manager.backend.clock
    old = manager.push(
        "mail", custom_id="x", remove_on_complete=remove, remove_on_fail=remove, tags=["old"]
    )
    held = manager.pull("mail")
    held.update_progress(50, "half")
    clock.advance(seconds=10)
    if how == "completed":
        manager.ack(held, "result")
    else:
        manager.fail(held, "no", unrecoverable=True)
    new = manager.push("mail", custom_id="x")
    check(manager)
    assert not new.duplicate
    assert new.id != old.id
    assert (new.attempts_made, new.progress, new.error, new.tags) == (0, 0, None, ())
    assert new.created_at == START + timedelta(seconds=10)
    assert new.started_at is None
    assert manager.get_result(new.id) is None
    assert manager.get_job(queue="mail", custom_id="x") == new
    assert manager.get_job(old.id) is None
    assert manager.counts("mail").total == 1


def test_a_custom_id_belongs_to_its_queue(manager: QueueManager) -> None:
    one, two = manager.push("a", custom_id="x"), manager.push("b", custom_id="x")
    assert one.id != two.id
    assert not two.duplicate
    assert manager.get_job(queue="b", custom_id="x") == two


def test_a_custom_id_twice_in_one_batch_is_one_job(manager: QueueManager) -> None:
    live = manager.push("mail", custom_id="live")
    jobs = manager.push_batch(
        "mail",
        [
            JobSpec("a", 1, custom_id="x"),
            JobSpec("b", 2, custom_id="x"),
            JobSpec("c", 3, custom_id="live"),
            JobSpec("d", 4),
        ],
    )
    assert [job.duplicate for job in jobs] == [False, True, True, False]
    assert jobs[0] == jobs[1]
    assert jobs[2] == live
    assert manager.counts("mail").waiting == 3
    check(manager)


# -- batches -----------------------------------------------------------------------------------


def test_an_empty_batch_is_accepted(manager: QueueManager) -> None:
    assert manager.push_batch("mail", []) == []
    assert Queue("mail", manager, defaults={"attempts": 2}).add_bulk(iter(())) == []


def test_a_batch_can_be_any_iterable_and_is_returned_in_order(manager: QueueManager) -> None:
    jobs = manager.push_batch("mail", ((f"job{n}", n) for n in range(100)))
    assert [job.data for job in jobs] == list(range(100))
    assert [job.data for job in manager.pull_batch("mail", 100)] == list(range(100))
    assert len({job.created_at for job in jobs}) == 1


@pytest.mark.parametrize(
    "entry",
    ["ab", ("a",), ("a", 1, {}), ["a", 1], None, 5, {"name": "a"}],
)
def test_an_invalid_item_of_a_batch_is_named(manager: QueueManager, entry: object) -> None:
    manager.push("mail")
    before = visible_state(manager)
    queue = Queue("mail", manager, defaults={"attempts": 2})
    for add_job in (queue.add_bulk, Queue("mail", manager).add_bulk):
        with pytest.raises(ValidationError, match=r"jobs\[2\]"):
            add_job([("ok", 1), ("ok", 2), entry])
        assert visible_state(manager) == before


@pytest.mark.parametrize("jobs", [None, 5, JobSpec("a")])
def test_a_batch_that_cannot_be_iterated_is_refused(manager: QueueManager, jobs: Any) -> None:
    manager.push("mail")
    before = visible_state(manager)
    with pytest.raises((TypeError, ValidationError)):
        manager.push_batch("mail", jobs)
    assert visible_state(manager) == before


def test_an_iterable_that_raises_half_way_adds_no_job(manager: QueueManager) -> None:
    manager.push("mail")
    before = visible_state(manager)

    def jobs() -> Iterator[JobSpec]:
        yield JobSpec("a")
        raise RuntimeError("the source broke")

    with pytest.raises(RuntimeError, match="the source broke"):
        manager.push_batch("mail", jobs())
    assert visible_state(manager) == before


@pytest.mark.slow
def test_a_batch_of_100000_is_accepted_and_one_of_100001_refused(manager: QueueManager) -> None:
    manager.push("mail")
    before = visible_state(manager)
    with pytest.raises(ValidationError, match="100,000"):
        manager.push_batch("mail", (("job", None) for _ in range(100_001)))
    assert visible_state(manager) == before
    assert len(manager.push_batch("mail", (("job", None) for _ in range(100_000)))) == 100_000
    for batch in (manager.ack_batch, manager.heartbeat_batch):
        with pytest.raises(ValidationError, match="100,000"):
            batch([Ack("x")] * 100_001 if batch == manager.ack_batch else ["x"] * 100_001)


@pytest.mark.slow
def test_an_endless_batch_is_refused_by_a_queue_with_defaults_too(
    manager: QueueManager,
) -> None:
    taken = 0

    def without_end() -> Iterator[tuple[str, None]]:
        nonlocal taken
        while taken < 300_000:  # The bound makes a bug fail the test instead of exhausting memory.
            taken += 1
            yield "job", None

    with pytest.raises(ValidationError, match="100,000"):
        Queue("mail", manager, defaults={"attempts": 2}).add_bulk(without_end())
    assert taken <= 100_001


# -- back-off and retention ----------------------------------------------------------------------


@pytest.mark.parametrize("jitter", no_numbers(-0.1, 1.1, -1, 2, None, 1e300))
def test_a_jitter_outside_0_to_1_is_refused(jitter: Any) -> None:
    for make in (Backoff.exponential, Backoff.fixed):
        with pytest.raises(ValidationError, match="jitter"):
            make(1, jitter=jitter)


@pytest.mark.parametrize("value", [None, *BAD_DURATIONS])
def test_a_back_off_without_a_valid_duration_is_refused(value: Any) -> None:
    for make in (Backoff.exponential, Backoff.fixed):
        with pytest.raises(ValidationError, match="backoff"):
            make(value)
    with pytest.raises(ValidationError, match="max_delay"):
        Backoff.exponential(1, max_delay=value)


@pytest.mark.parametrize("fn", [None, 5, "fn"])
def test_a_custom_back_off_without_a_function_is_refused(fn: Any) -> None:
    with pytest.raises(ValidationError, match="custom"):
        Backoff.custom(fn)


# -- numeric arguments of operations -------------------------------------------------------------


def held(manager: QueueManager) -> Job:
    manager.push("other")
    pulled = manager.pull("other")
    assert pulled is not None
    return pulled


NUMBERS: dict[str, tuple[str, Callable[[QueueManager, Job, Any], object], list[object]]] = {
    "pull timeout": ("timeout", lambda m, j, v: m.pull("mail", v), BAD_DURATIONS),
    "pull lock_duration": (
        "lock_duration",
        lambda m, j, v: m.pull("mail", lock_duration=v),
        BAD_DURATIONS + NOT_ZERO,
    ),
    "pull_batch max_jobs": (
        "max_jobs",
        lambda m, j, v: m.pull_batch("mail", v),
        [*BAD_INTS, 0, -1, 100_001],
    ),
    "pull_batch timeout": ("timeout", lambda m, j, v: m.pull_batch("mail", 1, v), BAD_DURATIONS),
    "pull_batch lock_duration": (
        "lock_duration",
        lambda m, j, v: m.pull_batch("mail", 1, lock_duration=v),
        BAD_DURATIONS + NOT_ZERO,
    ),
    "release delay": ("delay", lambda m, j, v: m.release(j, delay=v), [*BAD_DURATIONS, None]),
    "extend_lock": (
        "duration",
        lambda m, j, v: m.extend_lock(j, v),
        [*BAD_DURATIONS, *NOT_ZERO, None],
    ),
    "update_progress": (
        "percent",
        lambda m, j, v: m.update_progress(j, v),
        no_numbers(None, -1, -0.1, 100.1, 101, 1e300, 10**400, timedelta(1)),
    ),
    "wait_for timeout": ("timeout", lambda m, j, v: m.wait_for(j, v), BAD_DURATIONS),
    "result timeout": ("timeout", lambda m, j, v: j.result(v), BAD_DURATIONS),
    "wait_until_empty": ("timeout", lambda m, j, v: m.wait_until_empty("mail", v), BAD_DURATIONS),
    "close timeout": ("timeout", lambda m, j, v: m.close(v), BAD_DURATIONS),
    "get_jobs offset": ("offset", lambda m, j, v: m.get_jobs("mail", offset=v), [*BAD_INTS, -1]),
    "get_jobs limit": (
        "limit",
        lambda m, j, v: m.get_jobs("mail", limit=v),
        [*BAD_INTS, -1, 1_000_001],
    ),
    "get_jobs newest_first": (
        "newest_first",
        lambda m, j, v: m.get_jobs("mail", newest_first=v),
        BAD_BOOLS,
    ),
    "get_jobs with_data": ("with_data", lambda m, j, v: m.get_jobs("mail", with_data=v), BAD_BOOLS),
    "drain": ("delayed", lambda m, j, v: m.drain("mail", v), BAD_BOOLS),
    "obliterate": ("force", lambda m, j, v: m.obliterate("mail", v), BAD_BOOLS),
    "fail unrecoverable": (
        "unrecoverable",
        lambda m, j, v: m.fail(j, "no", unrecoverable=v),
        BAD_BOOLS,
    ),
    "fail error": ("error", lambda m, j, v: m.fail(j, v), [None, 5, b"no", True, ValueError]),
    "dlq offset": (
        "offset",
        lambda m, j, v: Queue("mail", m).dlq.entries(offset=v),
        [*BAD_INTS, -1],
    ),
    "dlq limit": (
        "limit",
        lambda m, j, v: Queue("mail", m).dlq.entries(limit=v),
        [*BAD_INTS, -1, 1_000_001],
    ),
}


@pytest.mark.parametrize("what", NUMBERS)
def test_an_invalid_argument_is_refused_by_name_and_changes_nothing(
    manager: QueueManager, what: str
) -> None:
    option, call, values = NUMBERS[what]
    job = held(manager)
    manager.push("mail")
    manager.push("mail", delay=60)
    before = visible_state(manager)
    for value in values:
        with pytest.raises(ValidationError) as caught:
            call(manager, job, value)
            pytest.fail(f"{what}: {value!r} was accepted")
        assert option in str(caught.value)
        assert visible_state(manager) == before
    assert job.refresh().progress == 0


@pytest.mark.parametrize("percent", [0, 0.0, 1, 33.3, 100, 100.0])
def test_a_progress_of_0_to_100_is_stored_unchanged(manager: QueueManager, percent: float) -> None:
    """A progress of 0 is a value like any other."""
    job = held(manager)
    manager.update_progress(job, percent)
    assert manager.get_job(job.id).progress == percent


@pytest.mark.parametrize("message", [5, b"x", ["x"], True])
def test_a_progress_message_must_be_text(manager: QueueManager, message: Any) -> None:
    job = held(manager)
    with pytest.raises(ValidationError, match="message"):
        manager.update_progress(job, 5, message)
    assert manager.get_job(job.id).progress == 0


@pytest.mark.parametrize("job", [None, 5, b"x", ["x"], True, 1.5])
def test_anything_but_a_job_or_id_is_refused_by_every_call(manager: QueueManager, job: Any) -> None:
    for refuse in (
        lambda: manager.ack(job),
        lambda: manager.ack_batch([Ack(job)]),
        lambda: manager.fail(job, "no"),
        lambda: manager.release(job),
        lambda: manager.heartbeat(job),
        lambda: manager.heartbeat_batch([job]),
        lambda: manager.extend_lock(job, 5),
        lambda: manager.update_progress(job, 5),
        lambda: manager.get_state(job),
        lambda: manager.get_result(job),
        lambda: manager.wait_for(job),
        lambda: manager.remove(job),
        lambda: manager.retry(job),
        lambda: manager.get_job(job),
    ):
        with pytest.raises(ValidationError, match="job"):
            refuse()


def test_a_misplaced_keyword_of_a_constructor_is_a_type_error_naming_it() -> None:
    with pytest.raises(TypeError, match="keep_completed"):
        QueueManager(keep_completed=5)
    with (
        QueueManager(background=False) as manager,
        pytest.raises(TypeError, match="attempts"),
    ):
        Queue("mail", manager, attempts=5)

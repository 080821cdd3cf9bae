"""The values of data work, and harmless arguments, do not fail a job whose work is done."""

import math
import subprocess
import sys
from collections import Counter, OrderedDict, defaultdict
from datetime import date, datetime, timedelta
from decimal import Decimal
from fractions import Fraction
from html import unescape

import pytest

from bunqueue_py import (
    BatchOptions,
    DelayJob,
    FlowNode,
    FlowProducer,
    JobSpec,
    JsonSerializer,
    Queue,
    QueueManager,
    RateLimited,
    SerializationError,
    ValidationError,
    Worker,
)
from tests.support import data_handlers as handlers
from tests.support.dashboard import client
from tests.support.waiting import TIMEOUT

PROCESS = {"executor": "process"}


@pytest.fixture
def np():
    return pytest.importorskip("numpy")


@pytest.fixture
def job(manager):
    manager.push("q")
    return manager.pull("q")


@pytest.fixture
def live_queue():
    with QueueManager() as manager:
        yield Queue("q", manager)


def test_standard_subclasses_of_dict_arrive_as_dict(manager):
    ordered = OrderedDict(a=1, b=2)
    ordered.move_to_end("a")
    job = manager.push("q", [Counter("aa"), defaultdict(list, rows=[3]), ordered])
    assert repr(job.refresh().data) == "[{'a': 2}, {'rows': [3]}, {'b': 2, 'a': 1}]"


def test_a_subclass_of_dict_is_checked_for_cycles_and_size_before_it_is_written(manager):
    cycle = OrderedDict()
    cycle["a"] = cycle
    with pytest.raises(SerializationError, match=r"\$\.a: it is a cycle"):
        manager.push("q", cycle)
    huge = "x" * 1_000_000
    for _ in range(6):
        huge = OrderedDict(a=huge, b=huge)
    with pytest.raises(SerializationError, match="takes at least"):
        manager.push("q", huge)


def test_numpy_scalars_arrive_as_python_values(manager, job, np):
    pairs = [
        (np.float64(0.1), 0.1),
        (np.float32(0.5), 0.5),
        (np.uint64(2**64 - 1), 2**64 - 1),
        (np.bool_(True), True),
        ({np.str_("a"): np.bytes_(b"b")}, {"a": b"b"}),
        (np.datetime64("2030-01-02"), date(2030, 1, 2)),
        (np.datetime64("2030-01-02T03:04", "ns"), datetime(2030, 1, 2, 3, 4)),
        (np.timedelta64(5000, "ns"), timedelta(microseconds=5)),
    ]
    given, expected = zip(*pairs, strict=True)
    assert repr(manager.push("q", given).refresh().data) == repr(expected)
    manager.ack(job, {np.int64(1): given, 2: np.float32("nan")})
    assert repr(job.result()) == repr({1: expected, 2: math.nan})


def test_numpy_values_without_an_equal_in_job_data_are_refused(manager, np):
    times = [np.datetime64(1, "ns"), np.datetime64("NaT", "s"), np.timedelta64(1, "M")]
    for value in (*times, np.complex128(1j), np.float64("nan"), {np.int64(1): 1}):
        with pytest.raises(SerializationError):
            manager.push("q", value)
    with pytest.raises(SerializationError, match="tolist"):
        manager.push("q", np.array([1]))


@pytest.mark.parametrize("value", [{7: [1]}, {True: 1}, math.nan, -math.inf, Decimal("NaN")])
def test_only_results_keep_integer_keys_nan_and_infinity(manager, job, value):
    for call in (
        lambda: manager.push("q", value),
        lambda: job.update_data(value),
        lambda: job.signal("go", value),
        lambda: manager.schedulers.upsert("q", "s", every=60, job=JobSpec("n", value)),
    ):
        with pytest.raises(SerializationError):
            call()
    manager.ack(job, value)
    assert repr(job.result()) == repr(value)


@pytest.mark.engine_independent
def test_a_model_still_computes_its_private_counter():
    pydantic = pytest.importorskip("pydantic")
    serializer = JsonSerializer()

    @serializer.register
    class Tally(pydantic.BaseModel):
        _seen: Counter = pydantic.PrivateAttr(default_factory=Counter)

    assert type(serializer.loads(serializer.dumps(Tally()))._seen) is Counter


def test_the_dashboard_shows_such_results_and_steps(h):
    job = h.manager.push("q", backoff=0)
    h.worker("q", handlers.report_in_steps)
    h.run_until_idle()
    assert repr(job.result()) == f"[{handlers.REPORT}]"
    page = unescape(client(h.manager, hide={"iban"}).get(f"?page=job&id={job.id}").text)
    assert page.count('"nan"') == 2


@pytest.mark.slow
@pytest.mark.parametrize(
    ("handler", "options"),
    [
        (handlers.report_in_steps, {}),
        (handlers.report_in_steps_async, {}),
        (handlers.report_in_steps, PROCESS),
    ],
    ids=["thread", "coroutine", "process"],
)
def test_every_executor_keeps_results_steps_and_results_of_children(live_queue, handler, options):
    flow = FlowNode("q", "parent", backoff=0, children=[FlowNode("q", "child")])
    job = FlowProducer(live_queue.manager).add(flow).job
    with Worker(live_queue, handler, **options):
        assert repr(job.result(TIMEOUT)) == f"[{handlers.REPORT}, {handlers.REPORT}]"


def test_a_batch_keeps_such_results(live_queue):
    with Worker(live_queue, handlers.reports, batch=BatchOptions(2, max_wait=0)):
        assert repr(live_queue.add("n").result(TIMEOUT)) == handlers.REPORT


DJANGO_TASKS = """
import django, numpy
from django.conf import settings
from bunqueue_py.testing import Harness

harness = Harness()
default = {"BACKEND": "bunqueue_py.django.Backend", "OPTIONS": {"manager": harness.manager}}
settings.configure(TASKS={"default": default})
django.setup()
from django_tasks import default_task_backend, task

@task
def measure(rows):
    return {numpy.int64(rows): (numpy.int64(2), float("nan"))}

with harness, default_task_backend.workers():
    result = measure.enqueue(numpy.int64(7))
    harness.drain()
    result.refresh()
    print(result.return_value)
"""


@pytest.mark.slow
@pytest.mark.engine_independent
def test_a_django_task_may_return_numpy_scalars_and_nan(np, tmp_path):
    pytest.importorskip("django_tasks")
    (tmp_path / "measuring.py").write_text(DJANGO_TASKS)
    command = [sys.executable, "-c", "import measuring"]
    assert subprocess.check_output(command, cwd=tmp_path, text=True) == "{'7': [2, nan]}\n"


def test_progress_forgives_rounding_and_takes_other_numbers(job):
    cases = [(100 / 11 * 11, 100), (-1e-14, 0), (Decimal("2.5"), 2.5), (Fraction(1, 2), 0.5)]
    for given, stored in cases:
        job.update_progress(given)
        assert job.refresh().progress == stored
    for bad in (101, Decimal("sNaN"), Fraction(10**400)):
        with pytest.raises(ValidationError, match="percent"):
            job.update_progress(bad)


def test_progress_and_delays_take_numpy_numbers(job, np):
    for given, stored in [(np.int64(3), 3), (np.float64(2.5), 2.5), (np.float32(100.00001), 100)]:
        job.update_progress(given)
        assert job.refresh().progress == stored
    assert (DelayJob(np.int64(3)).delay_ms, RateLimited(np.float64(-2)).delay_ms) == (3000, 1000)


@pytest.mark.parametrize("options", [{}, pytest.param(PROCESS, marks=pytest.mark.slow)])
def test_harmless_arguments_do_not_fail_the_job(live_queue, options):
    job = live_queue.add("n", attempts=1)
    with Worker(live_queue, handlers.harmless_arguments, **options):
        assert job.result(TIMEOUT) == "data stays strict"
    (entry,) = job.logs().entries
    assert (job.refresh().progress, entry.level, entry.text) == (
        100,
        "warning",
        "KeyError: 'price'",
    )


@pytest.mark.parametrize(("name", "delay"), [("delay", None), ("limit", 0), ("limit", -0.2)])
def test_a_delay_that_has_passed_waits_one_second(h, name, delay):
    job = h.queue("q").add(name, delay)
    h.worker("q", handlers.postpones_into_the_past)
    h.advance(seconds=0.9)
    assert job.logs().total == 1
    h.advance(seconds=0.2)
    assert (job.logs().total, job.refresh().attempts_made) == (2, 0)

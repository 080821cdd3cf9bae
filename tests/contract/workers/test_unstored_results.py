"""A job whose handler has returned is completed, even if its result cannot be stored."""

import asyncio
import io
import pickle

import pytest

from bunqueue_py import (
    BatchOptions,
    FlowNode,
    FlowProducer,
    JobFailedError,
    QueueEvents,
    ResultNotStoredError,
    Tasks,
    Worker,
)
from bunqueue_py.testing import Harness
from tests.support import process_handlers as handlers
from tests.support.waiting import TIMEOUT

BATCH = {"handler": handlers.unstorable_batch, "batch": BatchOptions(2)}
IN_PROCESS = [pytest.mark.slow, pytest.mark.engine_independent]
KINDS = [
    pytest.param({"handler": handlers.unstorable}, id="thread"),
    pytest.param({"handler": handlers.unstorable_later}, id="async"),
    pytest.param(BATCH, id="batch"),
    pytest.param(
        {"handler": handlers.unstorable, "executor": "process"}, id="process", marks=IN_PROCESS
    ),
    pytest.param(BATCH | {"executor": "process"}, id="process batch", marks=IN_PROCESS),
]


@pytest.mark.threads
@pytest.mark.parametrize("options", KINDS)
def test_only_a_job_with_a_dependent_fails_for_its_result(queue, options, caplog):
    alone, fine, needed = (queue.add(name) for name in ("unstorable", "fine", "unstorable"))
    queue.add("fine", depends_on=[needed])
    with Worker(queue, **options):
        queue.wait_until_empty(TIMEOUT)
    assert (alone.refresh().state, fine.result()) == ("completed", "fine")
    assert needed.refresh().failed_reason == "unrecoverable"
    with pytest.raises(ResultNotStoredError, match="object"):
        alone.result()
    (logged,) = (line for line in caplog.records if alone.id in line.getMessage())
    assert logged.levelname == "ERROR"


def test_no_reader_gets_none_for_a_result_that_was_not_stored():
    heard = []
    with Harness(raise_errors=False) as h, QueueEvents(h.queue("q")) as events:
        events.on("completed", heard.append)
        worker = h.worker("q", {"send": lambda job: object(), "use": lambda j: j.children_values()})
        worker.on("completed", lambda job, result: heard.append(result))
        job = h.queue("q").add("send")
        h.drain()
        late = h.queue("q").add("use", depends_on=[job], attempts=1)
        h.drain()
        event, result = heard
        assert isinstance(result, ResultNotStoredError)
        assert "return_value" not in job.refresh().to_dict()
        assert "ResultNotStoredError" in late.refresh().error
        for read in (job.result, lambda: job.return_value, lambda: event.result):
            with pytest.raises(ResultNotStoredError, match=job.id):
                read()


def test_the_event_of_a_result_that_was_not_stored_can_be_printed_and_copied():
    with Harness(raise_errors=False) as h:
        h.worker("q", lambda job: object())
        job = h.queue("q").add("send")
        h.drain()
        timeline = h.timeline(job)
    assert "could not be stored" in str(timeline)
    assert "could not be stored" in repr(timeline[-1])
    with pytest.raises(ResultNotStoredError):
        _ = pickle.loads(pickle.dumps(timeline[-1])).result


@pytest.mark.parametrize(
    ("make", "state"),
    [
        (lambda job: map(print, [1]), "failed"),
        (lambda job: (n for n in [1]), "failed"),
        (lambda job: {"sent": [asyncio.Future(loop=job.loop)]}, "failed"),
        (lambda job: io.BytesIO(b"a response is an iterator"), "completed"),
        (lambda job: job.other, "completed"),
    ],
    ids=["map", "generator", "nested awaitable", "response", "job"],
)
def test_a_job_fails_only_if_its_result_is_undone_work(make, state):
    class Given:
        loop = asyncio.new_event_loop()

    Given.loop.close()
    with Harness(raise_errors=False) as h:
        Given.other = h.queue("other").add("n")
        h.worker("q", lambda job: make(Given))
        job = h.queue("q").add("n")
        assert h.run_until_idle().runs == 1
        assert job.refresh().state == state


def test_a_flow_runs_again_after_its_input_can_be_stored():
    pages = [object(), "page"]
    with Harness(raise_errors=False) as h:
        h.worker(
            "q", {"render": lambda job: pages.pop(0), "bind": lambda j: j.child_result("render")}
        )
        book = FlowProducer(h.manager).add(
            FlowNode("q", "bind", children=[FlowNode("q", "render")])
        )
        h.drain()
        book.job.flow().retry()
        h.drain()
        assert book.job.result() == "page"


@pytest.mark.threads
@pytest.mark.parametrize("has_checkpoint", [False, True])
def test_a_map_reports_the_row_whose_result_was_not_stored(manager, tmp_path, has_checkpoint):
    tasks = Tasks(manager)

    @tasks.task
    def send(row):
        return object() if row == 1 else row

    options = {"checkpoint": tmp_path / "rows"} if has_checkpoint else {}
    with tasks.workers():
        first, error, last = send.map(range(3), return_exceptions=True, **options)
        assert (first, last) == (0, 2)
        assert isinstance(error, JobFailedError)
        assert isinstance(error, ResultNotStoredError)
        with pytest.raises(ResultNotStoredError):
            list(send.map(range(3), **options))
    assert manager.counts(send.queue).failed == 0

"""Decorating: other decorators, annotations, and tasks that are defined again."""

import asyncio
import functools
import itertools
import sys
import types

import pytest

from bunqueue_py import BunqueueError, Tasks, ValidationError, current_job
from bunqueue_py.testing import stepping
from tests.support.waiting import TIMEOUT

CELLS = itertools.count()


@pytest.fixture
def tasks(h):
    return Tasks(h.manager, attempts=1)


def run_cell(names, source):
    names.setdefault("__name__", "notebook")
    exec(compile(source, f"<cell {next(CELLS)}>", "exec", dont_inherit=True), names)


@pytest.mark.threads
@pytest.mark.parametrize("new", ["def", "async def"])
@pytest.mark.parametrize("old", ["def", "async def"])
def test_a_cell_that_runs_again_replaces_its_task_in_running_workers(manager, old, new):
    names = {"tasks": Tasks(manager, attempts=1)}
    run_cell(names, f"@tasks.task\n{old} f(): return 1")
    imported = names["f"]
    with names["tasks"].workers():
        assert imported.delay().result(TIMEOUT) == 1
        run_cell(names, f"@tasks.task(priority=3)\n{new} f(n): return n")
        job = imported.delay(2)
        assert (job.result(TIMEOUT), job.priority) == (2, 3)


def test_a_cell_that_runs_again_replaces_its_hook_and_its_schedule(h, tasks):
    names = {"tasks": tasks, "seen": []}
    for number, decorator in enumerate(["periodic(every=60)", "task"]):
        run_cell(names, f"@tasks.around\ndef hook(job):\n seen.append({number})\n yield")
        run_cell(names, f"@tasks.{decorator}\ndef f(): ...")
    names["f"].delay()
    with tasks.workers():
        h.advance(hours=1)
    assert names["seen"] == [1]


def test_two_cells_may_make_different_hooks_with_one_factory(h, tasks):
    names = {"tasks": tasks, "seen": []}
    run_cell(names, "def tag(name):\n def hook(job):\n  seen.append(name)\n  yield\n return hook")
    for source in ("tasks.around(tag(1))", "tasks.around(tag(2))", "@tasks.task\ndef f(): ..."):
        run_cell(names, source)
    names["f"].delay()
    with tasks.workers():
        h.drain()
    assert names["seen"] == [1, 2]


def test_a_class_whose_cell_runs_again_stays_allowed(tasks, monkeypatch):
    monkeypatch.setitem(sys.modules, "notebook", types.ModuleType("notebook"))
    names = vars(sys.modules["notebook"])
    names["tasks"] = tasks
    cell = "import enum\nclass Color(enum.Enum): RED = 1"
    run_cell(names, cell)
    run_cell(names, "@tasks.task\ndef f(color: Color): ...\nf.delay(Color.RED)")
    run_cell(names, cell)
    assert names["f"].delay(names["Color"].RED).refresh().data == {"color": names["Color"].RED}


@pytest.mark.parametrize(
    ("module", "source"),
    [
        ("notebook", "@tasks.task\ndef g(): ...\n@tasks.task\ndef g(): ..."),
        ("notebook", "@tasks.task(name='f')\ndef other(): ..."),
        ("other", "@tasks.task\ndef f(): ..."),
    ],
)
def test_other_duplicates_are_refused(tasks, module, source):
    run_cell({"tasks": tasks}, "@tasks.task\ndef f(): ...")
    with pytest.raises(ValidationError, match="already"):
        run_cell({"tasks": tasks, "__name__": module}, source)


@pytest.mark.skipif(sys.version_info < (3, 14), reason="annotations are evaluated at once")
def test_an_annotation_may_use_a_name_that_only_type_checkers_import(tasks):
    names = {"tasks": tasks}
    run_cell(names, "import enum\nColor = enum.Enum('Color', 'RED')")
    run_cell(names, "@tasks.task\ndef f(colors: Sequence[Color]) -> Unknown: ...")
    assert names["f"].delay([names["Color"].RED]).refresh().data == {"colors": [names["Color"].RED]}


def with_session(fn):
    @functools.wraps(fn)
    def wrapper(*args, **kwargs):
        return fn(*args, session="session", **kwargs)

    return wrapper


def by_position(fn):
    @functools.wraps(fn)
    def wrapper(*args):
        return fn(*args)

    return wrapper


def without_wraps(fn):
    def wrapper(*args, **kwargs):
        return fn(*args, **kwargs)

    return wrapper


def reads_first(fn):
    @functools.wraps(fn)
    def wrapper(*args, **kwargs):
        return args[0], fn(*args, **kwargs)

    return wrapper


def ship(order, session):
    raise TypeError("a bad argument of the function's own")


@pytest.mark.parametrize(
    ("decorator", "arguments"),
    [(with_session, [7]), (by_position, [7, 1]), (without_wraps, [7, 1])],
)
def test_a_decorator_that_cannot_work_is_named_before_the_job_is_added(tasks, decorator, arguments):
    with pytest.raises(TypeError, match=f"decorator {decorator.__name__} "):
        tasks.task(decorator(ship)).delay(*arguments)


def test_a_decorator_that_fails_in_the_run_is_named_but_not_for_errors_of_the_function(h, tasks):
    first = tasks.task(name="a")(reads_first(ship)).delay(7, 1)
    own = tasks.task(name="b")(functools.cache(ship)).delay(7, 1)
    with tasks.workers():
        h.run_until_idle(raise_errors=False)
    assert "decorator reads_first " in first.refresh().error
    assert own.refresh().error == "TypeError: a bad argument of the function's own"


def test_a_required_job_raises_outside_a_run():
    with pytest.raises(BunqueueError, match="no job is running"):
        current_job(required=True)


def test_a_time_limit_does_not_hide_an_await_that_can_never_end(h, monkeypatch):
    monkeypatch.setattr(stepping, "IDLE_PAUSE_S", 0)

    async def main():
        bystander = asyncio.ensure_future(asyncio.Event().wait())
        try:
            await asyncio.wait_for(h.queue("q").add("n"), TIMEOUT)
        finally:
            bystander.cancel()

    with pytest.raises(BunqueueError, match="can never end"):
        asyncio.run(main())

"""A job runs the task that it was made for, and not one of the same name in another module."""

import importlib
import subprocess
import sys
from importlib.util import module_from_spec, spec_from_file_location

import pytest

from bunqueue_py import FlowProducer, Tasks
from bunqueue_py.testing import Harness

SOURCE = "def process(order=0):\n    return __name__\n"


@pytest.fixture
def function_of(tmp_path, monkeypatch):
    """Returns the function of a module in the package `shop`, and leaves nothing imported."""
    (tmp_path / "shop/billing").mkdir(parents=True)
    (tmp_path / "shop/__init__.py").touch()
    monkeypatch.syspath_prepend(tmp_path)

    def function_of(name):
        (tmp_path / f"shop/billing/{name}.py").write_text(SOURCE)
        importlib.invalidate_caches()
        function = importlib.import_module(f"shop.billing.{name}").process
        for module in ("shop", "shop.billing", f"shop.billing.{name}"):
            del sys.modules[module]
        return function

    return function_of


def run(h, function, **options):
    tasks = Tasks(h.manager)
    tasks.task(**options)(function)
    with tasks.workers():
        h.advance(minutes=6, raise_errors=False)


def by_scheduler(h, task):
    schedulers = h.queue("default").schedulers
    schedulers.upsert("each", every=86_400, job=task.spec())
    return schedulers.run_now("each")


ADDS = {
    "delay": lambda h, task: task.delay(),
    "spec": lambda h, task: h.queue("default").add_bulk([task.spec()])[0],
    "node": lambda h, task: FlowProducer(h.manager).add(task.node()).job,
    "scheduler": by_scheduler,
}


@pytest.mark.parametrize("add", ADDS.values(), ids=ADDS)
def test_a_namesake_does_not_run_the_job(h, function_of, add):
    failures = []
    job = add(h, Tasks(h.manager).task(on_failure=print)(function_of("refunds")))
    run(h, function_of("charges"), on_failure=failures.append)
    assert job.refresh().state == "failed"
    assert "of shop.billing.refunds, which this worker has not imported" in job.error
    assert not failures
    assert "shop" not in sys.modules
    job.retry()
    run(h, function_of("refunds"))
    assert job.result(0) == "shop.billing.refunds"


@pytest.mark.parametrize("why", ["deleted", "imported", "named worker", "named producer"])
def test_a_moved_or_named_task_runs_the_job(h, function_of, tmp_path, monkeypatch, why):
    name = "process" if why == "named producer" else None
    job = Tasks(h.manager).task(name=name)(function_of("old")).delay()
    if why == "deleted":
        (tmp_path / "shop/billing/old.py").unlink()
    elif why == "imported":
        monkeypatch.setitem(sys.modules, "shop.billing.old", object())
    run(h, function_of("new"), name="process" if why == "named worker" else None)
    assert job.result(0) == "shop.billing.new"


@pytest.mark.engine_independent
def test_a_file_with_two_import_names_is_no_namesake(h, function_of, tmp_path, monkeypatch):
    job = Tasks(h.manager).task(function_of("refunds")).delay()
    spec = spec_from_file_location("billing.refunds", tmp_path / "shop/billing/refunds.py")
    monkeypatch.setitem(sys.modules, spec.name, module := module_from_spec(spec))
    spec.loader.exec_module(module)
    run(h, module.process)
    assert job.result(0) == "billing.refunds"


@pytest.mark.engine_independent
def test_a_folder_with_the_name_of_the_old_module_is_no_namesake(h, function_of, tmp_path):
    job = Tasks(h.manager).task(function_of("old")).delay()
    (tmp_path / "shop/billing/old.py").unlink()
    (tmp_path / "shop/billing/old").mkdir()
    run(h, function_of("new"))
    assert job.result(0) == "shop.billing.new"


@pytest.mark.engine_independent
def test_the_module_survives_a_restart(path, function_of):
    with Harness(path) as h:
        job = Tasks(h.manager).task(function_of("refunds")).delay()
        h.crash_and_restart()
        run(h, function_of("charges"))
        assert job.refresh().state == "failed"


SCRIPT = """
import sys, time
from bunqueue_py import Tasks

tasks = Tasks("jobs.db")

@tasks.task
def process():
    return "{name}"

if __name__ == "__main__":
    if sys.argv[1] == "add":
        print(process.delay().id)
    else:
        with tasks.workers(executor=sys.argv[1]):
            job = tasks.manager.get_job(sys.argv[2])
            while job.refresh().finished_at is None and job.state != "delayed":
                time.sleep(0.01)
            print(job.state, job.attempts_made)
            if job.state == "completed":
                print(job.result())
"""


@pytest.mark.slow
@pytest.mark.engine_independent
@pytest.mark.parametrize("executor", ["thread", "process"])
def test_a_job_of_a_script_waits_for_a_worker_of_that_script(tmp_path, executor):
    def output_of(*arguments):
        command = [sys.executable, *arguments]
        done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=60)
        assert done.returncode == 0, done.stderr
        return done.stdout.split()

    for name in ("refunds", "charges"):
        (tmp_path / f"{name}.py").write_text(SCRIPT.format(name=name))
    [job_id] = output_of("refunds.py", "add")
    assert output_of("charges.py", executor, job_id) == ["delayed", "0"]
    output_of("-c", f"import refunds; refunds.tasks.manager.promote({job_id!r})")
    assert output_of("-m", "refunds", executor, job_id) == ["completed", "0", "refunds"]

"""The claims of the recipes that their own programs, which test_docs.py runs, do not show."""

import signal
import subprocess
from types import SimpleNamespace

import pytest

from bunqueue_py import Queue, QueueManager, RateLimit, RateLimited, Tasks, current_job
from tests.support import ROOT
from tests.support.commands import COMMAND, running
from tests.support.journal import copy_as_killed, never_committing
from tests.support.manual import blocks_of
from tests.support.waiting import TIMEOUT


@pytest.fixture
def tasks(h):
    return Tasks(h.manager)


def test_a_cool_down_blocks_one_group_until_it_is_replaced_and_survives_resume(h):
    api = h.queue("api")
    h.worker(api, lambda job: None)
    api.groups["acme"].cool_down(600)
    slow, other = api.add("fetch", group="acme"), api.add("fetch", group="bolt")
    api.resume()
    api.groups["acme"].resume()
    h.advance(seconds=10)
    assert (slow.refresh().state, other.refresh().state) == ("waiting", "completed")
    api.groups["acme"].cool_down(5)
    h.advance(seconds=6)
    assert slow.refresh().state == "completed"


def test_a_job_that_always_raises_rate_limited_blocks_its_group(h):
    def fetch(job):
        if job.name == "huge":
            raise RateLimited(1)

    api = h.queue("api")
    h.worker(api, fetch)
    huge, small = api.add("huge", group="acme", attempts=2), api.add("small", group="acme")
    h.advance(seconds=60)
    assert (huge.refresh().state, small.refresh().state) == ("waiting", "waiting")


def test_the_ordered_buffer_keeps_its_order_through_an_outage_and_a_kill(tmp_path):
    page = (ROOT / "docs/recipes/ordered_buffer.md").read_text(encoding="utf-8")
    names = {"__name__": "recipe"}
    exec(blocks_of(page)[0].code, names)
    path, killed = tmp_path / "buffer.db", tmp_path / "killed.db"
    received = names["received"]

    def upload_once(readings):
        if received:
            copy_as_killed(path, killed)
            raise ConnectionError("the network is down")
        received.extend(readings)

    with never_committing(path) as manager:
        buffer = Queue("readings", manager)
        buffer.add_bulk(("reading", n) for n in range(250))
        names["upload"] = upload_once
        names["send_backlog"](buffer)
        assert len(buffer) == 150
    with QueueManager(killed) as manager:
        names["upload"] = received.extend
        names["send_backlog"](Queue("readings", manager))
    assert [reading["value"] for reading in received] == list(range(250))


def test_a_later_job_of_a_group_overtakes_a_retry(h):
    accounts = h.queue("accounts")
    h.worker(accounts, lambda job: 1 / job.data, concurrency=8, group_concurrency=1)
    first, second = (accounts.add("deposit", n, group="acme") for n in (0, 1))
    h.run_until_idle()
    assert (first.refresh().state, second.refresh().state) == ("delayed", "completed")


@pytest.fixture
def payouts(h, tasks):
    """The definitions of "A whole pipeline at a time", with workers that start one job a second."""
    page = (ROOT / "docs/recipes/one_at_a_time.md").read_text(encoding="utf-8")
    definitions, _ = blocks_of(page)[1].code.split("\nrun = ")
    names = {"tasks": tasks}
    exec(definitions, names)
    tasks.limits("default", rate_limit=RateLimit(1, per=1))
    with tasks.workers():
        yield SimpleNamespace(**names)


def test_a_failed_payment_is_reported_and_blocks_new_runs_until_the_repair(h, payouts, capsys):
    run = payouts.pay_out.delay("acme")
    h.run_until_idle()
    payouts.unpaid["acme"].remove(1)  # This makes the first payment raise.
    h.advance(seconds=60)
    assert payouts.unpaid["acme"] == []
    assert capsys.readouterr().out.count("Payouts to acme are blocked") == 1
    assert payouts.pay_out.delay("acme").id == run.id

    payouts.unpaid["acme"] += [1, 7]
    assert run.flow().retry() == 1
    h.advance(seconds=60)
    assert run.result() == 3

    next_run = payouts.pay_out.delay("acme")
    h.advance(seconds=60)
    assert next_run.result() == 7


def test_a_cancelled_run_leaves_its_remaining_payments_to_the_next_run(h, payouts, capsys):
    run = payouts.pay_out.delay("acme")
    h.advance(seconds=1.5)
    assert payouts.unpaid["acme"] == [2]
    assert run.flow().cancel() == 3
    h.advance(seconds=60)
    assert payouts.unpaid["acme"] == [2]
    assert capsys.readouterr().out == ""

    next_run = payouts.pay_out.delay("acme")
    h.advance(seconds=60)
    assert next_run.result() == 2


def test_a_job_that_a_task_enqueues_has_a_group_only_if_it_is_passed_on(h, tasks):
    @tasks.task
    def child(): ...

    @tasks.task
    def parent():
        return [child.delay().group, child.using(group=current_job().group).delay().group]

    job = parent.using(group="acme").delay()
    with tasks.workers():
        h.run_until_idle()
    assert job.result() == [None, "acme"]


@pytest.mark.parametrize(("name", "data"), [("mail", {"to": "ada"}), ("send", {"address": "ada"})])
def test_a_job_with_an_old_name_or_parameter_becomes_a_dead_letter(h, tasks, name, data):
    @tasks.task
    def send(to): ...

    job = Queue("default", h.manager).add(name, data)
    with tasks.workers():
        h.advance(seconds=60)
    assert job.refresh().state == "failed"


@pytest.mark.slow
@pytest.mark.posix
def test_the_model_is_also_loaded_under_the_command(tmp_path):
    page = (ROOT / "docs/recipes/model_in_a_process.md").read_text(encoding="utf-8")
    (tmp_path / "shop.py").write_text(blocks_of(page)[0].code, encoding="utf-8")
    with running(*COMMAND, "run", "shop:tasks", cwd=tmp_path) as worker:
        client = "import shop; print(shop.model, shop.classify.delay('great').result()[0])"
        answer = subprocess.check_output(
            [COMMAND[0], "-c", client], cwd=tmp_path, text=True, timeout=TIMEOUT
        )
        worker.send_signal(signal.SIGTERM)
        worker.wait(TIMEOUT)
    assert answer == "{} positive\n"


@pytest.mark.slow
def test_a_model_that_cannot_be_loaded_ends_the_command(tmp_path):
    page = (ROOT / "docs/recipes/model_in_a_process.md").read_text(encoding="utf-8")
    code = blocks_of(page)[0].code.replace("time.sleep(3)", "open('weights')")
    (tmp_path / "shop.py").write_text(code, encoding="utf-8")
    command = [*COMMAND, "run", "shop:tasks"]
    run = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=TIMEOUT)
    assert run.returncode == 1
    assert "cannot set up its tasks: FileNotFoundError" in run.stderr

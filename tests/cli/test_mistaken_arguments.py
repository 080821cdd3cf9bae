"""Command lines that would change other jobs, or store other data, than their author meant."""

import shlex
import sys
import threading
from functools import partial
from types import ModuleType
from urllib.request import ProxyHandler, build_opener

import pytest

from bunqueue_py import Queue, QueueManager, Tasks
from tests.support.commands import run_command
from tests.support.failing import dead_letter


@pytest.fixture
def owner(path):
    with QueueManager(path, share=True) as manager:
        yield manager


@pytest.fixture
def run(path, owner, capsys, monkeypatch):
    module = ModuleType("slips")
    module.tasks = tasks = Tasks(path, queue="q")

    @tasks.task(name="order", on_failure=lambda job: None)
    def order(quantity: int = 1, prices: "list[float] | None" = None, note=""): ...

    @tasks.task(name="refund", at_most_once=True)
    def refund(): ...

    monkeypatch.setitem(sys.modules, "slips", module)
    monkeypatch.setenv("BUNQUEUE_APP", "slips:tasks")
    return partial(run_command, capsys, monkeypatch)


@pytest.mark.parametrize(
    "line",
    [
        "cancel --all q --yes --tag a --tag b",
        "cancel --all q --yes --tag a --ta b",
        "cancel --all q --yes --find a --f b",
        "cancel --all q --yes --name a --task b",
        "cancel --all other --all q --yes",
        "retry --all q --yes --group a --group b",
        "retry --all q --yes --error a --error b",
        "remove --all q --yes --state dead --state waiting",
        "remove --all q --yes --state waiting --older-than 1h --older-than 0",
        "promote --all other --all q",
        "jobs --queue a --queue b",
    ],
)
def test_a_filter_with_two_values_is_a_usage_error(run, owner, line):
    job = Queue("q", owner).add("b", tags=["b"])
    code, _, err = run(*line.split())
    assert (code, "given twice" in err, job.refresh().state) == (2, True, "waiting")


@pytest.mark.parametrize(
    "flags", ["--state dead --state waiting", "--tag a q --tag b", "--name a --name b"]
)
def test_a_list_refuses_a_filter_with_two_values(run, owner, flags):
    code, out, err = run("jobs", "--json", *flags.split())
    assert (code, out, err.count("given twice")) == (2, "", 1)


def test_a_filter_may_repeat_its_value(run, owner):
    Queue("q", owner).add("b", tags=["b"])
    assert run(*"cancel --al q --yes --tag b --tag b".split())[0] == 0


def test_a_trial_warns_only_of_the_job_that_it_retries(run, owner):
    for name in ("refund", "refund", "mail"):
        dead_letter(owner, name=name)
    assert "1 job of 'refund'" in run(*"retry --all q --one --name refund".split())[2]
    assert "at_most_once" not in run(*"retry --all q --one --name mail".split())[2]


def test_add_without_the_queue_shows_the_right_line(run, owner):
    code, _, err = run("add", "order", '{"quantity": 2}')
    assert (code, run("add", "order", "-")[0], owner.queues()) == (2, 2, [])
    job = owner.get_job(run(*shlex.split(err.split("write: ")[1])[1:])[1].strip())
    assert (job.queue, job.name, job.data) == ("q", "order", {"quantity": 2})
    Queue("order", owner).add("first")
    assert run("add", "order", "{}")[0] == 0


def test_add_sets_tags_and_a_group_and_keeps_the_failure_call(run, owner):
    job_id = run(*"add q order --tag a --tag b --group acme".split())[1].strip()
    assert "group   acme\ntags    a, b\n" in run("job", job_id)[1]
    owner.get_job(job_id).cancel()
    assert owner.find_jobs("q", name="order.on_failure").matches == 1
    assert "--timeout needs --wait" in run(*"add q order --t 5".split())[2]


@pytest.mark.parametrize(("age", "is_refused"), [("6M", True), ("6m", False), ("1H30M", False)])
def test_an_age_that_may_mean_months_is_refused(run, owner, age, is_refused):
    Queue("q", owner).add("b")
    _, _, err = run(*f"remove --all q --state waiting --yes --older-than {age}".split())
    assert ("is ambiguous" in err) == is_refused


def test_hide_takes_a_list_and_a_key_with_a_comma(run, owner, monkeypatch):
    data = {"iban": "SECRET-1", "token": "SECRET-2", "a,b": "SECRET-3", "city": "Bergen"}
    job = Queue("q", owner).add("b", data)
    pages = []

    def serve_one_page(server):
        answering = threading.Thread(target=server.handle_request)
        answering.start()
        with build_opener(ProxyHandler({})).open(f"{server.url}?page=job&id={job.id}") as page:
            pages.append(page.read().decode())
        answering.join()

    monkeypatch.setattr("bunqueue_py.web.server.LocalServer.serve_forever", serve_one_page)
    assert run("web", "--hide", "iban, token,", "--hide", "a,b")[0] == 0
    assert "Bergen" in pages[0]
    assert "SECRET" not in pages[0]

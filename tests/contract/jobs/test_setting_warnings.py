"""Settings that are accepted, but do not have the effect that their author expects."""

import logging
from functools import partial, wraps

import pytest

from bunqueue_py import FlowNode, JobSpec, Queue, Tasks, ValidationError
from tests.support.failing import dead_letter

YEAR = 365 * 86_400


@pytest.fixture
def warnings_with(caplog, monkeypatch):
    monkeypatch.setattr("bunqueue_py._util.setting_warnings._warnings", set())
    return lambda text: [message for message in caplog.messages if text in message]


def schedule(queue, **options):
    queue.schedulers.upsert("a", every=60, job=JobSpec("a", **options))


def make_node(queue, **options):
    FlowNode(queue, "a", **options)


@pytest.mark.parametrize("call", [schedule, make_node])
def test_defaults_that_do_not_apply_are_named_once_for_each_queue(manager, warnings_with, call):
    defaults = {"attempts": 1, "timeout": 5}
    call(Queue("mail", manager))
    call(Queue("mail", manager, defaults=defaults), attempts=2, timeout=None)
    assert not warnings_with("defaults")
    for name in ("mail", "mail", "sms"):
        call(Queue(name, manager, defaults=defaults), timeout=9)
    mail, sms = warnings_with("defaults")
    assert "'mail'" in mail
    assert "'sms'" in sms
    assert "attempts" in mail
    assert "timeout" not in mail


def is_temporary(error, job):
    return True


@pytest.mark.engine_independent
@pytest.mark.parametrize("option", ["retry_on", "no_retry_on"])
def test_a_retry_function_that_cannot_be_called_warns_once(manager, warnings_with, option):
    decorated = wraps(is_temporary)(lambda error: True)
    Tasks(manager, **{option: [decorated, partial(is_temporary, job=None), callable]})
    assert not warnings_with(option)
    for _ in range(2):
        Tasks(manager, **{option: [KeyError, is_temporary]})
    (warning,) = warnings_with(option)
    assert "is_temporary takes (error, job)" in warning


@pytest.mark.parametrize("value", ["", "x" * 257, "a\0"], ids=["empty", "long", "nul"])
def test_a_bad_group_names_its_task_and_parameter_unless_it_is_replaced(manager, value):
    tasks = Tasks(manager)

    @tasks.task(group_by="tenant")
    def export(tenant):
        pass

    for call in (export.delay, export.node, export.spec):
        with pytest.raises(ValidationError, match=r"group_by of export\(tenant\)"):
            call(value)
    assert export.using(group="given").delay(value).group == "given"
    tasks.enqueuing(lambda spec: spec.options.update(group="from hook"))
    assert export.delay(value).group == "from hook"


def test_a_timestamp_as_a_duration_warns_once_and_purges_nothing(h, caplog):
    queue = h.queue("q")
    dead_letter(h.manager)
    with pytest.raises(ValidationError, match="timestamp"):
        queue.dlq.purge(newer_than=h.now.timestamp() + 60)
    assert len(queue.dlq) == 1
    queue.add("job", delay=int(h.now.timestamp()))
    queue.add("job", delay=h.now.timestamp() + 0.5)
    warnings = [each.getMessage() for each in caplog.records if each.levelno == logging.WARNING]
    assert len([each for each in warnings if "timestamp" in each]) == 1


@pytest.mark.parametrize(
    "never", [50 * 365.25 * 86_400, 60 * YEAR, 20_000 * 86_400, 2**31, 99 * YEAR]
)
def test_a_duration_that_means_never_is_no_timestamp(h, caplog, never):
    queue = h.queue("q")
    dead_letter(h.manager, ttl=never)
    assert queue.dlq.purge(newer_than=never) == 1
    assert "timestamp" not in caplog.text

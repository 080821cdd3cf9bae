"""Options that would break the order of a sequence are refused, with the reason."""

from datetime import datetime, timezone

import pytest

from bunqueue_py import (
    Deduplication,
    FlowNode,
    FlowProducer,
    JobSpec,
    JobStateError,
    KeepJobs,
    Queue,
    Repeat,
    Tasks,
    ValidationError,
)
from tests.support.sequences import add_numbers

CONFLICTS = {
    "priority": -1,
    "lifo": True,
    "delay": 5,
    "run_at": datetime(2020, 1, 1, tzinfo=timezone.utc),
    "ttl": 60,
    "repeat": Repeat(every=60),
    "depends_on": ["some job"],
    "deduplication": Deduplication("key"),
    "group_limit": 5,
}


@pytest.mark.parametrize("option", CONFLICTS)
def test_a_conflicting_option_is_refused(manager, queue, option):
    options = {"sequence": "a", "group": "acme", option: CONFLICTS[option]}
    reason = f"sequence cannot be combined with {option}, because"
    with pytest.raises(ValidationError, match=reason):
        queue.add("apply", **options)
    with pytest.raises(ValidationError, match=reason):
        queue.add_bulk([JobSpec("apply", sequence="a"), JobSpec("apply", **options)])
    assert not queue.get_jobs()


def test_a_queues_default_conflicts_too_unless_the_add_resets_it(manager):
    queue = Queue("events", manager, defaults={"ttl": 60, "priority": 1})
    with pytest.raises(ValidationError, match="sequence"):
        queue.add("apply", sequence="a")
    assert queue.add("apply", sequence="a", ttl=None, priority=0, delay=0).sequence == "a"


@pytest.mark.parametrize("keep", [True, KeepJobs(age=60)])
def test_remove_on_fail_needs_continue(queue, keep):
    with pytest.raises(ValidationError, match="sequence_on_fail='continue'"):
        queue.add("apply", sequence="a", remove_on_fail=keep)


@pytest.mark.parametrize(
    "options",
    [{"sequence": ""}, {"sequence": 7}, {"sequence_on_fail": "skip"}, {"sequence_on_fail": []}],
)
def test_an_invalid_value_is_refused(queue, options):
    with pytest.raises(ValidationError, match="sequence"):
        queue.add("apply", **options)


def test_flows_children_and_schedulers_refuse_a_sequence(manager, queue):
    node = FlowNode(queue, "apply", sequence="a")
    with pytest.raises(ValidationError, match="cannot have a sequence, because"):
        FlowProducer(manager).add(FlowNode(queue, "sum", children=[node]))
    with pytest.raises(ValidationError, match="cannot have a sequence, because"):
        manager.add_child(queue.add("parent"), node)
    with pytest.raises(ValidationError, match="cannot have a sequence, because"):
        queue.schedulers.upsert("s", every=60, job=JobSpec("apply", sequence="a"))
    harmless = JobSpec("apply", sequence=None, sequence_on_fail="continue")
    queue.schedulers.upsert("s", every=60, job=harmless)


def test_a_job_of_a_sequence_cannot_be_moved(queue):
    for job in add_numbers(queue, 2):
        with pytest.raises(JobStateError, match="sequence"):
            job.change_priority(5)
        with pytest.raises(JobStateError, match="sequence"):
            job.change_delay(5)


@pytest.mark.parametrize(
    "options", [{"unique_by": "account"}, {"ttl": 60}, {"remove_on_fail": True}, {"sequence": "a"}]
)
@pytest.mark.engine_independent
def test_a_task_with_a_conflict_is_refused_as_it_is_defined(manager, options):
    def apply(account: str) -> None: ...

    with pytest.raises(ValidationError, match="sequence"):
        Tasks(manager).task(sequence_by="account", **options)(apply)


@pytest.mark.engine_independent
def test_an_invalid_computed_name_names_its_rule(manager):
    @Tasks(manager).task(sequence_by="account")
    def apply(account: str) -> None: ...

    with pytest.raises(ValidationError, match="sequence_by"):
        apply.delay("")

"""A dead letter holds its sequence until it is retried or removed."""

import pytest

from bunqueue_py import FlowNode, KeepJobs, UnrecoverableError, steps
from tests.support.sequences import add_numbers, complete_all, findings, kill_head


@pytest.mark.parametrize(
    ("repair", "expected"),
    [
        (lambda queue, dead: dead.retry(), [0, 1, 2]),
        (lambda queue, dead: queue.dlq.retry_all(), [0, 1, 2]),
        (lambda queue, dead: dead.remove(), [1, 2]),
        (lambda queue, dead: queue.dlq.purge(), [1, 2]),
    ],
)
def test_the_later_jobs_wait_for_a_repair(manager, queue, repair, expected):
    jobs = add_numbers(queue, 2)
    dead = kill_head(queue)
    queue.add("apply", 2, sequence="a")
    queue.add("apply", "other", sequence="b")
    assert complete_all(queue) == ["other"]
    assert dead.holds_sequence
    assert [job.id for job in queue.dlq.holding()] == [dead.id]
    text = f"sequence 'a' of queue 'q' is held by the dead letter {dead.id}"
    assert text in jobs[1].why_waiting()
    assert [text in message for message in findings(manager, "sequence_held")] == [True]
    assert not manager.health().ok
    repair(queue, dead)
    assert complete_all(queue) == expected
    assert (queue.dlq.holding(), findings(manager, "sequence_held")) == ([], [])


def test_a_dead_letter_holds_a_sequence_that_has_no_other_job_yet(queue):
    add_numbers(queue, 1)
    kill_head(queue)
    queue.wait_until_empty(0)
    queue.add("apply", sequence="a")
    assert complete_all(queue) == []


@pytest.mark.parametrize("keep", [False, True, KeepJobs(count=1)])
def test_continue_lets_the_later_jobs_run(manager, queue, keep):
    add_numbers(queue, 3, attempts=1, sequence_on_fail="continue", remove_on_fail=keep)
    manager.fail(manager.pull(queue), OSError())
    assert complete_all(queue) == [1, 2]
    assert (queue.dlq.holding(), findings(manager, "sequence_held")) == ([], [])


def test_a_holding_dead_letter_keeps_its_custom_id(queue):
    queue.add("apply", 0, sequence="a", custom_id="event-0")
    queue.add("apply", 1, sequence="a")
    dead = kill_head(queue)
    for options in ({"sequence": "a"}, {}):
        again = queue.add("apply", 0, custom_id="event-0", **options)
        assert (again.id, again.duplicate, again.state) == (dead.id, True, "failed")
    dead.retry()
    assert complete_all(queue) == [0, 1]


@pytest.mark.parametrize("is_set_first", [True, False])
def test_the_limits_of_dead_letters_pass_over_it(h, is_set_first):
    queue = h.queue("events")
    if is_set_first:
        queue.dlq.configure(max_entries=1, max_age=60)
    for name in ("a", None, "b", None):
        queue.add("apply", sequence=name)
    dead = [kill_head(queue).id for _ in range(4)]
    queue.dlq.configure(max_entries=1, max_age=60)
    assert [entry.job.id for entry in queue.dlq.entries()] == [dead[0], *dead[2:]]
    h.advance(hours=1)
    assert [entry.job.id for entry in queue.dlq.entries()] == [dead[0], dead[2]]


@pytest.mark.parametrize(("on_fail", "expected"), [("hold", [0, 1, 2]), ("continue", [1, 2, 0])])
def test_an_automatic_retry_follows_the_same_rules(h, on_fail, expected):
    queue = h.queue("events")
    queue.dlq.configure(auto_retry=True, retry_interval=60)
    add_numbers(queue, 3, attempts=1, sequence_on_fail=on_fail)
    h.manager.fail(h.manager.pull(queue), OSError())
    h.advance(minutes=2)
    assert complete_all(queue) == expected


def test_the_call_of_on_failure_belongs_to_no_sequence(h):
    queue, told = h.queue("events"), []

    def apply(job):
        raise UnrecoverableError("unknown plan")

    h.worker(queue, apply, on_failure=lambda job: told.append((job.sequence, job.data)))
    add_numbers(queue, 2)
    h.drain(raise_errors=False)
    assert told == [("a", 0)]


def test_a_job_that_fails_before_its_turn_holds_the_jobs_after_it(manager, queue):
    jobs = add_numbers(queue, 3)
    child = manager.add_child(jobs[1], FlowNode("parts", "part", attempts=1))
    manager.fail(manager.pull("parts"), OSError())
    assert jobs[1].refresh().state == "failed"
    assert complete_all(queue) == [0]
    assert jobs[1].id in jobs[2].why_waiting()
    jobs[1].remove_dependency(child)
    jobs[1].retry()
    assert complete_all(queue) == [1, 2]


def test_health_events_report_the_beginning_and_the_end(h):
    queue, reasons = h.queue("events"), []
    h.manager.events.subscribe(lambda event: reasons.append(event.reason), types=["health"])
    add_numbers(queue, 1)
    dead = kill_head(queue)
    h.advance(minutes=1)
    dead.remove()
    h.advance(minutes=1)
    assert reasons == ["sequence_held", "sequence_released"]


@pytest.mark.parametrize("is_deadlocked", [True, False])
def test_health_reports_a_head_whose_child_waits_for_a_later_job(h, is_deadlocked):
    queue = h.queue("events")
    head, later = add_numbers(queue, 2)
    needed = later if is_deadlocked else h.queue("other").add("other", sequence="a")
    child = FlowNode("parts", "part", depends_on=[needed.id])
    h.worker(queue, lambda job: steps.start("part", child).result())
    h.run_until_idle()
    assert [head.id in text for text in findings(h.manager, "sequence_held")] == [
        True
    ] * is_deadlocked

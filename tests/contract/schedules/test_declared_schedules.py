"""Schedules that an application declares with `tasks.schedule` and `tasks.periodic`."""

import pytest

from bunqueue_py import ManagerConfig, PickleSerializer, SerializationError, Tasks, ValidationError
from bunqueue_py.testing import Harness


def report(region, pages=1):
    return [region, pages]


def tick():
    pass


def application(where, **defaults):
    tasks = Tasks(where, **defaults)
    return tasks, tasks.task(queue="q")(report)


def test_each_schedule_runs_the_task_with_its_own_arguments_and_options(h):
    tasks, task = application(h.manager, attempts=7)
    tasks.schedule("eu", task, args=["eu"], every=10, priority=3)
    tasks.schedule("us", task.using(attempts=2), kwargs={"region": "us", "pages": 2}, every=15)
    with tasks.workers():
        h.advance(seconds=16)
    jobs = h.queue("q").get_jobs("completed")
    found = sorted((job.return_value, job.priority, job.max_attempts) for job in jobs)
    assert found == [(["eu", 1], 3, 7), (["us", 2], 0, 2)]


def test_a_schedule_takes_pickled_arguments_whose_keys_cannot_be_sorted():
    regions = {None: "all", 1: "eu"}
    with Harness(config=ManagerConfig(serializer=PickleSerializer(allow_unsafe=True))) as h:
        tasks, task = application(h.manager)
        tasks.schedule("s", task, args=[regions], every=60)
        with tasks.workers():
            assert stored(h) == {"code:s": regions}


def release(h, **regions):
    tasks, task = application(h.join())
    for name, region in regions.items():
        tasks.schedule(name, task, args=[region], every=3600)
    return tasks.workers().start()


def stored(h):
    return {each.id: each.job.data["region"] for each in h.manager.schedulers.list()}


def test_schedules_change_and_go_when_the_old_release_has_stopped(h):
    old = release(h, changed="eu", deleted="us")
    # These two processes run the same release. Their sets are equal but iterate in different
    # orders, which must not count as a difference between their schedules.
    release(h, changed={0, 8})
    release(h, changed={8, 0})
    h.advance(seconds=30)
    assert stored(h) == {"code:changed": "eu", "code:deleted": "us"}
    old.close()
    h.advance(seconds=30)
    assert stored(h) == {"code:changed": {0, 8}}


@pytest.mark.engine_independent
@pytest.mark.parametrize(
    "wrong, error",
    [
        ({"args": []}, TypeError),
        ({"args": "eu"}, TypeError),
        ({"kwargs": {"page": 1}}, TypeError),
        ({"args": [object()]}, SerializationError),
        ({"every": None}, ValidationError),
        ({"catch_up": "yes"}, ValidationError),
        ({"attempts": 0}, ValidationError),
        ({"depends_on": ["one"]}, ValidationError),
        ({"name": "taken"}, ValidationError),
        ({"task": report}, ValidationError),
    ],
)
def test_a_wrong_schedule_raises_at_once(tmp_path, wrong, error):
    tasks, task = application(tmp_path / "jobs.db")
    tasks.schedule("taken", task, args=["us"], every=60)
    with pytest.raises(error):
        tasks.schedule(**{"name": "eu", "task": task, "args": ["eu"], "every": 60, **wrong})
    assert list(tmp_path.iterdir()) == []


def test_a_cell_that_runs_again_replaces_its_schedule(h):
    tasks, task = application(h.manager)
    cell = {"tasks": tasks, "task": task}
    for region in ("eu", "us"):
        exec(f"tasks.schedule('s', task, args=[{region!r}], every=60)", cell)
    with tasks.workers():
        assert stored(h) == {"code:s": "us"}


def test_stored_schedules_are_updated_to_match_the_decorators(h):
    def tasks_in(file, queue):
        module = {"__file__": file, "Tasks": Tasks, "manager": h.manager, "queue": queue}
        exec("tasks = Tasks(manager, queue=queue)", module)
        return module["tasks"]

    def start(tasks, *queues):
        tasks.workers(*queues).start().close()
        return {s.id: s.every for s in h.manager.schedulers.list() if not s.suspended}

    tasks, other = tasks_in("shop.py", "q"), tasks_in("billing.py", "bills")
    other.periodic(every=1, name="bill")(tick)
    h.queue("q").schedulers.upsert("by hand", every=2)
    foreign = start(other)
    assert len(foreign) == 2
    for name, queue in [("stays", "q"), ("goes", "q"), ("goes with its queue", "r")]:
        tasks.periodic(every=60, name=name, queue=queue)(tick)
    assert len(start(tasks)) == 5

    newer = tasks_in("shop.py", "q")
    newer.periodic(every=30, name="stays")(tick)
    assert "code:goes with its queue" in start(newer, "q")
    assert start(newer) == {**foreign, "code:stays": 30}
    with newer.workers():
        h.advance(seconds=60, raise_errors=False)
    assert len(h.added("q", "stays")) == 2


def test_a_wrong_flag_of_a_periodic_task_does_not_stop_a_program_that_only_enqueues(h):
    @Tasks(h.manager).periodic(every=60, immediately=1)
    def tick():
        pass

    assert tick.delay().state == "waiting"

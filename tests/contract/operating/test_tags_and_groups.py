"""`tag` and `group` select one customer's jobs."""

import pytest

from bunqueue_py import FlowNode, FlowProducer, JobSpec, ValidationError
from bunqueue_py.core.memory.shard import record_copies
from tests.support.checks import watch_lock


def data_of(jobs):
    return sorted(job.data for job in jobs)


def add_customers(queue):
    return [
        queue.add("import", 0, tags=["ada", "größe'%"], group="eu"),
        queue.add("export", 1, tags=["ada"], priority=2),
        queue.add("import", 2, tags=["adam", "eu"], group="ada"),
        queue.add("import", 3, group="eu", delay=60),
        queue.add("import", 4),
    ]


@pytest.mark.parametrize(
    ("terms", "expected"),
    [
        ({"tag": "ada"}, [0, 1]),
        ({"tag": "größe'%"}, [0]),
        ({"group": "eu"}, [0, 3]),
        ({"name": "export"}, [1]),
        ({"tag": "ada", "group": "eu"}, [0]),
        ({"tag": "ada", "name": "export"}, [1]),
        ({"tag": "ADA"}, []),
        ({"group": "e\0u"}, []),
    ],
)
def test_a_job_must_have_all_terms_exactly(queue, terms, expected):
    jobs = add_customers(queue)
    assert data_of(queue.find(**terms).jobs) == expected
    assert data_of(queue.iter_jobs(**terms)) == expected
    queue.promote_all()
    for job in [*queue.get_jobs("active"), *queue.manager.pull_batch(queue, len(jobs))]:
        queue.manager.fail(job, "down", unrecoverable=True)
    assert sum(cause.count for cause in queue.dlq.causes(**terms)) == len(expected)
    assert queue.dlq.purge(**terms) == len(expected)
    assert data_of(queue.iter_jobs()) == [n for n in range(5) if n not in expected]


@pytest.mark.parametrize("text", [{}, {"text": "report"}])
@pytest.mark.parametrize("term", ["name", "tag", "group"])
def test_a_search_pages_through_the_matches_among_the_newest_jobs_with_the_label(queue, term, text):
    for n, label in enumerate(["even", "odd"] * 10):
        queue.add(label, ["report", n], tags=[label], group=label)
    found = queue.find(**{term: "odd"}, **text, look_at=6, offset=1, limit=2)
    assert [job.data[1] for job in found.jobs] == [17, 15]
    assert (found.matches, found.looked_at, found.total) == (6, 6, 20)


@pytest.mark.parametrize("terms", [{"tag": "ada"}, {"group": "eu"}])
def test_a_search_finds_jobs_however_they_were_added(manager, queue, terms):
    labels = {"tags": ["ada"], "group": "eu"}
    queue.add("completed", 0, **labels)
    manager.ack(manager.pull(queue))
    queue.add_bulk([JobSpec("bulk", 1, **labels)])
    child = FlowNode(queue.name, "child", 2, **labels)
    FlowProducer(manager).add(FlowNode(queue.name, "parent", 3, children=[child], **labels))
    queue.schedulers.upsert("s", every=60, job=JobSpec("scheduled", 4, **labels))
    queue.schedulers.run_now("s")
    assert data_of(queue.find(**terms).jobs) == [0, 1, 2, 3, 4]


@pytest.mark.engine_independent
@pytest.mark.parametrize("term", ["name", "tag", "group"])
@pytest.mark.parametrize("value", ["", 7, ["ada"]])
def test_a_term_must_be_text(queue, term, value):
    with pytest.raises(ValidationError, match=term):
        queue.iter_jobs(**{term: value})


def test_a_filtered_iteration_respects_the_states(manager, queue, clock):
    add_customers(queue)
    assert data_of(manager.iter_jobs(queue, "delayed", group="eu")) == [3]
    clock.advance(seconds=60)
    queue.pause()
    assert data_of(queue.iter_jobs("waiting", group="eu")) == [0, 3]
    assert data_of(queue.iter_jobs("delayed", group="eu")) == []


def test_a_filtered_iteration_skips_jobs_that_have_left_the_state(queue):
    jobs = queue.add_bulk([JobSpec("job", n, tags=["ada"]) for n in range(205)])
    found = queue.iter_jobs("waiting", tag="ada")
    jobs[0].remove()
    jobs[1].cancel()
    assert data_of(found) == list(range(2, 205))


def test_searching_an_unknown_queue_does_not_create_it(manager):
    assert list(manager.iter_jobs("unknown", tag="ada")) == []
    assert "unknown" not in manager.queues()


@pytest.mark.not_on("postgres", reason="it looks into the memory engine")
def test_a_large_copy_gives_the_same_results(manager, queue, clock, monkeypatch):
    for n in range(96):
        timing = [{}, {"delay": 1}, {"delay": 500}, {"run_at": manager.now}][n % 4]
        job = queue.add("job", n, priority=n % 3, group="eu" if n % 5 == 0 else None, **timing)
        if n % 7 == 0:
            job.cancel()
        clock.advance(seconds=n % 2)
    states = [None, "waiting", "prioritized", "delayed", "failed"]
    expected = [(queue.find(each).jobs, queue.find(each, name="job").matches) for each in states]
    monkeypatch.setattr(record_copies, "LARGE", 0)
    for each, (jobs, matches) in zip(states, expected, strict=True):
        assert queue.find(each).jobs == jobs
        assert queue.find(each, name="job").matches == matches


@pytest.mark.not_on("shared postgres", reason="it looks into the memory engine")
@pytest.mark.parametrize(("delay", "state"), [(0, "waiting"), (1, "waiting"), (9, "delayed")])
def test_a_large_copy_runs_no_code_for_each_job(manager, queue, clock, monkeypatch, delay, state):
    monkeypatch.setattr(record_copies, "LARGE", 100)
    queue.add_bulk([JobSpec("job", n, delay=delay) for n in range(1000)])
    clock.advance(seconds=2)
    holds = watch_lock(manager, queue.name)
    assert queue.find(state, tag="ada").looked_at == 1000
    assert list(queue.iter_jobs(state, tag="ada")) == []
    assert max(holds) < 200


@pytest.mark.not_on("postgres", reason="it looks into the memory engine")
def test_a_large_copy_leaves_out_a_job_that_was_cancelled_between_others(queue, monkeypatch):
    monkeypatch.setattr(record_copies, "LARGE", 0)
    jobs = [queue.add("job", n) for n in range(3)]
    jobs[1].cancel()
    found = queue.find("waiting", name="job")
    assert (data_of(found.jobs), found.matches) == ([0, 2], 2)

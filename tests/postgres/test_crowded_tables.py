"""How many rows a call reads beside many groups, jobs or schedulers."""

from contextlib import contextmanager

import pytest

from bunqueue_py import Ack, JobSpec, ManagerConfig, PostgresStorage, Queue, QueueManager, Worker
from bunqueue_py.reports.delayed_jobs import find_later
from bunqueue_py.testing import VirtualClock
from tests.support.waiting import until

pytestmark = pytest.mark.slow

MANY = 1000
ONE_JOB_PER_GROUP = [JobSpec("job", group=f"customer {n}") for n in range(MANY)]


@pytest.fixture
def opened(address, schema, sql):
    """`opened()` opens a manager. At the end, it waits until the manager's sessions have ended,
    because only then have they reported their statistics."""
    named = f"{address}{'&' if '?' in address else '?'}application_name={schema}"
    sessions = "select 1 from pg_stat_activity where application_name = %s"

    @contextmanager
    def open_manager(duties=False, **options):
        with QueueManager(
            PostgresStorage(named, schema=schema, duties=duties), **options
        ) as manager:
            yield manager
        until(lambda: not sql(sessions, [schema]).fetchone(), "the sessions have ended")

    return open_manager


@pytest.fixture
def rows_read(sql, schema):
    """`rows_read(table)` counts the rows that all ended sessions have read."""
    if int(sql("show server_version_num").fetchone()[0]) < 150000:
        pytest.skip("older servers publish their statistics with a delay")
    query = (
        "select seq_tup_read + idx_tup_fetch from pg_stat_user_tables where relid = %s::regclass"
    )
    return lambda table: sql(query, [f"{schema}.{table}"]).fetchone()[0]


@pytest.mark.threads
@pytest.mark.parametrize("after_a_claim", [False, True])
def test_a_worker_with_group_concurrency_starts_without_reading_all_groups(
    opened, rows_read, after_a_claim
):
    with opened(background=False) as manager:
        manager.push_batch("q", ONE_JOB_PER_GROUP)
        if after_a_claim:
            manager.pull("q")
        manager.pause("q")
    start = rows_read("lane")
    with opened():
        pass
    before = rows_read("lane")
    for_opening = before - start
    with opened() as manager, Worker("q", print, manager=manager, group_concurrency=1):
        pass
    assert rows_read("lane") - before < for_opening + 50


@pytest.mark.threads
def test_group_concurrency_applies_to_groups_that_already_have_an_active_job(manager):
    manager.push_batch("q", [JobSpec("job", group="busy")] * 2)
    manager.pull("q")
    other = manager.push("q", group="other")
    ran = []
    with Worker("q", ran.append, manager=manager, group_concurrency=1):
        until(lambda: ran, "a job runs")
    assert ran == [other]
    assert manager.pull("q").group == "busy"


@pytest.mark.parametrize("plans_again", [False, True])
def test_claims_that_were_planned_for_one_group_do_not_read_all_groups(
    opened, rows_read, sql, schema, plans_again
):
    with opened(background=False) as manager:
        sql(f"alter table {schema}.lane set (autovacuum_enabled = false)")
        manager.push_batch("q", [JobSpec("job", group="first")] * 2)
        manager.ack(manager.pull("q"))
        sql(f"vacuum analyze {schema}.lane")
        manager.ack(manager.pull("q"))
        manager.push_batch("q", ONE_JOB_PER_GROUP)
        for _ in range(20):
            if plans_again:  # This discards the plans, but keeps the old statistics.
                sql(f"alter table {schema}.lane set (autovacuum_enabled = false)")
            manager.ack(manager.pull("q"))
    # The first claim has to put each new group into the round-robin.
    assert rows_read("lane") < 5 * MANY


def test_a_search_by_tag_reads_no_more_jobs_than_a_listing(opened, rows_read):
    def cost(**search):
        before = rows_read("job")
        with opened(background=False) as manager:
            assert len(manager.find_jobs("q", "waiting", limit=1, **search).jobs) == 1
        return rows_read("job") - before

    with opened(background=False) as manager:
        manager.push_batch("q", [JobSpec("job", tags=["wanted"])] * MANY)
    of_the_last_page = cost(offset=MANY - 1)
    assert cost(tag="wanted") < of_the_last_page + MANY / 2


def test_schedulers_of_all_queues_are_found_by_a_range_of_ids(manager, sql, schema):
    table = f"{schema}.schedule"
    sql(f"insert into {table} select n, n, 1, '', 'null' from generate_series(1, 10000) n")
    sql(f"analyze {table}")
    query = f"select * from {table} where id >= 'a' and id < 'b'"
    ((report,),) = sql(f"explain (analyze, buffers, format json) {query}").fetchone()
    sql(f"delete from {table}")
    assert report["Plan"]["Shared Hit Blocks"] + report["Plan"]["Shared Read Blocks"] < 10


def test_an_ignored_failure_does_not_read_the_edges_of_earlier_ones(opened, rows_read, sql, schema):
    with opened(background=False) as manager:
        root = manager.push("root")
        inputs = manager.push_batch("q", [JobSpec("input", depends_on=[root]) for _ in range(MANY)])
        last = manager.push("last", depends_on=inputs, on_dependency_failure="ignore")
        root.cancel()
        assert last.refresh().state == "waiting"
    query = "select idx_tup_read from pg_stat_user_indexes where indexrelid = %s::regclass"
    assert sql(query, [f"{schema}.edge_unmet"]).fetchone()[0] < 20 * MANY


def test_paging_through_results_reads_each_edge_once(opened, rows_read):
    with opened(background=False) as manager:
        inputs = manager.push_batch("q", [("input", None)] * 300)
        total = manager.push("total", depends_on=inputs)
        manager.ack_batch([Ack(job, 1) for job in manager.pull_batch("q", 300)])
    before = rows_read("edge")
    with opened(background=False) as manager:
        job = manager.get_job(total.id)
        pages = [job.children_values(offset, 10) for offset in range(0, 300, 10)]
        assert [job_id for page in pages for job_id in page] == [each.id for each in inputs]
    assert rows_read("edge") - before < 5 * 300
    with opened(background=False) as manager:
        job = manager.get_job(total.id)
        job.children_values(0, 2)
        job.remove_dependency(inputs[0])
        assert list(job.children_values(2, 1)) == [inputs[3].id]


# -- after an ANALYZE of tables in which one key has most rows -------------------------------------


@pytest.fixture
def cost_after_analyze(opened, rows_read, sql, schema):
    """`cost_after_analyze(call)` counts the jobs, edges and groups that `call(manager)` reads."""
    tables = ["job", "edge", "lane"]

    def cost(call):
        for table in [*tables, "queue"]:
            sql(f"analyze {schema}.{table}")
        before = sum(map(rows_read, tables))
        with opened(background=False) as manager:
            call(manager)
        return sum(map(rows_read, tables)) - before

    return cost


def test_counting_a_flow_with_many_inputs_is_linear(opened, cost_after_analyze):
    def count(manager):
        assert manager.get_job(last.id).flow().counts().total == MANY + 1

    with opened(background=False) as manager:
        last = manager.push("q", depends_on=manager.push_batch("q", [JobSpec("input")] * MANY))
    assert cost_after_analyze(count) < 20 * MANY


def test_finding_the_many_dependents_of_a_job_is_linear(opened, cost_after_analyze):
    def find(manager):
        assert len(manager.backend.dependents_above(root.id)[root.id]) == MANY

    with opened(background=False) as manager:
        root = manager.push("q")
        manager.push_batch("q", [JobSpec("dependent", depends_on=[root])] * MANY)
    assert cost_after_analyze(find) < 20 * MANY


READS_OF_ALL_QUEUES = {
    "overview": lambda manager: manager.overview(),
    "task_overview": lambda manager: manager.task_overview(),
    "search": lambda manager: manager.find_jobs(None, tag="rare"),
    "delayed": lambda manager: find_later(manager, None, limit=MANY, look_at=MANY),
}


@pytest.mark.parametrize("delay", [0, 3600])
@pytest.mark.parametrize("read", READS_OF_ALL_QUEUES)
def test_a_large_queue_is_not_read_again_for_each_other_queue(
    opened, cost_after_analyze, read, delay
):
    with opened(background=False) as manager:
        # Mixed delays make the order of the index differ from that of the table.
        jobs = [JobSpec("job", group=f"g{n}", delay=delay * (1 + n % 20)) for n in range(MANY)]
        manager.push_batch("q", jobs)
        manager.pull("q")
        for n in range(40):
            manager.pause(f"empty-{n}")
    assert cost_after_analyze(READS_OF_ALL_QUEUES[read]) < 15 * MANY


def test_a_clean_up_reads_only_the_expired_starts_of_a_rate_limit(opened, rows_read, sql, schema):
    clock = VirtualClock()
    with opened(clock=clock, background=False) as manager:
        Queue("q", manager).limits.set_rate_limit(MANY, per=3600)
        for count in (5, 200):
            manager.push_batch("q", [JobSpec("call")] * count)
            while job := manager.pull("q"):
                manager.ack(job)
            clock.advance(minutes=31)
    before = rows_read("lane_start")
    with opened(duties=True, clock=clock, background=False) as manager:
        manager.run_pending()
        assert Queue("q", manager).limits.status().used == 200
    assert rows_read("lane_start") - before < 50
    assert sql(f"select count(*) from {schema}.lane_start").fetchone() == (200,)


def test_a_clean_up_keeps_only_the_starts_that_still_count(opened, sql, schema):
    clock = VirtualClock()
    with opened(duties=True, clock=clock, background=False) as manager:
        queue = Queue("q", manager)
        queue.limits.set_rate_limit(100, per=9000, ttl=50)
        for group, per in ("short", 30), ("long", 9000), ("cleared", 9000):
            queue.groups[group].set_rate_limit(1, per=per)
            queue.add("call", group=group)
            manager.ack(manager.pull("q"))
        # This start lies in the future, as if the server's clock had been set back.
        sql(f"update {schema}.lane_start set at_ms = at_ms + 1e9 where lane = 'cleared'")
        queue.groups["cleared"].clear_rate_limit()
        clock.advance(hours=1)
        manager.run_pending()
    assert sql(f"select lane from {schema}.lane_start").fetchall() == [("long",)]


@pytest.mark.parametrize("overdue", [0, 50])
@pytest.mark.parametrize("blocked", [200, MANY])
def test_a_clean_up_reads_each_blocked_job_once(opened, rows_read, sql, schema, blocked, overdue):
    def cost(**config):
        before = rows_read("job")
        options = {"clock": clock, "background": False, "config": ManagerConfig(**config)}
        with opened(duties=True, **options) as manager:
            manager.run_pending()
        return rows_read("job") - before

    clock = VirtualClock()
    with opened(clock=clock, background=False) as manager:
        for n in range(40):
            manager.pause(f"empty-{n}")
        first = manager.push("q")
        later = JobSpec("later", depends_on=[first], delay=86_400)
        manager.push_batch("q", [later] * blocked)
        for queue in "q", "r":
            manager.push_batch(queue, [JobSpec("overdue", depends_on=[first])] * overdue)
    sql(f"analyze {schema}.job, {schema}.queue")
    clock.advance(hours=2)
    baseline = cost()
    # Failing a job reads its row several times.
    assert cost(dependency_timeout=3600) - baseline <= blocked + 15 * overdue + 10
    with opened(clock=clock, background=False) as manager:
        assert [manager.counts(queue).failed for queue in ("q", "r")] == [overdue, overdue]

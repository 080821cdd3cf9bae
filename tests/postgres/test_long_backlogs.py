"""Searches and `health()` beside long backlogs, counted in rows and entries of indexes."""

import psycopg
import pytest
from psycopg.types.json import Jsonb

from bunqueue_py import JobSpec, ManagerConfig
from bunqueue_py.postgres import backlogs

pytestmark = pytest.mark.slow

JOBS = 12_000
_ENTRIES = """select sum(pg_stat_get_xact_tuples_returned(indexrelid)) from pg_index
  where indrelid = 'job'::regclass"""
_ROWS = """select pg_stat_get_xact_tuples_fetched('job'::regclass)
  + sum(pg_stat_get_xact_tuples_fetched(indexrelid))
  from pg_index where indrelid = 'job'::regclass"""


@pytest.fixture
def db(address, schema, manager):
    with psycopg.connect(address, autocommit=True, cursor_factory=psycopg.RawCursor) as connection:
        connection.execute(f"set search_path = {schema}; set jit = off; set enable_seqscan = off")
        yield connection
        # Copies have no edges and no places in sequences, which the final check would report.
        connection.execute("delete from job where id ~ '-0{7}[0-9]{5}$'")


@pytest.fixture
def read_by(manager, db, monkeypatch):
    """`read_by(call, statistic)` sends the call's queries in one transaction, which can see its own
    statistics, and returns the increase of that statistic for the table `job`."""

    def value(query, *values, **options):
        query = f"select to_json(({query.replace('$.', '')}))"
        values = [Jsonb(list(v)) if isinstance(v, list | tuple) else v for v in values]
        return db.execute(query, values).fetchone()[0]

    def measure(call, statistic):
        with monkeypatch.context() as patch, db.transaction():
            patch.setattr(manager.backend.db, "value", value)
            (before,) = db.execute(statistic).fetchone()
            call()
            return db.execute(statistic).fetchone()[0] - before

    return measure


def multiply(db, job):
    """Adds copies of the job's row."""
    query = "select attname from pg_attribute where attrelid = 'job'::regclass and attnum > 0"
    names = [name for (name,) in db.execute(f"{query} and not attisdropped order by attnum")]
    new = {"id": "left(id, 24) || lpad(n::text, 12, '0')", "arrival": "arrival + n"}
    values = ", ".join(new.get(name, name) for name in names)
    source = f"job, generate_series(1, {JOBS - 1}) n where id = $1"
    db.execute(f"insert into job select {values} from {source}", [job.id])
    db.execute("vacuum analyze job")


def clean_up(manager, clock, seconds=11):
    clock.advance(seconds=seconds)
    manager.run_pending()


def dead_letter(manager, **options):
    manager.push("q", **options)
    job = manager.pull("q")
    manager.fail(job, "broken", unrecoverable=True)
    return job


def findings(manager):
    return {each.reason: each for each in manager.health().findings}


def waiting(manager, db):
    return manager.push("q")


def delayed(manager, db):
    return manager.push("q", delay=86_400)


def completed(manager, db):
    job = manager.push("q")
    manager.ack(manager.pull("q"))
    return job


def dead(manager, db):
    return dead_letter(manager)


def expired(manager, db):
    job = dead_letter(manager)
    db.execute("""update job set extras = jsonb_set(extras, '{failure,0}', '"ttl_expired"')""")
    return job


def holding(manager, db):
    return dead_letter(manager, sequence="s")


def behind(manager, db):
    dead_letter(manager, sequence="s")
    return manager.push("q", sequence="s")


def blocked(manager, db):
    return manager.push("q", depends_on=[manager.push("q", sequence="s").id])


@pytest.mark.parametrize("config", [ManagerConfig(queue_size_alarm=10_000, keep_completed=None)])
@pytest.mark.parametrize(
    "first", [waiting, delayed, completed, dead, expired, holding, behind, blocked]
)
def test_health_does_not_read_a_long_backlog(manager, clock, db, read_by, first):
    multiply(db, first(manager, db))
    clean_up(manager, clock)
    assert read_by(manager.health, _ENTRIES) < 3.5 * backlogs.SHORT
    summarized = manager.health().problems, findings(manager)
    db.execute("delete from backlog")
    assert (manager.health().problems, findings(manager)) == summarized


@pytest.mark.parametrize("config", [ManagerConfig(queue_size_alarm=10_000)])
@pytest.mark.parametrize("cleans_up", [True, False])
def test_a_summary_does_not_outlast_its_backlog(manager, clock, db, cleans_up):
    multiply(db, manager.push("q"))
    clean_up(manager, clock)
    assert "queue_large" in findings(manager)
    db.execute("delete from job where id in (select id from job limit 8000)")
    if cleans_up:
        clean_up(manager, clock, seconds=13)
    else:
        clock.advance(seconds=43)
    assert "queue_large" not in findings(manager)


@pytest.mark.parametrize("config", [ManagerConfig(queue_size_alarm=10_000)])
def test_a_backlog_that_has_become_short_is_read_at_once(manager, clock, db):
    multiply(db, manager.push("q"))
    clean_up(manager, clock)
    db.execute("delete from job where id in (select id from job offset 10)")
    assert "queue_large" not in findings(manager)


def test_a_held_sequence_shows_and_ends_at_once_beside_many_dead_letters(manager, queue, clock, db):
    multiply(db, dead_letter(manager))
    queue.add_bulk([JobSpec("job", sequence="s")] * 2)
    clean_up(manager, clock)
    head = manager.pull("q")
    manager.fail(head, "broken", unrecoverable=True)
    assert "sequence_held" in findings(manager)
    clean_up(manager, clock)
    assert "sequence_held" in findings(manager)
    head.retry()
    assert "sequence_held" not in findings(manager)


def test_a_search_reads_each_row_once(manager, db, read_by):
    multiply(db, manager.push("q"))
    assert JOBS <= read_by(lambda: manager.find_jobs("q", tag="none"), _ROWS) < 1.2 * JOBS

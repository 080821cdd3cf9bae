"""Commands on the schema of an earlier release: only those that write upgrade it."""

import json
from contextlib import closing
from functools import partial
from http.client import HTTPConnection
from unittest.mock import Mock
from urllib.parse import urlsplit

import psycopg
import pytest

from bunqueue_py.postgres.sql_files import CURRENT
from tests.postgres import tools
from tests.released.releases import find_stored, read_compressed
from tests.support.dashboard import OWN
from tests.support.servers import serve
from tests.support.waiting import until

pytestmark = pytest.mark.slow
url, run = tools.url, tools.run

#: One release for each level of the schema that commands can read.
RELEASES = ("0.3", "0.4", "0.5", "0.6", "0.8", "0.9", "0.12", "0.19", "0.20")
OLDER_DUMPS = [dump for dump in find_stored("postgres.sql.gz") if dump.parent.name in RELEASES]


@pytest.fixture(params=OLDER_DUMPS, ids=lambda dump: dump.parent.name)
def old(request, address, sql, schema, monkeypatch):
    """Runs a query on a release's dump, which is where the commands look."""
    own = f"{address}{'&' if '?' in address else '?'}dbname={schema}"
    monkeypatch.setenv("BUNQUEUE_DATA_PATH", own)
    sql(f"create database {schema} template template0")
    try:
        with psycopg.connect(own, autocommit=True) as connection:
            connection.execute(read_compressed(request.param))
            connection.execute("update bunqueue.bunqueue_schema set virtual_clock = false")
            # The dump's virtual times lie in the future, so its workers and locks would seem alive.
            connection.execute("delete from bunqueue.worker; delete from bunqueue.session")
            connection.execute(
                "update bunqueue.job set beat_ms = 0, lease_ms = 1 where state = 'active'"
            )
            yield lambda query: connection.execute(query).fetchone()[0]
    finally:
        sql(f"drop database {schema} with (force)")


def definition(old):
    return old(
        "select array[(select to_json(s)::text from bunqueue.bunqueue_schema s),"
        " (select max(xmin::text::bigint)::text from pg_proc),"
        " (select count(*)::text from pg_class where relnamespace = 'bunqueue'::regnamespace)]"
    )


def test_reading_commands_work_and_only_an_action_upgrades(run, old, tmp_path_factory):
    before = definition(old)
    job = json.loads(run("jobs", "--json")[1])[0]
    for arguments in (["status"], ["job", job["id"]], ["schedules"], ["health"], ["workers"]):
        code, _, err = run(*arguments)
        assert (code in (0, 1), "bunqueue-py:" in err) == (True, False), err

    def status_of(method, query):
        with closing(HTTPConnection(link.netloc, timeout=60)) as connection:
            connection.request(method, link.path + query, headers=OWN)
            return connection.getresponse().status

    seen = partial(old, "select max(seen_ms) from bunqueue.session")
    with (
        serve(tmp_path_factory.mktemp("events"), "bunqueue_py", "events") as events,
        serve(tmp_path_factory.mktemp("web"), "bunqueue_py", "web") as web,
    ):
        events.read_until("following events")
        registered = seen()
        old("select bunqueue.set_paused('before_upgrade', true)")
        events.read_until("before_upgrade +paused")
        until(lambda: seen() > registered + 500, "the listener has sent a pulse")
        link = urlsplit(web.read_until(r"(http://\S+)\n")[0])
        for query in ("", "?page=dead-letters", "?page=webhooks", f"?page=job&id={job['id']}"):
            assert status_of("GET", query) == 200
        assert definition(old) == before

        assert status_of("POST", "?do=resume&queue=before_upgrade") == 303
        web.read_until("upgraded")
        events.read_until("before_upgrade +resumed")
    assert definition(old) != before


def test_events_ends_at_ctrl_c_and_has_upgraded_nothing(run, old, monkeypatch):
    before = definition(old)
    interrupt = Mock(side_effect=KeyboardInterrupt)
    monkeypatch.setattr("bunqueue_py.cli.events.wait_for_event", interrupt)
    assert (run("events")[0], interrupt.call_count) == (0, 1)
    assert definition(old) == before


def test_upgrade_changes_the_schema_and_no_job(run, old):
    # Cancelled jobs get a state of their own.
    state = "replace(state::text, 'cancelled', 'failed')"
    rows = f"select array_agg((id, {state}, run_at_ms)::text order by id) from bunqueue.job"
    rows += " where not starts_with(id, '/')"  # The deliveries of webhooks become jobs.
    before = old(rows)
    stored = old("select to_json(s) from bunqueue.bunqueue_schema s")
    level = {"version": stored["version"], "revision": stored.get("revision", 0)}
    code, out, _ = run("upgrade", "--json")
    levels = {"from": level, "to": CURRENT._asdict()}
    assert (code, json.loads(out)) == (0, {"upgraded": True, **levels, "backup": None})
    assert old(rows) == before
    code, _, err = run("upgrade")
    assert (code, "nothing to upgrade" in err) == (0, True)


def test_upgrade_creates_no_schema_and_restore_is_refused(run, url, sql, schema):
    assert (run("upgrade", "--at", url)[0], tools.has_schema(sql, schema)) == (3, False)
    code, _, err = run("restore", "copy.db", "--at", url, "--yes")
    assert (code, "pg_restore" in err) == (2, True)

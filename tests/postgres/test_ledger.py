"""Real processes of today's code run beside those of a later release, which has one more revision,
through an upgrade and a rollback of the code. Their ledger must show no refused add, no lost job,
and no job or step that ran twice.

`pytest -n0 -s tests/postgres/test_ledger.py` prints the ledger's totals.
"""

import compileall
import os
import re
import shutil
import subprocess
import sys
from collections import Counter
from contextlib import ExitStack
from pathlib import Path

import pytest

from bunqueue_py import PostgresStorage, QueueManager
from bunqueue_py.postgres.sql_files import CURRENT
from tests.postgres import tools
from tests.postgres.tools import grant_as_in_the_manual, stored_level
from tests.support import ROOT
from tests.support.waiting import TIMEOUT, until

pytestmark = [pytest.mark.slow, pytest.mark.posix]

NEXT = CURRENT._replace(revision=CURRENT.revision + 1)
REVISION = """
create table if not exists audit (number bigint primary key);
alter table tally add column if not exists note text;
"""
IS_SHORT = os.environ.get("BUNQUEUE_SLOW") == "short"
PROGRAM = Path(__file__).with_name("ledger_program.py")
#: How many orders each process must add or work on before a phase ends.
ORDERS = 12 if IS_SHORT else 100
#: What must happen exactly once for each order. `confirm` and `label` are jobs, the others steps.
EFFECTS = ("confirm", "charge", "label", "ship")

url, role = tools.url, tools.role


@pytest.fixture(scope="module")
def packages(tmp_path_factory):
    later = tmp_path_factory.mktemp("later")
    shutil.copytree(ROOT / "bunqueue_py", later / "bunqueue_py")
    engine = later / "bunqueue_py/postgres"
    (engine / f"sql/migrations/{NEXT.version:02}_{NEXT.revision:02}_audit.sql").write_text(REVISION)
    files = engine / "sql_files.py"
    files.write_text(re.sub(r"(?m)^CURRENT = .*", f"CURRENT = {NEXT!r}", files.read_text()))
    # Compile the package now. Otherwise its first process would do that slowly, while the other
    # processes keep the cores busy.
    compileall.compile_dir(later, quiet=1)
    return {"old": ROOT, "new": later}


class Shop:
    """Starts and stops the processes of `ledger_program.py`, and reads their ledger."""

    def __init__(self, packages, address, schema, role, sql, cleanup):
        self._packages, self._address, self._sql, self._cleanup = packages, address, sql, cleanup
        self._ledger = f"{schema}_ledger.entry"
        base = f"{address}{'&' if '?' in address else '?'}"
        self._owners_url = f"{base}schema={schema}"
        self._restricted_url = f"{base}options=-c%20role%3D{role}&schema={schema}"
        self._running = {}
        sql(f"create schema {schema}_ledger")
        cleanup.callback(sql, f"drop schema {schema}_ledger cascade")
        sql(
            f"create table {self._ledger} "
            "(effect text, subject text, detail text, release text, pid int)"
        )

    def start(self, release, *parts, as_owner=False):
        url = self._owners_url if as_owner else self._restricted_url
        started = []
        for part in parts:
            process = subprocess.Popen(
                [sys.executable, PROGRAM, part, release, url, self._address, self._ledger],
                env={**os.environ, "PYTHONPATH": os.fspath(self._packages[release])},
                stdin=subprocess.PIPE,
            )
            self._cleanup.enter_context(process)
            self._cleanup.callback(process.kill)
            self._running[process] = part
            started.append(process)
        return started

    def stop(self, processes):
        for process in processes:
            process.stdin.close()
        for process in processes:
            assert process.wait(TIMEOUT) == 0
            del self._running[process]

    def _count(self, condition):
        return self._sql(f"select count(*) from {self._ledger} where {condition}").fetchone()[0]

    def _await_count(self, condition, count):
        """Waits until `count` entries match `condition`. The timeout restarts at each new entry.
        One timeout for all entries would be too short, because the workers of all releases may
        share one producer's orders."""
        reached = 0

        def has_grown():
            nonlocal reached
            before = reached
            assert [process.poll() for process in self._running] == [None] * len(self._running)
            query = (
                f"select count(*) filter (where {condition}), "
                "min(subject) filter (where effect in ('refusal', 'error')), pg_sleep(0.02) "
                f"from {self._ledger}"
            )
            reached, problem, _ = self._sql(query).fetchone()
            assert problem is None
            return reached > before

        while reached < count:
            until(has_grown, f"{count} entries with {condition}")

    def await_progress(self):
        """Returns when every running process has done more work."""
        effects = {"producer": "add", "worker": "charge"}
        conditions = [
            f"pid = {process.pid} and effect = '{effects[part]}'"
            for process, part in self._running.items()
        ]
        for condition, before in [(each, self._count(each)) for each in conditions]:
            self._await_count(condition, before + ORDERS)

    def finish(self, release):
        """Stops the producers, lets the workers finish all orders, and stops the workers."""
        self.stop([process for process, part in self._running.items() if part == "producer"])
        self.start(release, "approver")
        for effect in EFFECTS:
            self._await_count(f"effect = '{effect}'", self._count("effect = 'add'"))
        self.stop(list(self._running))

    def totals(self):
        rows = self._sql(f"select effect, subject, release from {self._ledger}").fetchall()
        for effect, subject, release in rows:
            if effect == "start":
                assert Path(subject).parents[1] == self._packages[release]
        counts = Counter((effect, subject) for effect, subject, _ in rows)
        releases = {(effect, subject): release for effect, subject, release in rows}
        orders = [subject for effect, subject in counts if effect == "add"]
        totals = Counter({"orders": len(orders), "jobs": 3 * len(orders)})
        for order in orders:
            first, last = releases.get(("charge", order)), releases.get(("ship", order))
            totals[f"added by {releases['add', order]}"] += 1
            totals[f"begun by {first}, finished by {last}"] += 1
        totals["refused"] = sum(effect == "refusal" for effect, *_ in rows)
        totals["errors logged"] = sum(effect == "error" for effect, *_ in rows)
        runs = [counts[effect, order] for effect in EFFECTS for order in orders]
        totals["lost"] = runs.count(0)
        totals["run twice"] = sum(count > 1 for count in runs)
        return totals


@pytest.fixture
def shop(packages, address, url, schema, role, sql):
    """Today's code has created the schema. Processes use a role that does not own it."""
    pytest.importorskip("pydantic")
    QueueManager(url).close()
    grant_as_in_the_manual(sql, schema, role)
    with ExitStack() as cleanup:
        yield Shop(packages, address, schema, role, sql, cleanup)


def checked_totals(title, shop, url):
    totals = shop.totals()
    print(f"\n{title}", *(f"{count:7} {name}" for name, count in totals.items()), sep="\n")
    assert [totals[name] for name in ("refused", "errors logged", "lost", "run twice")] == [0] * 4
    assert stored_level(PostgresStorage(url)) == NEXT
    with QueueManager(url) as manager:
        counts = manager.counts()
        assert (counts.completed, counts.failed) == (totals["jobs"], 0)
        assert manager.verify().problems == ()
    return totals


def test_a_rolling_upgrade_refuses_no_add_and_runs_every_job_once(shop, url):
    old = shop.start("old", "producer", "worker")
    shop.await_progress()
    assert stored_level(PostgresStorage(url)) == CURRENT

    shop.start("new", "worker", as_owner=True)
    shop.await_progress()
    assert stored_level(PostgresStorage(url)) == NEXT

    shop.start("new", "producer")
    shop.await_progress()

    shop.stop(old)
    restarted = shop.start("old", "producer", "worker")
    shop.await_progress()

    shop.stop(restarted)
    shop.await_progress()
    shop.finish("new")

    totals = checked_totals("rolling upgrade", shop, url)
    assert totals["begun by old, finished by new"]


def test_after_a_rollback_old_workers_finish_the_jobs_that_new_workers_began(shop, url):
    new = shop.start("new", "producer", "worker", as_owner=True)
    shop.await_progress()

    shop.stop(new)
    # An old release that connects as the schema's owner must not undo the newer revisions.
    shop.start("old", "producer", as_owner=True)
    shop.start("old", "worker")
    shop.await_progress()
    shop.finish("old")

    totals = checked_totals("rollback", shop, url)
    assert totals["begun by new, finished by old"]

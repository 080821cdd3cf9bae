"""Runs `django_atomic.py` on each storage. Django's settings are global, so it runs in another
process."""

import json
import shutil
from pathlib import Path
from urllib.parse import quote, urlencode

import pytest

from tests.servers.programs import needs, python
from tests.support.waiting import TIMEOUT

pytestmark = [pytest.mark.slow, needs("django", "django_tasks")]

SQLITE = {
    "ENGINE": "django.db.backends.sqlite3",
    "NAME": "shop.db",
    "OPTIONS": {"transaction_mode": "IMMEDIATE", "timeout": 60},
}


def run_cases(folder, storage, database, address=None):
    shutil.copy(Path(__file__).with_name("django_atomic.py"), folder)
    setup = {"storage": storage, "database": database, "address": address}
    (folder / "setup.json").write_text(json.dumps(setup))
    # This is a whole suite, which takes half a minute on PostgreSQL.
    python(folder, "-m", "unittest", "django_atomic", timeout=5 * TIMEOUT)


@pytest.mark.parametrize("storage", ["memory", "file", "shared", "harness"])
def test_jobs_wait_for_the_commit_of_sqlite(tmp_path, storage):
    run_cases(tmp_path, storage, SQLITE)


@pytest.mark.posix
@pytest.mark.parametrize("storage", ["own", "own by address", "another", "harness for own"])
def test_jobs_wait_for_the_commit_of_postgres(tmp_path, address, sql, schema, storage):
    from psycopg.conninfo import conninfo_to_dict

    options = conninfo_to_dict(address)
    del options["dbname"]
    names = [f"test_{schema}", f"test_{schema}_jobs"]
    database = {"ENGINE": "django.db.backends.postgresql", "NAME": names[0], "OPTIONS": options}
    jobs_address = "postgresql://?" + urlencode(
        {**options, "dbname": names[storage == "another"]}, quote_via=quote
    )
    try:
        for name in names:
            sql(f"create database {name}")
        run_cases(tmp_path, storage, database, jobs_address)
    finally:
        for name in names:
            sql(f"drop database if exists {name} with (force)")

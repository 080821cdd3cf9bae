"""A schema that a release has written opens whole, and its jobs run."""

import json

import psycopg
import pytest

from tests.released.differences import as_told_today
from tests.released.releases import assert_same, copied, find_stored, read_compressed
from tests.released.table import DUMP, dump_story, tellers


@pytest.mark.slow
@pytest.mark.parametrize("dump", find_stored(DUMP), ids=lambda p: p.parent.name)
def test_a_dump_from_a_release_keeps_its_contents_and_its_jobs_run(
    dump, address, sql, schema, tmp_path
):
    release = dump.parent.name
    if any(getattr(teller, "models", None) for teller in tellers(release, DUMP)):
        pytest.importorskip("pydantic")
    copied(dump.parent, "postgres.answers", tmp_path)
    own = f"{address}{'&' if '?' in address else '?'}dbname={schema}"
    sql(f"create database {schema} template template0")
    try:
        with psycopg.connect(own, autocommit=True) as connection:
            connection.execute(read_compressed(dump))
        found = dump_story(release, own, tmp_path)
    finally:
        sql(f"drop database {schema} with (force)")
    stored = json.loads(read_compressed(dump.with_name("postgres.json.gz")))
    assert_same(found, as_told_today(stored, release))

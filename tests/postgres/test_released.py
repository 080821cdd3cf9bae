"""A schema that a release has written opens whole, and its jobs run."""

import json

import psycopg
import pytest

from tests.released.differences import as_told_today
from tests.released.releases import assert_same, find_stored, program_of, read_compressed


@pytest.mark.slow
@pytest.mark.parametrize("dump", find_stored("postgres.sql.gz"), ids=lambda p: p.parent.name)
def test_a_dump_from_a_release_keeps_its_contents_and_its_jobs_run(dump, address, sql, schema):
    if any(dump.parent.glob("models_*.py")):
        pytest.importorskip("pydantic")
    own = f"{address}{'&' if '?' in address else '?'}dbname={schema}"
    sql(f"create database {schema} template template0")
    try:
        with psycopg.connect(own, autocommit=True) as connection:
            connection.execute(read_compressed(dump))
        found = program_of(dump.parent).postgres_story(own)
    finally:
        sql(f"drop database {schema} with (force)")
    stored = json.loads(read_compressed(dump.with_name("postgres.json.gz")))
    assert_same(found, as_told_today(stored, dump.parent.name))

"""The code of docs/addons/postgres.md runs."""

import psycopg
import pytest

from tests.support.manual import run_page
from tests.support.old_releases import read_page


@pytest.mark.slow
def test_the_code_of_the_page_runs(manual, address, sql, schema, tmp_path):
    pytest.importorskip("sqlalchemy")
    own = f"{address}{'&' if '?' in address else '?'}dbname={schema}"
    page = read_page(manual, "addons/postgres.md")
    page = page.replace("no-run: needs a server", "").replace("db/app", own.partition("://")[2])
    sql(f"create database {schema} template template0")
    try:
        with psycopg.connect(own, autocommit=True) as connection:
            connection.execute("create table orders (id int)")
            run_page("docs/addons/postgres.md", page, tmp_path)
            assert connection.execute("select from orders, bunqueue.job").rowcount == 2
    finally:
        sql(f"drop database {schema} with (force)")

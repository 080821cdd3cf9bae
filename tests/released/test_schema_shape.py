"""A PostgreSQL schema that a release has created is, after its upgrade, the same as a new one."""

import subprocess
import sys

import pytest

from bunqueue_py import QueueManager
from tests.postgres import tools
from tests.postgres.tools import grant_as_in_the_manual
from tests.support.waiting import TIMEOUT

pytestmark = [pytest.mark.slow, pytest.mark.posix]

#: One release for each level of the schema.
RELEASES = ("0.2", "0.3", "0.4", "0.5", "0.6", "0.8", "0.9", "0.12", "0.19", "0.20")

url, role = tools.url, tools.role


FUNCTIONS = """
select proname, pg_get_function_arguments(oid), pg_get_function_result(oid)
from pg_proc where pronamespace = %(schema)s::regnamespace
"""
COLUMNS = """
select relname, relkind, attname, format_type(atttypid, atttypmod), attnotnull, attidentity,
  pg_get_expr(adbin, adrelid), rank() over (partition by relname order by attnum)
from pg_class c join pg_attribute on attrelid = c.oid
left join pg_attrdef on (adrelid, adnum) = (attrelid, attnum)
where relnamespace = %(schema)s::regnamespace and relkind in ('r', 'v', 'c')
  and attnum > 0 and not attisdropped
"""
ENUMS = """
select typname, string_agg(enumlabel, ' ' order by enumsortorder)
from pg_type t join pg_enum on enumtypid = t.oid
where typnamespace = %(schema)s::regnamespace group by 1
"""
DEFINITIONS = """
select pg_get_functiondef(oid) from pg_proc where pronamespace = %(schema)s::regnamespace
union all select concat_ws(' ', pg_get_indexdef(indexrelid), indisvalid)
from pg_index join pg_class c on c.oid = indexrelid where relnamespace = %(schema)s::regnamespace
union all select concat_ws(' ', relname, relkind, relpersistence, relreplident, reloptions,
  pg_get_viewdef(oid))
from pg_class where relnamespace = %(schema)s::regnamespace
union all select concat_ws(' ', conname, pg_get_constraintdef(oid))
from pg_constraint where connamespace = %(schema)s::regnamespace
"""
GRANTS = """
select name::text, grantee::regrole::text, privilege_type from (
  select relname, coalesce(relacl, acldefault('r', relowner)) from pg_class
  where relnamespace = %(schema)s::regnamespace and relkind in ('r', 'v', 'S')
  union all select proname, coalesce(proacl, acldefault('f', proowner)) from pg_proc
  where pronamespace = %(schema)s::regnamespace
) objects (name, acl), aclexplode(acl)
"""


def catalog(sql, schema, *queries):
    return {row for query in queries for row in sql(query, {"schema": schema})}


@pytest.mark.parametrize("release", RELEASES)
def test_an_upgraded_schema_equals_a_new_one(package_of, release, url, sql, schema, role):
    everything = (FUNCTIONS, COLUMNS, ENUMS, DEFINITIONS, GRANTS)
    program = "import sys, bunqueue_py; bunqueue_py.QueueManager(sys.argv[1]).close()"
    command = [sys.executable, "-c", program, url]
    subprocess.run(command, cwd=package_of(release), check=True, timeout=TIMEOUT)
    grant_as_in_the_manual(sql, schema, role)
    QueueManager(url).close()
    upgraded = catalog(sql, schema, *everything)

    sql(f"drop schema {schema} cascade")
    QueueManager(url).close()
    grant_as_in_the_manual(sql, schema, role)
    assert upgraded == catalog(sql, schema, *everything)

"""A PostgreSQL server of the tests' own, on a socket in a temporary folder.

`python -m tests.support.postgres_server COMMAND...` runs a command with one in
`BUNQUEUE_TEST_POSTGRES`.
"""

import os
import re
import secrets
import shutil
import subprocess
import sys
import tempfile
from contextlib import contextmanager
from pathlib import Path

import pytest

VARIABLE = "BUNQUEUE_TEST_POSTGRES"


def find_programs():
    """The folder of `postgres`, from the path or where Debian puts it; `None` if there is none."""
    if os.name != "posix":
        return None  # `Server` needs a Unix socket. On Windows, set an address in `VARIABLE`.
    found = shutil.which("postgres") or max(
        Path("/usr/lib/postgresql").glob("*/bin/postgres"), default=None
    )
    return found and Path(found).resolve().parent


needs_programs = pytest.mark.skipif(
    not find_programs(), reason="starts a server of its own, and PostgreSQL is not installed"
)


class Server:
    """`settings` go into its configuration, such as `fsync="off"`. With a `primary`, it is a
    replica of that server."""

    def __init__(self, primary=None, **settings):
        # Do not use pytest's temporary folder. Its path is too long for a socket, and other users
        # cannot enter it.
        self.folder = Path(tempfile.mkdtemp(prefix="bunqueue-pg-"))
        self.data = self.folder / "data"
        self.log = self.folder / "log"
        self.address = f"postgresql://postgres@/postgres?host={self.folder}"
        #: the server refuses to run as root
        self.user = "nobody" if os.geteuid() == 0 else None
        if self.user:
            shutil.chown(self.folder, self.user)
        if primary is None:
            self.run("initdb", "-Upostgres", "--auth=trust", "-EUTF8", "--locale=C", "--no-sync")
        else:
            self.run("pg_basebackup", "-d", primary.address, "-R", "--checkpoint=fast", "--no-sync")
        settings = {"listen_addresses": "", "unix_socket_directories": self.folder, **settings}
        with (self.data / "postgresql.conf").open("a") as file:
            file.writelines(f"{name} = '{value}'\n" for name, value in settings.items())

    def run(self, program, *arguments, check=True):
        done = subprocess.run(
            [find_programs() / program, "-D", self.data, *arguments],
            user=self.user,
            cwd=self.folder,
            env={name: text for name, text in os.environ.items() if not name.startswith("PG")},
            capture_output=True,
            text=True,
        )
        assert not (check and done.returncode), done.stdout + done.stderr

    def start(self):
        self.run("pg_ctl", "start", "--log", self.log)

    def stop(self, mode="immediate"):
        """`immediate` is a crash: nothing more is written."""
        self.run("pg_ctl", "stop", "--mode", mode, check=False)

    def sql(self, statement):
        """Returns the rows, if there are any."""
        import psycopg  # This module must be importable without psycopg, for `is_available`.

        with psycopg.connect(self.address, autocommit=True) as connection:
            cursor = connection.execute(statement)
            return cursor.description and cursor.fetchall()

    def __enter__(self):
        self.start()
        return self

    def __exit__(self, *error):
        self.stop()
        shutil.rmtree(self.folder, ignore_errors=True)


def held_up_by(holder, sql, schema, for_ms=0):
    """The number of statements on the schema that wait for the connection `holder`, and began at
    least `for_ms` ago."""
    query = (
        "select count(*) from pg_stat_activity where %s = any(pg_blocking_pids(pid)) "
        "and strpos(query, %s) > 0 and query_start <= clock_timestamp() - %s * interval '1 ms'"
    )
    return sql(query, [holder.info.backend_pid, f'"{schema}".', for_ms]).fetchone()[0]


def has_driver():
    """Without its `binary` part, psycopg cannot be imported unless the system has libpq."""
    try:
        import psycopg  # noqa: F401
    except ImportError:
        return False
    return True


def is_available():
    return has_driver() and bool(os.environ.get(VARIABLE) or find_programs())


@contextmanager
def any_server(**settings):
    """The address in the environment, or that of a new server."""
    if os.environ.get(VARIABLE):
        yield os.environ[VARIABLE]
    else:
        with Server(**settings) as server:
            yield server.address


@contextmanager
def own_database(address):
    """Creates a database on the server at `address`, yields its address, and drops it. In a shared
    database, index builds and vacuums would wait for the transactions of other test processes."""
    import psycopg

    def run(statement):
        with psycopg.connect(address, autocommit=True) as connection:
            connection.execute(statement)

    name = f"bunqueue_test_{secrets.token_hex(6)}"
    server, query = re.fullmatch(r"(\w+://[^/?]*)[^?]*\??(.*)", address).groups()
    options = "&".join(part for part in query.split("&") if not part.startswith("dbname="))
    run(f"create database {name} template template0")
    try:
        yield f"{server}/{name}?{options}".removesuffix("?")
    finally:
        run(f"drop database {name} with (force)")


if __name__ == "__main__":
    with Server(fsync="off") as started:
        sys.exit(subprocess.call(sys.argv[1:], env={**os.environ, VARIABLE: started.address}))

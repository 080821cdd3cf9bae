"""Starts pgbouncer in transaction mode."""

import os
import shutil
import subprocess
from contextlib import contextmanager

import psycopg
import pytest

from tests.support.waiting import until

PGBOUNCER = shutil.which("pgbouncer", path=os.pathsep.join([*os.get_exec_path(), "/usr/sbin"]))

needs_pgbouncer = pytest.mark.skipif(not PGBOUNCER, reason="pgbouncer is not installed")

POOL = 3

SETTINGS = """
[databases]
postgres = host={folder} user=postgres
[pgbouncer]
unix_socket_dir = {folder}
listen_port = 6432
auth_type = any
pool_mode = transaction
default_pool_size = {pool}
server_round_robin = 1
server_login_retry = 0.2
server_check_query =
"""


@contextmanager
def pgbouncer_for(server):
    """Runs pgbouncer in front of the server, and yields the address of pgbouncer."""
    settings, socket = server.folder / "pgbouncer.ini", server.folder / ".s.PGSQL.6432"
    settings.write_text(SETTINGS.format(folder=server.folder, pool=POOL))
    with subprocess.Popen([PGBOUNCER, "-q", settings], user=server.user) as process:
        try:
            address = f"{server.address}&port=6432"
            until(lambda: psycopg.pq.PGconn.ping(address.encode()) == 0, "pgbouncer answers")
            yield address
        finally:
            process.kill()
    socket.unlink()

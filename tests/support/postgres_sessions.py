"""Lets the managers of successive tests use the same PostgreSQL sessions.

A new session compiles and plans each SQL function at its first call, which takes longer than the
rest of a small test.
"""

import os
from collections import defaultdict
from contextlib import suppress

import psycopg
from psycopg import pq

from bunqueue_py.postgres.connection import Connection

#: Unlike `discard all`, this keeps the plans of the functions.
RESET = b"reset all; deallocate all; unlisten *; select pg_advisory_unlock_all()"


class Sessions:
    def __init__(self):
        self._idle = defaultdict(list)

    def reuse(self, patch):
        """Makes the engine's connections take an idle session, and leave it here at their close."""
        really_connect, really_close = psycopg.Connection.connect.__func__, Connection.close

        def connect(cls, *arguments, **options):
            if not issubclass(cls, Connection):
                return really_connect(cls, *arguments, **options)
            # The key includes the class, so that the pool gets back its own sessions, which have
            # cached query plans, and not those of the listener.
            idle = self._idle[os.getpid(), cls.__name__, repr((arguments, options))]
            try:
                connection = cls(idle.pop())
                connection.autocommit = options["autocommit"]
            except IndexError:
                connection = really_connect(cls, *arguments, **options)
            connection.idle_sessions = {os.getpid(): idle}
            return connection

        def close(connection):
            # A forked child must not send anything on its parent's session.
            idle = vars(connection).pop("idle_sessions", {}).get(os.getpid())
            if idle is not None and reset(session := connection.pgconn):
                connection.pgconn = pq.PGconn.connect_start(b"this is not an address")
                idle.append(session)
            really_close(connection)

        patch.setattr(psycopg.Connection, "connect", classmethod(connect))
        patch.setattr(Connection, "close", close)

    def close(self):
        for idle in self._idle.values():
            while idle:
                idle.pop().finish()


def reset(session):
    """Removes what a connection has left in its session. Returns whether it can be used again."""
    with suppress(psycopg.OperationalError):
        if session.transaction_status == pq.TransactionStatus.IDLE:
            result = session.exec_(RESET)
            while session.notifies():
                pass
            return result.status == pq.ExecStatus.TUPLES_OK
    return False

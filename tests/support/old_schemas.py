"""PostgreSQL schemas at the oldest revision on which this version runs, and a role that cannot
upgrade them."""

import os
import subprocess
import sys

from tests.support.engines import Schemas
from tests.support.waiting import TIMEOUT

#: The newest release whose schema has the level `REQUIRED`.
RELEASE = "0.16"
CREATE = """
import sys
from bunqueue_py import PostgresStorage, QueueManager

QueueManager(PostgresStorage(sys.argv[1], schema=sys.argv[2]), background=False).close()
"""


class OldSchemas(Schemas):
    """`restricted_address` connects as a role that has the rights that the manual lists."""

    def __init__(self, sql, address, package_of):
        super().__init__(sql)
        self._address, self._package = address, package_of(RELEASE)
        self._role = f"bunqueue_app_{os.getpid()}"
        separator = "&" if "?" in address else "?"
        self.restricted_address = f"{address}{separator}options=-c%20role%3D{self._role}"
        sql(f"create role {self._role}")

    def empty(self, number, serializer, virtual_clock):
        name = self.name_of(number)
        if name not in self._names:
            command = [sys.executable, "-c", CREATE, self._address, name]
            subprocess.run(command, cwd=self._package, check=True, timeout=TIMEOUT)
            self._sql(
                f"grant usage on schema {name} to {self._role};"
                f"grant select, insert, update, delete on all tables in schema {name} "
                f"to {self._role};"
                f"grant usage on all sequences in schema {name} to {self._role}"
            )
        return super().empty(number, serializer, virtual_clock)

    def close(self):
        self.drop()
        self._sql(f"drop role {self._role}")

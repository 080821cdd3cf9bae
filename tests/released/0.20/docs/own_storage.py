import sqlite3
import threading

from bunqueue_py import StorageLockedError, StorageRow

TABLE = """CREATE TABLE IF NOT EXISTS rows (kind, key, queue, state, seq, entered, body, PRIMARY KEY (kind, key));
    CREATE INDEX IF NOT EXISTS pages ON rows (kind, queue, state, entered, seq);"""
PAGE = """kind = ? AND queue = ? AND state = ? AND (entered, seq) > (?, ?) AND entered <= ?
    ORDER BY entered, seq LIMIT ?"""


class TableStorage:
    def __init__(self, path):
        self.path, self.lock = path, threading.Lock()

    def open(self, serializer, clock):
        owner = sqlite3.connect(f"{self.path}.lock", timeout=0, check_same_thread=False)
        try:
            owner.execute("BEGIN EXCLUSIVE")  # This lock ends when the process dies.
        except sqlite3.OperationalError as error:
            owner.close()
            raise StorageLockedError(f"{self.path} is in use") from error
        self.owner, self.db = owner, sqlite3.connect(self.path, check_same_thread=False)
        self.db.executescript(f"PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL; {TABLE}")
        return self.select("TRUE")

    def record(self, changes):
        return False  # Each call waits for its commit.

    def commit(self, changes):
        with self.lock, self.db:
            for kind, key, row in changes:
                if row is None:
                    self.db.execute("DELETE FROM rows WHERE kind = ? AND key = ?", (kind, key))
                else:
                    self.db.execute("REPLACE INTO rows VALUES (?, ?, ?, ?, ?, ?, ?)", row)

    def read(self, kind, keys):
        return [row for key in keys for row in self.select("kind = ? AND key = ?", kind, key)]

    def scan(self, scan):
        return self.select(PAGE, *scan)

    def select(self, where, *values):
        with self.lock:
            return [
                StorageRow(*row)
                for row in self.db.execute(f"SELECT * FROM rows WHERE {where}", values)
            ]

    def close(self):
        with self.lock:
            self.db.close()
            self.owner.close()

from bunqueue_py import Queue, QueueManager

with QueueManager(TableStorage("rows.db")) as manager:
    Queue("mail", manager).add("welcome", "ada")
with QueueManager(TableStorage("rows.db")) as manager:
    assert Queue("mail", manager).counts().waiting == 1

from bunqueue_py.testing import StorageContract


class TestTableStorage(StorageContract):
    def make_storage(self, folder):
        return TableStorage(folder / "rows.db")

"""A storage that a user has written for 0.20."""

import sqlite3

import bunqueue_py as bq


class TableStorage:
    """The storage of docs/own_storage.md, without its locks."""

    def __init__(self, path):
        self.path = path

    def open(self, serializer, clock):
        self.db = sqlite3.connect(self.path, check_same_thread=False)
        self.db.execute(
            "CREATE TABLE IF NOT EXISTS rows"
            " (kind, key, queue, state, seq, entered, body, PRIMARY KEY (kind, key))"
        )
        return self.select("TRUE")

    def record(self, changes):
        return False

    def commit(self, changes):
        with self.db:
            for kind, key, row in changes:
                if row is None:
                    self.db.execute("DELETE FROM rows WHERE kind = ? AND key = ?", (kind, key))
                else:
                    self.db.execute("REPLACE INTO rows VALUES (?, ?, ?, ?, ?, ?, ?)", row)

    def read(self, kind, keys):
        return [row for key in keys for row in self.select("kind = ? AND key = ?", kind, key)]

    def scan(self, scan):
        page = "(entered, seq) > (?, ?) AND entered <= ? ORDER BY entered, seq LIMIT ?"
        return self.select(f"kind = ? AND queue = ? AND state = ? AND {page}", *scan)

    def select(self, where, *values):
        rows = self.db.execute(f"SELECT * FROM rows WHERE {where}", values)
        return [bq.StorageRow(*row) for row in rows]

    def close(self):
        self.db.close()


def in_own_storage(teller):
    return lambda place: teller(place._replace(storage=TableStorage(place.path)))

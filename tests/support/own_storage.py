"""The storage of the page `docs/own_storage.md`, and a variant that records."""

import pickle
from contextlib import suppress

from tests.support.manual import code_with

CODE = code_with("own_storage.md", "class TableStorage")
_names = {"__name__": __name__}
exec(CODE, _names)
TableStorage = _names["TableStorage"]


class Recording(TableStorage):
    """Also appends records to a file, so that calls need not wait for their commit."""

    def open(self, serializer, clock):
        super().open(serializer, clock)
        done = self.db.execute("PRAGMA user_version").fetchone()[0]
        with suppress(FileNotFoundError, EOFError), open(f"{self.path}.log", "rb") as log:
            while True:
                commit, changes = pickle.load(log)
                if commit > done:
                    super().commit(changes)
        self.log = open(f"{self.path}.log", "wb", buffering=0)  # noqa: SIM115
        return self.select("TRUE")

    def record(self, changes):
        self.log.write(pickle.dumps((changes.commit, list(changes))))
        return True

    def commit(self, changes):
        super().commit(changes)
        with self.lock:
            self.db.execute(f"PRAGMA user_version = {changes.commit}")

    def close(self):
        self.log.close()
        super().close()

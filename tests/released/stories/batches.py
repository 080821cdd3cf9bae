"""Resumes a stored map from its checkpoint."""

from dataclasses import dataclass
from datetime import datetime, timedelta, timezone

import bunqueue_py as bq
from tests.released.stored_names import load
from tests.released.stories.opening import date_set_to

#: With a date in the past, the parked rows are due whatever the clock of a move says.
BATCH_WRITTEN = datetime(2020, 1, 1, tzinfo=timezone.utc)


@dataclass
class Resume:
    """A teller for the map in this module of `named/`."""

    module: str

    def __call__(self, place):
        with bq.QueueManager(place.storage) as manager:
            return {"problems": manager.verify().problems, **self.resume(manager, place.path)}

    def resume(self, manager, path):
        """Returns the positions of the rows that run, and of the right answers."""
        batch, rows = load(self.module), []
        tasks, answers = batch.batch_of(manager, path, rows.append)
        with tasks.workers():
            right = [n for n, answer in enumerate(answers) if batch.is_right(answer, batch.ROWS[n])]
        return {"calls": sorted(map(batch.ROWS.index, rows)), "right answers": right}


class ResumeParked(Resume):
    """Also tells the states of the rows, which a worker without the map has parked."""

    def __call__(self, place):
        if place.address:
            return {"batch": self.resume_in_dump(place)}
        with date_set_to(BATCH_WRITTEN + timedelta(hours=1)):
            return super().__call__(place)

    def resume(self, manager, path):
        states = sorted(str(job.state) for job in manager.iter_jobs("default"))
        return {"states": states, **super().resume(manager, path)}

    def resume_in_dump(self, place):
        import psycopg

        # This schema runs on the server's clock. Make it look as if the rows had just been parked.
        with psycopg.connect(place.address) as connection:
            connection.execute(
                "update batch.job set entered_ms = entered_ms + passed,"
                " run_at_ms = run_at_ms + passed, place = place + passed"
                " from (select batch._now() - max(entered_ms) passed from batch.job) since"
                " where state = 'delayed'"
            )
        with bq.QueueManager(bq.PostgresStorage(place.address, schema="batch")) as manager:
            return self.resume(manager, place.path)

"""A program written against version 0.10, and the data that it left.

Run with that version, Django 6 and time-machine installed, it writes the files beside this one and
what it then finds in them. The suite opens copies with today's package and must find the same.

    finished.sqlite*    the queue file and the checkpoint (`.answers`) of a batch that has ended
    killed.sqlite*      the same for a killed batch, with completed, active and waiting jobs
    stories.json        what the program found in those files
    public.pickle       every public class and function

The PostgreSQL schema is that of 0.9, so there is no dump.
"""

import enum
import importlib
import os
import sys
import threading
from dataclasses import dataclass
from datetime import date, datetime, timedelta, timezone
from decimal import Decimal
from pathlib import Path
from unittest import mock
from uuid import UUID

import bunqueue_py as bq

FOLDER = Path(__file__).resolve().parent


class Mood(enum.Enum):
    GLAD = "glad"


@dataclass
class Review:
    text: str
    tags: set
    mood: Mood


ROWS = [
    "é",
    "é",
    None,
    1,
    1.0,
    "unreadable",
    {"text": "fine", "stars": [4, 5]},
    set("abcdefgh"),
    (date(2020, 1, 2), datetime(2020, 1, 2, 3, tzinfo=timezone.utc), timedelta(days=1)),
    [Decimal("1.50"), UUID(int=7), b"\x00\xff"],
    Review("fine", set("abcdefgh"), Mood.GLAD),
    "last",
]


def batch_of(manager, path, before_call):
    """Returns the tasks, and the generator of the answers."""
    tasks = bq.Tasks(manager, backoff=0)

    @tasks.task
    def ask(row: Review | object, model="large", labels=frozenset("xyz"), client=manager):
        before_call(row)
        return {"row": row, "scores": {1: float("inf")}, "model": model}

    return tasks, ask.map(ROWS, checkpoint=f"{path}.answers", return_exceptions=True, timeout=60)


# -- writing ---------------------------------------------------------------------------------------


def refuse_unreadable(row):
    if row == "unreadable":
        raise bq.UnrecoverableError(row)


def write_finished(path):
    with bq.QueueManager(path) as manager:
        tasks, answers = batch_of(manager, path, refuse_unreadable)
        with tasks.workers():
            list(answers)


def write_killed(path):
    """Three results are in the checkpoint. Those of the next rows are only in the queue."""
    body_is_blocked = threading.Event()

    def before_call(row):
        if row == 1:
            body_is_blocked.wait()
        refuse_unreadable(row)
        if isinstance(row, tuple):
            manager.flush()
            os._exit(0)

    manager = bq.QueueManager(path)
    tasks, answers = batch_of(manager, path, before_call)
    with tasks.workers(prefetch=1):
        for _ in range(3):
            next(answers)
        body_is_blocked.set()
        threading.Event().wait()


WRITERS = {"finished.sqlite": write_finished, "killed.sqlite": write_killed}


# -- reading ---------------------------------------------------------------------------------------


def story(path):
    """Resumes the batch. Returns the positions of the rows that ran, and of the right answers."""
    calls = []
    with bq.QueueManager(path) as manager:
        problems = list(manager.verify().problems)
        tasks, answers = batch_of(manager, path, calls.append)
        with tasks.workers():
            right = [
                position
                for position, answer in enumerate(answers)
                if answer == {"row": ROWS[position], "scores": {1: float("inf")}, "model": "large"}
            ]
    return {"problems": problems, "calls": sorted(map(ROWS.index, calls)), "right answers": right}


# -- all of it -------------------------------------------------------------------------------------


def write_all():
    """Runs an earlier release's functions with this program's folder, writers and reader."""
    sys.path.insert(0, str(FOLDER.with_name("0.4")))
    import released_dc4b5b0 as fourth

    own = {"FOLDER": FOLDER, "WRITERS": WRITERS, "story": story}
    with mock.patch.multiple(fourth, __file__=__file__, **own):
        fourth.write_files()
        fourth.write_public_objects()


if __name__ == "__main__":
    program = importlib.import_module(Path(__file__).stem)  # so that tasks and classes have names
    if sys.argv[1:2] == ["--write"]:
        import time_machine

        # A harness would not write the checkpoint. With a date in the past, the jobs are due
        # whatever the reader's clock says.
        with time_machine.travel(datetime(2020, 1, 1, tzinfo=timezone.utc)):
            program.WRITERS[sys.argv[2]](Path(sys.argv[2]))
    else:
        program.write_all()

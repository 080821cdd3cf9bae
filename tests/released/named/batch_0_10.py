"""A map with a checkpoint, whose rows and defaults are hard to recognize again."""

import enum
from dataclasses import dataclass
from datetime import date, datetime, timedelta, timezone
from decimal import Decimal
from uuid import UUID

import bunqueue_py as bq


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

    # Stored checkpoints have a digest of this function's source, so it must stay as it is.
    @tasks.task
    def ask(row: Review | object, model="large", labels=frozenset("xyz"), client=manager):
        before_call(row)
        return {"row": row, "scores": {1: float("inf")}, "model": model}

    return tasks, ask.map(ROWS, checkpoint=f"{path}.answers", return_exceptions=True, timeout=60)


def is_right(answer, row):
    return answer == {"row": row, "scores": {1: float("inf")}, "model": "large"}

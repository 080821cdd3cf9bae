"""A program written against version 0.6, and the data that it left.

Run with that version, Django 6, pydantic and PostgreSQL installed, it writes the files beside this
one and what it then finds in them. The suite opens copies with today's package and must find the
same.

    failure_calls.sqlite           a closed file with long payloads and pending `on_failure` calls
    stories.json                   what the program found in that file
    postgres.sql, postgres.json    a dump of PostgreSQL schema 2 at revision 7; needs pydantic
    public.pickle                  every public class and function
"""

import os
import sys
from pathlib import Path
from unittest import mock

FOLDER = Path(__file__).resolve().parent
sys.path.insert(0, str(FOLDER.with_name("0.5")))
import released_3f31529 as fifth  # Its jobs and values serve this release too.

sys.path.pop(0)

first = fifth.first
START = fifth.START
LATER = fifth.LATER
story = fifth.story
postgres_story = fifth.postgres_story

WRITERS = {"failure_calls.sqlite": fifth.write_failure_calls}

if __name__ == "__main__":
    with mock.patch.multiple(fifth, FOLDER=FOLDER, WRITERS=WRITERS):
        fifth.write_all(os.environ["BUNQUEUE_TEST_POSTGRES"])

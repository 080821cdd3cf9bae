"""Rules about the engine's sources. They need no server."""

import re
from hashlib import sha256

from bunqueue_py.postgres.sql_files import CURRENT, functions, migrations

DIGESTS = {
    (3, 0): "4457d24b6aee1b12",
    (4, 0): "71cc28054f51b8a0",
    (5, 0): "809151d732df4ab1",
    (5, 1): "a29bddd61291747a",
    (6, 0): "043a730da7ed3be5",
    (7, 0): "ce273615477ddf0f",
    (8, 0): "e80e2122167ed71e",
}
"""By version and revision, of all SQL without comments and layout. Never change an entry."""


def test_changed_sql_requires_a_new_revision():
    assert list(migrations())[-1] == CURRENT
    text = re.sub(r"--.*|\s", "", "".join([*migrations().values(), *functions()]))
    digest = sha256(text.encode()).hexdigest()[:16]
    assert digest == DIGESTS.get(CURRENT), (
        f"add a revision (see docs/internals/postgres.md), and enter {digest!r} for it in DIGESTS"
    )

"""Rules about the engine's sources. They need no server."""

import re
from hashlib import sha256
from pathlib import Path

import bunqueue_py
from bunqueue_py.postgres.engine import VERBS
from bunqueue_py.postgres.schema import VERSION, scripts

DIGESTS = {1: "19cc66316243c844"}
"""By version, of all SQL without comments and layout."""


def test_changed_sql_has_a_new_version():
    text = re.sub(r"--.*|\s", "", "".join(scripts("migrations") + scripts("functions")))
    assert len(scripts("migrations")) == VERSION
    assert sha256(text.encode()).hexdigest()[:16] == DIGESTS[VERSION], (
        "see docs/internals/postgres.md"
    )


def test_every_verb_that_a_client_uses_is_answered():
    client = Path(bunqueue_py.__file__).with_name("client")
    text = "".join(path.read_text(encoding="utf-8") for path in client.glob("*.py"))
    used = set(re.findall(r"\._?do(?:_if_open|_with_scheduler)?\(\s*(?:\w+\.)?(\w+)", text))
    # a variable, and the verb of an outbox
    assert used - {verb.__name__ for verb in VERBS} == {"verb", "id_in_queue"}

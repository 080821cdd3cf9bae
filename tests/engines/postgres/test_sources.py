"""Rules about the engine's sources. They need no server."""

import re
from hashlib import sha256

from bunqueue_py.engines.postgres.schema import VERSION, scripts

DIGESTS = {1: "19cc66316243c844", 2: "b4e33643e335c91b"}
"""By version, of all SQL without comments and layout."""


def test_changed_sql_requires_a_new_version():
    text = re.sub(r"--.*|\s", "", "".join(scripts("migrations") + scripts("functions")))
    assert len(scripts("migrations")) == VERSION
    assert sha256(text.encode()).hexdigest()[:16] == DIGESTS[VERSION], (
        "see docs/internals/postgres.md"
    )

"""The extra time that leases get after an outage or a freeze, when no heartbeat could arrive."""

from __future__ import annotations

MIN_LEFT_MS = 5_000
"""After an outage or a freeze, every lease and timeout has at least this time left, so that the
heartbeats which were held up can still arrive. A shorter lease or timeout gets at least its own
length."""

MAX_EXTENSIONS = 3
"""How many times in a row the same lease may be extended because of an outage or a freeze."""

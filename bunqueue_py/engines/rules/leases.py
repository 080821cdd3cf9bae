"""The extra time that leases get after an outage or a freeze, when no heartbeat could arrive."""

from __future__ import annotations

MIN_LEFT_MS = 5_000
"""After a delay, every lease and timeout has at least this time left, so that heartbeats which were
delayed too arrive in time."""

MAX_EXTENSIONS = 3
"""How often in a row a delay extends the same lease."""

"""The extra time that leases get after a period in which no heartbeat could arrive, because of an
outage or because the process was frozen (suspended)."""

from __future__ import annotations

MIN_LEFT_MS = 5_000
"""The minimum time that leases and timeouts have left after an outage or after the process was
frozen, so that delayed heartbeats can still arrive. If a lease or timeout is shorter than this, the
minimum is its full duration."""

MAX_EXTENSIONS = 3
"""How many times in a row the same lease may be extended because of an outage or a freeze."""

"""The extra time that leases get after a period in which no heartbeat could arrive, because of an
outage or because the process was frozen (suspended)."""

from __future__ import annotations

MIN_LEFT_MS = 5_000
"""The time that delayed heartbeats get to arrive after an outage or after the process was frozen.
A lease or timeout that is extended for this reason has at least this time left, or its full
duration if that is shorter."""

MAX_EXTENSIONS = 3
"""How many times in a row the scheduler thread gives runs extra time because of an outage or a
freeze."""

FROZEN_AFTER_MS = 500
"""If a timer fires later than this, its process counts as having been frozen while it ran."""

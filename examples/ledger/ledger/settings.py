"""The settings that all processes share."""

import os
from pathlib import Path

DATA = Path(os.environ.get("LEDGER_DATA", ".")).absolute()

# The requests per minute that the bank allows each tenant.
BANK_LIMITS = {"acme": 600, "bolt": 60}

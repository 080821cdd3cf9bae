"""The queue, which all processes of the shop share."""

import os
from pathlib import Path

from bunqueue_py import Tasks

DATA = Path(os.environ.get("SHOP_DATA", ""))
# With a relative path, a process that starts in another folder would get a queue of its own.
if not DATA.is_absolute():
    raise RuntimeError("set SHOP_DATA to the absolute path of a folder, such as /var/lib/shop")

tasks = Tasks(DATA / "jobs.db")

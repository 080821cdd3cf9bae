"""The shop. Its worker is `bunqueue-py run shop:tasks`."""

# A worker knows only the tasks whose modules were imported.
from shop import receipts, reports, statements
from shop.jobs import tasks

__all__ = ["receipts", "reports", "statements", "tasks"]

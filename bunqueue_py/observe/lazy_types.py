"""The classes that this package's signatures name without importing them."""

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from bunqueue_py.observe.collector import QueueCollector as QueueCollector
else:
    from bunqueue_py.core.api.lazy_types import UNEXPORTED
    from bunqueue_py.core.api.lazy_types import __getattr__ as __getattr__

    UNEXPORTED["QueueCollector"] = "bunqueue_py.observe.collector"

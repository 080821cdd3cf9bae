"""What applications call: `QueueManager`, `Queue`, flows, schedulers, events and transactions."""

from functools import partial
from typing import TYPE_CHECKING

from bunqueue_py._util.submodules import load_submodule

# Hide `__getattr__` from type checkers, which would otherwise accept any attribute of this package.
if not TYPE_CHECKING:
    __getattr__ = partial(load_submodule, __name__)

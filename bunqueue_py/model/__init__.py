"""What a job is, apart from where it is stored: its record, options, back-off, failures, events."""

from functools import partial
from typing import TYPE_CHECKING

from bunqueue_py._util.submodules import load_submodule

if not TYPE_CHECKING:  # A type checker would otherwise accept any name.
    __getattr__ = partial(load_submodule, __name__)

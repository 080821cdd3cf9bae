"""The variable behind `model.rows.CURRENT_JOB`. It is here so that the log format can read it."""

from __future__ import annotations

from contextvars import ContextVar
from typing import Any

JOB: ContextVar[Any] = ContextVar("bunqueue_py current job", default=None)

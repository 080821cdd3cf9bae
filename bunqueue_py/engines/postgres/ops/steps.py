"""The operations on steps that need more than a call of their SQL function."""

from __future__ import annotations

import json
from binascii import a2b_base64
from typing import TYPE_CHECKING

from bunqueue_py.engines.rules.errors import not_visible_error
from bunqueue_py.model.steps import StepKind, StepRow, StepStatus

if TYPE_CHECKING:
    from bunqueue_py.engines.postgres.engine import PostgresEngine


def read_steps(engine: PostgresEngine, job_id: str, *, settled: bool = False) -> list[StepRow]:
    rows = engine.db.rows("read_settled_steps" if settled else "read_steps", job_id)
    if not rows:
        raise not_visible_error(job_id)
    return [StepRow._make([*json.loads(fields), value]) for fields, value in rows if fields]


def save_step(
    engine: PostgresEngine,
    job_id: str,
    token: str | None,
    kind: StepKind,
    name: str,
    status: StepStatus,
    value: bytes | None,
) -> StepRow | None:
    max_bytes = engine.context.max_data_bytes
    existing = engine.db.change("save_step", job_id, token, kind, name, status, value, max_bytes)
    if existing is None:
        return None
    status, at_ms, text = existing
    return StepRow(kind, name, status, at_ms, None if text is None else a2b_base64(text))


def signal(
    engine: PostgresEngine, job_id: str, queue: str | None, name: str, value: bytes | None
) -> bool:
    max_bytes = engine.context.max_data_bytes
    return bool(engine.db.change("signal", job_id, queue, name, value, max_bytes))

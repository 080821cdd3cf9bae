"""`StoredWebhooks`: webhooks in the database. Any process sends their deliveries."""

from __future__ import annotations

import json
from contextlib import suppress
from importlib.util import find_spec
from typing import TYPE_CHECKING, Any

from bunqueue_py.errors import StorageError
from bunqueue_py.webhooks.calls import SendingWebhooks
from bunqueue_py.webhooks.deliveries import Claim, Hook, Setback, heirs_of
from bunqueue_py.webhooks.model import WebhookSpec, checked_webhook

if TYPE_CHECKING:
    from bunqueue_py.postgres.engine import PostgresEngine

_FIRST_VERSION = 7
"""The first version of the schema in which deliveries are jobs."""


def _hook_from(row: dict[str, Any]) -> Hook:
    del row["number"], row["interests"]
    return Hook(spec=checked_webhook(**row.pop("spec")), **row)


def _read_hooks(engine: PostgresEngine, condition: str, *values: str) -> list[Hook]:
    query = f"select * from $.webhook where {condition} order by number"
    return [_hook_from(row) for row in engine.db.table(query, *values)]


def read_troubled_hooks(engine: PostgresEngine) -> list[Hook]:
    """Returns the webhooks that may have a problem."""
    if engine.server.version < _FIRST_VERSION:
        return []
    return _read_hooks(engine, "failing_since_ms is not null")


def count_webhooks(engine: PostgresEngine) -> dict[str, int]:
    """Returns the numbers of webhooks and deliveries, for `stats().memory`."""
    deliveries = "coalesce(sum(undelivered), 0)"
    if engine.server.version < _FIRST_VERSION:
        deliveries = "(select count(*) from $.delivery)"
    query = f"select count(*) webhooks, {deliveries} webhook_deliveries from $.webhook"
    return dict(engine.db.table(query)[0])


def arguments_to_add(hook: Hook) -> tuple[object, ...]:
    """Returns the arguments of the SQL function `add_webhook`."""
    # Store the spec as JSON text in ASCII, so that every character of a secret is preserved.
    interests = [(kind, hook.spec.queue or "") for kind in hook.kinds]
    return hook.id, json.dumps(hook.spec.as_json()), interests


class StoredWebhooks(SendingWebhooks):
    """`manager.webhooks` on PostgreSQL."""

    def __init__(self, engine: PostgresEngine) -> None:
        super().__init__(engine.context, engine.check_open, threaded=engine.runs_threads)
        self._engine = engine
        self._db = engine.db
        self.is_sending = False
        #: whether a call of this process has written an event, which a webhook may subscribe to
        self.has_written_events = False
        #: the webhook whose delivery this process has claimed last
        self._last_hook_id = ""

    def _hooks(self) -> list[Hook]:
        return _read_hooks(self._engine, "true")

    def _hooks_at(self, spec: WebhookSpec) -> list[Hook]:
        # Search the text, because the JSON operators fail on a secret that contains a NUL.
        return _read_hooks(self._engine, "strpos(spec::text, $1::text) > 0", json.dumps(spec.url))

    def _find(self, hook_id: str) -> Hook | None:
        return next(iter(_read_hooks(self._engine, "id = $1", hook_id)), None)

    def _add(self, hook: Hook) -> str:
        return str(self._change("add_webhook", *arguments_to_add(hook)))

    def _remove(self, hook: Hook) -> bool:
        heirs = [heir.id for heir in heirs_of(hook, self._hooks_at(hook.spec))]
        return bool(self._change("remove_webhook", hook.id, heirs, size=hook.undelivered))

    def _set_enabled(self, hook_id: str, enabled: bool) -> bool:
        return bool(self._change("enable_webhook", hook_id, enabled))

    def _retry(self, hook: Hook) -> int:
        return int(self._change("retry_deliveries", hook.id, size=hook.dead))

    def _change(self, function: str, *values: object, size: int = 0) -> Any:
        # The earlier events must become deliveries of the webhooks as they were until now.
        self._engine.feed.read(always=True)
        reply = self._db.change(function, *values, size=size)
        self.set_sending(True)
        return reply

    # -- sending -----------------------------------------------------------------------------

    def _may_send(self) -> bool:
        """Commands, and processes that lack the optional package urllib3, leave the deliveries to
        other processes."""
        return self._engine.storage._duties and find_spec("urllib3") is not None

    def set_sending(self, has_webhooks: bool) -> None:
        """Sets whether this process sends deliveries. Called with each pulse."""
        self.is_sending = has_webhooks and self._may_send()
        if self.is_sending:
            self._engine.feed.start()
            self.wake()

    def claim(self, per_webhook: int) -> Claim | int | None:
        if not self.is_sending:
            return None
        token = f"{self._engine.session.id}.{self._context.new_token()}"
        reply: list[Any] | int | None = self._db.repeatable(
            "claim_delivery", token, per_webhook, self._last_hook_id
        )
        if not isinstance(reply, list):
            return reply
        job_id, row, tries, created_ms, data = reply
        hook = _hook_from(json.loads(row))
        self._last_hook_id = hook.id
        return Claim(job_id, token, hook, tries, created_ms, bytes.fromhex(data))

    def end(self, claim: Claim, setback: Setback | None) -> bool:
        fields = None if setback is None else setback._asdict()
        return bool(
            self._db.repeatable("end_delivery", claim.hook.id, claim.job_id, claim.token, fields)
        )

    def close(self, timeout: float | None = None) -> bool:
        self.is_sending = False
        if not self._is_closing and self._engine.version_error is None:
            with suppress(StorageError):
                self._prepare_last_deliveries()
        return super().close(timeout)

    def _prepare_last_deliveries(self) -> None:
        """Turns the last events into deliveries, and lets the sender claim them. Asks the server
        whether there are webhooks, because one may have been added since the latest pulse."""
        if (
            (self.has_written_events or self._sender is not None)
            and self._may_send()
            and self._db.value("select exists (select from $.webhook where enabled)")
        ):
            self.is_sending = True
            self.wake()
            self._db.repeatable("number_events")

"""Tells the engine when a handler has returned whose run had timed out, was cancelled or was given
up by a close. Until then the run is an overrun, which keeps other jobs waiting; see
`Operations.end_overruns`."""

from __future__ import annotations

from collections.abc import Callable, Container
from contextlib import suppress
from typing import NamedTuple

from bunqueue_py.core.model.patience import fail_fast
from bunqueue_py.core.util.logs import get_logger
from bunqueue_py.errors import BunqueueError

_log = get_logger("bunqueue_py.worker")


POLL_MS = 50
"""How often the worker looks whether the handlers of overruns have returned."""
ARRIVAL_MS = 250
"""How long the worker waits for a job whose run has ended before the claim has returned it."""


class _Overrun(NamedTuple):
    job_id: str
    #: before this time, the handler may have yet to start
    arrives_ms: int
    until_ms: int


class Overruns:
    """The overruns of one worker. Any thread may call the methods.

    - `running_tokens`: returns the tokens of the jobs whose handlers run or are about to start.
    - `is_replaced`: whether the handler with that token has hung, and has given up its slot.
    - `send`: reports tokens to the engine.
    """

    def __init__(
        self,
        queue: str,
        lease_ms: int,
        running_tokens: Callable[[], Container[str | None]],
        is_replaced: Callable[[str], object],
        send: Callable[[list[str]], None],
    ) -> None:
        self._queue = queue
        self._lease_ms = lease_ms
        self._running_tokens = running_tokens
        self._is_replaced = is_replaced
        self._send = send
        self.by_token: dict[str, _Overrun] = {}

    def note(self, job_id: str, token: str, now: int, *, has_arrived: bool) -> None:
        """Records that the run has ended. May be called under a shard's lock."""
        arrives_ms = now if has_arrived else now + ARRIVAL_MS
        self.by_token[token] = _Overrun(job_id, arrives_ms, now + self._lease_ms)

    def runs(self) -> list[tuple[str, str]]:
        """Returns the job's id and the token of each overrun."""
        return [(each.job_id, token) for token, each in self.by_token.copy().items()]

    def report(self, now: int, *, is_last: bool = False) -> int | None:
        """Reports the handlers that have returned or are given up. Returns when the next of the
        others is given up, or `None` if there are none. `is_last`: the worker starts no more
        handlers."""
        if not self.by_token:
            return None
        overruns = self.by_token.copy()
        running = self._running_tokens()
        ended = []
        for token, overrun in overruns.items():
            if now >= overrun.until_ms:
                if self.by_token.pop(token, None) and token in running:
                    self._log_given_up(overrun.job_id)
                # The engine would wait longer if the handler has called `extend_lock`.
                ended.append(token)
            elif self._is_replaced(token) or (
                token not in running and (is_last or now >= overrun.arrives_ms)
            ):
                ended.append(token)
        if ended:
            # After an error, the next call sends the tokens again, unless they were given up.
            with suppress(BunqueueError), fail_fast():
                self._send(ended)
                for token in ended:
                    self.by_token.pop(token, None)
        return min((each.until_ms for each in self.by_token.copy().values()), default=None)

    def _log_given_up(self, job_id: str) -> None:
        _log.error(
            "queue %r: the handler of job %s still runs %g s (lock_duration) after its run has "
            "ended. Its retry, and the jobs that have waited for it, may now run beside it",
            self._queue,
            job_id,
            self._lease_ms / 1000,
            extra={"queue": self._queue, "job_id": job_id},
        )

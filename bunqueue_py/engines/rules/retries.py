"""How long a job waits after a failed run."""

from __future__ import annotations

from bunqueue_py.clock import Ids
from bunqueue_py.model.options import Options


def retry_wait_ms(
    options: Options, earlier_failures: int, error: BaseException | str, ids: Ids
) -> int | None:
    """Returns the back-off after a run that has failed, or `None` if that was the last attempt.

    `earlier_failures` does not count forgiven attempts. A custom back-off is application code, so
    the caller must not hold a lock.
    """
    attempt = earlier_failures + 1
    if attempt >= options.attempts:
        return None
    return options.backoff.wait_ms(attempt, error, ids.random)

"""Stands for the client of a bank's API. Give a real client a timeout below that of the jobs."""

import logging
import time

from ledger.queues import Payment

log = logging.getLogger(__name__)


class TooManyRequests(Exception):
    """The bank has answered HTTP 429. `retry_after` is the header Retry-After, in seconds."""

    def __init__(self, retry_after: float) -> None:
        super().__init__(f"the bank asks for a pause of {retry_after} s")
        self.retry_after = retry_after


def send(payment: Payment, idempotency_key: str) -> None:
    """Makes the payment. A bank ignores a request whose key it has seen before."""
    time.sleep(0.1)
    log.info("sent %s", idempotency_key)

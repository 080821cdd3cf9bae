from bunqueue_py import QueueManager

SECRET = "replace this with secrets.token_urlsafe(32)"


def register(manager: QueueManager, url: str) -> None:
    hook = manager.webhooks.add(url, ["job.completed", "job.failed"], queue="mail", secret=SECRET)
    assert manager.webhooks.test(hook).ok

import hashlib
import hmac
import time
from base64 import b64encode


def is_genuine(headers, body):
    """Check the signature, and reject requests older than five minutes."""
    sent_at = headers.get("webhook-timestamp", "")
    signed = f"{headers.get('webhook-id')}.{sent_at}.".encode() + body
    digest = hmac.new(SECRET.encode(), signed, hashlib.sha256).digest()
    expected = b"v1," + b64encode(digest)
    found = headers.get("webhook-signature", "").split()  # several during secret rotation
    if not any(hmac.compare_digest(expected, each.encode()) for each in found):
        return False
    return abs(time.time() - int(sent_at)) < 300

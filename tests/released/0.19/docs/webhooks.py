from bunqueue_py import QueueManager

SECRET = "a long random string"


def register(manager: QueueManager, url: str) -> None:
    hook = manager.webhooks.add(url, ["job.completed", "job.failed"], queue="mail", secret=SECRET)
    assert manager.webhooks.test(hook).ok

def register_once(manager: QueueManager, url: str) -> None:
    def registered():
        return [h for h in manager.webhooks.list() if h.url == url and h.queue == "mail"]

    if not registered():
        manager.webhooks.add(url, ["job.completed", "job.failed"], queue="mail", secret=SECRET)
    for copy in registered()[:-1]:  # from earlier starts, or from processes that start together
        manager.webhooks.remove(copy)

import hashlib
import hmac
import json
import threading
import time
from base64 import b64encode
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer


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


class Receiver(BaseHTTPRequestHandler):
    seen: dict = {}

    def do_POST(self):
        body = self.rfile.read(int(self.headers["Content-Length"]))  # the raw bytes are signed
        genuine = is_genuine(self.headers, body)
        if genuine:
            self.seen.setdefault(self.headers["webhook-id"], json.loads(body))
        self.send_response(204 if genuine else 401)
        self.end_headers()

    def log_message(self, format, *args):
        pass


receiver = ThreadingHTTPServer(("127.0.0.1", 0), Receiver)
threading.Thread(target=receiver.serve_forever).start()

from bunqueue_py import ManagerConfig, Queue, Worker

config = ManagerConfig(allow_private_webhooks=True, disable_failing_webhooks=False)
with QueueManager(config=config) as manager:
    register(manager, f"http://127.0.0.1:{receiver.server_port}/hooks")
    mail = Queue("mail", manager)
    with Worker(mail, lambda job: "sent"):
        mail.add("welcome").result(timeout=10)

receiver.shutdown()
receiver.server_close()
assert [body["event"] for body in Receiver.seen.values()] == ["webhook.test", "job.completed"]

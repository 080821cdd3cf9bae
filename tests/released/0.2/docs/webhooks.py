import hashlib
import hmac
import json
import threading
import time
from base64 import b64encode
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from bunqueue_py import ManagerConfig, Queue, QueueManager, Worker

SECRET = "only the two of us know"


def is_genuine(headers, body):
    """Whether id, time and body were signed with the secret, at most five minutes ago."""
    sent_at = headers.get("webhook-timestamp", "")
    signed = f"{headers.get('webhook-id')}.{sent_at}.".encode() + body
    digest = hmac.new(SECRET.encode(), signed, hashlib.sha256).digest()
    expected = b"v1," + b64encode(digest)
    found = headers.get("webhook-signature", "").split()  # more than one while a secret changes
    if not any(hmac.compare_digest(expected, each.encode()) for each in found):
        return False
    return abs(time.time() - int(sent_at)) < 300


class Receiver(BaseHTTPRequestHandler):
    seen = {}

    def do_POST(self):
        body = self.rfile.read(int(self.headers["Content-Length"]))  # the raw bytes are signed
        genuine = is_genuine(self.headers, body)
        if genuine:
            self.seen.setdefault(self.headers["webhook-id"], json.loads(body))
        self.send_response(204 if genuine else 401)
        self.end_headers()

    def log_message(self, *args):
        pass


receiver = ThreadingHTTPServer(("127.0.0.1", 0), Receiver)
threading.Thread(target=receiver.serve_forever).start()

# private addresses are allowed only because the receiver of this page runs on this machine
manager = QueueManager(config=ManagerConfig(allow_private_webhooks=True))
mail = Queue("mail", manager)

hook = manager.webhooks.add(
    f"http://127.0.0.1:{receiver.server_port}/hooks",
    ["job.completed", "job.failed"],
    queue="mail",
    secret=SECRET,
    headers={"Authorization": "Bearer ..."},
)
assert manager.webhooks.test(hook).ok

with Worker(mail, lambda job: {"sent": True}):
    mail.add("welcome").result(timeout=10)
manager.close()  # sends what waits, for up to five seconds

test, completed = Receiver.seen.values()
assert (test["event"], completed["event"]) == ("webhook.test", "job.completed")
assert completed["data"] == {"sent": True}
receiver.shutdown()
receiver.server_close()

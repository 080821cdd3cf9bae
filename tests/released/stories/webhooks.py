"""Receives and describes the events of stored webhooks. Nothing is sent to another machine."""

import hashlib
import hmac
import json
import socket
import threading
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, HTTPServer
from unittest import mock

SECRET = "a long random string"


@contextmanager
def receiver(status):
    """Runs a server on this machine that stands for the host of the webhooks, whose name is never
    looked up. Yields the list of its requests. Enter it before opening a manager."""
    requests, look_up = [], socket.getaddrinfo

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self):
            requests.append((self.headers, self.rfile.read(int(self.headers["Content-Length"]))))
            self.send_response(status)
            self.end_headers()

        def log_message(self, *arguments):
            pass

    def redirect(host, port, *arguments, **options):
        if str(host).endswith(".invalid"):
            host, port = server.server_address
        return look_up(host, port, *arguments, **options)

    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        try:
            with mock.patch("socket.getaddrinfo", redirect):
                yield requests
        finally:
            server.shutdown()


def describe_request(headers, body, names):
    signed = f"{headers['X-Webhook-Timestamp']}.".encode() + body
    signature = hmac.new(SECRET.encode(), signed, hashlib.sha256).hexdigest()
    event = json.loads(body)
    return {
        "job": names[event["jobId"]],
        "event": event["event"],
        "data": event["data"],
        "own header": headers["X-Shop"],
        "is signed": headers["X-Webhook-Signature"] == signature,
    }

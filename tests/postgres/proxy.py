"""`Proxy`: a network between a manager and a `Server` that is slow or fails on demand."""

import select
import socket
import tempfile
import threading
import time
from contextlib import suppress
from socketserver import ThreadingTCPServer

SOCKET = ".s.PGSQL.5432"
_PREPARED_CALL = b"B"
_COMMITTED = b"Z\0\0\0\5I"


class Proxy(ThreadingTCPServer):
    request_queue_size = 128

    def __init__(self, server):
        # This is what `ThreadingUnixStreamServer` does. That class cannot be imported on Windows.
        self.address_family = socket.AF_UNIX
        self._folder = tempfile.TemporaryDirectory(prefix="bunqueue-proxy-")
        super().__init__(f"{self._folder.name}/{SOCKET}", None)
        self.address = f"postgresql://postgres@/postgres?host={self._folder.name}"
        #: This many of the next calls are committed, but lose their connection before the reply.
        self.replies_to_lose = 0
        #: While this is true, connections end at once, as if the server were down.
        self.is_down = False
        #: the seconds that data takes in each direction
        self.delay = 0
        #: the size of each reply that was sent outside a transaction
        self.replies = []
        self._target = str(server.folder / SOCKET)
        self._cut = threading.Event()
        self._is_closed = False

    def cut(self):
        """Forwards nothing any more, and tells neither side."""
        self._cut.set()

    def mend(self):
        """New connections work. The others stay silent, as if a firewall had forgotten them."""
        self._cut = threading.Event()

    def finish_request(self, client, _):
        cut, withheld = self._cut, None
        with socket.socket(socket.AF_UNIX) as server, suppress(OSError):
            server.connect(self._target)
            while not self._is_closed and not self.is_down:
                for source in select.select([client, server], [], [], 0.05)[0]:
                    # Sleep before reading, so that a message that arrives in parts is delayed only
                    # once.
                    if self.delay:
                        time.sleep(self.delay)
                    data = source.recv(65536)
                    if not data or self.is_down:
                        return
                    if cut.is_set():
                        continue
                    if source is client:
                        if self.replies_to_lose and data.startswith(_PREPARED_CALL):
                            self.replies_to_lose -= 1
                            withheld = b""
                        server.sendall(data)
                    elif withheld is None:
                        if data.endswith(_COMMITTED):
                            self.replies.append(len(data))
                        client.sendall(data)
                    elif (withheld := withheld + data).endswith(_COMMITTED):
                        return

    def __enter__(self):
        threading.Thread(target=self.serve_forever, args=(0.02,)).start()
        return self

    def __exit__(self, *error):
        self._is_closed = True
        self.shutdown()
        self.server_close()
        self._folder.cleanup()

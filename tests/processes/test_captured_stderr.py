"""A host program, such as Textual, has replaced `sys.stderr` with a stream that has no file."""

import io
import sys
from contextlib import redirect_stderr
from multiprocessing import resource_tracker

import pytest

from bunqueue_py import Worker
from tests.support import process_handlers as handlers
from tests.support.waiting import TIMEOUT

pytestmark = [pytest.mark.threads, pytest.mark.slow, pytest.mark.posix]


class Captured(io.StringIO):
    def fileno(self):
        return -1


def test_the_host_gets_what_is_printed_while_a_process_starts(queue, monkeypatch):
    ensure_running = resource_tracker.ensure_running

    def print_and_start():
        print("a warning", file=sys.stderr)
        ensure_running()

    monkeypatch.setattr(resource_tracker, "ensure_running", print_and_start)
    with redirect_stderr(Captured()) as host, Worker(queue, handlers.double, executor="process"):
        queue.add("n", 1).result(TIMEOUT)
        assert sys.stderr is host
    assert "a warning" in host.getvalue()

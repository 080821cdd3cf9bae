"""Adding a webhook while the file's owner dies."""

import subprocess
import sys

import pytest

from bunqueue_py import ManagerConfig, QueueManager
from tests.support import ROOT
from tests.support.webhook_server import HookServer

OWNER = """
import os, sys
from bunqueue_py import ManagerConfig, QueueManager
from bunqueue_py.webhooks.memory import MemoryWebhooks

add = MemoryWebhooks._add

def add_and_die(webhooks, hook):
    add(webhooks, hook)
    os._exit(7)

MemoryWebhooks._add = add_and_die
with QueueManager(sys.argv[1], share=True, config=ManagerConfig(allow_private_webhooks=True)):
    print("open", flush=True)
    sys.stdin.read()
"""


@pytest.mark.slow
def test_an_add_whose_owner_dies_before_its_reply_returns_the_one_webhook(path):
    command = [sys.executable, "-c", OWNER, str(path)]
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    config = ManagerConfig(allow_private_webhooks=True)
    with HookServer() as server, subprocess.Popen(command, cwd=ROOT, text=True, **pipes) as owner:
        assert owner.stdout.readline() == "open\n"
        with QueueManager(path, share=True, config=config) as guest:
            hook = guest.webhooks.add(server.url("/ok"), "job.failed")
            assert [each.id for each in guest.webhooks.list()] == [hook]
    assert owner.returncode == 7

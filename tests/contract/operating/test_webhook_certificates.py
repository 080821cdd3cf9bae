"""When HTTPS webhooks read the trusted certificates again."""

import os
import shutil
import ssl
from functools import partial
from unittest.mock import patch

import pytest

from bunqueue_py import ManagerConfig, QueueManager
from bunqueue_py.testing import VirtualClock
from tests.support.waiting import until
from tests.support.webhook_server import https_server

PRIVATE = ManagerConfig(allow_private_webhooks=True)


@pytest.fixture
def cert(tmp_path):
    return tmp_path / "receiver.pem"


@pytest.fixture
def url(cert):
    with https_server(cert) as server:
        yield server.url("/ok")


@pytest.fixture
def reads():
    with patch("ssl.create_default_context", wraps=ssl.create_default_context) as reads:
        yield reads


def is_trusted(url):
    """Sends a test event from a new manager, on the caller's thread."""
    with QueueManager(config=PRIVATE, clock=VirtualClock(), background=False) as manager:
        return manager.webhooks.test(manager.webhooks.add(url, "job.pushed")).ok


def test_deliveries_do_not_each_read_the_certificates(url, cert, reads, monkeypatch):
    monkeypatch.setenv("SSL_CERT_FILE", str(cert))
    with QueueManager(config=PRIVATE) as manager:
        manager.webhooks.add(url, "job.pushed")
        manager.push_batch("mail", [("send", n) for n in range(30)])
        until(lambda: manager.webhooks.list()[0].delivered == 30, "all deliveries")
    assert reads.call_count <= 6  # Three threads may start at once, and a minute may end meanwhile.


def test_the_certificates_are_read_again_after_a_minute(url, cert, reads, monkeypatch):
    monkeypatch.setenv("SSL_CERT_FILE", str(cert))
    clock = VirtualClock()
    with QueueManager(config=PRIVATE, clock=clock, background=False) as manager:
        hook = manager.webhooks.add(url, "job.pushed")
        assert manager.webhooks.test(hook).ok
        assert manager.webhooks.test(hook).ok
        assert reads.call_count == 1
        clock.advance(seconds=60)
        assert manager.webhooks.test(hook).ok
        assert reads.call_count == 2


def test_another_file_of_certificates_applies_at_once(url, cert, tmp_path, monkeypatch):
    other = tmp_path / "other.pem"
    with https_server(other) as server:
        for trusted in (cert, other, cert):
            monkeypatch.setenv("SSL_CERT_FILE", str(trusted))
            assert is_trusted(url) == (trusted == cert)
            assert is_trusted(server.url("/ok")) == (trusted == other)
        shutil.copyfile(other, cert)
        os.utime(cert, (1, 1))  # The file system's timestamps may be coarse.
        assert not is_trusted(url)
        assert is_trusted(server.url("/ok"))


def test_a_patch_of_ssl_applies_at_once_and_only_while_it_lasts(url, cert):
    assert not is_trusted(url)
    trusting = partial(ssl.create_default_context, cafile=cert)
    with patch("ssl.create_default_context", trusting):
        assert is_trusted(url)
        with QueueManager(config=PRIVATE) as manager:
            manager.webhooks.add(url, "job.pushed")
            manager.push("mail")
            until(lambda: manager.webhooks.list()[0].delivered, "the delivery")
    assert not is_trusted(url)


def test_a_replaced_class_of_contexts_applies_at_once(url, cert, reads, monkeypatch):
    """`truststore.inject_into_ssl()` replaces that class, and the older contexts then fail."""
    monkeypatch.setenv("SSL_CERT_FILE", str(cert))
    assert is_trusted(url)
    reads.side_effect = ssl.SSLError("a new context was asked for")
    with patch("ssl.SSLContext", type("Injected", (ssl.SSLContext,), {})):
        assert not is_trusted(url)
    assert reads.call_count == 2

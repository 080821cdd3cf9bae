"""Opening a file whose unfinished jobs take much memory."""

import subprocess
import sys

import pytest

from bunqueue_py import JobSpec, ManagerConfig, QueueManager, StorageError
from bunqueue_py.testing import VirtualClock


def open_file(path, **settings):
    config = ManagerConfig(**settings)
    return QueueManager(path, config=config, clock=VirtualClock(), background=False)


@pytest.fixture(autouse=True)
def backlog(path):
    with open_file(path) as manager:
        manager.push_batch("q", [("n", "x" * 998)] * 3)


def test_a_file_above_the_limit_opens_with_a_warning(path, caplog):
    with open_file(path, backlog_alarm_bytes=1000, max_backlog_bytes=1000) as manager:
        assert "unfinished jobs hold 3,000 bytes" in caplog.text
        assert not manager.health().ok
        assert manager.counts().waiting == 3


@pytest.mark.parametrize(
    "step",
    [
        "sqlite.storage.stored_metadata",
        "core.memory.persistence.restore.record_from",
    ],
)
@pytest.mark.parametrize("error", [MemoryError, SystemError("error return without exception set")])
def test_a_memory_error_becomes_an_error_with_the_size_of_the_file(path, monkeypatch, step, error):
    def run_out_of_memory(*args):
        raise error

    before = path.read_bytes()
    with monkeypatch.context() as patch:
        patch.setattr(f"bunqueue_py.{step}", run_out_of_memory)
        with pytest.raises(StorageError, match=f"not enough memory.* {len(before):,} bytes"):
            open_file(path)
    assert path.read_bytes() == before
    with open_file(path) as manager:
        assert manager.counts().waiting == 3


def test_another_system_error_is_not_taken_for_a_lack_of_memory(path, monkeypatch):
    def fail(*args):
        raise SystemError("bad argument to internal function")

    monkeypatch.setattr("bunqueue_py.sqlite.storage.stored_metadata", fail)
    with pytest.raises(SystemError):
        open_file(path)


OPEN_WITH_LITTLE_MEMORY = """
import resource, sys
from bunqueue_py import QueueManager, StorageError

limits = resource.getrlimit(resource.RLIMIT_AS)
with open("/proc/self/statm") as file:
    used = int(file.read().split()[0]) * resource.getpagesize()
resource.setrlimit(resource.RLIMIT_AS, (used + 16_000_000, limits[1]))
try:
    QueueManager(sys.argv[1], background=False)
except StorageError as error:
    print(error)
resource.setrlimit(resource.RLIMIT_AS, limits)
QueueManager(sys.argv[1], background=False).close()
"""


@pytest.mark.slow
@pytest.mark.skipif(sys.platform != "linux", reason="it limits the memory of a process")
def test_the_file_is_unlocked_even_if_small_jobs_have_taken_the_last_byte(path):
    with open_file(path) as manager:
        # Jobs with a priority enter no tail, so each needs a record in memory.
        manager.push_batch("q", [JobSpec("n", 1, priority=1) for _ in range(100_000)])
    command = [sys.executable, "-c", OPEN_WITH_LITTLE_MEMORY, path]
    assert "not enough memory" in subprocess.check_output(command, text=True, timeout=60)

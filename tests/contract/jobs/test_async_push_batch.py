"""How `manager.aio.push_batch` reads its jobs, and passes them to a subclass's `push_batch`."""

import asyncio
import sys
import threading
from collections import deque
from itertools import islice
from unittest.mock import Mock

import pytest

from bunqueue_py import QueueManager


@pytest.mark.engine_independent
@pytest.mark.parametrize("has_django", [False, True])
def test_an_async_push_batch_reads_its_iterable_on_the_callers_thread(
    tmp_path, monkeypatch, has_django
):
    specs = (("job", threading.get_ident()) for _ in range(2))
    with QueueManager(tmp_path / "jobs.db") as manager, monkeypatch.context() as patch:
        patch.setitem(sys.modules, "django.apps", Mock(apps=Mock(ready=has_django)))
        patch.delitem(sys.modules, "django.db", raising=False)
        jobs = asyncio.run(manager.aio.push_batch("q", islice(specs, 1)))
        jobs += asyncio.run(manager.aio.push_batch("q", specs=specs))
        assert [job.data == threading.get_ident() for job in jobs] == [True] * 2


@pytest.mark.engine_independent
def test_an_async_push_batch_gives_an_override_all_its_jobs_and_options(tmp_path):
    class Counting(QueueManager):
        def push_batch(self, queue, specs, *, factor):
            return factor * len(list(specs))

    with Counting(tmp_path / "jobs.db") as manager:
        assert asyncio.run(manager.aio.push_batch("q", range(150_000), factor=2)) == 300_000


@pytest.mark.engine_independent
def test_an_async_push_batch_gives_an_override_jobs_that_it_can_count(tmp_path):
    class Counting(QueueManager):
        def push_batch(self, queue, specs):
            return len(specs)

    with Counting(tmp_path / "jobs.db") as manager:
        assert asyncio.run(manager.aio.push_batch("q", deque([("job", 1), ("job", 2)]))) == 2

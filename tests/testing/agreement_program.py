"""The handlers of `test_real_workers.py`. Worker processes import them by name."""

import asyncio
import functools
import signal
from contextvars import ContextVar
from datetime import date

from bunqueue_py import DelayJob, UnrecoverableError, current_job

FROM_HOOK = ContextVar("from_hook", default=None)
FROM_TEST = ContextVar("from_test", default=None)


class Unpicklable(Exception):
    def __init__(self, *, code):
        super().__init__(f"code {code}")


def throw(error):
    raise error


def postpone_once(job):
    if not job.progress:
        job.update_progress(1)
        raise DelayJob(0.001)


def set_signal_handler(job):
    signal.signal(signal.SIGINT, signal.getsignal(signal.SIGINT))


ACTIONS = {
    "nothing": lambda job: None,
    "values": lambda job: [(1, 2), {"day": date(2030, 1, 1)}],
    "unserializable result": lambda job: object(),
    "generator as result": lambda job: (n for n in [1]),
    "exception as result": lambda job: ValueError("returned"),
    "current job": lambda job: current_job() == job,
    "variable of the hook": lambda job: FROM_HOOK.get(),
    "variable of the test": lambda job: FROM_TEST.get(),
    "signal handler": set_signal_handler,
    "error": lambda job: throw(ValueError("no")),
    "error at first": lambda job: job.attempt > 1 or throw(ValueError("no")),
    "unpicklable error": lambda job: throw(Unpicklable(code=7)),
    "unrecoverable": lambda job: throw(UnrecoverableError("no")),
    "exit": lambda job: throw(SystemExit(3)),
    "keyboard interrupt": lambda job: throw(KeyboardInterrupt()),
    "cancelled": lambda job: throw(asyncio.CancelledError()),
    "stop iteration": lambda job: throw(StopIteration()),
    "postponed": postpone_once,
    "class refuses retry": lambda job: throw(KeyError("no")),
    "rule refuses retry": lambda job: throw(ValueError("no")),
    "rule raises": lambda job: throw(ValueError("no")),
    "hook raises before": lambda job: None,
    "hook raises after": lambda job: None,
    "hook swallows error": lambda job: throw(OSError("no")),
}


def may_retry(error):
    if current_job().data == "rule raises":
        raise LookupError("a bug in the rule")
    return current_job().data != "rule refuses retry"


def hook(job):
    FROM_HOOK.set("set")
    if job.data == "hook raises before":
        raise ValueError("before")
    try:
        result = yield
    except OSError:
        return
    if job.data == "hook raises after":
        raise ValueError(f"after {result}")


def plain(job):
    return ACTIONS[job.data](job)


async def coroutine(job):
    return plain(job)


def returns_coroutine(job):
    return coroutine(job)


async def forgets_await(job):
    return coroutine(job)


class Plain:
    def __call__(self, job):
        return plain(job)


class Async:
    async def __call__(self, job):
        return plain(job)


plain_object = Plain()
plain_method = plain_object.__call__
plain_partial = functools.partial(plain)
async_object = Async()
async_method = async_object.__call__
async_partial = functools.partial(coroutine)
decorated = functools.wraps(coroutine)(lambda job: coroutine(job))

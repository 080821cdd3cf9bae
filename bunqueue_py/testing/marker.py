"""`real_storage`: the marker for tests that use the application's real storage on purpose."""

from __future__ import annotations

import unittest
from collections.abc import Callable
from contextlib import AbstractContextManager, ExitStack, nullcontext
from functools import wraps
from inspect import iscoroutinefunction
from typing import Any, TypeVar, cast

from bunqueue_py.testing.suite import active_suite

Test = TypeVar("Test", bound=Callable[..., Any])

_MARK = "_bunqueue_real_storage"


def real_storage(test: Test) -> Test:
    """Decorates a test, or a class of tests, that may use any real file or database. Managers,
    `Tasks` and Django's backend then open their storage, with real threads and the real clock.

    It covers pytest's fixtures. Under Django's own runner, decorate the class if `setUp` or
    `setUpClass` needs the storage.
    """
    setattr(test, _MARK, True)
    # Django's own runner has no hook for each test, so the test itself must tell the suite.
    if not isinstance(test, type):
        return cast(Test, _wrapped(test))
    if issubclass(test, unittest.TestCase):
        _wrap_class_set_up(test)
    return test


def is_marked(*owners: object) -> bool:
    """Whether one of these functions or classes has the marker."""
    return any(getattr(each, _MARK, False) is True for each in owners)


def _allowing() -> AbstractContextManager[None]:
    suite = active_suite()
    return nullcontext() if suite is None else suite.allowing_real_storage()


def _wrapped(test: Callable[..., Any]) -> Callable[..., Any]:
    def call(*args: Any, **kwargs: Any) -> Any:
        with _allowing():
            return test(*args, **kwargs)

    async def call_async(*args: Any, **kwargs: Any) -> Any:
        with _allowing():
            return await test(*args, **kwargs)

    return wraps(test)(call_async if iscoroutinefunction(test) else call)


def _wrap_class_set_up(test_class: Any) -> None:
    set_up = test_class.setUpClass.__func__

    def set_up_class(cls: type[unittest.TestCase]) -> None:
        until_the_end = ExitStack()
        cls.addClassCleanup(until_the_end.close)
        until_the_end.enter_context(_allowing())
        set_up(cls)

    test_class.setUpClass = classmethod(set_up_class)

"""`StandIn`: what an application has in place of a manager on real storage while a suite runs."""

from __future__ import annotations

from collections.abc import Callable, Hashable
from functools import cache, wraps
from inspect import iscoroutinefunction, isfunction
from typing import Any, Literal, cast

from bunqueue_py._arguments import timeout_to_ms
from bunqueue_py.core.api.aio import AsyncCalls
from bunqueue_py.core.config import ManagerConfig
from bunqueue_py.core.model.type_hints import DeclaredTypes
from bunqueue_py.core.serializers import JsonSerializer
from bunqueue_py.core.workers.worker import Worker
from bunqueue_py.errors import ManagerClosedError
from bunqueue_py.managers import suites
from bunqueue_py.managers.queue_manager import QueueManager
from bunqueue_py.managers.storages import storage_key
from bunqueue_py.types import Duration


class StandIn(QueueManager):
    """Passes each call to the manager that the running test has for the storage. So a stand-in that
    a module keeps, and every `Queue` on it, follows the tests."""

    _key: Hashable
    _is_stand_in = True

    @property
    def _actual(self) -> QueueManager:
        suite = suites.current_suite()
        if suite is None:
            raise ManagerClosedError(
                "this manager has left its storage for a test run, which has ended: open a new one"
            )
        return suite.actual_manager(self)

    def __getattr__(self, name: str) -> Any:
        if name.startswith("__"):  # Tools such as pytest and `copy` probe for such names.
            raise AttributeError(name)
        return getattr(self._actual, name)

    def _declare_types(self, types: DeclaredTypes) -> None:
        """Keeps a queue's types in the application's own serializer, which outlives the test."""
        super()._declare_types(types)
        self._share_classes_with(self._actual)

    def _share_classes_with(self, manager: QueueManager) -> None:
        """Lets the actual manager store the classes of this stand-in. Several callers may open the
        storage, each with its own classes."""
        serializer, given = manager._config.serializer, self._config.serializer
        if isinstance(serializer, JsonSerializer) and isinstance(given, JsonSerializer):
            serializer._adopt(given)

    def __repr__(self) -> str:
        return "<QueueManager, a stand-in for tests>"

    def close(self, timeout: Duration | None = None) -> bool:
        """Closes only the workers that were made with this object. The test can still check its
        jobs, and the next test can use the stand-in."""
        timeout_to_ms(timeout)
        suite = suites.current_suite()
        manager = None if suite is None else suite.manager_in_use(self)
        workers = [] if manager is None else cast("list[Worker]", list(manager._open_workers))
        own = [worker for worker in workers if worker._given_queue.manager is self]
        return all([worker.close(timeout) for worker in own])  # noqa: C419 - all must close


class _Forwarded:
    """An attribute of the actual manager. Unlike a property, it lets a test patch the stand-in."""

    def __init__(self, name: str) -> None:
        self._name = name

    def __get__(self, stand_in: StandIn | None, owner: type) -> Any:
        return getattr(QueueManager if stand_in is None else stand_in._actual, self._name)


def _forwarded_method(name: str, method: Callable[..., Any]) -> Callable[..., Any]:
    """Returns a method that finds the actual manager at each call, since the application may keep
    the bound method for longer than a test."""

    def call(self: StandIn, /, *args: Any, **kwargs: Any) -> Any:
        return getattr(self._actual, name)(*args, **kwargs)

    async def call_async(self: StandIn, /, *args: Any, **kwargs: Any) -> Any:
        return await call(self, *args, **kwargs)

    return wraps(method)(call_async if iscoroutinefunction(method) else call)


for _name in set(dir(QueueManager)) - {"open_readonly", *vars(StandIn)}:
    if not _name.startswith("__"):
        _value = getattr(QueueManager, _name)
        _is_method = isfunction(_value)
        setattr(
            StandIn, _name, _forwarded_method(_name, _value) if _is_method else _Forwarded(_name)
        )


def become_stand_in(
    manager: QueueManager,
    storage: object,
    config: ManagerConfig,
    share: bool | Literal["join"],
    key: Hashable = None,
) -> StandIn:
    """Turns a new or closed manager into a stand-in. The object itself changes, because the
    application may already have references to it."""
    own = vars(manager)
    for name in own.keys() & _state_of_a_manager():
        del own[name]
    manager.__class__ = _stand_in_class(manager.__class__)  # type: ignore[arg-type]
    own.update(_source=storage, _config=config, _share=share)
    own.update(_key=storage_key(storage) if key is None else key, aio=AsyncCalls(manager))
    return cast(StandIn, manager)


@cache
def _state_of_a_manager() -> set[str]:
    """Returns the names of a manager's own attributes, without those that a subclass adds."""
    with QueueManager(background=False) as manager:
        return {*vars(manager), *dir(QueueManager)}


@cache
def _stand_in_class(cls: type[QueueManager]) -> type[StandIn]:
    """Keeps the methods of the application's subclass, whose `super()` then is the stand-in."""
    return StandIn if cls is QueueManager else type(cls.__name__, (cls, StandIn), {})

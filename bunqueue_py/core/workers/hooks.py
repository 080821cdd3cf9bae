"""Hooks: generator functions that run around each call of a handler."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from contextlib import AsyncExitStack, ExitStack, contextmanager
from inspect import iscoroutine, iscoroutinefunction
from types import TracebackType
from typing import Any

from bunqueue_py.core.job import Job
from bunqueue_py.core.model.cancellation import IS_OBSERVING
from bunqueue_py.core.model.checks import is_function
from bunqueue_py.core.model.handlers import Handler
from bunqueue_py.core.model.worker_options import (
    Hook,
    check_async_hooks,
    is_async_hook,
    name_of_function,
)
from bunqueue_py.core.workers.outcomes import finishing_steps
from bunqueue_py.errors import BunqueueError, UnrecoverableError


def with_hooks(handler: Any, hooks: Sequence[Hook]) -> Any:
    """Returns the handler wrapped in the hooks, which then run on the handler's own thread. If
    `handler` maps job names to functions, wraps each function."""
    if not hooks:
        return handler
    if isinstance(handler, Mapping):
        return {name: with_hooks(fn, hooks) for name, fn in handler.items()}
    check_async_hooks(hooks, [handler])
    if is_function(iscoroutinefunction, handler):
        return _around_coroutine(handler, hooks)
    return _around_function(handler, hooks)


def _around_function(handler: Handler, hooks: Sequence[Hook]) -> Handler:
    def call(job: Job | list[Job]) -> Any:
        returned = _Returned()
        with ExitStack() as entered:
            for hook in hooks:
                entered.enter_context(_HookRun(hook, job, returned))
            result = returned.value = handler(job)
            if iscoroutine(result):
                result.close()
                raise UnrecoverableError(
                    f"{name_of_function(handler)} has returned a coroutine, which would run after "
                    "its hooks have ended: define the handler with async def"
                )
            return result

    return call


def _around_coroutine(handler: Handler, hooks: Sequence[Hook]) -> Handler:
    kinds = [(hook, is_async_hook(hook)) for hook in hooks]

    async def call(job: Job | list[Job]) -> Any:
        returned = _Returned()
        async with AsyncExitStack() as entered:
            for hook, is_async in kinds:
                if is_async:
                    await entered.enter_async_context(_HookRun(hook, job, returned))
                else:
                    entered.enter_context(_HookRun(hook, job, returned))
            # If the handler raises, wait for the durable steps that still run in its other asyncio
            # tasks before leaving the hooks. The steps may need what the hooks have set up.
            returned.value = await finishing_steps(handler(job))
            return returned.value

    return call


class _Returned:
    """The handler's result, which each hook gets as the value of its `yield`."""

    value: Any = None


class _HookRun:
    """A context manager that runs one hook around one call of a handler. Unlike with
    `contextmanager`, the hook cannot swallow an exception, and errors name the hook."""

    def __init__(self, hook: Hook, job: Job | list[Job], returned: _Returned) -> None:
        self._hook = hook
        self._returned = returned
        self._generator: Any = hook(job)

    def __enter__(self) -> None:
        with self._resuming(None):
            next(self._generator)
            return
        raise self._misuse("has ended without a yield")

    def __exit__(self, kind: object, error: BaseException | None, trace: object) -> None:
        with self._resuming(error):
            if error is None:
                self._generator.send(self._returned.value)
            else:
                self._generator.throw(error)
            self._generator.close()
            raise self._misuse("has yielded twice")

    async def __aenter__(self) -> None:
        with self._resuming(None):
            await anext(self._generator)
            return
        raise self._misuse("has ended without a yield")

    async def __aexit__(self, kind: object, error: BaseException | None, trace: object) -> None:
        with self._resuming(error):
            if error is None:
                await self._generator.asend(self._returned.value)
            else:
                await self._generator.athrow(error)
            await self._generator.aclose()
            raise self._misuse("has yielded twice")

    @contextmanager
    def _resuming(self, thrown: BaseException | None) -> Iterator[None]:
        """Wraps the code that resumes the hook's generator. Suppresses the `StopIteration` of a
        hook that ends, and the handler's exception `thrown`, which the caller raises anyway. Any
        other error gets a note with the hook's name."""
        trace: TracebackType | None = None if thrown is None else thrown.__traceback__
        IS_OBSERVING.set(True)
        try:
            yield
        except (StopIteration, StopAsyncIteration):
            pass  # `contextlib.suppress` is not used, because it would copy exception groups.
        except BaseException as error:
            # If the handler has raised `StopIteration` or `StopAsyncIteration`, Python may turn it
            # into a `RuntimeError` as it leaves the hook. That is not an error of the hook.
            is_replaced = isinstance(thrown, (StopIteration, StopAsyncIteration))
            if error is not thrown and not (is_replaced and error.__cause__ is thrown):
                note = f"Raised by the hook {name_of_function(self._hook)}."
                if note not in (notes := getattr(error, "__notes__", [])):
                    vars(error)["__notes__"] = [*notes, note]  # `add_note` needs Python 3.11
                raise
        finally:
            # `reset` would raise if a coroutine is garbage-collected in another context.
            IS_OBSERVING.set(False)
            if thrown is not None:
                # Keep the hook's frames out of the stored stack. An assignment would fail if the
                # exception is a frozen dataclass.
                BaseException.with_traceback(thrown, trace)

    def _misuse(self, what: str) -> BunqueueError:
        return BunqueueError(
            f"the hook {name_of_function(self._hook)} {what}; it must yield exactly once"
        )

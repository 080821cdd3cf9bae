"""Hooks: generator functions that run around each call of a handler."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import AsyncExitStack, ExitStack, contextmanager
from inspect import isasyncgenfunction, iscoroutine, iscoroutinefunction, isgeneratorfunction
from types import TracebackType
from typing import Any

from bunqueue_py._util.durations import shown
from bunqueue_py.errors import BunqueueError, UnrecoverableError, ValidationError
from bunqueue_py.model.checks import is_function
from bunqueue_py.model.import_path import ByPath, Handler
from bunqueue_py.workers.outcomes import finishing_steps

Hook = Callable[[Any], Iterator[None]] | Callable[[Any], AsyncIterator[None]]


def checked_hooks(around: object) -> tuple[Hook, ...]:
    if not isinstance(around, Sequence) or isinstance(around, str):
        raise ValidationError(f"around must be a list of hooks, not {shown(around)}")
    for hook in around:
        if not is_function(isgeneratorfunction, hook) and not _is_async(hook):
            raise ValidationError(
                "a hook must be a generator function that takes the job and has one yield, "
                f"without @contextmanager; not {shown(hook)}"
            )
    return tuple(around)


def check_async_hooks(hooks: Iterable[Hook], handlers: Iterable[Any]) -> None:
    """Raises `ValidationError` if an async hook would have to run around a plain function."""
    for hook in filter(_is_async, hooks):
        for fn in handlers:
            # a path is checked by the process that imports it
            if not isinstance(fn, ByPath) and not is_function(iscoroutinefunction, fn):
                raise ValidationError(
                    f"the hook {_name(hook)} is async, but {_name(fn)} is a plain function: make "
                    "the hook a plain generator, which serves both kinds"
                )


def with_hooks(handler: Any, hooks: Sequence[Hook]) -> Any:
    """Wraps a handler, or each one of a mapping, so that hooks run on the handler's own thread."""
    if not hooks:
        return handler
    if isinstance(handler, Mapping):
        return {name: with_hooks(fn, hooks) for name, fn in handler.items()}
    check_async_hooks(hooks, [handler])
    if is_function(iscoroutinefunction, handler):
        return _around_coroutine(handler, hooks)
    return _around_function(handler, hooks)


def _around_function(handler: Handler, hooks: Sequence[Hook]) -> Handler:
    def call(job: Any) -> Any:
        returned = _Returned()
        with ExitStack() as entered:
            for hook in hooks:
                entered.enter_context(_HookRun(hook, job, returned))
            result = returned.value = handler(job)
            if iscoroutine(result):
                result.close()
                raise UnrecoverableError(
                    f"{_name(handler)} has returned a coroutine, which would run after its hooks "
                    "have ended: define the handler with async def"
                )
            return result

    return call


def _around_coroutine(handler: Handler, hooks: Sequence[Hook]) -> Handler:
    kinds = [(hook, _is_async(hook)) for hook in hooks]

    async def call(job: Any) -> Any:
        returned = _Returned()
        async with AsyncExitStack() as entered:
            for hook, is_async in kinds:
                if is_async:
                    await entered.enter_async_context(_HookRun(hook, job, returned))
                else:
                    entered.enter_context(_HookRun(hook, job, returned))
            # Steps that are still running may need what the hooks have set up.
            returned.value = await finishing_steps(handler(job))
            return returned.value

    return call


class _Returned:
    """The handler's result, which each hook gets as the value of its `yield`."""

    value: Any = None


class _HookRun:
    """Like `contextmanager`, but the hook cannot swallow an exception, and its errors name it."""

    def __init__(self, hook: Hook, job: Any, returned: _Returned) -> None:
        self._hook, self._returned = hook, returned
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
        """Suppresses the end of the generator, and `thrown`, which the caller raises anyway."""
        trace: TracebackType | None = None if thrown is None else thrown.__traceback__
        try:
            yield
        except (StopIteration, StopAsyncIteration):
            pass  # `suppress` would replace an exception group by a copy
        except BaseException as error:
            # Python replaces these two when they leave a generator
            is_replaced = isinstance(thrown, (StopIteration, StopAsyncIteration))
            if error is not thrown and not (is_replaced and error.__cause__ is thrown):
                note = f"Raised by the hook {_name(self._hook)}."
                if note not in (notes := getattr(error, "__notes__", [])):
                    vars(error)["__notes__"] = [*notes, note]  # `add_note` needs Python 3.11
                raise
        finally:
            if thrown is not None:
                thrown.__traceback__ = trace  # the stored stack trace is to end in the handler

    def _misuse(self, what: str) -> BunqueueError:
        return BunqueueError(f"the hook {_name(self._hook)} {what}; it must yield exactly once")


def _is_async(hook: Any) -> bool:
    return is_function(isasyncgenfunction, hook)


def _name(fn: Any) -> str:
    return getattr(fn, "__qualname__", None) or shown(fn)

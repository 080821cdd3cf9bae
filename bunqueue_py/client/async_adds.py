"""Fixes the arguments of an asynchronous add before its first `await`. The add may run on another
thread, and meanwhile other coroutines may change the objects that the caller has passed."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING, Any

from bunqueue_py._util.copies import copied
from bunqueue_py.client.new_jobs import are_linked, link_to_originals, specs_after_hooks
from bunqueue_py.model.encoded import Encoded
from bunqueue_py.model.options import JobSpec
from bunqueue_py.serializers import bounded_dumps

if TYPE_CHECKING:
    from bunqueue_py.client.base_manager import BaseManager

_SLICE = 250
"""How many jobs a bulk add encodes before it lets the event loop run."""

Capture = Callable[[Any], Any]


def data_capture(manager: BaseManager, *methods: Callable[..., Any]) -> Capture | None:
    """Returns a function that fixes a job's data, or `None` if the add will begin at once.

    `methods` are those through which the data will pass. If the application has replaced one, in a
    subclass or by a mock, that method gets a copy of the data instead of its bytes.
    """
    engine = manager.backend
    if not engine.may_block and manager._transaction() is None:
        return None
    if not all(map(_is_of_library, methods)):
        return copied
    dumps = bounded_dumps(engine.serializer, manager._config.max_data_bytes)

    def encoded(data: Any) -> Any:
        try:
            return Encoded(dumps(data))
        except Exception:  # The add raises this error again, and names the job.
            return copied(data)

    return encoded


def _is_of_library(method: Callable[..., Any]) -> bool:
    # A wrapper may have copied the original's `__module__`, but not its globals.
    return str(getattr(method, "__globals__", {}).get("__name__")).startswith("bunqueue_py.")


def captured_spec(spec: Any, capture: Capture) -> Any:
    """Leaves an invalid entry to the engine, whose error names its position."""
    if isinstance(spec, tuple) and len(spec) == 2:
        return spec[0], capture(spec[1])
    if not isinstance(spec, JobSpec):
        return spec
    captured = spec._copy()
    captured.data = capture(spec.data)
    return captured


async def captured_specs(
    manager: BaseManager, specs: Iterable[Any], *methods: Callable[..., Any]
) -> list[Any]:
    """Returns the entries of a bulk add, after their hooks and with their data fixed."""
    import asyncio

    originals = list(specs)
    capture = data_capture(manager, *methods)
    if capture is None:
        return originals
    captured: list[Any] = []
    for start in range(0, len(originals), _SLICE):
        if start:
            await asyncio.sleep(0)
        part = specs_after_hooks(originals[start : start + _SLICE], manager._reserve_id)
        captured += [captured_spec(spec, capture) for spec in part]
    if are_linked(captured):
        link_to_originals(captured, originals)
    return captured

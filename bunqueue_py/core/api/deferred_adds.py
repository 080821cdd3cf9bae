"""Fixes the arguments of an add that stores them later. An asynchronous add may run on another
thread while other coroutines change the caller's objects, and a generator may change what it has
yielded before."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from itertools import islice
from typing import TYPE_CHECKING, Any

from bunqueue_py.core.api.new_jobs import are_linked, link_to_originals, specs_after_hooks
from bunqueue_py.core.model.checks import checked_iterable
from bunqueue_py.core.model.flow_node import TaskSpec
from bunqueue_py.core.model.job_record import Encoded
from bunqueue_py.core.model.options import MAX_BATCH, JobSpec
from bunqueue_py.core.serializers import bounded_dumps
from bunqueue_py.core.util.values import copied

if TYPE_CHECKING:
    from bunqueue_py.core.api.manager import Manager


_SLICE = 250
"""How many jobs a bulk add encodes before it lets the event loop run."""

_SCALARS = frozenset({str, int, float, bool, type(None)})

Capture = Callable[[Any], Any]


def data_capture(manager: Manager, *methods: Callable[..., Any]) -> Capture | None:
    """Returns a function that fixes a job's data, or `None` if the add will begin at once.

    `methods` are those through which the data will pass. If the application has replaced one, in a
    subclass or by a mock, that method gets a copy of the data instead of its bytes.
    """
    if not manager.backend.may_block and manager._transaction() is None:
        return None
    return _encoder(manager) if all(map(_is_of_library, methods)) else copied


def _encoder(manager: Manager) -> Capture:
    dumps = bounded_dumps(manager.backend.serializer, manager._config.max_data_bytes)

    def encoded(data: Any) -> Any:
        try:
            return data if type(data) is Encoded else Encoded(dumps(data))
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


def read_specs(manager: Manager, specs: Iterable[Any], *methods: Callable[..., Any]) -> list[Any]:
    """Reads the entries of a bulk add, up to one beyond the limit. Runs the hooks of each entry and
    fixes its data before it reads the next. See `data_capture` for `methods`."""
    encoded = _encoder(manager) if all(map(_is_of_library, methods)) else copied

    def capture(data: Any) -> Any:
        # Most data is flat. Copying that is faster, since the engine then encodes it in bulk.
        kind = type(data)
        if kind is dict and _SCALARS.issuperset(map(type, data.values())):
            return data.copy()
        return data if kind in _SCALARS else encoded(data)

    captured: list[Any] = []
    originals: dict[int, Any] = {}
    for spec in islice(checked_iterable(specs, "jobs"), MAX_BATCH + 1):
        if type(spec) is tuple and len(spec) == 2:
            captured.append((spec[0], capture(spec[1])))
            continue
        originals[len(captured)] = spec
        if type(spec) is TaskSpec and spec._hooks:
            spec = spec._hooks.run(spec, manager._reserve_id)
        captured.append(captured_spec(spec, capture))
    changed = [captured[i] for i in originals]
    if are_linked(changed):
        link_to_originals(changed, originals.values())
    return captured


async def captured_specs(
    manager: Manager, specs: Iterable[Any], *methods: Callable[..., Any]
) -> list[Any]:
    """Returns the entries of a bulk add, after their hooks and with their data fixed."""
    import asyncio

    if not isinstance(specs, list | tuple):
        # Read it at once, since other coroutines may change what it iterates over.
        return read_specs(manager, specs, *methods)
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

"""Finds the stored values that a changed pydantic model would ignore.

Aliases and validators can move a value anywhere, so no comparison of names can tell whether a value
was used. Instead, the input is validated again without the value. If the result is the same, the
value was ignored. A validator that deletes the key from its input drops the value on purpose.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from typing import Any

from bunqueue_py.core.util.pydantic_models import (
    ModelError,
    Unset,
    is_model,
    is_same,
    parts_of,
    path_of,
)

Path = tuple[Any, ...]
"""The keys and indexes that lead to a value."""
Validate = Callable[[Any], Any]


def refuse_dropped(
    validate: Validate, in_place: Validate, data: Any, paths: Iterable[Path]
) -> None:
    """Raises `ModelError` if `validate(data)` ignores the value at one of the paths. `in_place` is
    a validation that gives the model's validators the very dicts of its argument."""
    groups: dict[tuple[int, Any], list[Path]] = {}
    for path in paths:  # All items of a list are tried together.
        groups.setdefault((len(path), path[-1]), []).append(path)
    if not groups:
        return
    probe = copy_of(data)
    owners = {path: _at(probe, path[:-1]) for group in groups.values() for path in group}
    with suppress(Exception):  # The validators may raise anything.
        in_place(probe)
    before = dict(_leaves(validate(copy_of(data))))
    for (_, key), group in groups.items():
        if not any(key in owners[path] for path in group):
            continue
        trial = copy_of(data)
        for path in group:
            del _at(trial, path[:-1])[key]
        try:
            without = dict(_leaves(validate(trial)))
        except Exception:  # The model needs the value.
            continue
        if _is_unaffected(before, without, dict(_leaves(validate(copy_of(data))))):
            raise ModelError(
                f"no field takes the value of {path_of(group[0]).lstrip('.')}. Give a field that "
                "alias, or let a validator pop the key"
            )


def _is_unaffected(
    before: dict[Path, Any], without: dict[Path, Any], after: dict[Path, Any]
) -> bool:
    """Ignores the values that differ anyway from one validation to the next, such as a new id."""
    if without.keys() != before.keys():
        return False
    return all(
        _is_equal(value, without[path]) or not _is_equal(value, after.get(path))
        for path, value in before.items()
    )


def _is_equal(value: Any, other: Any) -> bool:
    with suppress(Exception):  # The value's own `==` may raise anything.
        return is_same(value, other)
    return False


def _leaves(value: Any, path: Path = ()) -> Iterator[tuple[Path, Any]]:
    if is_model(type(value)):
        yield (*path, None), frozenset(value.model_fields_set)
    parts = parts_of(value)
    if not parts:
        yield path, value
    for key, part in parts.items():
        yield from _leaves(part, (*path, key))


def copy_of(data: Any) -> Any:
    """Copies the containers, which a validator may change."""
    if isinstance(data, dict):
        return {key: copy_of(part) for key, part in data.items()}
    return type(data)(map(copy_of, data)) if type(data) in (list, tuple) else data


def _at(data: Any, path: Path) -> Any:
    for key in path:
        data = data[key]
    return data


def refuse_dropped_from_json(adapter: Any, value: Any, text: str, unset: Unset) -> None:
    """Raises `ModelError` if `value`, which the `TypeAdapter` has read from `text`, lacks a value
    that the producer has set."""
    data = json.loads(text)
    suspects: set[Path] | None = None
    for by_alias in (True, False):
        with suppress(Exception):  # The model's serializers may raise anything.
            options = {"by_alias": by_alias, "round_trip": True, "warnings": False}
            kept = json.loads(adapter.dump_json(value, exclude_unset=True, **options))
            missing = set(_missing_paths(data, kept))
            if missing:  # A field that reads no such key may still have that value, as its default.
                whole = json.loads(adapter.dump_json(value, **options))
                missing = {path for path in missing if not _has_same_at(data, whole, path)}
            suspects = missing if suspects is None else suspects & missing
        if suspects == set():
            return
    unset_paths = {_loosely(f"{path}.{name}") for path, names in unset.items() for name in names}
    paths = [
        path
        for path in sorted(suspects or (), key=repr)
        if not any(_loosely(path_of(path[: n + 1])) in unset_paths for n in range(len(path)))
    ]
    refuse_dropped(
        lambda each: adapter.validate_json(json.dumps(each)), adapter.validate_python, data, paths
    )


def _missing_paths(data: Any, kept: Any, path: Path = ()) -> Iterator[Path]:
    if type(data) is dict:
        kept = kept if type(kept) is dict else {}
        for key, part in data.items():
            if key not in kept:
                yield (*path, key)
            yield from _missing_paths(part, kept.get(key), (*path, key))
    elif type(data) is list:
        items = dict(enumerate(kept)) if type(kept) is list else {}
        for index, part in enumerate(data):
            yield from _missing_paths(part, items.get(index), (*path, index))


def _has_same_at(data: Any, other: Any, path: Path) -> bool:
    with suppress(LookupError, TypeError):
        return bool(_at(data, path) == _at(other, path))
    return False


def _loosely(path: str) -> str:
    """The JSON has aliases where the list of unset fields has names, often in another case."""
    return path.replace("_", "").lower()

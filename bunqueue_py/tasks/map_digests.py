"""Identifies a task's calls across runs of a program.

Checkpoints store these digests, so any change to them makes all stored calls run again.
"""

from __future__ import annotations

import dataclasses
import inspect
import json
import re
import sys
from collections.abc import Callable
from contextlib import suppress
from enum import Enum
from functools import partial
from hashlib import sha256
from typing import Any

from bunqueue_py.core.former_names import module_in_digests
from bunqueue_py.core.model.options import JobSpec
from bunqueue_py.core.serializers import JsonSerializer, Serializer, bounded_dumps, has_json_dumps
from bunqueue_py.core.util import numpy_pandas, pydantic_models
from bunqueue_py.core.util.json_tags import for_digest
from bunqueue_py.core.util.signatures import signature_of
from bunqueue_py.errors import SerializationError

_SCALARS = frozenset({str, int, float, bool, type(None)})
_SCALAR = rb'(?:"(?:[^"\\]|\\.)*"|[\w.+-]+)'
_NAME = rb"(?:%b|\[%b(?:,%b)*\])" % (_SCALAR, _SCALAR, _SCALAR)
_LEVEL_NAME = re.compile(
    rb'(\["series","dtypes",\["list",%b,"object"\],"names",\["list",%b,null),%b'
    % (_SCALAR, _NAME, _SCALAR)
)
"""Finds the name of a MultiIndex's only level in an encoded Series; see `numpy_pandas._series`.
Checkpoints have digests that were made without that name."""


class Digests:
    def __init__(self, queue: str, fn: Callable[..., Any], serializer: Serializer) -> None:
        self._queue = queue
        self._serializer = serializer
        self._dumps_row = bounded_dumps(serializer, sys.maxsize, "result")
        self._is_custom = not has_json_dumps(serializer)
        #: the digest of each parameter's default value, if the serializer can store that value.
        #: A checkpoint that has results replaces these with the digests that it began with.
        self.defaults: dict[str, bytes] = {}
        for name, parameter in sorted(signature_of(fn).parameters.items()):
            if parameter.default is not parameter.empty:
                default = {name: parameter.default}
                with suppress(Exception):  # The application's serializer may raise anything.
                    self.defaults[name] = _digest(self._stable(default, serializer.dumps(default)))

    def of_defaults(self) -> bytes:
        return _digest(b"".join(self.defaults.values()))

    def of_call(self, spec: JobSpec, encoded: bytes) -> bytes:
        """Returns the digest that identifies a call. It covers the task's queue and name, the job's
        data, and the defaults that this call uses."""
        given = spec.data if isinstance(spec.data, dict) else ()
        defaults = [digest for name, digest in self.defaults.items() if name not in given]
        head = f"{self._queue}\0{spec.name}\0{len(defaults)}\0".encode()
        return _digest(b"".join([head, *defaults, self._stable(spec.data, encoded)]))

    def _stable(self, value: Any, encoded: bytes) -> bytes:
        """Returns the bytes to hash for `value`, which are usually its `encoded` form. JSON with
        type tags, which begins with a space, is normalized first, because the order of the items in
        its sets differs between processes."""
        if encoded[:1] == b" " and isinstance(self._serializer, JsonSerializer):
            # Only a model's own JSON can store some of its values, such as a URL.
            with suppress(SerializationError, RecursionError):
                return b"\0" + json.dumps(self._canonical(self._is_custom, value)).encode()
            with for_digest():
                return _LEVEL_NAME.sub(rb"\1", self._dumps_row(value))
        return encoded

    def _canonical(self, is_custom: bool, value: Any) -> Any:
        """Returns the value as data for JSON that is the same in every process.

        `is_custom` says that a model or the application's serializer stores the value in its own
        way. Arrays are then encoded by the serializer instead of `numpy_pandas`, so that their
        digests still match those in existing checkpoints."""
        kind = type(value)
        if kind in _SCALARS:
            return value
        convert = partial(self._canonical, is_custom)
        if kind in (set, frozenset):
            return [kind.__name__, *sorted(map(convert, value), key=json.dumps)]
        if kind in (list, tuple):
            return [kind.__name__, *map(convert, value)]
        if isinstance(value, dict):
            return ["dict", *map(convert, value.items())]
        if pydantic_models.is_model(kind) or (
            dataclasses.is_dataclass(kind) and not issubclass(kind, Enum)
        ):
            fields_set = sorted(getattr(value, "model_fields_set", ()))
            parts = self._canonical(
                is_custom or pydantic_models.is_model(kind), pydantic_models.parts_of(value)
            )
            return ["object", module_in_digests(kind), kind.__qualname__, fields_set, parts]
        if is_custom:
            return ["encoded", self._serializer.dumps(value).decode()]
        if (split := numpy_pandas.split(value)) is None:
            return ["encoded", self._dumps_row(value).decode()]
        tag, parts = split
        if tag == "array":
            parts["data"] = sha256(parts["data"]).hexdigest()
        elif tag == "series":  # pandas 2 and 3 give text and times different dtypes.
            parts["dtypes"] = str(value.dtype) if value.dtype.kind in "biuf" else None
            del parts["names"][2:]  # See `_LEVEL_NAME`.
        return [tag, convert(parts)]


def source_digest(fn: Callable[..., Any]) -> bytes:
    """Returns a digest of the function's source code. A checkpoint of 0.19 or earlier has only this
    digest, and no fingerprint."""
    try:
        source = inspect.getsource(fn)
    except Exception:  # The function has no file, or an edit has left the file unreadable.
        source = ""
    return _digest(re.split(r"(?m)^\s*(?:async )?def ", source, maxsplit=1)[-1].encode())


def _digest(data: bytes) -> bytes:
    return sha256(data).digest()[:16]

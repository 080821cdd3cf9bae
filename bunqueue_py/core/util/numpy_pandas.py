"""Takes numpy's arrays and pandas' rows apart for tagged JSON, and builds them again.

Only building imports these packages. The tags and the names of the parts are a stored format.
"""

from __future__ import annotations

import re
import sys
from collections import namedtuple
from collections.abc import Callable
from contextlib import nullcontext, suppress
from datetime import timedelta
from functools import lru_cache
from importlib import import_module
from typing import Any

from bunqueue_py._arguments import from_numpy
from bunqueue_py.core.util import forks

_NUMERIC = re.compile(r"[<>|](b1|[iu][1248]|f[248]|c8|c16)")
"""Matches the dtypes of the arrays that can be stored. Leaves out `longdouble`, whose bytes differ
between machines, and even between equal values."""
_ITERTUPLES_MODULE = "pandas.core.frame"


def is_array(value: object) -> bool:
    return type(value) is getattr(sys.modules.get("numpy"), "ndarray", None)


def has_array_or_series(encoded: bytes) -> bool:
    """Whether the encoded value contains a numpy array or a pandas Series. A user's text cannot be
    mistaken for their tags, because JSON escapes its quotes."""
    return encoded[:1] == b" " and (b'["array",' in encoded or b'["series",' in encoded)


def split(value: Any) -> tuple[str, dict[str, Any]] | None:
    """Takes a value of numpy or pandas apart. Returns its tag and the arguments for that tag's
    function in `BUILDERS`, or `None` if no such function can rebuild the value."""
    kind = type(value)
    if is_array(value) and _NUMERIC.fullmatch(value.dtype.str):
        return "array", {"dtype": value.dtype.str, "shape": value.shape, "data": value.tobytes()}
    if kind.__module__ == _ITERTUPLES_MODULE and issubclass(kind, tuple):
        return "row", {"_name": kind.__name__, **value._asdict()}
    if not is_from_pandas(kind):
        return None
    if kind.__name__ in ("NAType", "NaTType"):
        return kind.__name__.removesuffix("Type"), {}
    if kind.__name__ == "Series" and value.index.nlevels == 1:
        index = value.index
        if _can_be_rebuilt(value) and _can_be_rebuilt(index):
            names = [value.name, index.name]
            if type(index).__name__ == "MultiIndex":
                # Keep the level's name only if it is a str or an int. The encoder might refuse
                # others.
                (name,) = index.names
                names.append(name if type(from_numpy(name)) in (str, int) else None)
            return "series", {
                "dtypes": [str(value.dtype), str(index.dtype)],
                "names": names,
                "index": index.tolist(),
                "values": value.tolist(),
            }
    return None


def _can_be_rebuilt(column: Any) -> bool:
    """Whether a Series or an index can be rebuilt from its values and the name of its dtype. Only
    that name is stored, and "category", for example, does not say which categories."""
    dtype = column.dtype
    # pandas cannot convert every `timedelta` that is too long to be counted in nanoseconds.
    durations = column.tolist() if dtype.kind == "m" else []
    long = [each for each in durations if abs(getattr(each, "days", 0)) > 100_000]
    longest = [timedelta(d.days, d.seconds, d.microseconds) for d in sorted(long, key=abs)[-1:]]
    return dtype.name != "category" and _accepts(str(dtype), *longest) and dtype == str(dtype)


@lru_cache(64)
def _accepts(dtype: str, *values: Any) -> bool:
    """Whether pandas can build a Series of these values from the name of their dtype."""
    try:
        sys.modules["pandas"].Series(values, dtype=dtype)
    except Exception:
        # The error's class varies, as for the zone `tzutc()` and for Arrow's decimals.
        return False
    return True


def is_from_pandas(kind: type) -> bool:
    return str(kind.__module__).partition(".")[0] == "pandas"


def _imported(package: str) -> Any:
    # A child that is forked during the first import could never finish it.
    with nullcontext() if package in sys.modules else forks.barrier:
        return import_module(package)


def _array(dtype: str, shape: tuple[int, ...], data: bytes) -> Any:
    if not _NUMERIC.fullmatch(dtype) or any(length < 0 for length in shape):
        raise ValueError(f"no numeric array has the dtype {dtype} and the shape {shape}")
    # `reshape` checks the size, and the copy is writable.
    return _imported("numpy").frombuffer(data, dtype).reshape(shape).copy()


def _series(dtypes: list[str], names: list[Any], index: list[Any], values: list[Any]) -> Any:
    """Builds a Series from its stored parts. `dtypes` and `names` are pairs: first for the Series,
    then for its index. A third name is that of a MultiIndex's only level, whose labels are stored
    as tuples."""
    pandas = _imported("pandas")
    labels = pandas.Index(index, dtype=dtypes[1], name=names[1], tupleize_cols=False)
    if names[2:]:
        level = [label for (label,) in index]
        with suppress(Exception):  # Labels that pandas refuses in a level stay in the flat index.
            if any(label is pandas.NA for label in level):  # Keep integers from becoming floats.
                level = pandas.array(level)
            labels = pandas.MultiIndex.from_arrays([level], names=names[2:])
    return pandas.Series(values, labels, dtype=dtypes[0], name=names[0])


@lru_cache(64)
def _row_class(name: str, *fields: str) -> Any:
    return namedtuple(name, fields, rename=True, module=_ITERTUPLES_MODULE)


BUILDERS: dict[str, Callable[..., Any]] = {
    "array": _array,
    "series": _series,
    "row": lambda _name, **cells: _row_class(_name, *cells)(*cells.values()),
    "NA": lambda: _imported("pandas").NA,
    "NaT": lambda: _imported("pandas").NaT,
}
FOR_DISPLAY: dict[str, Callable[..., Any]] = {
    **BUILDERS,
    "array": lambda dtype, shape, data: f"(array of {dtype[1:]}, shape {shape})",
    "series": lambda index, values, **_: dict(zip(index, values, strict=True)),
    "NA": lambda: "<NA>",
    "NaT": lambda: "NaT",
}
"""The builders for values that are only displayed. They need neither numpy nor pandas, and keep the
column names, by which the dashboard hides values."""

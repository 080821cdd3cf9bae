"""Saves what the application has written to its open files, for an exit that skips finalizers."""

from __future__ import annotations

import gc
import io
import os
import stat
import sys
from contextlib import suppress
from typing import Any

_COMPRESSED_FILES = {
    "gzip": "GzipFile",
    "bz2": "BZ2File",
    "lzma": "LZMAFile",
    "compression.zstd": "ZstdFile",
}


def flush_open_files() -> None:
    """Flushes every file object that writes to a disk. Also closes compressed files and ZIP
    archives, which are unreadable until they are closed."""
    gc.unfreeze()  # The collector does not list frozen objects.
    objects = gc.get_objects()
    classes = {cls for cls in set(map(type, objects)) if issubclass(cls, io.IOBase)}
    files = [each for each in objects if type(each) in classes and _writes_to_disk(each)]
    compressed = [getattr(sys.modules.get(m), name, None) for m, name in _COMPRESSED_FILES.items()]
    # Flush twice, because a compressed file may both be wrapped in a buffer and write to one.
    _call_each(files, "flush")
    _call_each(_zip_archives(objects), "close")
    _call_each([file for file in files if type(file) in compressed], "close")
    _call_each(files, "flush")


def _zip_archives(objects: list[Any]) -> list[Any]:
    cls = getattr(sys.modules.get("zipfile"), "ZipFile", None)
    return [each for each in objects if type(each) is cls and _writes_to_disk(each.fp)]


def _writes_to_disk(file: Any) -> bool:
    """Whether this is a regular file that is open for writing. Pipes and sockets do not count,
    because flushing one of them can block forever."""
    try:
        return bool(file.writable()) and stat.S_ISREG(os.fstat(file.fileno()).st_mode)
    except Exception:  # The file is closed or in memory, or its class is the application's.
        return False


def _call_each(files: list[Any], method: str) -> None:
    for file in files:
        with suppress(Exception):  # One file that fails must not cost the data of the others.
            getattr(file, method)()

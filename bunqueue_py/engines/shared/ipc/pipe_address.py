"""The name and the key of an owner's named pipe, in a private folder beside the database."""

from __future__ import annotations

import ctypes
import os
import re
import sys
import threading
from collections.abc import Callable
from contextlib import suppress
from typing import TYPE_CHECKING, NamedTuple, TypeVar

from bunqueue_py.clock import new_secret

assert sys.platform == "win32" or not TYPE_CHECKING  # mypy checks the rest for Windows only

_T = TypeVar("_T")

_PRIVATE = "D:P(A;OICI;FA;;;SY)(A;OICI;FA;;;BA)(A;OICI;FA;;;S-1-3-4)"
"""An access list for the system, administrators and the folder's owner, with nothing inherited.
`os.mkdir(mode=0o700)` sets the same one, but older releases of Python ignore the mode."""
_TEXT = re.compile(rb"([0-9a-f]{32})\n([0-9a-f]{64})\n")
_RETRY_S = 0.01


class PipeAddress(NamedTuple):
    """The random part of a pipe's name, and the key that both sides must know."""

    name: str
    key: str

    @classmethod
    def new(cls) -> PipeAddress:
        """Returns an address that nobody can guess."""
        return cls(new_secret(), new_secret() + new_secret())

    @property
    def pipe(self) -> str:
        """The pipe's path. The key file holds only its end, so it cannot name another machine."""
        return rf"\\.\pipe\bunqueue-{self.name}"


def address_path(database: str) -> str:
    """Returns the path of the file with the address, given the database's real path."""
    return os.path.join(f"{database}.pipe", "key")


def read_address(path: str) -> PipeAddress | None:
    """Returns the address, or `None` if the file is missing, incomplete or damaged."""

    def read() -> bytes:
        with open(path, "rb") as file:
            return file.read(200)

    try:
        match = _TEXT.fullmatch(_retried(read, 20))
    except (FileNotFoundError, NotADirectoryError):
        return None
    return None if match is None else PipeAddress(match[1].decode(), match[2].decode())


def write_address(path: str, address: PipeAddress) -> None:
    """Writes the address into a new folder, since an existing one may be readable by others."""

    def write() -> None:
        delete_address(path)
        _make_private_folder(os.path.dirname(path))
        with open(path, "xb") as file:
            file.write(f"{address.name}\n{address.key}\n".encode())

    _retried(write, 100)


def delete_address(path: str) -> None:
    """Deletes the file and its folder."""
    with suppress(FileNotFoundError):
        _retried(lambda: os.unlink(path), 5)
    with suppress(FileNotFoundError):
        os.rmdir(os.path.dirname(path))


def _retried(call: Callable[[], _T], retries: int) -> _T:
    """Retries the call after an `OSError`, because Windows cannot delete a file that is being read,
    or open one that is being deleted."""
    for _ in range(retries):
        try:
            return call()
        except (FileNotFoundError, NotADirectoryError):
            raise
        except OSError:
            threading.Event().wait(_RETRY_S)
    return call()


class _SecurityAttributes(ctypes.Structure):
    _fields_ = (
        ("length", ctypes.c_ulong),
        ("descriptor", ctypes.c_void_p),
        ("inherit", ctypes.c_int),
    )


def _make_private_folder(folder: str) -> None:
    kernel = ctypes.WinDLL("kernel32", use_last_error=True)
    security = ctypes.WinDLL("advapi32", use_last_error=True)
    parse = security.ConvertStringSecurityDescriptorToSecurityDescriptorW
    descriptor = ctypes.c_void_p()
    if not parse(_PRIVATE, 1, ctypes.byref(descriptor), None):
        raise ctypes.WinError(ctypes.get_last_error())
    try:
        attributes = _SecurityAttributes(ctypes.sizeof(_SecurityAttributes), descriptor, False)
        if not kernel.CreateDirectoryW(folder, ctypes.byref(attributes)):
            raise ctypes.WinError(ctypes.get_last_error())
    finally:
        kernel.LocalFree(descriptor)

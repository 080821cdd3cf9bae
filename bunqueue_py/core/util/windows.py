"""Calls of the Windows API for which Python has no function. Empty on other systems, so callers
check `sys.platform` first."""

from __future__ import annotations

import sys

if sys.platform == "win32":
    import ctypes
    import msvcrt
    from ctypes import wintypes
    from typing import TextIO

    # not `ctypes.windll.kernel32`, whose argument types the application may have set
    _kernel32 = ctypes.WinDLL("kernel32")
    _CURRENT_PROCESS = wintypes.HANDLE(-1)
    _ENABLE_VIRTUAL_TERMINAL_PROCESSING = 4

    class _MemoryCounters(ctypes.Structure):
        """`PROCESS_MEMORY_COUNTERS`."""

        _fields_ = (
            ("size", wintypes.DWORD),
            ("page_faults", wintypes.DWORD),
            ("peak_working_set", ctypes.c_size_t),
            ("working_set", ctypes.c_size_t),
            ("others", ctypes.c_size_t * 6),
        )

    def working_set_bytes() -> int | None:
        """Returns the physical memory that this process uses; `None` if the call fails."""
        counters = _MemoryCounters()
        has_worked = _kernel32.K32GetProcessMemoryInfo(
            _CURRENT_PROCESS, ctypes.byref(counters), ctypes.sizeof(counters)
        )
        return int(counters.working_set) if has_worked else None

    def is_console(stream: TextIO) -> bool:
        """Whether the stream is a console. `isatty` is also true for the device NUL."""
        return _console_mode(stream) is not None

    def enable_escape_sequences(stream: TextIO) -> bool:
        """Has the stream's console interpret ANSI escape sequences. Returns whether it does."""
        mode = _console_mode(stream)
        return mode is not None and bool(
            _kernel32.SetConsoleMode(_handle(stream), mode | _ENABLE_VIRTUAL_TERMINAL_PROCESSING)
        )

    def _console_mode(stream: TextIO) -> int | None:
        try:
            handle = _handle(stream)
        except (OSError, ValueError):  # a stream without a descriptor, as in IDLE
            return None
        mode = wintypes.DWORD()
        return mode.value if _kernel32.GetConsoleMode(handle, ctypes.byref(mode)) else None

    def _handle(stream: TextIO) -> wintypes.HANDLE:
        return wintypes.HANDLE(msvcrt.get_osfhandle(stream.fileno()))

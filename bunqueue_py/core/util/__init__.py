"""Helpers that any part of the package may use. They know nothing about queues or engines.

- Threads and processes: ordered locks, thread pools, forks, signals and the role of this process.
- Values: the serializer's tagged JSON, pydantic models, numpy and pandas.
- Output: logging, and how values appear on the command line and in the dashboard.
- The runtime: CPython's private names, the garbage collector and the Windows API.
"""

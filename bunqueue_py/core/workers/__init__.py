"""`Worker`, and the executors that run its handlers on threads, as coroutines or in processes.

`docs/internals/workers.md` follows a job through this package.
"""

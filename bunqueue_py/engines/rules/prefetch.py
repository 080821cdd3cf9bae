"""How much data a worker may prefetch."""

PREFETCH_BYTES = 4 * 1024 * 1024
"""A worker stops prefetching once the data of the claimed jobs reaches this size. A limit on their
number is not enough, because that limit ignores the size of the data."""

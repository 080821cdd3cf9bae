"""How much data a worker may prefetch."""

PREFETCH_BYTES = 4 * 1024 * 1024
"""A claim that prefetches ends with the job whose data reaches this total. The worker chooses the
number of jobs from the duration of earlier ones, which says nothing about the size of the next."""

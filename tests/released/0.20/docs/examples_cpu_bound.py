"""A worker that runs CPU-bound handlers in separate processes, so that they use several cores.

    python examples/cpu_bound.py

Each worker process imports this file to find `count_primes`, so code that must run only once
belongs under `if __name__ == "__main__":`.
"""

from time import perf_counter

from bunqueue_py import Job, Queue, QueueManager, Worker, as_completed

PARTS = 8
SIZE = 20_000


def count_primes(job: Job) -> int:
    """Counts the primes from `start` to `stop`, deliberately slowly."""
    start = job.data["start"]
    stop = job.data["stop"]
    found = 0
    for n in range(max(2, start), stop):
        job.cancelled.raise_if_set()  # stop promptly when the worker shuts down
        if all(n % d for d in range(2, int(n**0.5) + 1)):
            found += 1
    return found


def main() -> None:
    with QueueManager() as manager:
        queue = Queue("primes", manager)
        with Worker(queue, count_primes, executor="process", concurrency=2):
            began = perf_counter()
            # A generator adds the jobs as their results are read. With a long list, the queue
            # could delete the oldest results before they are read.
            jobs = (
                queue.add("part", {"start": n * SIZE, "stop": (n + 1) * SIZE}) for n in range(PARTS)
            )
            total = sum(job.result() for job in as_completed(jobs))
            took = perf_counter() - began
    print(f"{total} primes below {PARTS * SIZE:,}, in {took:.1f} s with 2 processes")


if __name__ == "__main__":
    main()

"""Maps a task over many inputs, with a progress bar.

    pip install tqdm
    python examples/progress_bar.py

`map` reads its input as the results are used, so the memory does not grow with the input. A job
that fails permanently ends the loop with its error, unless `map` has `return_exceptions=True`.
"""

from hashlib import sha256

from tqdm import tqdm

from bunqueue_py import Tasks

COUNT = 30_000

tasks = Tasks()


@tasks.task
def is_lucky(number: int) -> bool:
    return sha256(str(number).encode()).hexdigest().startswith("00")


if __name__ == "__main__":
    with tasks.workers(concurrency=4):
        # disable=None shows the bar only on a terminal
        lucky = sum(tqdm(is_lucky.map(range(COUNT)), total=COUNT, disable=None))
    print(f"{lucky} of {COUNT:,} numbers are lucky")

"""Finds the commonest words in Python's standard library, with a pipeline and a progress bar.

    python examples/word_counts.py

Each task is an ordinary function. `result_of` links them, `delay` enqueues all jobs at once, and
`job.flow()` counts them. Any process that has the job's id could draw the same progress bar.
"""

import re
import sys
import sysconfig
import time
from collections import Counter
from pathlib import Path

from bunqueue_py import Job, Tasks

PARTS = 40

tasks = Tasks()


@tasks.task
def find_files(folder: Path) -> list[Path]:
    return sorted(folder.glob("*.py"))


@tasks.task
def count_words(files: list[Path], part: int) -> dict[str, int]:
    words: Counter[str] = Counter()
    for file in files[part::PARTS]:
        words.update(re.findall(r"[A-Za-z]{4,}", file.read_text("utf-8", errors="replace")))
    return words


@tasks.task
def commonest(counts: list[dict[str, int]], top: int) -> list[tuple[str, int]]:
    total: Counter[str] = Counter()
    for words in counts:
        total.update(words)
    return total.most_common(top)


def show_progress(job: Job) -> None:
    flow = job.flow()
    while True:
        counts = flow.counts()
        bar = "#" * (30 * counts.completed // counts.total)
        print(f"\r[{bar:30}] {counts.completed} of {counts.total} jobs", end="", file=sys.stderr)
        if counts.completed + counts.failed + counts.cancelled == counts.total:
            print(file=sys.stderr)
            return
        time.sleep(0.05)


if __name__ == "__main__":
    files = find_files.result_of(Path(sysconfig.get_path("stdlib")))  # runs once, for all parts
    job = commonest.delay([count_words.result_of(files, part) for part in range(PARTS)], top=5)
    with tasks.workers(concurrency=4):
        show_progress(job)
    for word, times in job.result():
        print(f"{times:7,} {word}")

"""Rounds in which processes that share a file end, alone or all together; and their books.

`python -m tests.crashes.share_rounds FIRST_SEED ROUNDS [kill|close|freeze]` prints the sums.
"""

from __future__ import annotations

import os
import random
import subprocess
import sys
import time
from collections import Counter
from dataclasses import dataclass, field
from pathlib import Path

from bunqueue_py import Queue, QueueManager
from tests.support import ROOT
from tests.support.freezing import frozen
from tests.support.waiting import until

CHILD = Path(__file__).with_name("share_child.py")
TIMEOUT = 60
HOW = ("kill", "close", "freeze")
WHO = ("owner", "successor", "adder", "worker", "all")
HANDLERS_S = (0.0, 0.4)
ADDERS = ("add", "add", "add", "add once")


@dataclass
class Books:
    """What a round has found. `lost`: accepted, but never run to the end. `twice`: run more than
    once though no process had died with them, or again after their ack had returned. `undone`: jobs
    whose removal or new data did not survive. `ticks`: runs that the schedule counts, and how many
    there were. `longest`: how long the slowest add took."""

    ending: str = ""
    accepted: int = 0
    lost: list[str] = field(default_factory=list)
    twice: list[str] = field(default_factory=list)
    undone: list[str] = field(default_factory=list)
    ticks: tuple[int, int] = 0, 0
    longest: float = 0.0


def start(*arguments: object) -> subprocess.Popen[str]:
    """Starts a process; see `share_child.py`."""
    return subprocess.Popen(
        [sys.executable, str(CHILD), *map(str, arguments)],
        stdout=subprocess.PIPE,
        text=True,
        env={**os.environ, "PYTHONPATH": str(ROOT)},
    )


def await_ready(child: subprocess.Popen[str]) -> None:
    """Waits until the process has the file."""
    assert child.stdout is not None
    assert child.stdout.readline() == "ready\n"
    child.stdout.close()


def play(folder: Path, seed: int, only: str | None = None) -> Books:
    """One round: who ends, how, and what the others do then, follow from the seed.
    `only`: how the process ends, whatever the seed says."""
    dice = random.Random(seed)
    path, books = folder / f"{seed}.db", folder / f"books{seed}"
    books.mkdir()
    # Every even seed is a kill, so any ten consecutive seeds kill each entry of `WHO`.
    how = "kill" if seed % 2 == 0 else dice.choice(HOW)
    who, seconds = WHO[seed % len(WHO)], dice.choice(HANDLERS_S)
    children: list[subprocess.Popen[str]] = []
    try:
        children.append(start(path, books, "idle", seconds))
        await_ready(children[0])
        for role in ("work", dice.choice(ADDERS)) * 2:
            children.append(start(path, books, role, seconds))
        for child in children[1:]:
            await_ready(child)
        how = "kill" if who == "all" else only or how
        found = end_some(path, books, dice, children, how, who)
        found.ending = f"{how} {who}"
        return found
    finally:
        for child in children:
            child.kill()
            child.wait()


def end_some(
    path: Path,
    books: Path,
    dice: random.Random,
    children: list[subprocess.Popen[str]],
    how: str,
    who: str,
) -> Books:
    """Ends one or all of the processes, lets the jobs finish, and reads the books."""
    owner, *others = children
    time.sleep(dice.uniform(0.1, 0.5))
    ended: set[int] = set()
    if who == "successor":
        end(owner, "kill", books, ended)
        time.sleep(dice.uniform(0, 0.3))
        who = "owner"
        owner = next((c for c in others if c.pid == owner_of(path)), others[0])
    if who == "all":
        kill_together(children, ended)
        children.append(start(path, books, "work", 0))
        await_ready(children[-1])
    else:
        end({"owner": owner, "adder": others[1], "worker": others[0]}[who], how, books, ended)
    time.sleep(dice.uniform(0.2, 0.5))
    living = [child for child in children if child.poll() is None]
    assert all(child.pid in ended for child in children if child.returncode), "a process crashed"
    for child in living:
        if child in (others[1], others[3]):
            end(child, "close", books, ended)
    with QueueManager(path, share=True) as manager:
        jobs = Queue("jobs", manager)
        jobs.schedulers.pause("tick")  # Its count of runs is then final.
        schedule = jobs.schedulers.get("tick")
        assert schedule is not None
        # The schedule can name its last job before that job is on disk and visible, so wait.
        if schedule.last_job_id is not None:
            until(lambda: manager.get_job(schedule.last_job_id), "the last run is there")
        jobs.wait_until_empty(TIMEOUT)
        parked = {job.id: job.data for job in Queue("parked", manager).iter_jobs()}
    for child in living:
        if child.poll() is None:
            end(child, "close", books, ended)
    found = balance(books, ended, parked)
    found.ticks = schedule.runs, found.ticks[1]
    return found


def kill_together(children: list[subprocess.Popen[str]], killed: set[int]) -> None:
    """Kills the owner, which is the first, and the others before any of them can take over."""
    for child in children:
        child.kill()
    for child in children:
        child.wait(TIMEOUT)
        killed.add(child.pid)


def owner_of(path: Path) -> int:
    """The process that owns the file, as its lock file says."""
    return int(Path(f"{path}.lock").read_text().split("\n")[0])


def end(child: subprocess.Popen[str], how: str, books: Path, ended: set[int]) -> None:
    """Kills the process, asks it to close, or suspends it briefly, as `how` says."""
    if how == "freeze":
        with frozen(child):
            time.sleep(0.3)
        return
    if how == "kill":
        ended.add(child.pid)
        child.kill()
    else:
        Path(f"{books}.{child.pid}.close").touch()
    assert child.wait(TIMEOUT) == 0 or how == "kill"


def balance(folder: Path, killed: set[int], parked: dict[str, str]) -> Books:
    """Compares what was accepted with what ran, and with the data of the `parked` jobs."""
    found, accepted = Books(), set[str]()
    began: Counter[str] = Counter()
    ran: set[str] = set()
    excused: set[str] = set()
    ticks: set[str] = set()
    for book in folder.iterdir():
        mine, acked = set[str](), set[str]()
        for line in book.read_text().splitlines():
            what, _, value = line.partition(" ")
            if what == "accepted":
                accepted.add(value)
            elif what == "changed":
                found.undone += [value] * (parked.get(value) != "new")
            elif what == "removed":
                found.undone += [value] * (value in parked)
            elif what == "acked":
                acked.add(value)
            elif what == "began":
                began[value] += 1
                mine.add(value)
            elif what == "tick":
                ticks.add(value)
            elif what == "ended":
                ran.add(value)
            elif what == "waited":
                found.longest = max(found.longest, float(value))
        if int(book.name) in killed:
            excused |= mine - acked
    found.accepted, found.ticks = len(accepted), (0, len(ticks))
    found.lost = sorted(accepted - ran)
    found.twice = sorted(job for job, times in began.items() if times > 1 and job not in excused)
    return found


if __name__ == "__main__":
    import tempfile

    first, rounds = int(sys.argv[1]), int(sys.argv[2])
    only = sys.argv[3] if sys.argv[3:] else None
    assert only in (None, *HOW)
    total, wrong_ticks = Books(), 0
    with tempfile.TemporaryDirectory() as place:
        for number in range(first, first + rounds):
            result = play(Path(place), number, only=only)
            print(f"seed {number}: {result}", flush=True)
            total.accepted += result.accepted
            total.lost += result.lost
            total.twice += result.twice
            total.undone += result.undone
            wrong_ticks += result.ticks[0] != result.ticks[1]
            total.longest = max(total.longest, result.longest)
    print(
        f"{rounds} rounds, {total.accepted:,} accepted, {len(total.lost)} lost, "
        f"{len(total.twice)} run twice, {len(total.undone)} changes undone, "
        f"{wrong_ticks} wrong counts of the schedule, longest add {total.longest:.2f} s"
    )
    sys.exit(bool(total.lost or total.twice or total.undone or wrong_ticks))

"""A script with `map(checkpoint=...)` and a queue file is interrupted, and then runs to its end.

    python -m tests.crashes.checkpoint_rounds kill|ctrl-c ROUNDS [SEED]

The rounds alternate between the scenes below. They also vary the executor, and `map` or `amap`.
The command prints how many calls each round has started again. Four calls run at a time.
"""

import os
import random
import signal
import subprocess
import sys
import tempfile
import time
from collections import defaultdict
from contextlib import ExitStack, contextmanager, suppress
from itertools import cycle
from pathlib import Path

from tests.support import ROOT
from tests.support.waiting import TIMEOUT, until

ROWS = 250
SCENES = {
    "kill": ("script with a blocked body", "owner", "script", "owner and script"),
    "ctrl-c": ("script", "script with a blocked body"),
}
TASKS = ("in_process", "on_thread", "on_loop")
SIGNALS = {"kill": "SIGKILL", "ctrl-c": "SIGINT"}
OWNER = """
import bunqueue_py, pathlib, time
manager = bunqueue_py.Tasks("jobs.db").manager
pathlib.Path("owned").touch()
time.sleep(600)
"""


@contextmanager
def running(folder, *arguments):
    with (folder / "log").open("a") as log:
        process = subprocess.Popen(
            [sys.executable, *arguments],
            cwd=folder,
            env={**os.environ, "PYTHONPATH": str(ROOT), "PYTHONHASHSEED": "random"},
            stderr=log,
            start_new_session=True,
        )
    try:
        yield process
    finally:
        with suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        process.wait()


def run_rounds(how, rounds, seed):
    """Returns the repeated calls of each round, by scene. Raises if a result is wrong."""
    chance = random.Random(seed)
    repeated = defaultdict(list)
    for _, scene, task in zip(range(rounds), cycle(SCENES[how]), cycle(TASKS)):
        with tempfile.TemporaryDirectory() as folder:
            ending = getattr(signal, SIGNALS[how])
            repeated[scene].append(play_round(Path(folder), scene, task, ending, chance))
    return dict(repeated)


def play_round(folder, scene, task, ending, chance):
    command = "-m", "tests.crashes.checkpoint_app", task, chance.choice(["map", "amap"]), str(ROWS)
    ledger, log, block = folder / "ledger", folder / "log", folder / "block"
    ledger.touch()
    if "blocked" in scene:
        block.touch()
    # The kill comes after this many calls. While the script's loop is blocked, only the first
    # inputs get jobs, so the number must be small.
    calls = chance.randrange(1, 45 if "blocked" in scene else ROWS - 50)
    with ExitStack() as stack:
        if "owner" in scene:
            owner = stack.enter_context(running(folder, "-c", OWNER))
            until((folder / "owned").exists, "the owner has opened the file")
        script = stack.enter_context(running(folder, *command))
        until(lambda: len(ledger.read_text().split()) >= calls, "enough calls have started")
        time.sleep(chance.uniform(0, 0.02))
        if "owner" in scene:
            owner.kill()
        if "script" in scene:
            os.killpg(script.pid, ending)
            block.unlink(missing_ok=True)
            assert script.wait(TIMEOUT) in (-ending, 0), log.read_text()
            script = stack.enter_context(running(folder, *command))
        assert script.wait(4 * TIMEOUT) == 0, log.read_text()
    started = ledger.read_text().split()
    assert len(set(started)) == ROWS
    return len(started) - ROWS


if __name__ == "__main__":
    chosen = int(sys.argv[3]) if sys.argv[3:] else random.randrange(10_000)
    print("seed", chosen)
    for label, counts in run_rounds(sys.argv[1], int(sys.argv[2]), chosen).items():
        print(f"{label}: {sum(counts)} repeated calls {counts}")

"""Two batches use one queue file in turn. Each has its model in a global, and its own checkpoint.

    python -m tests.crashes.model_rounds ROUNDS [SEED]

Kills, Ctrl-C and errors in the loop's body end the runs, until both batches run to their ends. In
one run an outage fails half of the rows, whose dead letters are retried by hand or automatically.
The command prints how many answers came from the other model.
"""

import random
import signal
import sys
import tempfile
from itertools import cycle, islice
from pathlib import Path

from tests.crashes.checkpoint_rounds import running
from tests.support.waiting import TIMEOUT

ROWS = 300
RETRY_S = 1.5
MODELS = ("large", "small")
SCRIPT = f"""
import os, pathlib, signal, sys, time
from bunqueue_py import Queue, Tasks

MODEL, ending, last_row, pause, retry = sys.argv[1:]
signal.signal(signal.SIGINT, signal.default_int_handler)
tasks = Tasks("jobs.db", backoff=0)
dead_letters = Queue("default", tasks.manager).dlq
# Most retries become due after the run that has the outage, so that the other batch runs them.
dead_letters.configure(auto_retry=retry == "automatic", retry_interval={RETRY_S})
if retry == "manual":
    dead_letters.retry_all()
while retry == "automatic" and ending == "none" and len(dead_letters):
    time.sleep(0.01)

@tasks.task(attempts=1 if ending == "outage" else 3)
def ask(row):
    time.sleep(float(pause))
    if ending == "outage" and row % 2:
        raise ConnectionError
    return MODEL

seen = []
with tasks.workers(concurrency=4):
    answers = ask.map(
        range({ROWS}),
        checkpoint=MODEL + ".db",
        return_exceptions=ending == "outage",
        ignore_changes=["ending"],
    )
    for answer in answers:
        seen.append(answer)
        if len(seen) == int(last_row):
            if ending == "error":
                raise KeyError
            os.kill(os.getpid(), getattr(signal, ending))
pathlib.Path(MODEL).write_text(" ".join(map(str, seen)))
"""


def run_rounds(rounds, seed):
    """Returns the number of wrong answers."""
    chance = random.Random(seed)
    wrong = 0
    for retry in islice(cycle(["manual", "automatic"]), rounds):
        with tempfile.TemporaryDirectory() as folder:
            wrong += play_round(Path(folder), chance, retry)
    return wrong


def play_round(folder, chance, retry):
    pause = chance.choice(["0.0001", "0.005"])  # Workers prefetch the short jobs.

    def run(model, ending, last_row):
        with running(folder, "-c", SCRIPT, model, ending, str(last_row), pause, retry) as script:
            code = script.wait(TIMEOUT)
        codes = {"error": 1, "SIGINT": -signal.SIGINT, "SIGKILL": -signal.SIGKILL}
        assert code == codes.get(ending, 0), (folder / "log").read_text()

    endings = chance.sample(["SIGKILL", "SIGKILL", "SIGINT", "error"], 4)
    last_rows = sorted(chance.sample(range(1, ROWS // 2), 4))
    for arguments in zip(cycle(MODELS), endings, last_rows):
        run(*arguments)
    run(MODELS[0], "outage", 0)
    for model in reversed(MODELS):
        run(model, "none", 0)
    return sum(ROWS - (folder / model).read_text().split().count(model) for model in MODELS)


if __name__ == "__main__":
    chosen = int(sys.argv[2]) if sys.argv[2:] else random.randrange(10_000)
    print("seed", chosen)
    print(run_rounds(int(sys.argv[1]), chosen), "wrong answers")

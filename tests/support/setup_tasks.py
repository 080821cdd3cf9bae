"""Tasks whose setups fail, in a module that worker processes can import."""

from pathlib import Path

from bunqueue_py import Tasks
from tests.support.waiting import until

tasks = Tasks(attempts=1)


def load():
    raise FileNotFoundError("model.bin")


@tasks.task(queue="threads", setup=load)
def on_thread(row): ...


@tasks.task(queue="coroutines", setup=load)
async def on_loop(row): ...


@tasks.task(queue="processes", setup=load, executor="process")
def in_process(row): ...


@tasks.task(queue="orders")
def review(row): ...


def load_as_planned():
    """Each call takes the next word from the file `plan`."""
    outcome, *rest = Path("plan").read_text().split()
    Path("plan").write_text(" ".join(rest or [outcome]))
    if outcome == "fails":
        raise ConnectionError("the model store is busy")


@tasks.task(queue="reloading", setup=load_as_planned, executor="process")
def reloading(row):
    return row


def load_the_only_copy():
    """Fails in every process but the first, once the first has run a job."""
    try:
        Path("copy").mkdir()
    except FileExistsError:
        until(Path("has run").exists, "the first process works")
        with Path("failures").open("a") as failures:
            failures.write("x")
        raise MemoryError("no room for a second copy") from None


@tasks.task(queue="crowded", setup=load_the_only_copy, executor="process")
def crowded():
    Path("has run").touch()

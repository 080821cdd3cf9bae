"""The tasks that the twins run."""

from bunqueue_py import Backoff, Tasks, current_job, steps

tasks = Tasks(queue="a", attempts=2, backoff=Backoff.fixed(20, jitter=0))
playing = []
"""Holds the twin whose call is under way."""


def effect(*inputs, fails=False):
    """Records that application code ran, and with which inputs. Each run has its own result."""
    [twin] = playing
    job = current_job()
    job.log(f"attempt {job.attempt}")
    job.update_progress(50, "half")
    twin.note_run(job.id, job.name, job.attempt, job.now, [str(value) for value in inputs])
    if fails and twin.is_broken:
        raise ValueError("broken")
    return f"{job.name} {job.now:%X.%f}" + " " * job.data.get("padding", 0)


def work(key=0, fails=False, padding=0, given=None):
    return effect(given, *current_job().children_values().values(), fails=fails)


def hook(job):
    [twin] = playing
    twin.note_run("on_failure", job.id, job.data, job.attempts_made, job.error_message)


plain = tasks.task(name="plain")(work)
other = tasks.task(name="other", queue="b")(work)
hooked = tasks.task(name="hooked", on_failure=hook)(work)
once = tasks.task(name="once", at_most_once=True)(work)
unique = tasks.task(name="unique", unique_by="key")(work)
debounced = tasks.task(name="debounced", unique_by="key", debounce=30, max_wait=100)(work)


@tasks.task(name="stepped")
def stepped(key=0, fails=False, padding=0, given=None):
    first = steps.run("first", effect, given)
    child = steps.start("child", plain.using(remove_on_complete=bool(padding)).node(fails=key == 1))
    steps.sleep("nap", 40)
    value = child.result()
    return effect(first, value, steps.wait("go", timeout=4000), fails=fails)

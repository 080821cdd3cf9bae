"""How quickly a connected process finds one customer's jobs, and how long searches delay an add."""

from __future__ import annotations

import json
from functools import partial

from harness import Row, Settings, each_round
from large_backlog import KEEP, MAX_ADD_MS, OUR_APP, call_app, longest_add
from services import application, run_script, worker

SEARCHES = """
def search(jobs):
    queue = Queue("backlog", tasks.manager)
    list(queue.iter_jobs(group="customer-7"))
    assert queue.find(tag="customer-7", look_at=jobs).cursor is None

def cancel_all():
    # Without --yes and a terminal, the command selects the jobs and then stops.
    command = [sys.executable, "-m", "bunqueue_py", "--at", "jobs.db", "cancel", "--all", "backlog"]
    done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True)
    assert "unfinished jobs in backlog" in done.stderr, done.stderr

OPTIONS["tag"] = lambda n: {"tags": [f"customer-{n // 10}"]}
"""
ONE_CUSTOMER = """
import app, json, time

queue = app.Queue("backlog", app.tasks.manager)
start = time.perf_counter()
expected = {job.id for job in queue.iter_jobs() if "customer-7" in job.tags}
middle = time.perf_counter()
found = {job.id for job in queue.iter_jobs(tag="customer-7")}
seconds = time.perf_counter() - middle
assert found == expected and len(found) == 10
print(json.dumps({"ms": 1000 * seconds, "ratio": (middle - start) / seconds}))
"""


def customer_rows(settings: Settings) -> list[Row]:
    jobs = settings.size(quick=10_000, full=100_000)
    with application(OUR_APP + SEARCHES) as folder:
        call_app(folder, "fill", "tag", jobs, 50)
        with worker(folder, KEEP):
            results = each_round(
                "finding", settings, lambda: json.loads(run_script(folder, ONE_CUSTOMER))
            )
    name = f"10 jobs of {jobs:,} by tag"
    return [
        Row(name, "ms", results["ms"]),
        Row(f"{name}: against reading all", "x", results["ratio"], floor=10, better="higher"),
    ]


def add_rows(kind: str, settings: Settings) -> list[Row]:
    jobs = settings.size(quick=5_000, full=1_000_000)
    rows = []
    with application(OUR_APP + SEARCHES) as folder:
        call_app(folder, "fill", kind, jobs, 50)
        # The web process adds to the queue that is searched, so that it needs the same lock.
        same_queue = OUR_APP.replace("share=True", 'share=True, queue="backlog"')
        (folder / "app.py").write_text(same_queue + SEARCHES, encoding="utf-8")
        events = {
            "filters": partial(call_app, folder, "search", jobs),
            "cancel --all selects": partial(call_app, folder, "cancel_all"),
        }
        with worker(folder, KEEP):
            for title, event in events.items():
                longest = [longest_add(folder, event) for _ in range(settings.rounds)]
                name = f"longest add, {jobs:,} jobs ({kind}): {title}"
                rows.append(Row(name, "ms", longest, floor=MAX_ADD_MS))
    return rows


def measure(settings: Settings) -> list[Row]:
    rows = customer_rows(settings)
    for kind in ("tag", "group", "delay"):
        rows += add_rows(kind, settings)
    return rows

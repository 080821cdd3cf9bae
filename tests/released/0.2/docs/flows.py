from datetime import timedelta

from bunqueue_py import (
    FlowError,
    FlowNode,
    FlowProducer,
    JobSpec,
    JobStateError,
    WaitForChildren,
)
from bunqueue_py.testing import Harness

h = Harness()  # runs jobs in this thread, on a virtual clock; a program opens a QueueManager
orders, mails = h.queue("orders"), h.queue("mails")
h.worker(orders, lambda job: f"{job.name} done")
h.worker(mails, lambda job: sorted(job.children_values().values()))

pay = orders.add("pay")
pack = orders.add("pack", depends_on=[pay])
mail = mails.add("thanks", depends_on=[pay, pack])
assert str(mail.state) == "waiting-children"

h.run_until_idle()
assert mail.result() == ["pack done", "pay done"]

first = JobSpec("first")
jobs = orders.add_bulk([JobSpec("second", depends_on=[first]), first])
assert [str(job.state) for job in jobs] == ["waiting-children", "waiting"]
h.run_until_idle()

a = JobSpec("a")
b = JobSpec("b", depends_on=[a])
a.options["depends_on"] = [b]
try:
    orders.add_bulk([a, b])
except FlowError as error:
    print(error)  # jobs depend on each other in a cycle: jobs[0] -> jobs[1] -> jobs[0]

h.fail_next(orders, ValueError("no stock"))
pick = orders.add("pick", attempts=1)
ship = orders.add("ship", depends_on=[pick])
h.run_until_idle()
h.assert_failed(ship, "dependency_failed")
print(ship.refresh().error)  # dependency ... of queue 'orders' failed: ValueError: no stock

try:
    ship.retry()
except JobStateError as error:
    print(error)  # ... its dependency ... has failed; retry that first
pick.retry()
ship.retry()
h.run_until_idle()
h.assert_completed(ship)

flows = FlowProducer(h.manager)
pages = [FlowNode("pages", f"page {n}", {"n": n}) for n in (1, 2)]
book = flows.add(FlowNode("books", "bind", children=pages))
print(book)
# bind (books) waiting-children
# |-- page 1 (pages) waiting
# `-- page 2 (pages) waiting

h.worker("pages", lambda job: job.data["n"] * 10)
h.worker("books", lambda job: sum(job.children_values().values()))
h.run_until_idle()
assert book.job.result() == 30
print(flows.get(book.job))  # the same tree, as it is now
assert flows.get(book.job).to_mermaid().startswith("flowchart BT")

h.fail_next("pages", ValueError("torn"))
torn = FlowNode("pages", "torn", attempts=1, on_failure="ignore_dependency")
late = FlowNode("pages", "late", {"n": 7}, delay=timedelta(days=3))
book = flows.add(FlowNode("books", "bind", children=[torn, late]))
h.advance(days=4)
assert book.job.result() == 70
assert [*book.job.ignored_failures().values()] == ["ValueError: torn"]

def split(job):
    if not job.children_ids:
        for n in range(3):
            job.add_child(FlowNode("pages", f"part {n}", {"n": n}))
        raise WaitForChildren()
    return sum(job.children_values().values())


h.worker("splits", split)
whole = h.queue("splits").add("whole")
h.run_until_idle()
assert whole.result() == 30

h.close()

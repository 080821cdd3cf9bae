from bunqueue_py.testing import Harness

h = Harness()
orders, mails = h.queue("orders"), h.queue("mails")
h.worker(orders, lambda job: f"{job.name} done")
h.worker(mails, lambda job: sorted(job.children_values().values()))

pay = orders.add("pay")
pack = orders.add("pack", depends_on=[pay])
mail = mails.add("thanks", depends_on=[pay, pack])

h.run_until_idle()
assert mail.result() == ["pack done", "pay done"]

from bunqueue_py import FlowNode, FlowProducer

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

from bunqueue_py import steps


def split(job):
    parts = steps.run("list", lambda: [0, 1, 2])  # Later calls get the stored list.
    children = [steps.start(f"part {n}", FlowNode("pages", "count", {"n": n})) for n in parts]
    return sum(child.result() for child in children)


h.worker("splits", split)
whole = h.queue("splits").add("whole")
h.run_until_idle()
assert whole.result() == 30
h.close()

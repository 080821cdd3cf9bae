from bunqueue_py import Tasks, current_job

tasks = Tasks("jobs.db", attempts=1)


@tasks.task(attempts=4, retry_on=ConnectionError)
def price(items):
    return 20 * items


@tasks.task
def total():
    return sum(current_job(required=True).children_values().values())


@tasks.periodic(cron="30 2 * * *")
def clean_up(): ...


def main():
    price.after(60, 1)
    job = total.using(depends_on=[price.delay(n) for n in (1, 2, 3)]).delay()
    assert job.result(timeout=30) == 120


workers = tasks.workers(concurrency=4)

if __name__ == "__main__":
    with workers:
        main()

from bunqueue_py import FlowNode, FlowProducer


@tasks.task
def alert():
    return list(current_job(required=True).failed_children().values())  # empty after a success


child = price.node(None)
child.on_failure = "continue_parent"
with tasks.workers():
    flow = FlowProducer(tasks.manager).add(FlowNode(alert.queue, alert.name, children=[child]))
    assert "TypeError" in flow.job.result(timeout=30)[0]

"""Jobs that consumers have pulled and reported by hand, and the jobs that depend on them."""


def describe(queue):
    return sorted(
        f"{job.name}, {job.state}, {job.attempts_made} attempts, planned at {job.planned_at}"
        for job in queue.get_jobs()
    )


def change_pulled(h):
    """Makes the bulk calls on jobs that were reported with their tokens, or have exact times."""
    queue, later = h.queue("pulled"), h.queue("after_pulled")
    found = {"stored": describe(queue) + describe(later)}
    found["drained"] = queue.drain()
    found["promoted"] = queue.promote_all()
    found["retried"] = queue.retry_all()
    found["afterwards"] = describe(queue) + describe(later)
    return {"pulled": found}


def run_dependents(h):
    """Completes the last child, and returns the inputs that each dependent gets. They completed
    with `keep_results=0`, and one child was removed."""
    inputs, dependents = h.queue("inputs"), h.queue("after_inputs")
    found = {"stored": describe(inputs) + describe(dependents)}
    h.manager.ack(h.manager.pull(inputs), "result of the last child")
    while job := h.manager.pull(dependents):
        found[job.name] = sorted(job.children_values().values())
        h.manager.ack(job)
    return found


def run_ready_jobs(h, queue):
    """Returns the queue's stored jobs, and the failed children of each job that can start."""
    found = {"stored": describe(h.queue(queue)), "started": {}}
    while job := h.manager.pull(queue):
        found["started"][job.name] = sorted(job.failed_children().values())
        h.manager.ack(job)
    return found


def run_queues(h, *queues):
    return {queue: run_ready_jobs(h, queue) for queue in queues}


def run_interrupted(h):
    """A job that was retried after it had lost its lock, a parent that continues after a failed
    child, a rate limit that is used up, and a group whose only job was running at the close."""
    return run_queues(h, "lost_lock", "continued", "continued_parts", "hourly", "only_in_group")


def run_skipped(h):
    """Two parents that continue after a failed child, of which one has removed its other child, and
    a rate limit with an expired start."""
    (parent,) = h.manager.iter_jobs("unpruned")
    found = {"removed": len(parent.remove_unprocessed_children())}
    return found | run_queues(h, "pruned", "pruned_parts", "unpruned", "unpruned_parts", "windowed")


def run_outage(h):
    """Two totals that ignored the failures of their imports and then failed too. One was retried in
    bulk with its imports."""
    (total,) = h.manager.iter_jobs("dead_sales", name="total")
    found = {"ignored": sorted(total.ignored_failures().values())}
    total.retry()
    return found | run_queues(h, "dead_sales", "retried_sales")


def read_pendulum_jobs(h):
    """These jobs were added with pendulum's values. Reading them does not need it."""
    jobs = {job.name: job for job in h.queue("pendulum").get_jobs()}
    when, *lengths = jobs["payload"].data
    return {
        "payload": [when.isoformat(), *(length.total_seconds() for length in lengths)],
        "run_at": {name: jobs[name].run_at.isoformat() for name in ("options", "repeated")},
    }

"""Helpers for the tests of sequences."""

from bunqueue_py import JobSpec, UnrecoverableError


def add_numbers(queue, count, sequence="a", **options):
    """Adds jobs with the data 0, 1, 2 and so on to one sequence."""
    return queue.add_bulk([JobSpec("apply", n, sequence=sequence, **options) for n in range(count)])


def kill_head(queue):
    """Makes the next job a dead letter, and returns it."""
    job = queue.manager.pull(queue)
    queue.manager.fail(job, UnrecoverableError("unknown plan"))
    return job.refresh()


def complete_all(queue):
    """Completes the jobs that can start, one after the other, and returns their data."""
    done = []
    while (job := queue.manager.pull(queue)) is not None:
        queue.manager.ack(job)
        done.append(job.data)
    return done


def findings(manager, reason):
    return [each.message for each in manager.health().findings if each.reason == reason]

"""Makes dead letters for tests that need some."""


def dead_letter(manager, queue="q", **options):
    """Adds a job to a queue that has no other ready job, and fails it permanently."""
    job = manager.push(queue, **options)
    manager.fail(manager.pull(queue), "down", unrecoverable=True)
    return job

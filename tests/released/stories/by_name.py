"""Describes jobs as the stories since 0.19 do. They list jobs by queue and name."""

from collections import Counter, defaultdict

from bunqueue_py.testing import Harness
from tests.released.stories.opening import config


def facts(value, names):
    """Returns those attributes, without the empty ones."""
    return without_empty({name: getattr(value, name) for name in names.split()})


def without_empty(found):
    return {name: value for name, value in found.items() if value}


def named_jobs(h):
    """Returns `(queue, name, job)` for each job. The later jobs of one name get a number."""
    found = []
    for queue in sorted(h.manager.queues()):
        seen = Counter()
        for job in sorted(
            h.queue(queue).iter_jobs(), key=lambda j: (j.name, j.created_at, j.run_at)
        ):
            seen[job.name] += 1
            name = job.name if seen[job.name] == 1 else f"{job.name} #{seen[job.name]}"
            found.append((queue, name, job))
    return found


def describe(job, names):
    def names_of(ids):
        return sorted(names.get(other, "(removed)") for other in ids)

    found = facts(
        job,
        "state failed_reason error data tags custom_id group priority attempts_made max_attempts "
        "progress created_at run_at finished_at",
    )
    return found | without_empty(
        {
            "result": job.state == "completed" and job.result(timeout=0),
            "logs": [line.text for line in job.logs().entries],
            "failed attempts": [facts(each, "reason error") for each in job.failed_attempts],
            "timeline": " ".join(entry.state for entry in job.timeline),
            "steps": [[step.name, step.kind, step.status] for step in job.steps()],
            "depends on": names_of(job.depends_on),
            "children": names_of(job.children_ids),
            "failed children": names_of(job.failed_children()),
            "ignored failures": names_of(job.ignored_failures()),
        }
    )


def gone_at(moment, storage, jobs):
    """Returns the names of those of the `named_jobs` that are deleted by then, by queue."""
    gone = defaultdict(list)
    with Harness(storage, start=moment, seed=2, config=config()) as h:
        h.advance(minutes=1)
        for queue, name, job in jobs:
            if h.manager.get_job(job.id) is None:
                gone[queue].append(name)
    return gone

"""The deliberate differences between what a release has told of its data and what is found today.

Each function here changes a stored story as one upgrade step of the changelog says.
"""

from copy import deepcopy
from datetime import datetime, timedelta

from bunqueue_py.core.model.links import REMOVED_CHILD_ERROR


def as_told_today(stored, release, *, is_migrated=False):
    """Returns the story that `release` has stored, with the changes of all later releases.
    `is_migrated`: the file was migrated before the story began."""
    story = deepcopy(stored)
    if tuple(map(int, release.split("."))) < (0, 20):
        keep_dead_letters(story)
        give_own_reasons(story)
        give_cancelled_jobs_a_state(story)
        show_cancelled_jobs_in_runs(story)
        leave_out_final_failures(story)
        keep_places_of_killed_jobs(story)
        follow_retried_dependencies(story)
    if tuple(map(int, release.split("."))) < (0, 21):
        run_the_jobs_of_time_windows(story)
    if "the view differed in" in story and not is_migrated:
        # A read-only view migrates nothing, so it shows what the release has stored.
        differed = story["the view differed in"]
        for part, known in story["opened"].items():
            changed = {name for name in known if known[name] != stored["opened"][part][name]}
            differed[part] = [name for name in known if name in {*changed, *differed[part]}]
    return story


def dicts_in(value):
    if isinstance(value, dict):
        yield value
        value = list(value.values())
    if isinstance(value, list):
        for item in value:
            yield from dicts_in(item)


def run_the_jobs_of_time_windows(story):
    """A new call no longer replaces the job that was stored under a window of `max_wait`."""
    replacement = ["sync", repr({"account": 7, "caller": "reader"}), "completed"]
    for ran in dicts_in(story):
        if isinstance(jobs := ran.get("jobs"), list) and replacement in jobs:
            jobs.append(["sync", repr({"account": 7, "caller": "writer"}), "completed"])
            jobs.sort()


def keep_dead_letters(story):
    for facts in dicts_in(story):
        if "expires_at" in facts:
            since, until = (
                datetime.fromisoformat(facts[key]) for key in ("entered_at", "expires_at")
            )
            if until - since == timedelta(days=7):
                del facts["expires_at"]
        for name, former_default in (("max_age", 604_800), ("max_entries", 10_000)):
            if facts.get(name) == former_default:
                del facts[name]
    gone = story.get("gone after two days", {})
    for queue, names in list(gone.items()):
        # A shorter limit holds only for dead letters, and the default only for cancelled jobs.
        is_limited = queue == "dlq_shorter_limits"
        gone[queue] = [n for n in names if is_cancelled(story["jobs"][queue][n]) != is_limited]
        if not gone[queue]:
            del gone[queue]


#: The jobs of 0.19 that get another reason, by name.
OWN_REASONS = {
    "child removed": "dependency_removed",
    "dependency removed": "dependency_removed",
    "dependency removed after failing": "dependency_removed",
    "dependency_timeout passed": "dependency_timeout",
    "dependency_timeout passes": "dependency_timeout",
}


def give_own_reasons(story):
    for facts in dicts_in(story):
        for name in facts.keys() & OWN_REASONS:
            if "failed_reason" in facts[name]:
                facts[name]["failed_reason"] = OWN_REASONS[name]
        # The stories before 0.19 list jobs by id.
        letters = facts.get("letters")
        for job_id, letter in letters.items() if isinstance(letters, dict) else ():
            job = facts["jobs"][job_id]
            if " was removed " in job.get("error", "").partition("failed: ")[0]:
                job["failed_reason"] = letter["reason"] = "dependency_removed"


def is_cancelled(job):
    return isinstance(job, dict) and job.get("failed_reason") in ("cancelled", "discarded")


def give_cancelled_jobs_a_state(story):
    for job in filter(is_cancelled, dicts_in(story)):
        job["state"] = "cancelled"
        if isinstance(job.get("timeline"), list):
            job["timeline"][-1] = job["timeline"][-1].replace("failed", "cancelled")
        elif "timeline" in job:
            job["timeline"] = job["timeline"].removesuffix("failed") + "cancelled"
    # The stories before 0.19 list jobs by id.
    if "opened" in story:
        jobs, letters = story["opened"]["jobs"], story["opened"]["letters"]
        for job_id in [job_id for job_id in letters if is_cancelled(jobs[job_id])]:
            del letters[job_id]
            if "failed" in story.get("left", ()):
                story["left"]["failed"] -= 1
    for queue, letters in list(story.get("dead letters", {}).items()):
        for name, letter in list(letters.items()):
            job = story["jobs"][queue][name]
            if is_cancelled(job):
                del letters[name]
            elif job["failed_reason"] in ("unrecoverable", "ttl_expired"):
                letter.pop("next_retry_at", None)
        if not letters:
            del story["dead letters"][queue]
    if scheduler := story.get("schedulers", {}).get("schedulers_with_runs", {}).get("cancelled"):
        scheduler["history"] = ["cancelled"]


def show_cancelled_jobs_in_runs(story):
    for ran in dicts_in(story):
        if "calls after a retry" not in ran:
            continue
        if isinstance(flow := ran["states"]["cancelled"], dict):
            flow["state"] = "cancelled"
            del flow["counts"]["failed"]
        else:
            # This story retries the single jobs that are in the state `failed`.
            ran["calls after a retry"].remove("cancelled")
            for part in ("states", "states after a retry"):
                ran[part]["cancelled"] = ["cancelled", "cancelled", []]


def leave_out_final_failures(story):
    """Unrecoverable and expired jobs get no automatic retry."""
    for reason in ("ttl_expired", "unrecoverable"):
        if story.get("runs", {}).get("auto_retry", {}).pop(reason, None):
            left = story["not completed"].setdefault("auto_retry", {})
            left[reason] = {"state": "failed", "failed_reason": reason}


KILLED = "the process ended while the job was active"


def keep_places_of_killed_jobs(story):
    """A job that was running at a kill has no back-off, and runs before later jobs."""
    # The stories before 0.19 begin at 01:00.
    for job in story.get("opened", {}).get("jobs", {}).values():
        if job.get("stall_count") and job["timeline"][-1] == "retrying 01 01:00:00":
            make_ready(job)
            ran = story["ran"]
            if job["name"] == "again":
                place = ran.index("1 running again")
                ran.insert(place - 1, ran.pop(place))
    for queue, name in ("running_pulled", "first attempt"), ("running_in_worker", "started"):
        job = story.get("jobs", {}).get(queue, {}).get(name, {})
        if job.get("error") == KILLED:
            make_ready(job)
        # On PostgreSQL, the job stays active until its lock expires.
        if job.get("state") == "active" or job.get("error") == KILLED:
            story["runs"][queue][name] = ["00:30"]


def follow_retried_dependencies(story):
    """A job sees each dependency in its present state, and its removed children as failed."""
    if "unpruned" in story:
        story["unpruned"]["started"]["order"].append(REMOVED_CHILD_ERROR)
    story.get("jobs", {}).get("flow_retried_child", {}).get("parent", {}).pop("ignored failures", 0)
    # A file is reviewed when it is opened. In a database, a job that was ready stays ready.
    total = story.get("opened", {}).get("jobs", {}).get("00000000-0006-7ce6-a000-f29126bb9d18")
    if "retried_sales" in story and total:
        stored = story["retried_sales"]["stored"]
        stored[2] = stored[2].replace("waiting", "waiting-children")
        total["state"] = "waiting-children"
        total["timeline"].append("waiting-children 01 00:36:23")


def make_ready(job):
    job["state"] = "prioritized" if job.get("priority") else "waiting"
    job["run_at"] = job["created_at"]

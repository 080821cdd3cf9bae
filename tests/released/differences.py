"""The deliberate differences between what a release has told of its data and what is found today.

Each function here changes a stored story as one upgrade step of the changelog says.
"""

from copy import deepcopy
from datetime import datetime, timedelta


def as_told_today(stored, *, is_migrated=False):
    """`is_migrated`: the file was migrated before the story began."""
    story = deepcopy(stored)
    keep_dead_letters(story)
    give_own_reasons(story)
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
    for queue in gone.keys() - {"dlq_shorter_limits"}:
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
        # The programs before 0.19 list jobs by id.
        letters = facts.get("letters")
        for job_id, letter in letters.items() if isinstance(letters, dict) else ():
            job = facts["jobs"][job_id]
            if " was removed " in job.get("error", "").partition("failed: ")[0]:
                job["failed_reason"] = letter["reason"] = "dependency_removed"

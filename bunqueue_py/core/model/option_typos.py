"""The message for a typo in the name of a job option, which suggests what the caller may have
meant."""

from __future__ import annotations

from collections.abc import Iterable

_OTHER_NAMES = {
    name: option
    for option, names in {
        "attempts": "retries retry max_retries max_tries max_attempts tries",
        "backoff": "retry_delay default_retry_delay retry_backoff min_backoff",
        "custom_id": "task_id job_id jobid id",
        "deduplication": "unique unique_key dedup dedup_key",
        "delay": "countdown defer_by enqueue_in",
        "lifo": "at_front",
        "priority": "prio",
        "remove_on_complete": "result_ttl keep_result ignore_result",
        "remove_on_fail": "failure_ttl",
        "run_at": "eta defer_until enqueue_at at schedule",
        "timeout": "time_limit soft_time_limit job_timeout",
        "ttl": "expires max_age",
    }.items()
    for name in names.split()
}
"""The names of our options in Celery, RQ, Huey, dramatiq, arq and BullMQ."""
_CHILD_POLICIES = {
    name: f"Give the child's FlowNode on_failure={policy!r}"
    for policy, in_bullmq in {
        "fail_parent": "failParentOnFailure",
        "continue_parent": "continueParentOnFailure",
        "ignore_dependency": "ignoreDependencyOnFailure",
        "remove_dependency": "removeDependencyOnFailure",
    }.items()
    for name in (in_bullmq, f"{policy}_on_failure")
}
"""BullMQ's options for a failed child. The similar `on_dependency_failure` is for dependents."""
_ELSEWHERE = {
    **_CHILD_POLICIES,
    **dict.fromkeys(
        ("unique", "unique_key", "unique_by", "debounce", "max_wait", "group_by", "sequence_by"),
        "To compute a key, a group or a sequence from a task's arguments, give @tasks.task(...) "
        "unique_by, debounce, group_by or sequence_by",
    ),
    **dict.fromkeys(
        ("rate_limit", "concurrency"),
        "Limits belong to a queue: give the task its own queue, and declare tasks.limits(...)",
    ),
}
"""What to say about names that are no job options, but have a meaning elsewhere."""


def unknown_option_message(options: Iterable[str], known: frozenset[str]) -> str:
    unknown = [name for name in options if name not in known]
    meant = dict.fromkeys(filter(None, (_similar_option(name, known) for name in unknown)))
    guess = f"did you mean {', '.join(map(repr, meant))}? The" if meant else "the"
    names = ", ".join(map(repr, unknown))
    text = f"unknown job option {names}; {guess} options are {', '.join(sorted(known))}"
    return ". ".join([text, *dict.fromkeys(_ELSEWHERE[n] for n in unknown if n in _ELSEWHERE)])


def _similar_option(name: str, known: frozenset[str]) -> str | None:
    """Returns the option with a similar name, or the one that other libraries call by this name."""
    from difflib import get_close_matches

    if name in _CHILD_POLICIES:
        return None
    plain = name.lower().lstrip("_")
    close = get_close_matches(plain, known, 1, 0.75)
    return _OTHER_NAMES.get(plain) or (close[0] if close else None)

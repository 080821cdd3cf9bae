"""Asks before a button starts a job again whose function still runs."""

from __future__ import annotations

from collections.abc import Container

from bunqueue_py.client.base_manager import BaseManager
from bunqueue_py.reports.hung_jobs import HungJob, hung_jobs
from bunqueue_py.web.actions import Query

RERUNS = {"retry": "Retry", "run-again": "Run again", "promote": "Run now"}
"""The actions that start one job again, with the labels of their buttons."""


def question_before(manager: BaseManager, action: Query) -> Query | None:
    """Returns the query of a confirmation page if the action would rerun a job whose function still
    runs, and otherwise `None`. Checking when the button is pressed also covers a page that was
    rendered before the function hung."""
    if action.get("do") not in RERUNS or "id" not in action or "anyway" in action:
        return None
    if not hung_jobs(manager, action["id"]):
        return None
    return {"page": "job", "id": action["id"], "ask": action["do"], "seen": action.get("seen", "")}


def hung_among(manager: BaseManager, job_ids: Container[str]) -> list[HungJob]:
    return [hung for hung in hung_jobs(manager) if hung.run.job_id in job_ids]

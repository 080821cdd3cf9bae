"""Every call and option in the table of docs/embedding.md runs as it is written."""

import re
from contextlib import suppress

import pytest

import bunqueue_py
from bunqueue_py import UnrecoverableError, Worker
from bunqueue_py.testing import hang
from tests.support import ROOT


def code_in_the_table():
    """Returns the calls, attributes, classes and options, but no bare parameters or strings."""
    page = (ROOT / "docs" / "embedding.md").read_text(encoding="utf-8")
    cells = re.findall(r"^\|.+?\|(.+)\|$", page, re.M)
    found = {code for cell in cells for code in re.findall(r"`(.+?)`", cell)}
    assert len(found) > 20
    return sorted(code for code in found if re.search(r"[.(=A-Z]", code))


@pytest.mark.parametrize("code", code_in_the_table())
def test_the_code_in_the_table_runs(h, code):
    if re.match(r"\w+=", code):
        code = f"mail.add(name, data, {code})"
    mail = h.queue("mail")
    mail.add("welcome")
    job = h.manager.pull(mail)
    if "result()" in code:
        h.manager.ack(job)
    elif "retry" in code:
        h.manager.fail(job, "refused", unrecoverable=True)
    names = {
        **{name: getattr(bunqueue_py, name) for name in bunqueue_py.__all__},
        **{name: name for name in ("name", "data", "text")},
        "manager": h.manager,
        "mail": mail,
        "worker": Worker(mail, str),
        "job": job,
        "job_id": job.id,
    }
    with suppress(UnrecoverableError):
        exec(code, names)


def test_the_progress_listener_hears_the_last_report_and_leaves_the_handlers_data_alone(h):
    (code,) = (code for code in code_in_the_table() if '"progress"' in code)
    printed, results = [], []

    def handler(job):
        job.data["checked"] = True
        job.update_progress(100)
        results.append(job.data)

    mail = h.queue("mail")
    worker = Worker(mail, handler)
    exec(code, {"manager": h.manager, "mail": mail, "worker": worker, "print": printed.append})
    with worker:
        mail.add("welcome", {}, remove_on_complete=True)
        h.run_until_idle()
    assert (printed, results) == ([100], [{"checked": True}])


def test_the_failure_listener_hears_a_timeout(h):
    (code,) = (code for code in code_in_the_table() if '"failed"' in code and "lambda" in code)
    printed = []
    mail = h.queue("mail")
    worker = Worker(mail, lambda job: hang())
    exec(code, {"manager": h.manager, "mail": mail, "worker": worker, "print": printed.append})
    with worker:
        job = mail.add("welcome", timeout=1, attempts=1)
        h.advance(seconds=2)
    assert printed == [job.refresh().error]


def test_retry_all_leaves_cancelled_jobs_alone(h):
    (code,) = (code for code in code_in_the_table() if "retry_all" in code)
    mail = h.queue("mail")
    failed, cancelled = mail.add("welcome"), mail.add("remind")
    h.manager.fail(h.manager.pull(mail), "refused", unrecoverable=True)
    cancelled.cancel()
    exec(code, {"mail": mail})
    assert (failed.refresh().state, cancelled.refresh().state) == ("waiting", "cancelled")

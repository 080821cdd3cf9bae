"""A made-up shop, and its dashboard in Chromium.

`python -m tests.tools.dashboard_pictures FOLDER` saves a picture of each page: wide and narrow,
light and dark.
"""

import logging
import shutil
import sys
import threading
from contextlib import contextmanager, nullcontext
from itertools import product
from pathlib import Path

import pytest

from bunqueue_py import Backoff, FlowNode, FlowProducer, JobSpec, Queue, steps
from bunqueue_py.testing import Harness, hang
from bunqueue_py.web.server import LocalServer
from tests.support.webhook_server import FakeReceiver

LOOKS = list(product((1280, 390), ("light", "dark")))
CHROMIUM = next(
    filter(None, map(shutil.which, ("chromium", "chromium-browser", "google-chrome"))), None
)


class GatewayTimeout(Exception):
    pass


def fill_shop(h: Harness) -> dict[str, str]:
    """An hour of work. Returns the address of each page."""
    manager = h.manager

    def run(queue, seconds=0.0, error=None):
        job = manager.pull(queue, owner=f"{queue}-1")
        job.log("calling the service")
        h.advance(seconds=seconds, raise_errors=False)
        manager.fail(job, error) if error else manager.ack(job, {"ok": True})
        return job

    h.worker("emails", lambda job: "sent", name="mailer", concurrency=16)
    h.worker("reports", lambda job: 60 // (job.now.minute - 40), name="reporter", concurrency=2)
    manager.schedulers.upsert("reports", "sales", every=300, job=JobSpec("add up", attempts=1))
    manager.schedulers.upsert("reports", "nightly", cron="30 2 * * *", tz="Europe/Rome")
    manager.pause("imports")
    Queue("payouts", manager).limits.set_rate_limit(100, per=60)
    Queue("emails", manager).groups["newsletter"].pause()
    manager.push_batch("imports", [("import", {"row": n}) for n in range(118)])
    for minute in range(57):
        manager.push_batch(
            "emails",
            [("welcome", {"to": f"user{n}@example.com"}) for n in range(9 + minute * 7 % 5)],
        )
        for n in range(3):
            data = {"payout": 7000 + minute * 3 + n, "amount": "184.20", "iban": "XX00 1234 5678"}
            manager.push("payouts", data, name="transfer", attempts=2, backoff=Backoff.fixed(0))
            for _ in range(1 + (minute > 44)):
                payout = run(
                    "payouts", 3, GatewayTimeout("the bank did not answer") if minute > 44 else None
                )
        h.advance(seconds=60 - h.now.second, raise_errors=False)
    manager.push("emails", {"to": "ada@example.com"}, name="reminder", delay=7200)
    manager.push("emails", name="spring offers", group="newsletter")
    pages = [FlowNode("documents", f"page {n}") for n in (1, 2, 3)]
    parts = [FlowNode("documents", "bind", children=pages), FlowNode("documents", "cover")]
    FlowProducer(manager).add(FlowNode("documents", "catalogue", children=parts))
    for seconds in (4, 9, 6, 3):
        run("documents", seconds)
    h.worker("documents", lambda job: job.update_progress(60) or hang(), name="printer")
    h.worker(
        "orders", lambda job: [steps.run("charge", dict, id=7), steps.wait("approval", 86_400)]
    )
    order = manager.push("orders", name="fulfil")
    h.advance(seconds=8, raise_errors=False)
    names = ("queues", "tasks", "jobs", "dead-letters", "flows", "schedules", "workers")
    return {
        **{name: f"?page={name}" for name in names},
        "job": f"?page=job&id={payout.id}",
        "steps": f"?page=job&id={order.id}",
        "two-weeks": "?period=two-weeks",
        "selection": f"?page=confirm&do=remove-selected&job-{payout.id}=on",
        "later": "?page=jobs&state=later",
        "matching": "?page=confirm&do=cancel-matching&queue=imports",
        "confirm": "?page=confirm&do=retry-all&queue=payouts",
    }


def fill_webhooks(h: Harness) -> dict[str, str]:
    """A webhook that works, one whose receiver has been down for days, and one that is gone."""
    manager = h.manager
    answers = {"/crm": 200, "/warehouse": 503, "/chat": 410}
    with pytest.MonkeyPatch.context() as patch:
        FakeReceiver(patch).answer = lambda post: answers[post.path]
        for path in answers:
            manager.webhooks.add(f"https://{path[1:]}.example.com{path}", "job.pushed", "parcels")
        for _ in range(3):
            manager.push("parcels").remove()
            h.send_webhooks()
        h.advance(days=4)
        h.send_webhooks()
    return {"webhooks": "?page=webhooks"}


def fill_flow(h: Harness) -> dict[str, str]:
    """One download, 200 conversions of which one has failed, and a job that merges them."""
    manager = h.manager

    def finish(jobs, seconds):
        h.advance(seconds=seconds, raise_errors=False)
        for job in jobs:
            manager.ack(job)

    download = manager.push("files", name="download")
    spec = JobSpec("convert", depends_on=[download], attempts=1)
    last = manager.push("files", name="merge", depends_on=manager.push_batch("media", [spec] * 200))
    finish([manager.pull("files")], 6)
    finish([manager.pull("media") for _ in range(190)], 14)
    broken, *others = (manager.pull("media") for _ in range(10))
    finish(others[2:], 9)
    manager.fail(broken, GatewayTimeout("the converter did not answer"))
    others[0].update_progress(60)
    h.advance(seconds=3, raise_errors=False)
    return {
        "flow": "?page=flows",
        "needed": f"?page=job&id={broken.id}",
        "retry-flow": f"?page=confirm&do=retry-flow&id={last.id}",
    }


def fill_tasks(h: Harness, count: int = 7) -> dict[str, str]:
    """Tasks that share a queue: one fills it, one is slow, and one fails."""
    manager = h.manager
    tasks = [  # name, seconds for a run, completed, dead, waiting
        ("search.reindex", 0.4, 210, 0, 4_812),
        ("images.resize", 19, 96, 2, 240),
        ("billing.charge", 1.8, 130, 23, 37),
        ("mail.send_receipt", 0.3, 340, 1, 905),
        ("reports.export", 21, 19, 0, 3),
        ("crm.sync_contact", 1.1, 75, 0, 118),
        ("cache.invalidate", 0.002, 120, 0, 0),
        *((f"partners.feeds.import_catalogue_{n}", n % 5, 1, 0, n % 9) for n in range(count)),
    ][:count]
    for name, seconds, completed, dead, _ in tasks:
        for n in range(completed + dead):
            manager.push("default", name=name, attempts=1, tags=[f"customer:{n % 4}"])
            job = manager.pull("default")
            h.advance(seconds=seconds * (0.7 + n % 7 / 10), raise_errors=False)
            manager.fail(job, GatewayTimeout("no answer")) if n < dead else manager.ack(job)
    for name, *_, waiting in tasks:
        manager.push_batch("default", [(name, n) for n in range(waiting)])
        h.advance(seconds=40, raise_errors=False)
    for _ in range(4):
        manager.pull("default")
        manager.push("default", name="billing.charge", delay=3600)
    return {f"{count}-tasks": "?page=tasks"}


@contextmanager
def serving(manager):
    """Yields the address of the manager's dashboard."""
    with LocalServer(lambda: nullcontext(manager), 0, ["iban"], read_only=False) as server:
        threading.Thread(target=server.serve_forever, args=(0.05,)).start()
        try:
            yield server.url
        finally:
            server.shutdown()


@contextmanager
def chromium():
    from playwright.sync_api import sync_playwright

    with sync_playwright() as driver, driver.chromium.launch(executable_path=CHROMIUM) as browser:
        yield browser


def save_pictures(folder, fill, *arguments):
    with Harness() as harness:
        addresses = fill(harness, *arguments)
        with serving(harness.manager) as url, chromium() as browser:
            for width, scheme in LOOKS:
                page = browser.new_page(
                    viewport={"width": width, "height": 640}, color_scheme=scheme
                )
                for name, address in addresses.items():
                    page.goto(url + address)
                    path = Path(folder, f"{name}-{width}-{scheme}.png")
                    page.screenshot(path=path, full_page=True, caret="initial")


if __name__ == "__main__":
    logging.disable()
    save_pictures(sys.argv[1], fill_shop)
    save_pictures(sys.argv[1], fill_flow)
    save_pictures(sys.argv[1], fill_webhooks)
    for task_count in (3, 7, 300):
        save_pictures(sys.argv[1], fill_tasks, task_count)

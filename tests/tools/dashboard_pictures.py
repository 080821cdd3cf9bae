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

from bunqueue_py import Backoff, FlowNode, FlowProducer, JobSpec, Queue, steps
from bunqueue_py.testing import Harness, hang
from bunqueue_py.web.server import LocalServer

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
        h.advance(seconds=seconds)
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
        h.advance(seconds=60 - h.now.second)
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
    h.advance(seconds=8)
    names = ("queues", "jobs", "dead-letters", "flows", "schedules", "workers")
    return {
        **{name: f"?page={name}" for name in names},
        "job": f"?page=job&id={payout.id}",
        "steps": f"?page=job&id={order.id}",
        "two-weeks": "?period=two-weeks",
        "selection": f"?page=confirm&do=remove-selected&job-{payout.id}=on",
        "confirm": "?page=confirm&do=retry-all&queue=payouts",
    }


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


if __name__ == "__main__":
    logging.disable()
    with Harness() as harness:
        addresses = fill_shop(harness)
        with serving(harness.manager) as url, chromium() as browser:
            for width, scheme in LOOKS:
                page = browser.new_page(
                    viewport={"width": width, "height": 640}, color_scheme=scheme
                )
                for name, address in addresses.items():
                    page.goto(url + address)
                    path = Path(sys.argv[1], f"{name}-{width}-{scheme}.png")
                    page.screenshot(path=path, full_page=True, caret="initial")

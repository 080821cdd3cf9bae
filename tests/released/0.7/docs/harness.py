from bunqueue_py import Backoff
from bunqueue_py.testing import Harness


def test_an_email_is_retried_until_the_server_answers():
    with Harness() as h:
        emails = h.queue("emails")
        h.worker(emails, lambda job: "sent")
        h.fail_next(emails, ConnectionError("the mail server is busy"), times=2)
        job = emails.add("welcome", attempts=5, backoff=Backoff.fixed(60, jitter=0))

        report = h.run_until_idle()  # the first attempt; the clock does not move
        assert report.runs == 1 and report.waits == [job]

        h.advance(minutes=1)  # the second attempt
        assert job.refresh().attempts_made == 2

        h.drain()  # advance the clock until no jobs are left
        h.assert_completed(job)


import asyncio

from bunqueue_py import Tasks

tasks = Tasks("jobs.db")


@tasks.task
async def look_up(user: str) -> str:
    return await accounts.get()  # stands for a database pool, which belongs to one event loop


async def check_look_up():
    with Harness(app_loop=True) as h, tasks.on(h.manager):
        async with tasks.workers():
            job = await look_up.aio.delay("ada")
            await accounts.put("account 7")
            await h.aio.run_until_idle()
            assert await job == "account 7"


accounts: asyncio.Queue[str] = asyncio.Queue()
asyncio.run(check_look_up())


pytest_plugins = ["bunqueue_py.testing.pytest_plugin"]


def test_rows_are_imported_ten_per_minute(bunqueue):
    rows = bunqueue.queue("rows")
    rows.limits.set_rate_limit(10, per=60)
    bunqueue.worker(rows, lambda job: None)
    rows.add_bulk([("row", n) for n in range(25)])

    bunqueue.advance(seconds=90)
    assert rows.counts().completed == 20


from bunqueue_py.testing import hang


def test_a_customer_is_charged_once_despite_a_crash(tmp_path):
    with Harness(tmp_path / "shop.db") as h:
        orders = h.queue("orders")
        charged, mailed = set(), []

        def fulfil(job):
            charged.add(job.data["order"])  # idempotent: repeating this has no effect
            if job.attempt == 1:
                return hang()  # the process crashes here
            mailed.append(job.data["order"])

        h.worker(orders, fulfil)
        job = orders.add("fulfil", {"order": 7})
        h.run_until_idle()

        assert h.crash_and_restart().kept == [job.id]
        assert job.refresh().attempts_made == 1  # the crash counts as an attempt

        h.drain()
        assert charged == {7} and mailed == [7]


from bunqueue_py.testing import handler_context


def greet(job):
    job.update_progress(50)
    return f"hello {job.data['name']}"


def test_greet():
    job = handler_context({"name": "ada"})
    assert greet(job) == "hello ada"
    assert job.refresh().progress == 50

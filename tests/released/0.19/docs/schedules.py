from bunqueue_py import Tasks

tasks = Tasks("jobs.db")


@tasks.periodic(cron="0 9 * * MON-FRI", tz="America/New_York")
def send_report() -> None: ...


@tasks.periodic(every=600, timeout=60)
def sync_prices() -> None: ...

@tasks.task
def sales_report(region: str) -> None: ...


tasks.schedule("report-eu", sales_report, args=["eu"], cron="0 6 * * *", tz="Europe/Rome")
tasks.schedule("report-us", sales_report, kwargs={"region": "us"}, every=3600, priority=5)

from zoneinfo import ZoneInfo

from bunqueue_py import current_job

ZONE = ZoneInfo("America/New_York")


@tasks.periodic(cron="30 23 * * *", tz=ZONE)
def report_the_day() -> None:
    job = current_job(required=True)
    print((job.planned_at or job.created_at).astimezone(ZONE).date())

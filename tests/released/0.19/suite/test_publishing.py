# test_publishing.py
from unittest.mock import patch

from bunqueue_py import steps
from shop import tasks


@tasks.task
def upload(file: str) -> int: ...


@tasks.task
def total(sizes: list[int]) -> int:
    return sum(sizes)


@tasks.task(unique_by="site")
def publish(site: str) -> int:
    files = steps.run("find", lambda: ["a.html", "b.html", "c.html"])
    return steps.start("all", total.result_of([upload.result_of(f) for f in files])).result()


def test_publishing_survives_a_failed_upload(bunqueue):
    bunqueue.fail_next(upload, ConnectionError)
    with patch.object(upload, "fn", return_value=1):
        job = publish.delay("docs")
        bunqueue.drain()
    assert job.result() == 3

from bunqueue_py import Tasks

tasks = Tasks("jobs.db")


@tasks.task
def download(url: str) -> str:
    return url.rpartition("/")[2]


@tasks.task(queue="images")
def convert(file: str, to: str) -> str:
    return f"{file}.{to}"


@tasks.task
def merge(files: list[str]) -> str:
    return " + ".join(files)


file = download.result_of("https://example.com/cat")  # runs once, although two jobs use it
job = merge.delay([convert.result_of(file, to) for to in ("png", "jpg")])

with tasks.workers():
    assert job.result(timeout=30) == "cat.png + cat.jpg"

from glob import glob

from bunqueue_py import steps


@tasks.task
def convert_all(pattern: str) -> str:
    files = steps.run("find", glob, pattern)  # The second run gets the stored list.
    merged = merge.result_of([convert.result_of(file, "png") for file in files])
    return steps.start("all", merged).result()

from bunqueue_py import JobFailedError


@tasks.task(on_dependency_failure="ignore")
def report(files: list[str | JobFailedError]) -> str:
    failed = [file for file in files if isinstance(file, JobFailedError)]
    return f"{len(failed)} of {len(files)} conversions failed"

job_id = merge.delay([convert.result_of("cat", to) for to in ("png", "jpg")]).id

found = tasks.manager.get_job(job_id)  # in a later request
assert found is not None
flow = found.flow()
counts = flow.counts()
assert (counts.completed, counts.total) == (0, 3)
assert flow.cancel() == 3
assert flow.retry(include_cancelled=True) == 3

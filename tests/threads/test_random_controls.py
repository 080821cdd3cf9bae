"""Random controls beside busy workers lose no job, run none twice, and use no attempt."""

import pytest

from bunqueue_py import Queue
from tests.crashes.control_rounds import EXECUTORS, LOG, add_jobs, check_log, work_under_controls

pytestmark = [pytest.mark.slow, pytest.mark.threads]


@pytest.fixture(params=["memory", "file"])
def storage(request, path):
    return path if request.param == "file" else None


@pytest.mark.parametrize("executor", EXECUTORS)
def test_each_job_runs_once_unless_a_control_has_ended_it(
    manager, tmp_path, monkeypatch, slow_rounds, executor
):
    monkeypatch.setenv(LOG, str(tmp_path / "log"))
    queue, count = Queue("q", manager), slow_rounds(600, 10_000)
    add_jobs(queue, count)
    work_under_controls(queue, executor, seed=1)
    histories = check_log(count)
    for job in [*queue.iter_jobs("completed"), *queue.iter_jobs("failed")]:
        if "cancel" not in histories[int(job.name)]:  # That counts an attempt if the job runs.
            assert (job.attempts_made, job.stall_count) == (0, 0)

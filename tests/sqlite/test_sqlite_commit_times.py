"""`CommitCoordinator`: when the writer commits, and which changes wait for it."""

import pytest

from bunqueue_py import StorageError
from bunqueue_py.core import commit_coordinator
from bunqueue_py.core.commit_coordinator import GROUP_WAIT, TIDY, WRITE, CommitCoordinator
from tests.support.sqlite_files import HurriedClock


@pytest.fixture
def coordinator() -> CommitCoordinator:
    return CommitCoordinator(0.01, 0.1)


def test_nothing_is_due_without_marks(coordinator: CommitCoordinator) -> None:
    assert coordinator.next_action(5.0) == (TIDY, None)


def test_a_mark_is_written_after_the_interval(coordinator: CommitCoordinator) -> None:
    coordinator.marked(5.0)
    coordinator.marked(5.005)
    assert coordinator.next_action(5.004) == (WRITE, pytest.approx(0.006))
    assert coordinator.next_action(5.02) == (WRITE, 0.0)
    coordinator.commit_now()
    assert coordinator.next_action(5.004) == (WRITE, 0.0)


def test_the_lag_is_the_age_of_the_oldest_mark_including_those_being_written(
    coordinator: CommitCoordinator,
) -> None:
    coordinator.marked(5.0)
    coordinator.begin_commit()
    coordinator.marked(6.0)
    assert coordinator.lag(7.0) == 2.0
    coordinator.failed(StorageError("no"), 7.0)
    coordinator.begin_commit()
    assert coordinator.lag(8.0) == 3.0
    coordinator.succeeded(2, 10, 8.0, 9.0)
    assert coordinator.lag(9.0) == 0.0


def tell() -> None:
    """Never called in these tests."""


def test_after_a_commit_for_one_durable_job_the_next_commit_starts_at_once(
    coordinator: CommitCoordinator,
) -> None:
    coordinator.wait_for(1, tell, force=False)
    assert coordinator.next_action(5.0) == (WRITE, 0.0)
    coordinator.begin_commit()
    coordinator.succeeded(1, 1, 5.0, 5.1)
    coordinator.wait_for(2, tell, force=False)
    assert coordinator.next_action(5.1) == (WRITE, 0.0)


def test_after_a_group_commit_the_next_commit_waits_briefly_for_as_many_durable_jobs(
    coordinator: CommitCoordinator,
) -> None:
    for _ in range(3):
        coordinator.wait_for(1, tell, force=False)
    coordinator.begin_commit()
    coordinator.wait_for(2, tell, force=False)  # This job arrives during the commit.
    assert len(coordinator.succeeded(1, 3, 5.0, 5.1)) == 3
    coordinator.wait_for(2, tell, force=False)
    assert coordinator.next_action(5.1) == (WRITE, pytest.approx(GROUP_WAIT))
    coordinator.wait_for(2, tell, force=False)
    coordinator.wait_for(2, tell, force=False)
    assert coordinator.next_action(5.1) == (WRITE, 0.0)


def test_the_wait_for_more_durable_jobs_is_bounded(coordinator: CommitCoordinator) -> None:
    for _ in range(3):
        coordinator.wait_for(1, tell, force=False)
    coordinator.begin_commit()
    coordinator.succeeded(1, 3, 5.0, 5.1)
    coordinator.wait_for(2, tell, force=False)
    assert coordinator.next_action(5.1 + 2 * GROUP_WAIT) == (WRITE, 0.0)


def test_a_commit_waits_for_durable_jobs_as_soon_as_one_is_marked(
    coordinator: CommitCoordinator,
) -> None:
    for _ in range(3):
        coordinator.wait_for(1, tell, force=False)
    coordinator.begin_commit()
    coordinator.succeeded(1, 3, 5.0, 5.1)
    coordinator.marked(5.1)  # The first caller has pushed again, but does not wait yet.
    assert coordinator.next_action(5.1) == (WRITE, pytest.approx(GROUP_WAIT))
    # No durable job has arrived within `GROUP_WAIT`, so the commit waits for the normal interval.
    assert coordinator.next_action(5.1 + GROUP_WAIT) == (WRITE, pytest.approx(0.01 - GROUP_WAIT))


def test_the_writer_wakes_up_when_the_last_expected_durable_job_waits(
    coordinator: CommitCoordinator,
) -> None:
    clock = HurriedClock()
    for _ in range(3):
        coordinator.wait_for(1, tell, force=False)
    coordinator.sleep(clock, None)  # This consumes the wake-up from those three jobs.
    coordinator.begin_commit()
    coordinator.succeeded(1, 3, 5.0, 5.1)
    coordinator.marked(5.1)
    coordinator.next_action(5.1)
    coordinator.wait_for(2, tell, force=False)
    coordinator.sleep(clock, GROUP_WAIT)  # This sleep times out, since two more jobs are expected.
    assert clock.now == pytest.approx(1000 + GROUP_WAIT)
    coordinator.begin_commit()
    coordinator.succeeded(2, 1, 5.1, 5.2)
    coordinator.marked(5.2)
    coordinator.next_action(5.2)
    coordinator.wait_for(3, tell, force=False)
    coordinator.sleep(clock, 10)  # The last expected job ends this sleep at once.
    assert clock.now == pytest.approx(1000 + GROUP_WAIT)


def test_a_single_durable_job_wakes_the_writer_long_after_a_shared_commit(
    coordinator: CommitCoordinator,
) -> None:
    clock = HurriedClock()
    for _ in range(3):
        coordinator.wait_for(1, tell, force=False)
    coordinator.sleep(clock, None)
    coordinator.begin_commit()
    coordinator.succeeded(1, 3, 5.0, 5.1)
    coordinator.marked(6.0)
    coordinator.next_action(6.0)
    coordinator.wait_for(2, tell, force=False)
    coordinator.sleep(clock, 10)
    assert clock.now == 1000


def test_a_forced_commit_is_not_satisfied_by_an_earlier_commit(
    coordinator: CommitCoordinator,
) -> None:
    coordinator.marked(5.0)
    coordinator.wait_for(1, tell, force=False)
    coordinator.begin_attempt()
    coordinator.begin_commit()
    forced = coordinator.wait_for(1, tell, force=True)
    refused = coordinator.failed(StorageError("no"), 5.1)
    assert forced is not None
    assert forced not in refused
    assert len(refused) == 1
    assert coordinator.next_action(5.1) == (WRITE, 0.0)
    coordinator.begin_attempt()
    assert coordinator.failed(StorageError("no"), 5.2) == [forced]
    assert coordinator.next_action(5.2) == (
        WRITE,
        pytest.approx(2 * commit_coordinator.FIRST_DISK_RETRY),
    )


def test_the_first_retry_after_a_success_comes_soon(coordinator: CommitCoordinator) -> None:
    for _ in range(5):
        coordinator.begin_commit()
        coordinator.failed(StorageError("no"), 5.0)
    assert coordinator.next_action(5.0) == (
        WRITE,
        pytest.approx(16 * commit_coordinator.FIRST_DISK_RETRY),
    )
    coordinator.begin_commit()
    coordinator.succeeded(6, 1, 5.0, 5.1)
    coordinator.begin_commit()
    coordinator.failed(StorageError("no"), 6.0)
    assert coordinator.next_action(6.0) == (
        WRITE,
        pytest.approx(commit_coordinator.FIRST_DISK_RETRY),
    )


def test_the_unwritten_row_limit_follows_the_speed_of_the_disk(
    coordinator: CommitCoordinator,
) -> None:
    assert coordinator.row_limit == 2 * commit_coordinator.COMMIT_ROWS
    for _ in range(50):
        # Half of the rows are being written while the other half collect. The disk writes 100,000
        # rows/s.
        rows = round(coordinator.row_limit / 2)
        coordinator.succeeded(1, rows, 5.0, 5.0 + rows / 100_000)
    assert coordinator.row_limit == pytest.approx(5000, rel=0.01)
    for _ in range(50):
        coordinator.succeeded(1, 100, 5.0, 5.1)
    assert coordinator.row_limit == commit_coordinator.MIN_ROW_LIMIT
    coordinator.succeeded(1, 1000, 5.0, 5.01)
    room = coordinator.row_limit
    # A commit of one row says nothing about the disk's throughput.
    coordinator.succeeded(1, 1, 5.0, 6.0)
    assert coordinator.row_limit == room > commit_coordinator.MIN_ROW_LIMIT


def test_an_oversized_cut_does_not_lower_the_unwritten_row_limit_to_zero(
    coordinator: CommitCoordinator,
) -> None:
    # This commit writes 100,000 rows/s. The limit becomes the number of rows that the disk writes
    # in a quarter of `max_lag`, which is 2,500 rows in 25 ms.
    coordinator.succeeded(1, 20_000, 5.0, 5.2)
    assert coordinator.row_limit == pytest.approx(2500)


def test_the_unwritten_row_limit_falls_quickly_and_grows_slowly(
    coordinator: CommitCoordinator,
) -> None:
    coordinator.row_limit = 8000.0
    coordinator.succeeded(1, 4000, 5.0, 5.1)  # This commit takes four times its target.
    assert coordinator.row_limit == pytest.approx(2000)
    coordinator.succeeded(1, 1000, 5.0, 5.001)
    assert coordinator.row_limit == pytest.approx(2500)
    coordinator.succeeded(1, 1250, 5.0, 5.02)  # This commit takes slightly less than its target.
    assert coordinator.row_limit == pytest.approx(2500 * 1.25)


def test_a_small_fast_commit_does_not_change_the_unwritten_row_limit(
    coordinator: CommitCoordinator,
) -> None:
    coordinator.row_limit = 8000.0
    # This looks like 15,000 rows/s, but a small commit mostly waits for the disk and the GIL.
    coordinator.succeeded(1, 300, 5.0, 5.02)
    assert coordinator.row_limit == 8000
    coordinator.succeeded(1, 300, 5.0, 5.03)
    assert coordinator.row_limit == pytest.approx(8000 * 25 / 30)


def test_after_backpressure_the_writer_collects_changes_for_an_interval(
    coordinator: CommitCoordinator,
) -> None:
    coordinator.marked(5.0)
    coordinator.begin_commit()
    coordinator.marked(5.001)
    bell = coordinator.throttle(5000, 5.002)
    assert bell is not None
    coordinator.succeeded(1, 4000, 5.0, 5.02)
    assert bell.acquire(blocking=False)
    # The next commit waits for a whole interval, to collect the changes of the released callers.
    assert coordinator.next_action(5.02) == (WRITE, pytest.approx(0.01))


def test_under_load_the_writer_collects_for_an_interval_after_each_commit(
    coordinator: CommitCoordinator,
) -> None:
    coordinator.marked(5.0)
    coordinator.begin_commit()
    coordinator.marked(5.001)
    coordinator.succeeded(1, 500, 5.0, 5.02)
    assert coordinator.next_action(5.02) == (WRITE, pytest.approx(0.01))
    coordinator.commit_now()
    assert coordinator.next_action(5.02) == (WRITE, 0.0)


def test_a_long_interval_is_not_waited_for_again_after_a_commit() -> None:
    coordinator = CommitCoordinator(1.0, 0.1)
    coordinator.begin_commit()
    coordinator.marked(5.0)
    coordinator.succeeded(1, 500, 5.98, 5.99)
    assert coordinator.next_action(5.99) == (WRITE, pytest.approx(0.025))


def test_a_durable_job_is_written_without_collecting_more(coordinator: CommitCoordinator) -> None:
    coordinator.begin_commit()
    coordinator.marked(5.001)
    coordinator.succeeded(1, 500, 5.0, 5.02)
    coordinator.wait_for(2, lambda: None, force=False)
    assert coordinator.next_action(5.02) == (WRITE, 0.0)


def test_a_slow_writer_does_not_wait_to_collect(coordinator: CommitCoordinator) -> None:
    coordinator.begin_commit()
    coordinator.marked(5.001)
    coordinator.succeeded(1, 500, 5.0, 5.03)
    assert coordinator.next_action(5.03) == (WRITE, 0.0)

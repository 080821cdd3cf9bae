"""Runs unit tests a second time, on SQLite: a manager without a storage gets a file of its own, and
when it closes, the file is compared with memory.

Slow tests and those with thousands of jobs are left out. Of a test with many cases two run.
"""

from __future__ import annotations

import itertools
from pathlib import Path
from typing import Any

import pytest

from bunqueue_py import QueueManager, SqliteStorage
from bunqueue_py.client import manager as manager_module
from tests.checks import is_open
from tests.storage_check import check_storage
from tests.unit_suite import thin_out

HERE = Path(__file__).parent
KEPT_BY_NAME = "its back-off is a function within the test, which a file cannot keep by its name"
MANY = "thousands of jobs or groups, each with a row; it is about memory or time"
IN_EVERY_RUN = {
    "test_push_pull_on_sqlite.py",
    "test_tokens_on_sqlite.py",
    "test_flows_on_sqlite.py",
}
"""The others are marked slow: all together they take a minute."""

LEFT_OUT = {
    "test_counting_needs_no_timer_in_memory_or_when_turned_off": "about memory",
    "test_a_run_of_a_scheduler_takes_few_function_calls": "a file's writing has calls of its own",
    "test_a_hundred_thousand_changes_leave_no_memory_behind": MANY,
    "test_ten_thousand_dead_letters_that_come_and_go_leave_no_memory_behind": MANY,
    "test_a_late_pass_over_thousands_of_runs_misses_none": MANY,
    "test_many_automatic_retries_due_at_once_happen_in_bounded_passes": MANY,
    "test_a_job_deleted_by_keep_completed_before_its_age_takes_no_memory": MANY,
    "test_a_job_deleted_by_count_before_its_age_takes_no_memory": MANY,
    "test_claiming_several_jobs_does_not_search_all_groups": MANY,
    "test_999_blocked_groups_of_1000_do_not_slow_down_the_open_one": MANY,
    "test_10_000_groups_used_once_leave_no_memory_behind": MANY,
    "test_an_expired_cool_down_of_a_group_without_jobs_is_deleted": MANY,
    "test_expired_held_keys_leave_no_memory_behind": MANY,
    "test_keys_that_are_taken_and_released_all_day_leave_no_memory_behind": MANY,
    "test_keep_completed_bounds_all_queues_together_however_they_are_spread": MANY,
    "test_no_job_starts_early_and_equal_due_times_run_first_in_first_out": MANY,
    "test_iter_jobs_and_counts_per_priority_include_grouped_jobs": MANY,
    "test_iter_jobs_yields_no_grouped_job_twice_while_groups_come_and_go": MANY,
    "test_retry_all_continues_after_many_skipped_jobs": MANY,
    "test_a_filtered_page_counts_only_what_it_finds": MANY,
    "test_a_waiting_caller_gets_a_result_that_is_evicted_at_once": "the file still has that result",
    "test_a_back_off_with_one_attempt_is_accepted_and_never_used": KEPT_BY_NAME,
    "test_a_custom_back_off_gets_the_number_of_the_failed_attempt_and_its_error": KEPT_BY_NAME,
    "test_a_custom_back_off_that_returns_an_invalid_value_gives_the_default_wait": KEPT_BY_NAME,
    "test_a_custom_back_off_that_raises_loses_no_job": KEPT_BY_NAME,
    "test_a_custom_back_off_that_raises_in_a_sweep_loses_no_job": KEPT_BY_NAME,
    "test_a_custom_back_off_may_use_the_manager": KEPT_BY_NAME,
}


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Leaves out what is said above."""
    thin_out(config, items, HERE, IN_EVERY_RUN, LEFT_OUT)


@pytest.fixture(autouse=True)
def on_sqlite(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Every manager of the test lives on a file, unless the test names a storage itself."""
    chosen, close = manager_module.checked_storage, QueueManager.close
    numbers, paths = itertools.count(), dict[int, str]()

    def storage(given: Any) -> Any:
        if given is not None:
            return chosen(given)
        path = str(tmp_path / f"jobs{next(numbers)}.db")
        made = SqliteStorage(path)
        paths[id(made)] = path
        return made

    def checked_close(self: QueueManager, *arguments: Any, **options: Any) -> bool:
        path = paths.pop(id(self._state.storage), None)
        try:
            # one whose section broke off is rebuilt by the check's flush
            if path is not None and is_open(self):
                check_storage(self, path)
        finally:
            done = close(self, *arguments, **options)
        return done

    monkeypatch.setattr(manager_module, "checked_storage", storage)
    monkeypatch.setattr(QueueManager, "close", checked_close)

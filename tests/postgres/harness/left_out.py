"""The tests with a harness that do not run on PostgreSQL, by reason."""

_BY_REASON = {
    "it is about a file, or about memory": """
        test_after_a_crash_the_file_has_the_last_commit
        test_a_crash_releases_the_lock_of_the_file
        test_a_crash_in_memory_loses_all_jobs_and_warns
        test_a_second_harness_on_an_open_file_is_refused
        test_a_missing_folder_raises_the_usual_error
        test_changes_by_background_tasks_are_on_disk
        test_a_file_is_opened_at_the_first_use_and_not_in_tests
        test_memory_and_file_give_the_same_run
    """,
    "after a crash, jobs stay active until their locks expire": """
        test_a_crash_during_a_run_charges_an_attempt_and_the_job_runs_again
        test_a_job_that_kills_its_process_every_time_ends_among_the_dead_letters
    """,
    "the database has one clock": """
        test_the_wall_clock_jumps_alone
        test_messages_show_the_due_time_of_run_at_by_the_wall_clock
        test_a_wall_clock_jump_in_the_harness_moves_cron_runs
        test_naive_wall_clocks_and_foreign_parts_are_refused
    """,
    "the pool of connections has threads": """
        test_no_thread_is_started
    """,
    "it counts or breaks the steps of the engine in memory": """
        test_time_in_which_nothing_happens_costs_nothing
        test_drain_checks_each_irrelevant_deadline_only_once
        test_a_drain_that_makes_no_progress_raises
        test_a_run_of_a_scheduler_takes_few_function_calls
        test_health_counts_the_background_passes_of_the_harness
    """,
}

LEFT_OUT = {name: reason for reason, names in _BY_REASON.items() for name in names.split()}

LONG = dict.fromkeys(
    """
    test_packed_events_read_the_same_as_unpacked_ones
    test_a_handler_that_never_returns_blocks_its_slot_forever
    test_many_jobs_due_at_once_respect_their_limit
    test_the_error_of_an_endless_drain_names_the_jobs_that_continue
    test_a_year_of_jobs_in_one_advance_is_not_taken_for_an_endless_loop
    test_schedulers_become_what_the_code_says
    test_many_simultaneous_deadlines_all_end_at_their_moment
    """.split(),
    "many runs or heartbeats: only in the long form",
)

"""The tests of the engine that do not run on PostgreSQL, by reason, beside those that do not run on
a file either. What a user can notice of these reasons is in the table of `docs/postgres.md`."""

from tests.conformance.conftest import LEFT_OUT as NOT_ON_A_FILE

_BY_REASON = {
    "the server has one clock, so the wall clock cannot be set by itself": """
        test_a_changed_delay_replaces_run_at_and_ignores_the_wall_clock
        test_a_cron_expression_follows_the_wall_clock
        test_a_run_at_follows_a_wall_clock_set_forward
        test_a_run_at_follows_a_wall_clock_set_back
        test_a_run_at_given_after_a_jump_means_the_wall_clock_of_now
        test_jobs_made_due_by_a_wall_clock_jump_run_in_the_order_of_run_at
        test_priorities_hold_over_every_jump_of_the_wall_clock
        test_a_job_made_due_by_a_wall_clock_jump_can_be_released_and_removed
        test_a_run_under_a_fast_wall_clock_does_not_delay_a_later_period
        test_a_wall_clock_ten_years_ahead_causes_at_most_one_run
        test_a_wall_clock_set_back_does_not_repeat_runs
        test_a_run_skipped_by_a_small_wall_clock_change_is_made_up
        test_next_due_is_the_next_run_of_a_scheduler
        test_retries_ignore_wall_clock_jumps_and_are_signed_with_their_own_time
    """,
    "bounds on finished jobs, results and logs hold from the next clean-up on": """
        test_keep_completed_deletes_the_oldest_and_stays_close_to_its_bound
        test_keep_completed_of_zero_keeps_proofs_only
        test_keep_completed_never_deletes_live_or_failed_jobs
        test_keep_completed_takes_the_oldest_of_all_queues
        test_max_completed_bytes_bounds_payloads_and_results_together
        test_a_job_above_max_completed_bytes_is_deleted_at_once_but_its_result_is_kept
        test_beyond_keep_logs_jobs_the_jobs_that_wrote_last_keep_their_logs
        test_surplus_finished_jobs_are_deleted_in_several_steps_and_live_ones_are_kept
    """,
    "a result is kept as long as its job or outcome": """
        test_an_evicted_result_of_a_removed_job_is_expired_not_unknown
        test_results_that_a_live_dependent_may_read_are_never_evicted
        test_a_waiting_caller_gets_a_result_that_is_evicted_at_once
    """,
    "when one process stands still the others go on, so it is forgiven nothing": """
        test_runs_during_a_freeze_of_the_process_count_as_missed
        test_a_slightly_late_run_is_not_missed
        test_a_late_pass_extends_locks_and_ends_no_run
        test_a_lock_that_is_not_renewed_after_a_late_pass_is_lost
        test_a_late_pass_extends_no_lock_beyond_its_duration
        test_a_late_pass_suspects_no_run_and_drops_suspicions
        test_a_late_pass_extends_timeouts
        test_a_late_pass_extends_neither_ttl_nor_retention
        test_a_pass_is_late_after_two_and_a_half_seconds
        test_after_three_late_passes_the_next_one_ends_expired_runs
        test_a_frozen_scheduler_thread_loses_no_job
        test_a_timer_that_is_due_when_it_is_set_does_not_make_a_pass_late
        test_a_pass_that_is_late_by_half_a_heartbeat_interval_extends_locks
        test_an_extended_lock_gets_its_duration_again_but_at_most_five_seconds
        test_late_heartbeats_extend_a_lock_even_in_a_punctual_pass
        test_a_lock_that_expires_right_after_a_freeze_is_extended_too
        test_a_lock_is_extended_at_most_three_times_between_heartbeats
        test_a_short_freeze_extends_neither_timeouts_nor_runs_without_a_lock
        test_a_manager_measures_how_late_its_heartbeats_are
        test_a_freeze_of_the_process_removes_no_worker
    """,
    "the jobs of a silent worker come back when their leases end": """
        test_a_busy_worker_without_heartbeats_is_stale_after_30_s_and_removed_after_90_s
    """,
    "it interrupts a change in memory, and a transaction is done whole or not at all": """
        test_an_interrupted_retry_all_continues_where_it_was
        test_schedulers_continue_after_an_interrupted_call
        test_dependents_missed_by_an_interrupted_call_are_released_within_half_a_minute
        test_dependents_are_released_although_the_thread_that_should_do_it_is_stuck
        test_applying_a_completion_twice_has_no_effect
        test_a_failing_heartbeat_does_not_affect_the_others_of_its_batch
        test_dependents_that_were_missed_are_released_after_the_configured_time
        test_an_interrupted_clean_up_starts_again
    """,
    "it reads or changes the structures of the engine in memory": """
        test_a_broken_scheduler_does_not_stop_the_others
        test_counts_older_than_14_days_are_deleted
        test_stats_have_the_jobs_by_state_of_each_queue_and_in_total
        test_stats_have_the_sizes_of_structures_that_belong_to_no_queue
        test_stats_of_many_queues_hold_no_lock_for_long
        test_the_total_size_of_logs_is_bounded
        test_checks_stop_with_the_last_listener_and_restart_with_the_next
        test_a_check_sees_an_event_that_is_being_sent_when_it_begins
        test_a_listener_that_falls_behind_is_reported
        test_a_registered_webhook_does_not_show_its_secrets
        test_enabling_and_disabling_return_whether_they_changed_anything
        test_stale_deadlines_are_deleted_when_they_are_more_than_a_fifth
        test_the_share_of_deadlines_that_may_be_stale_is_a_setting
        test_released_locks_leave_no_deadlines
        test_a_queue_that_a_call_is_about_to_use_is_not_deleted
        test_completed_jobs_of_many_queues_are_deleted_oldest_first
        test_an_expired_deduplication_key_is_deleted_without_being_looked_up
        test_a_clean_up_of_many_queues_is_split_into_bounded_passes
        test_an_expired_limit_is_deleted
        test_stale_timers_of_groups_do_not_pile_up
        test_index_entries_without_a_job_are_deleted
        test_a_collected_coroutine_that_was_pulling_no_longer_waits_in_line
        test_a_collected_coroutine_that_waited_for_a_job_is_no_longer_notified
        test_coroutines_collected_with_their_loop_take_no_lock
        test_abandoned_iterators_take_no_memory_and_their_lost_events_stay_counted
        test_without_a_listener_no_events_are_created
        test_ten_thousand_groups_that_came_and_went_leave_no_memory_behind
    """,
    "the background tasks are others, and look every second since other processes act too": """
        test_a_late_background_thread_is_reported_by_its_next_passes
        test_one_broken_task_stops_no_other
        test_a_task_that_works_again_sends_an_event_and_catches_up
        test_health_lists_each_task_and_when_it_ran
        test_an_idle_manager_has_nothing_due
        test_a_failing_task_is_retried_at_the_configured_intervals
        test_the_background_thread_wakes_up_in_time_for
        test_checks_run_only_while_there_is_a_listener
        test_a_check_costs_nothing_while_nothing_happens
        test_health_has_the_lateness_of_the_latest_scheduled_job
        test_a_queue_whose_jobs_have_not_started_for_five_minutes_sends_one_event
        test_a_delayed_job_counts_as_waiting_from_its_due_time
    """,
    "every call is timed, throughput goes back 30 s, and there are figures of a storage": """
        test_throughput_is_a_moving_average_that_does_not_depend_on_reads
        test_waiting_and_running_times_are_measured_if_configured
        test_pulls_and_acks_of_workers_are_measured_too
        test_there_are_histograms_only_if_times_are_measured
    """,
    "callers that wait for a job stand in no line: all of them look": """
        test_many_jobs_due_at_once_wake_all_pulls
        test_a_few_jobs_due_together_wake_all_pulls
        test_waiting_pulls_get_jobs_in_the_order_of_their_arrival
        test_the_first_waiting_pull_passes_its_timer_on_when_it_times_out
        test_a_pull_cancelled_while_it_wakes_up_leaves_the_job_to_the_next
        test_a_waiting_pull_that_finds_an_expired_job_logs_it_at_once
    """,
    "`empty` is the last event of its call": """
        test_thousands_are_cleaned_in_several_holds_of_the_lock_with_one_event
    """,
    "events arrive a moment after their call has returned": """
        test_a_slow_reader_loses_the_oldest_events_and_sees_a_gap_in_the_sequence
    """,
    "deliveries wait in the database, also after a close": """
        test_a_closing_manager_sends_pending_requests_and_abandons_hanging_ones
        test_requests_beyond_the_bound_are_dropped_and_counted
    """,
    "a text of PostgreSQL cannot hold NUL": """
        test_a_long_line_is_cut_and_invalid_text_escaped_or_refused
    """,
    "a coroutine asks the server on a thread of a pool": """
        test_a_hundred_waiting_coroutines_need_no_threads
    """,
    "a forked child can use the manager": """
        test_a_forked_child_has_no_worker_and_warns_once
        test_the_collector_reports_nothing_in_a_forked_child
    """,
    "it is about SQLite, or about no engine": """
        test_an_add_in_a_transaction_is_traced
        test_addresses_that_are_not_public_are_recognized_in_every_form
        test_public_addresses_are_accepted
    """,
}

LEFT_OUT = NOT_ON_A_FILE | {
    name: why for why, names in _BY_REASON.items() for name in names.split()
}

"""Seeded faults that are more than a deleted line (`deletions.py` has those): the place, the wrong
code, and the tests that should fail."""

from __future__ import annotations

from typing import NamedTuple

MEMORY = ("MemoryMachine 150 50",)


class Mutation(NamedTuple):
    """Replaces the only match of `pattern` in `file`, which may be a glob, as `re.sub` does.

    `killers` are tried in order. Each is a test, or a state machine with its numbers of runs and
    steps.
    """

    name: str
    file: str
    pattern: str
    replacement: str
    killers: tuple[str, ...] = MEMORY


SELECTION = ("tests/contract/test_selection.py",)
SELECTION_ON_POSTGRES = ("tests/contract/test_selection.py --engine=postgres -m=",)
AGES = ("tests/cli/test_bulk.py -k older_than -m=",)
WIRE_FORMAT = ("tests/engines/shared/test_wire_format.py",)

BULK_MUTATIONS = (
    Mutation(
        "bulk: a job of exactly that age is kept",
        "engines/memory/ops/selection.py",
        "entered_ms <= until_ms",
        "entered_ms < until_ms",
        SELECTION,
    ),
    Mutation(
        "bulk: the text is ignored",
        "engines/memory/ops/selection.py",
        r"text=wanted\.text",
        "",
        SELECTION,
    ),
    Mutation(
        "bulk: jobs of other queues are removed",
        "engines/memory/ops/selection.py",
        r"record\.queue is queue and ",
        "",
        SELECTION,
    ),
    Mutation(
        "bulk: running jobs are cancelled first",
        "model/bulk.py",
        r"job_id in jobs\.running",
        "False",
        SELECTION,
    ),
    Mutation(
        "bulk: later dead letters are included",
        "cli/jobs.py",
        r"until or newest\.newest",
        "until",
        SELECTION,
    ),
    Mutation(
        "bulk: PostgreSQL counts the age from the add",
        "engines/postgres/query.py",
        r"job\.entered_at( <= ms_to_datetime\(until_ms)",
        r"job.created_at\1",
        SELECTION_ON_POSTGRES,
    ),
    Mutation(
        "bulk: PostgreSQL ignores the filters",
        "engines/postgres/query.py",
        r"and is_selected\(record_of\(job\), wanted\)",
        "",
        SELECTION_ON_POSTGRES,
    ),
    Mutation(
        "bulk: PostgreSQL retries cancelled jobs",
        "engines/postgres/change.py",
        "limit, CANCELLED_REASONS",
        "limit",
        SELECTION_ON_POSTGRES,
    ),
    Mutation(
        "bulk: a closed file counts a delay as age",
        "engines/readonly.py",
        "if is_due else record",
        "if False else record",
        AGES,
    ),
    Mutation(
        "bulk: an older owner counts the age from the add",
        "engines/shared/older_owner.py",
        r"job\.entered_at",
        "job.created_at",
        AGES,
    ),
    Mutation(
        "bulk: a filter gets a field that older owners ignore",
        "model/search.py",
        r"(    text: str \| None = None\n)(?=\n    def matches\(self, record: JobRecord, payload)",
        r"\1    tag: str | None = None\n",
        WIRE_FORMAT,
    ),
    Mutation(
        "bulk: the codec accepts a longer filter",
        "engines/shared/codec.py",
        r"len\(items\) != _LENGTHS\.get\(cls\)",
        "False",
        WIRE_FORMAT,
    ),
)

SCHEDULES = ("ScheduleMachine 60 40",)
SCHEDULES_ON_DISK = ("SqliteScheduleMachine 60 40",)
RESTART = "tests/storage/test_schedulers_restart.py"

SCHEDULE_MUTATIONS = (
    Mutation(
        "a scheduler's progress apart from its job",
        "engines/memory/ops/schedule.py",
        r"mark_progress\(state, queue, schedule\)(\n        # No alarm is needed)",
        r"pass\1",
        (f"{RESTART}::test_a_kill_at_any_point_of_a_run_leaves_exactly_one_job",),
    ),
    Mutation(
        "a scheduled job that leaves at once stays on disk",
        "engines/memory/ops/schedule.py",
        r"dirty\.fresh\.discard\(record\.id\)",
        "pass",
        (f"{RESTART}::test_scheduled_jobs_removed_on_completion_are_deleted_from_the_file",),
    ),
    Mutation(
        "a scheduler's times that are the same begin anew",
        "engines/rules/schedules.py",
        r"if timing != old\.timing:",
        "if True:",
        SCHEDULES,
    ),
    Mutation(
        "a scheduler goes on beyond its limit",
        "engines/memory/ops/schedule.py",
        r"and runs >= definition\.limit:",
        "and runs > definition.limit:",
        SCHEDULES,
    ),
    Mutation(
        "a missed run is caught up with unasked",
        "engines/rules/schedules.py",
        r"not missed or definition\.catch_up",
        "True",
        SCHEDULES,
    ),
    Mutation(
        "a run that would overlap comes in",
        "engines/memory/ops/schedule.py",
        r"definition\.prevent_overlap and _would",
        "False and _would",
        SCHEDULES,
    ),
    Mutation(
        "a run without a worker comes in",
        "engines/memory/ops/schedule.py",
        r"schedule\.definition\.skip_if_no_worker and not",
        "False and not",
        SCHEDULES,
    ),
    Mutation(
        "a wall clock set back fires again",
        "model/timing.py",
        r"next_ms\(max\(planned_ms, now_ms\)\)",
        "next_ms(now_ms)",
        (
            "tests/contract/test_repeat.py"
            "::test_a_wall_clock_set_back_during_a_run_does_not_repeat_the_run",
        ),
    ),
    Mutation(
        "a wall clock set forward has missed nothing",
        "engines/memory/ops/schedule.py",
        r"if late_ms \+ jump > LATE_MS:",
        "if late_ms > LATE_MS:",
        SCHEDULES,
    ),
    Mutation(
        "a wall clock that had been wrong is waited for",
        "engines/memory/ops/schedule.py",
        r"if jump < -CORRECTION_MS:",
        "if False:",
        SCHEDULES,
    ),
    Mutation(
        "a period loses its phase",
        "model/timing.py",
        r"return planned_ms \+ \(\(now_ms - planned_ms\) // every \+ 1\) \* every",
        "return now_ms + every",
        SCHEDULES,
    ),
    Mutation(
        "a run at once beside one that is near",
        "engines/rules/schedules.py",
        r"\(first - now\) \* 2 < second - first",
        "False",
        SCHEDULES,
    ),
    Mutation(
        "a job repeats once more than its limit",
        "engines/rules/repeats.py",
        r"plan\.run >= plan\.limit",
        "plan.run > plan.limit",
        SCHEDULES,
    ),
    Mutation(
        "a job repeats beyond its end",
        "engines/rules/repeats.py",
        r"if plan\.end_ms is not None and \(time_ms if by_wall",
        "if plan.end_ms == -1 and (time_ms if by_wall",
        SCHEDULES,
    ),
    Mutation(
        "a scheduler that has changed is not on disk",
        "engines/memory/ops/schedule.py",
        r"schedule\.progress = progress\n            mark_schedule\(state, queue, schedule\)",
        "schedule.progress = progress",
        SCHEDULES_ON_DISK,
    ),
    Mutation(
        "a process that was killed has no grace",
        "engines/memory/ops/restore.py",
        r"0 if clean else LATE_MS",
        "0",
        SCHEDULES_ON_DISK,
    ),
    Mutation(
        "a scheduler is where it was before it moved",
        "engines/memory/registries/schedules.py",
        r"left\.leave\(\)",
        "pass",
        SCHEDULES,
    ),
    Mutation(
        "a fixed time that comes twice runs twice",
        "model/cron.py",
        r"match = self\._next_fixed\(after\)",
        "match = self._next_elapsed(after)",
        ("tests/model/test_cron.py::test_the_next_five_runs_are_those_of_the_table",),
    ),
    Mutation(
        "a fixed time looked for in the second hour is in the first",
        "model/cron.py",
        r"if local\.fold:((?:.|\n)+?)if instant > after:",
        r"if False:\1if True:",
        ("tests/model/test_cron.py::test_the_next_five_runs_are_those_of_the_table",),
    ),
)

SQLITE = ("SqliteMachine 60 40",)
UNLIKE = (
    "tests/storage/test_recovery.py"
    "::test_a_job_with_special_options_keeps_its_position_after_a_kill"
)
FLOWS = "tests/contract/test_flows.py"


MUTATIONS = (
    Mutation(
        "capacity returned twice",
        "engines/memory/shard/groups.py",
        r"group\.active -= 1",
        "group.active -= 2",
    ),
    Mutation(
        "concurrency off by one",
        "model/limits.py",
        r"max\(0, bound - active\)",
        "max(0, bound - active + 1)",
    ),
    Mutation(
        "key freed in back-off",
        "engines/memory/ops/fail.py",
        r'(record\.requeue\(decision\.retry_at_ms, now, "retrying".*\))',
        r"\1; record.unique_key and queue.unique_keys.free(record)",
    ),
    Mutation(
        "token not checked",
        "engines/memory/ops/ack.py",
        r"token == delivery\.token or \(token is None",
        "token is not None or (token is None",
    ),
    Mutation(
        "one that must run alone waits in a batch",
        "engines/memory/ops/pull.py",
        r"if request\.prefetch and is_special and is_claimed_singly\(record\):",
        "if False:",
        ("tests/engines/test_batches.py", "tests/workers/test_prefetch.py"),
    ),
    Mutation(
        "a late ack refused after a sweep",
        "model/job.py",
        r"\(self\.delivery\.token, lost\)",
        "(self.delivery.token, False)",
    ),
    Mutation(
        "FIFO tie broken",
        "engines/memory/shard/ready_queue.py",
        r"record\.run_at_ms << SEQ_BITS \| seq\b",
        "record.run_at_ms << SEQ_BITS | seq ^ 1",
    ),
    Mutation(
        "LIFO oldest first",
        "engines/memory/shard/ready_queue.py",
        r"return place \| \(LIMIT - 1 - seq\)",
        "return place | seq",
    ),
    Mutation(
        "expired job delivered",
        "engines/memory/ops/pull.py",
        r"while record is not None and is_expired\(record, now\)",
        "while record is None and is_expired(record, now)",
    ),
    Mutation(
        "attempt of a lost lock not charged as a stall",
        "engines/memory/ops/expiry.py",
        r"wait_ms, now, lost=True\)",
        "wait_ms, now)",
    ),
    Mutation(
        "heartbeat without effect",
        "engines/memory/ops/workers.py",
        r"delivery\.expires_ms = state\.now\(\) \+ delivery\.lease_ms",
        "state.now()",
    ),
    Mutation(
        "round robin not advanced",
        "engines/memory/shard/groups.py",
        r"_, group = self\.line\.popitem\(last=False\)",
        "group = next(iter(self.line.values()))",
    ),
    Mutation(
        "group pause ignored",
        "engines/memory/shard/groups.py",
        r"group\.paused(?=:\n            return False| and self\._room)",
        "False",
        (*MEMORY, "tests/contract/test_groups.py"),
    ),
    Mutation(
        "rate window off by one",
        "model/limits.py",
        r"return self\.max - len\(starts\)",
        "return self.max - len(starts) + 1",
    ),
    Mutation(
        "rate window a millisecond short",
        "model/limits.py",
        r"while starts and starts\[0\] \+ self\.per_ms <= now",
        "while starts and starts[0] + self.per_ms <= now + 1",
    ),
    Mutation(
        "back-off one step ahead",
        "model/timing.py",
        r"wait <<= min\(retry - 1, 48\)",
        "wait <<= min(retry, 48)",
    ),
    Mutation(
        "held key freed with its job",
        "engines/memory/shard/unique_keys.py",
        r"if not is_held\(record\.dedup_policy\) and self\.holders\.get\(key\) is record",
        "if self.holders.get(key) is record",
    ),
    Mutation(
        "custom id of a finished job not retired",
        "engines/memory/ops/*.py",
        r"if holder is not None(:\n        delete_record\(state, queue, holder, remember=True\))",
        r"if holder is None and record is None\1",
    ),
    Mutation(
        "an effect applied twice: stalls",
        "model/job.py",
        r"extras\.stall_count \+= lost",
        "extras.stall_count += 2 * lost",
    ),
    Mutation(
        "an effect applied twice: retries of a dead letter",
        "model/job.py",
        r"extras\.dlq_retries \+= failed",
        "extras.dlq_retries += 2 * failed",
    ),
    Mutation(
        "a dead letter retried though its key is taken",
        "engines/memory/ops/change.py",
        r"if other is not None:\n        return f",
        "if other is None and other:\n        return f",
    ),
    Mutation(
        "an automatic retry forgets how often",
        "engines/memory/shard/finished.py",
        r"settings\.retry_interval_ms << min\(dead_letter\.auto_retries, 48\)",
        "settings.retry_interval_ms << 0",
        # The state machine rarely reaches a job's second automatic retry.
        (
            *MEMORY,
            "tests/contract/test_dead_letter_settings.py"
            "::test_automatic_retries_come_at_doubling_intervals_and_keep_the_history",
        ),
    ),
    Mutation(
        "a deletion is not written",
        "engines/memory/ops/marks.py",
        r"dirty\.delete\(record\.id, len\(record\.data\), record\.result_size\)",
        "dirty.jobs.pop(record.id, None)",
        SQLITE,
    ),
    Mutation(
        "attempts not charged on recovery",
        "engines/memory/ops/restore.py",
        r"if clean:\n                requeue_run",
        "if True:\n                requeue_run",
        SQLITE,
    ),
    Mutation(
        "a commit has the changes of one shard only",
        "engines/memory/ops/persist.py",
        r"for shard in shards(:\s+dirty = shard\.dirty\s+if dirty is not None and dirty\.touched)",
        r"for shard in shards[:1]\1",
        SQLITE,
    ),
    Mutation(
        "a result that is not written yet is lost under a newer row without it",
        "model/rows.py",
        r"return \(\*row\[:RESULT\], older\[RESULT\], row\[RESULT_SIZE\]\)",
        "return row",
        ("tests/engines/memory/test_dirty.py",),
    ),
    Mutation(
        "a job that came due late stands before its turn after a restart",
        "engines/memory/ops/restore.py",
        r"restored\.run_at_ms <= run_at_ms <= entered_ms",
        "True",
        (*SQLITE, UNLIKE),
    ),
    Mutation(
        "a held key forgotten by a restart",
        "engines/memory/ops/restore.py",
        r"if record\.state > ACTIVE and is_held\(record\.dedup_policy\)",
        "if record.state < ACTIVE and is_held(record.dedup_policy)",
        SQLITE,
    ),
    Mutation(
        "wake-up forgotten",
        "engines/memory/shard/queue_state.py",
        r"            waiters\.wake\(n\)\n            return",
        "            waiters.wake(n - 1)\n            return",
        (
            "tests/contract/test_wait.py::test_a_blocked_pull_wakes_up_whenever_a_job_becomes_available",
        ),
    ),
    Mutation(
        "result stored after the completion shows",
        "engines/memory/ops/finish.py",
        r"        state\.results\.put\(record\.id, data\)",
        "        shard.after.append(lambda: state.results.put(record.id, data))",
        ("tests/engines/memory/test_transitions.py",),
    ),
    Mutation(
        "a line of a log under another's name on disk",
        "engines/memory/ops/marks.py",
        r"\{number % LINES\}",
        "{number % 7}",
        ("tests/contract/test_job_logs.py",),
    ),
    Mutation(
        "the minute of the look, not of the count",
        "engines/memory/shard/counters.py",
        r"at = 2 \* \(self\.updated_ms // MINUTE_MS % HOUR_MINUTES\)",
        "at = 2 * ((self.updated_ms + 60_000) // MINUTE_MS % HOUR_MINUTES)",
        ("tests/contract/test_stats.py",),
    ),
    Mutation(
        "what is counted is marked at the close alone",
        "engines/memory/ops/counters.py",
        r"shard\.unsaved_counters\[queue\] = None",
        "pass",
        ("tests/contract/test_stats.py",),
    ),
    Mutation(
        "a mark that a file keeps is of the wrong hour",
        "engines/memory/ops/counters.py",
        r"minutes_name\(queue\.name, hour\)",
        "minutes_name(queue.name, hour - 1)",
        SQLITE,
    ),
    Mutation(
        "a listener falls asleep on an event",
        "model/mailbox.py",
        r"if self\.items or self\._closed:",
        "if self._closed:",
        ("tests/client/test_listener_failures.py",),
    ),
    Mutation(
        "a verb looks at the listener before it adds the event",
        "engines/runtime/subscriptions.py",
        r"if len\(items\) < lock_free_below:((\n.*){4})\n +#.*\n.*\n +box\.ring\(\)",
        r"if box.awake and len(items) < lock_free_below:\1",
        ("tests/client/test_listener_failures.py",),
    ),
    Mutation(
        "callbacks hear all types",
        "client/queue_events.py",
        r"None if ALL in names else names",
        "None",
        ("tests/engines/memory/test_event_subscriptions.py",),
    ),
    Mutation(
        "checks look only for those who subscribe at the manager",
        "engines/runtime/subscriptions.py",
        r'"health" in types\) and inbox\.buffer is not None',
        "\"health\" in types) and inbox.name.startswith('events-')",
        ("tests/engines/memory/test_event_subscriptions.py",),
    ),
    Mutation(
        "the end of the last job but one says that its queue ran dry",
        "engines/memory/ops/finish.py",
        r"if queue\.admitted - queue\.departed != ",
        "if queue.admitted - queue.departed < ",
        ("tests/contract/test_events.py",),
    ),
    Mutation(
        "a queue that was touched between two rounds is not looked at",
        "engines/memory/health.py",
        r"if seen\.pop\(name, None\) != number:",
        "if seen.pop(name, number) != number:",
        ("tests/contract/test_health_checks.py",),
    ),
    Mutation(
        "a webhook is registered and not kept",
        "engines/memory/webhooks.py",
        r"            self\._store\(hook_id\)",
        "            pass",
        SQLITE,
    ),
    Mutation(
        "a webhook that hangs keeps all senders",
        "engines/memory/webhooks.py",
        r"self\._busy\[delivery\.hook_id\] < SENDERS_PER_WEBHOOK",
        "True",
        ("tests/contract/test_webhook_delivery.py",),
    ),
    Mutation(
        "deliveries to a disabled webhook are tried on",
        "engines/memory/webhooks.py",
        r"if not self\._wanted\(delivery\.hook_id\):",
        "if False:",
        ("tests/contract/test_webhooks.py",),
    ),
    Mutation(
        "an abandoned iterator stays among the listeners",
        "engines/runtime/subscriptions.py",
        r" and not e\.inbox\.is_abandoned",
        "",
        ("tests/contract/test_queue_events.py",),
    ),
    Mutation(
        "only the first address of a webhook's host is looked at",
        "model/webhooks.py",
        r"for address in addresses:",
        "for address in list(addresses)[:1]:",
        ("tests/contract/test_webhooks.py",),
    ),
    Mutation(
        "the clean-up frees keys whose time was extended",
        "engines/memory/shard/unique_keys.py",
        r"if policy_applies\(record, now\):\n( +heappush)",
        r"if False:\n\1",
        ("tests/contract/test_deduplication.py",),
    ),
    Mutation(
        "a sweep in bites takes out what lives",
        "engines/memory/shard/deadlines.py",
        r"for entry in kept:",
        "for entry in kept[1:]:",
        ("tests/engines/memory/test_deadlines.py",),
    ),
    Mutation(
        "a verb sweeps all that is stale at once",
        "engines/memory/shard/deadlines.py",
        r"SWEEP_STEP if len\(self\.old\) > AT_ONCE else AT_ONCE",
        "max(1, len(self.old))",
        ("tests/engines/memory/test_deadlines.py",),
    ),
    Mutation(
        "a pass keeps the interpreter until it is done",
        "engines/runtime/loop.py",
        r"clock\.wait\(self\._lock, self\._pause_ms\)",
        "pass",
        ("tests/engines/memory/test_long_passes.py",),
    ),
    Mutation(
        "a late pass does not give way",
        "engines/memory/ops/expiry.py",
        r"            let_others_run\(\)\n",
        "",
        ("tests/engines/memory/test_long_passes.py",),
    ),
    Mutation(
        "a call adds to a deleted queue",
        "engines/memory/ops/cleanup.py",
        r"queue\.deleted = True",
        "pass",
        ("tests/engines/memory/test_deleted_queues.py",),
    ),
    Mutation(
        "a broken task tried at every wake-up",
        "engines/runtime/loop.py",
        r"if now < self\.not_before:",
        "if False:",
        ("tests/contract/test_maintenance.py",),
    ),
    Mutation(
        "a job that waits is not registered",
        "engines/memory/ops/dependencies.py",
        r"( +)(state\.dependencies\.register\(record\.id, links\.edges\))\n( +failure = None\n)",
        r"\3\1links.edges or state\n",
        ("tests/contract/test_dependencies.py",),
    ),
    Mutation(
        "a completed job leaves no proof for those that wait",
        "engines/memory/ops/dependents.py",
        r"if was not in \(COMPLETED, FAILED\):",
        "if was != FAILED:",
        ("tests/contract/test_dependencies.py",),
    ),
    Mutation(
        "dependents are not updated when a dependency is removed",
        "engines/memory/ops/dependents.py",
        r"if was != COMPLETED:\n( +# dependents of)",
        r"if was == FAILED:\n\1",
        ("tests/contract/test_dependencies.py",),
    ),
    Mutation(
        "how a failure left an edge is not written",
        "engines/memory/ops/dependents.py",
        r"if dirty is None or status == UNMET:",
        "if True:",
        (f"{FLOWS}::test_the_first_outcome_of_a_child_counts_after_a_crash_even_if_it_runs_again",),
    ),
    Mutation(
        "of many edges those that changed are not in the cut",
        "engines/memory/ops/dependents.py",
        r"(chunk_with\(job_id\)\n +)dirty\.mark_metadata\(.*\)",
        r"\1pass",
        (f"{FLOWS}::test_the_first_outcome_of_a_child_counts_after_a_crash_even_if_it_runs_again",),
    ),
    Mutation(
        "many edges that a retry settled are not written",
        "engines/memory/ops/dependencies.py",
        r"mark_edges\(queue, record, links\)(\n +if not links\.unmet:)",
        r"pass\1",
        (f"{FLOWS}::test_dependencies_that_failed_before_a_retry_are_known_after_a_crash",),
    ),
    Mutation(
        "a completion forgets those of its shard that wait",
        "engines/memory/ops/finish.py",
        r"if met_dependents is not None:",
        "if False:",
        ("tests/contract/test_dependencies.py",),
    ),
    Mutation(
        "the drain forgets those that wait behind a full bite",
        "engines/memory/ops/dependencies.py",
        r"_settle_in_shard\(state, record\.queue\.shard, (met\.pop\(record\.queue\.shard\))\)",
        r"\1",
        (
            "tests/engines/memory/test_flow_costs.py"
            "::test_many_dependents_of_one_job_become_ready_in_several_lock_acquisitions",
        ),
    ),
    Mutation(
        "a rebuild does not release jobs without unfinished dependencies",
        "engines/memory/ops/rebuild.py",
        r"if not links\.unmet:\n( +record\.unblock)",
        r"if False:\n\1",
        (
            "tests/threads/test_interrupts.py"
            "::test_an_exception_at_some_lines_of_a_call_loses_no_job"
            "[completion_in_a_batch_that_many_wait_for]",
        ),
    ),
    Mutation(
        "a failed child changes edges that an earlier one has made loose",
        "engines/memory/ops/dependencies.py",
        r" and status_of\(links\.edges\[job_id\]\) == UNMET:\n( +failure = failure or apply)",
        r":\n\1",
        (FLOWS,),
    ),
    Mutation(
        "leaves of one parent that have a thing of their own keep what they share",
        "model/job.py",
        r"extras = self\.extras = extras\.own_copy\(\)",
        "pass",
        (FLOWS,),
    ),
    Mutation(
        "a cancelled run is not charged",
        "engines/memory/ops/workers.py",
        r"now, attempt_row=row\)",
        "now)",
    ),
    Mutation(
        "a payload that cannot be decoded is tried again",
        "engines/memory/ops/fail.py",
        r"if undecodable_of\(error\) == job_id:",
        "if False:",
        ("tests/storage/test_file_faults.py",),
    ),
    Mutation(
        "a log that was deleted is trusted",
        "storage/sqlite/ownership.py",
        r"self\.remember_log\(\)",
        "pass",
        ("tests/storage/test_sqlite_storage.py",),
    ),
    Mutation(
        "a close that was broken off is not done by the next",
        "storage/sqlite/writer.py",
        r"if not coordinator\.close\(\) and self\._closed:",
        "if not coordinator.close():",
        ("tests/client/test_interrupted_open_and_close.py",),
    ),
    Mutation(
        "an updated payload is replaced by the former one",
        "engines/memory/ops/payloads.py",
        r"if record\.data is committed:",
        "if True:",
        ("tests/storage/test_payloads_left_on_disk.py",),
    ),
    *BULK_MUTATIONS,
    *SCHEDULE_MUTATIONS,
)

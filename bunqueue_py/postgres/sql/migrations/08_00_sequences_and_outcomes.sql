-- Version 8 locks out the processes of 0.20.

-- Schedulers keep their blocked times, and a series records that its key was released. In 0.20, the key's
-- row was merely missing although the key had not expired. `refuse_job` gains a parameter.
drop function if exists put_schedule, remove_schedule, _reason_to_skip, _fire_schedule, _has_lost_key, refuse_job;
update job set terms = jsonb_set(terms, '{4}', '0')
where state <= 'active' and options ? 'repeat' and terms is not null
  and not exists (select from unique_key k where k.job = job.id and k.queue = job.queue and k.key = job.terms->>0)
  and (terms->1 = 'null' or created_ms + (terms->>1)::bigint > date_part('epoch', now()) * 1000);

-- `Hook` in `webhooks/deliveries.py` explains these columns. A webhook no longer has a limit at which it loses events.
alter table webhook
  add column failed_events int not null default 0,
  add column first_failed_event_ms bigint,
  add column success_ms bigint,
  add column error_ms bigint,
  drop column lost_ms;
drop function if exists _count_deliveries;

-- This function gains a parameter with a default.
drop function if exists _give_back;

-- The time to which a heartbeat extends `until_ms`, and the calls of `on_failure` that wait for the overrun.
alter table overrun add column latest_ms bigint, add column calls text[];
drop function if exists _add_failure_call;

-- The job's name, for `child_result`, and until when a waiting caller may read an erased result.
alter table outcome add column name text, add column readable_until_ms bigint;

-- A row of `tally` with `ran` only notes that a run has ended without completing its job. `worked_ms` is the time of
-- the last run among the rows that were summed. `passed_over_ms`: see `note_passed_over_groups`.
alter table tally add column ran boolean;
alter table queue add column worked_ms bigint, add column passed_over_ms bigint;

-- Sequences; `17_sequences.sql` explains them. A job's `extras` have its `sequence` and `turn`.
alter type job_state add value if not exists 'behind' after 'delayed';
create table sequence_head (queue label, name label, job label not null, primary key (queue, name)) with (fillfactor = 70);
create table sequence_line (queue label, name label, turn bigint, job label not null, primary key (queue, name, turn))
with (autovacuum_vacuum_scale_factor = 0.02, autovacuum_vacuum_threshold = 1000, autovacuum_vacuum_cost_delay = 0);
-- `number` only orders the notices, so it may repeat, as after logical replication.
create table sequence_change (queue label not null, number bigint generated always as identity, name label not null);
create index sequence_change_order on sequence_change (queue, number);
alter table sequence_change replica identity full;
alter table overrun add column sequence label;
create index overrun_sequence on overrun (sequence) where sequence is not null;

-- A worker may ask for jobs with deadlines to be prefetched; see `ClaimSpec.with_deadlines`.
alter type candidate add attribute always_alone boolean;
alter type claim_state add attribute with_deadlines boolean;
drop function if exists claim, complete_and_claim, mark_begun;

-- Summaries of long backlogs, for `health()`. Their counts stop at `most`.
create table backlog (
  queue label, kind label, summary jsonb not null, most bigint not null, renew_ms bigint not null, primary key (queue, kind)
);

-- Helpers for a single job: its row, its deadline, and its changes of state. A call locks the row,
-- changes a copy of it, and passes the copy to `_save`, which computes the derived columns.

select _define_view('listed', $$select * from job where arrival > 0$$);

create or replace function _rank(priority int, options jsonb) returns int language sql immutable as $$
  select -2 * priority + (not options ? 'lifo')::int
$$;

create or replace function _place(run_at bigint, seq bigint, options jsonb) returns bigint language sql immutable as $$
  select case when options ? 'lifo' then -seq else run_at end
$$;

create or replace function _pending_state(priority int, delayed boolean) returns job_state language sql immutable as $$
  select case when delayed then 'delayed'::job_state when priority > 0 then 'prioritized' else 'waiting' end
$$;

-- The state that callers see: a delayed job is ready once it is due, even before its row is updated,
-- and a job that is behind the head of its sequence waits.
create or replace function _seen_state(state job_state, priority int, run_at bigint)
returns job_state language sql stable as $$
  select case when state = 'delayed' then _pending_state(priority, run_at > _now()) when state = 'behind' then 'waiting' else state end
$$;

-- The time at which the current run times out or counts as lost.
create or replace function _run_deadline(
  queue_name text, options jsonb, started bigint, beat bigint, lease bigint, suspected_until bigint
) returns bigint language plpgsql as $$
declare
  lost bigint := beat + lease;
  stalls jsonb;
begin
  if lease is null then
    stalls := _stalls(_need_queue(queue_name));
    if (stalls->'enabled')::boolean then
      lost := coalesce(suspected_until, greatest(
        beat + coalesce(options->'stall_timeout_ms', stalls->'interval_ms')::bigint,
        started + (stalls->'grace_ms')::bigint));
    end if;
  end if;
  return least(lost, started + (options->'timeout_ms')::bigint);
end $$;

create or replace function _ttl_deadline(options jsonb, extras jsonb, created bigint, started bigint)
returns bigint language sql immutable as $$
  select case when started is null
    then coalesce((extras->'retried')::bigint, created) + (options->'ttl_ms')::bigint end
$$;

-- The job's `remove_on_complete` or `remove_on_fail`, whichever applies: true, [count, age], or
-- null.
create or replace function _retention(j job) returns jsonb language sql immutable as $$
  select j.options->(case when j.state = 'completed' then 'remove_on_complete' when j.state >= 'failed' then 'remove_on_fail' end)
$$;

create or replace function _kept_count(retention jsonb) returns int language sql immutable as $$
  select (nullif(retention, 'true')->>0)::int
$$;

-- When a finished job is to be deleted; see `retained_from_ms`. For a dead letter, `extras.letter` is [dead since, expires
-- at, next automatic retry at, number of automatic retries].
create or replace function _deletion_time(j job) returns bigint language sql immutable as $$
  select least(
    case when j.extras ? 'failed_job' then j.created_ms else j.entered_ms end + (_retention(j)->>1)::bigint, (j.extras#>>'{letter,1}')::bigint)
$$;

create or replace function _next_deadline(j job) returns bigint language plpgsql as $$
begin
  if j.state = 'active' then
    -- The timeout of a job does not run before its handler has begun.
    return _run_deadline(
      j.queue, j.options, case when j.begun then j.started_ms end, j.beat_ms, j.lease_ms, j.suspected_until_ms);
  elsif j.state > 'active' then
    return least(_deletion_time(j), (j.extras#>>'{letter,2}')::bigint);
  elsif j.unreviewed then
    return j.created_ms;
  end if;
  return _ttl_deadline(j.options, j.extras, j.created_ms, j.started_ms);
end $$;

create or replace function _save(j job) returns void language plpgsql as $$
begin
  j.due_ms := _next_deadline(j);
  j.counted := _kept_count(_retention(j)) is not null;
  if j.extras ? 'sequence' and j.state <= 'delayed' then
    j.state := case when _head_of(j.queue, j.extras->>'sequence') = j.id then j.state else 'behind' end;
  end if;
  update job set
    state = j.state, priority = j.priority, rank = _rank(j.priority, j.options),
    place = _place(j.run_at_ms, j.seq, j.options), seq = j.seq, in_line = false,
    entered_ms = j.entered_ms, arrival = j.arrival, run_at_ms = j.run_at_ms, started_ms = j.started_ms,
    due_ms = j.due_ms, attempts_made = j.attempts_made, has_edges = j.has_edges, unreviewed = j.unreviewed,
    counted = j.counted, options = j.options, extras = j.extras, lease_ms = j.lease_ms, beat_ms = j.beat_ms,
    begun = j.begun, suspected_until_ms = j.suspected_until_ms, progress_event_ms = j.progress_event_ms,
    retired = j.retired, result = case when j.state = 'completed' then result end
  where id = j.id;
  if j.state <= 'delayed' then
    perform _note('ready', j.queue);
  end if;
  if j.grp is not null and j.state <> 'active' then
    perform _touch_lanes(j.queue, array[j.grp]);
  end if;
end $$;

-- Locks and returns the job. Raises if the job does not exist or is in another queue.
create or replace function _find(job_id text, queue_name text default null) returns job language plpgsql as $$
declare
  j job;
begin
  select * into j from job where id = job_id for update;
  if not found or j.queue <> queue_name then
    perform _raise_about(job_id, 'JobNotFoundError', 'there is no job %L: it never existed or was removed');
  end if;
  return j;
end $$;

-- Adds an entry (`step`) to the timeline, if the job stores one. See `JobExtras` for jobs that do not.
create or replace function _with_step(extras jsonb, step text, most int) returns jsonb language plpgsql stable as $$
begin
  if jsonb_typeof(extras->'timeline') = 'array' then
    extras['timeline'] := _last(extras->'timeline' || jsonb_build_array(jsonb_build_array(step, _now())), most);
  end if;
  return extras;
end $$;

-- Adds a timeline entry that cannot be derived from the job's timestamps. If the job stores no
-- timeline yet, first builds one from those timestamps.
create or replace function _add_step(j job, step text) returns job language plpgsql as $$
declare
  steps jsonb := j.extras->'timeline';
begin
  if jsonb_typeof(steps) is distinct from 'array' then
    select jsonb_agg(jsonb_build_array(name, at_ms)) into steps from (values
      (case when steps is not null then 'waiting-children'
        when j.run_at_ms > j.created_ms then 'delayed' else 'waiting' end, j.created_ms),
      ('unblocked', nullif(steps::bigint, -1)),
      ('active', j.started_ms),
      ('completed', case when j.state = 'completed' then j.entered_ms end)
    ) so_far (name, at_ms) where at_ms is not null;
  end if;
  j.extras := _with_step(jsonb_set(j.extras, '{timeline}', steps), step, j.max_timeline);
  return j;
end $$;

create or replace function _enter(j job, new_state job_state) returns job language plpgsql as $$
begin
  j.state := new_state;
  j.entered_ms := _now();
  j.arrival := nextval('positions');
  return j;
end $$;

-- Makes the job ready or delayed. Unless `keeps_place` is set, the job goes behind other jobs with
-- the same `run_at`.
create or replace function _make_pending(j job, run_at bigint, keeps_place boolean default false)
returns job language plpgsql as $$
begin
  j := _enter(j, _pending_state(j.priority, run_at > _now()));
  j.run_at_ms := run_at;
  if not keeps_place then
    j.seq := j.arrival;
  end if;
  return j;
end $$;

-- Lets the run of a worker keep its place while its handler goes on. The worker may have been killed,
-- so the overrun ends with the run's lock, unless a heartbeat extends it in `renew_runs`.
create or replace function _begin_overrun(j job) returns void language plpgsql as $$
begin
  if j.by_worker then
    insert into overrun values (
      j.queue, j.token, j.id, j.grp, j.custom_id, j.terms->>0, least(j.beat_ms, _now()) + j.lease_ms, _now() + j.lease_ms,
      null, j.extras->>'sequence');
    -- Claims that wait must learn when the overrun expires.
    perform _note('ready', j.queue);
  end if;
end $$;

-- Ends the current run, and notifies its handler. `why` is a reason from `model/cancellation.py`.
create or replace function _retire(j job, why text, lost boolean default false) returns job language plpgsql as $$
begin
  j.retired := _last(coalesce(j.retired, '[]') || jsonb_build_array(jsonb_build_array(j.token, lost, why)), 8);
  if j.state = 'active' then
    perform _note('ended', why || ' ' || j.token), _wake_sharing(j.queue, j.terms->>0);
    insert into tally select j.queue, _now(), 0, 0, 0, true where j.begun;
    if why in ('timeout', 'cancelled') then
      perform _begin_overrun(j);
    end if;
  end if;
  if j.extras ? 'steps' then
    j.extras := jsonb_set(j.extras, '{steps,1}', 'null');
  end if;
  return j;
end $$;

-- A failure is [reason, error, stack].
create or replace function _failure(reason text, error text) returns jsonb language sql stable as $$
  select jsonb_build_array(reason, error, '[]'::jsonb)
$$;

-- The number of failed attempts that do not count, because a step was stored after them.
create or replace function _forgiven(extras jsonb) returns int language sql immutable as $$
  select coalesce((extras#>>'{steps,0}')::int, 0)
$$;

create or replace function _max_attempts(j job) returns int language sql immutable as $$
  select coalesce((j.options->'attempts')::int, 3) + _forgiven(j.extras)
$$;

-- Whether the job is active, has finished, or has stored a step; null if there is no job.
create or replace function _has_begun(j job) returns boolean language sql immutable as $$
  select j.state >= 'active' or j.extras ? 'steps'
$$;

-- Stores the failure and notes it for the log. `wait` is null if no attempt follows.
create or replace function _with_failure(j job, failure jsonb, wait bigint) returns job language plpgsql as $$
begin
  -- Cancellations are not logged, and each note makes the later notes of a call slower.
  if failure->>0 not in ('discarded', 'cancelled') then
    perform _note('failure', jsonb_build_array(
      j.queue, j.name, j.id, case when j.state = 'active' then array[j.attempts_made, _max_attempts(j)] end,
      failure, wait));
  end if;
  failure[2] := _last(failure->2, coalesce((j.options->'stack_trace_limit')::int, 10));
  j.extras := jsonb_set(j.extras, '{failure}', failure);
  return j;
end $$;

-- Whether the job has failed only because a dependency has, without starting. It is retried automatically
-- when that dependency is, which uses none of its own retries.
create or replace function _follows_dependency(j job) returns boolean language sql immutable as $$
  select j.started_ms is null and j.extras#>>'{failure,0}' = 'dependency_failed'
$$;

-- Sets the expiry and the next automatic retry of a failed or cancelled job from the settings of its queue.
-- `follows` says that one of its dependencies may have been retried.
create or replace function _with_letter(j job, follows boolean default false) returns job language plpgsql as $$
declare
  dlq jsonb := _keeping(_need_queue(j.queue), j.state);
  since bigint := coalesce((j.extras#>>'{letter,0}')::bigint, j.entered_ms);
  retries int := coalesce((j.extras#>>'{letter,3}')::int, 0);
  century constant bigint := 36500 * 86400000::bigint;
  expires_at bigint := case when not _holds_sequence(j) then since + (dlq->>'max_age_ms')::bigint end;
  retry_at bigint;
begin
  -- See `KEEP_EXPIRED_MS`.
  if expires_at is null and j.extras ? 'lapses' and dlq->'keeps_cancelled' is distinct from 'true' and _retention(j)->>1 is null then
    expires_at := j.entered_ms + 604800000;
  end if;
  if not (dlq->'auto_retry')::boolean then
    retry_at := null;
  elsif _follows_dependency(j) then
    retry_at := case when follows and (dlq->'max_retries')::int > 0 then _now() end;
  elsif retries < (dlq->'max_retries')::int
      and j.extras#>>'{failure,0}' not in ('unrecoverable', 'ttl_expired', 'dependency_timeout', 'dependency_removed') then
    retry_at := j.entered_ms + least((dlq->'retry_interval_ms')::numeric * 2::numeric ^ least(retries, 48), century);
  end if;
  j.extras := jsonb_set(
    j.extras, '{letter}', jsonb_build_array(since, expires_at, retry_at, retries));
  return j;
end $$;

-- Adds the job that calls the `on_failure` function of a task or a worker; see `model/failure_calls.py`.
-- `failed_job` has the form of `row_parts` in `model/codec.py`, where 4 is the state `failed`.
-- With `free_start`, the call does not count against the rate limit.
create or replace function _add_failure_call(j job, queue_name text) returns void language plpgsql as $$
declare
  millis text := lpad(to_hex(_now()), 12, '0');
  uuid7 text := millis || '7' || right(replace(gen_random_uuid()::text, '-', ''), 19);
  failed_job json := json_build_array(
    j.id, j.queue, 0, 4, j.priority, j.run_at_ms, j.entered_ms, j.created_ms, j.started_ms, j.attempts_made,
    j.name, j.options::text, j.custom_id, j.terms,
    case when j.has_edges then jsonb_set(j.extras, '{links,2}', _edges(j.id)) else j.extras end, -1);
  due bigint;
begin
  -- While the job's handler still runs, the call is delayed until its overrun ends at the latest.
  with running as (
    update overrun set calls = calls || uuid7::uuid::text where job = j.id and until_ms > _now() returning latest_ms)
  select greatest(_now(), max(latest_ms)) into due from running;
  perform _insert(jsonb_build_object(
    'queue', queue_name, 'priority', 1000000, 'max_timeline', j.max_timeline, 'run_at', due,
    'options', (
      '{"remove_on_complete": true}' || case when j.options ? 'remove_on_fail'
        then jsonb_build_object('remove_on_fail', j.options->'remove_on_fail') else '{}' end)::text,
    'jobs', jsonb_build_array(jsonb_build_array(uuid7::uuid, j.name || '.on_failure', 1, octet_length(j.data))),
    'extras', jsonb_strip_nulls(jsonb_build_object(
      'failed_job', failed_job::text, 'tags', (j.extras->'tags') - 'bunqueue:on_failure', 'trace', j.extras->'trace',
      'free_start', case when j.started_ms is null then true end))
  ), j.data, false, false);
  perform _count_added(queue_name, 1);
end $$;

-- Every job that fails permanently or is cancelled ends here. If the job ran, the caller has counted
-- the attempt and ended the run with `_retire`.
create or replace function _fail_for_good(j job, failure jsonb) returns void language plpgsql as $$
declare
  ending text := case when failure->>0 in ('cancelled', 'discarded') then 'cancelled' else 'failed' end;
  details jsonb := jsonb_build_object('error', failure->1, 'reason', failure->0);
begin
  -- The caller may hold only a weaker lock, under which other calls could still add dependents.
  perform from job where id = j.id for update;
  if failure->>0 = 'ttl_expired' then
    j.extras := j.extras || '{"lapses": true}';
  end if;
  j := _with_letter(_enter(_add_step(_with_failure(j, failure, null), ending), ending::job_state));
  perform _save(j), _free_key(j.id, j.queue, j.terms), _note_loss(j.id, j.queue), _note('left', j.queue);
  if j.awaited then
    perform _note('outcome', j.id);
  end if;
  if j.options ? 'planned_ms' then
    perform _unblock_schedule(j.id);
  end if;
  if _holds_sequence(j) then
    perform _wake_held(j.queue, j.extras->>'sequence');
  elsif j.extras ? 'sequence' then
    perform _leave_sequences(array[_line_row(j.id, j.queue, j.extras)]);
  end if;
  if ending = 'failed' then
    insert into tally values (j.queue, _now(), 0, 0, 1);
    details := details || jsonb_build_object('attempt', j.attempts_made, 'terminal', true);
  end if;
  perform _emit(j.queue, ending, j.id, details);
  if j.extras->'tags' ? 'bunqueue:on_failure' then
    perform _add_failure_call(j, j.queue);
  end if;
  perform _add_failure_call(j, name) from queue where name = j.queue || ':on_failure' and takes_failure_calls;
  if _retention(j) = 'true' then
    perform _delete(array[j.id], true);
    return;
  elsif ending = 'failed' then
    perform _emit(j.queue, 'dlq_added', j.id, jsonb_build_object('reason', failure->0));
  end if;
  perform _note(ending, j.queue), _keep_newest(j.queue, j.state, _kept_count(_retention(j)));
end $$;

create or replace function _keep_newest(queue_name text, ending job_state, most int) returns void language plpgsql strict as $$
begin
  perform _delete_finished(array(
    select id from job where counted and queue = queue_name and state::text = ending::text order by arrival desc offset most));
end $$;

create or replace function _trim_unsuccessful(queue_name text, ending job_state) returns void language plpgsql as $$
declare
  most int := _keeping(_need_queue(queue_name), ending)->>'max_entries';
  ids text[] := array(
    select id from job where queue = queue_name and state = ending and arrival > 0 and most is not null and not _holds_sequence(job)
    order by entered_ms desc, arrival desc offset most);
begin
  if ids <> '{}' and ending = 'failed' then
    perform _note('trimmed', jsonb_build_array(queue_name, most));
  end if;
  perform _delete_finished(ids);
end $$;

-- Deletes finished jobs, and returns how many. Skips jobs that another call has locked.
create or replace function _delete_finished(ids text[]) returns int language plpgsql as $$
begin
  if ids = '{}' then
    return 0;
  end if;
  ids := array(select id from job where id = any(ids) and state > 'active' for update skip locked);
  perform _delete(ids, true);
  return cardinality(ids);
end $$;

-- Deletes locked jobs. A finished job gets a tombstone if `remember` is set or it has a dependent.
create or replace function _delete(ids text[], remember boolean) returns void language plpgsql as $$
declare
  j record;
  members sequence_line[];
begin
  -- An age limit erases the result at that age, even if a count deletes the job before. A caller that waits
  -- for the result gets a few seconds to read it.
  insert into outcome (id, queue, name, deleted_ms, failure, result, is_erased, readable_until_ms)
  select id, queue, name, _now(), case when state >= 'failed' then extras->'failure' end,
    case when not has_age then result when until_ms > _now() or _is_needed(id) then result end, has_age, until_ms
  from job, lateral (
    select result is not null and options#>>'{remove_on_complete,1}' is not null has_age,
      entered_ms + greatest((options#>>'{remove_on_complete,1}')::bigint, case when awaited then 5000 end) until_ms) erasure
  where id = any(ids) and state > 'active' and (remember or _is_needed(id));
  update scheduled_job s set ended = (select state from job where id = s.job and state > 'active')
  where s.job = any(ids);
  delete from log_line where job = any(ids);
  delete from edge where job = any(ids) and number > 0;
  for j in
    with gone as (
      delete from job where id = any(ids)
      returning id, queue, state, grp, terms, token, awaited, extras ? 'step_totals' has_steps,
        options ? 'planned_ms' is_scheduled, case when extras ? 'sequence' then _line_row(id, queue, extras) end member)
    select * from gone where state <> 'completed' or has_steps
  loop
    if j.has_steps then
      delete from step where job = j.id;
      continue when j.state = 'completed';
    end if;
    perform _note_loss(j.id, j.queue), _free_key(j.id, j.queue, j.terms);
    if (j.member).job is not null then
      members := members || j.member;
    end if;
    continue when j.state >= 'failed';
    if j.is_scheduled then
      perform _unblock_schedule(j.id);
    end if;
    if j.state = 'active' then
      perform _note('ended', 'lock_lost ' || j.token);
    end if;
    if j.grp is not null then
      perform _touch_lanes(j.queue, array[j.grp]);
    end if;
    if j.awaited then
      perform _note('outcome', j.id);
    end if;
  end loop;
  if members is not null then
    perform _leave_sequences(members);
  end if;
end $$;

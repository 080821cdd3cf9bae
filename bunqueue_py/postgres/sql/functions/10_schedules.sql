-- Schedulers. Python computes their times from a version of the row, and a change is made only if
-- the row still has that version. So one scheduled time gives one job, however many processes try.

-- The scheduler's jobs as `UnfinishedJob` in `core/engine/catch_up.py` describes them, in the order of
-- `unfinished_jobs` in `core/memory/ops/scheduled_jobs.py`.
create or replace function unfinished_jobs(s schedule) returns jsonb language plpgsql stable as $$
declare
  last_id text := s.progress->>'job_id';
  overlapping text[] := last_id || array(
    select job::text from scheduled_job where queue = s.queue and schedule = s.id
      and number > coalesce((select number from scheduled_job where job = last_id), 0) order by number);
  ids text[] := overlapping || _texts(jsonb_path_query_array(s.progress, '$.catch_ups[*][0]'));
begin
  return to_jsonb(array(
    select jsonb_build_array(
      id, coalesce(options->'planned_ms', to_jsonb(created_ms)),
      state <= 'delayed' and started_ms is null and not extras ? 'retried', array_position(overlapping, id::text) is not null)
    from (select * from job where id = any(ids) offset 0) own where state <= 'active' order by array_position(ids, id::text)));
end $$;

-- Locks the `unfinished_jobs` that Python has read, and returns whether they are still as it saw them.
create or replace function _lock_seen_jobs(s schedule, jobs jsonb) returns boolean language plpgsql as $$
begin
  if jobs <> '[]' then
    perform from job where id = any(_texts(jsonb_path_query_array(jobs, '$[*][0]'))) order by id for update;
    perform _note('ready', s.queue); -- A claim may pass over a locked job.
  end if;
  return unfinished_jobs(s) = jobs;
end $$;

create or replace function _withdraw(queue_name text, ids text[]) returns void language plpgsql as $$
begin
  if ids <> '{}' then
    perform _delete(ids, false), _note('left', queue_name);
    perform _emit(queue_name, 'removed', id) from unnest(ids) id;
  end if;
end $$;

-- `Progress.due_ms`.
create or replace function _due_time(progress jsonb) returns bigint language sql immutable as $$
  select case when not (progress @> '{"paused": true}' or progress @> '{"suspended": true}') then least(
    (progress->>'planned_ms')::bigint,
    case when not progress @> '{"is_blocked": true}' then (progress->>'owed_ms')::bigint end) end
$$;

-- The caller has locked the row.
create or replace function _save_schedule(s schedule, reached jsonb) returns void language sql as $$
  update schedule set version = nextval('positions'), definition = s.definition, progress = reached, planned_ms = _due_time(reached)
  where queue = s.queue and id = s.id
$$;

-- Makes a scheduler due if the job, which has just ended, may have blocked one of its times. The call
-- that marked the scheduler as blocked held the job's lock, so this function cannot miss that mark.
create or replace function _unblock_schedule(job_id text) returns void language plpgsql as $$
declare
  s schedule;
begin
  select * into s from schedule
  where (queue, id) = (select queue, schedule from scheduled_job where job = job_id) and progress @> '{"is_blocked": true}'
  for update;
  if found then
    perform _save_schedule(s, s.progress || '{"is_blocked": false}'), _note('firing', ''::text);
  end if;
end $$;

-- Stores a scheduler, or removes it if `defined` is null, and removes the jobs `withdrawn`. `seen` is the
-- version that Python has read, or null for a new scheduler, and `jobs` are the `unfinished_jobs` if they
-- matter. Returns false if another call has created or changed any of these meanwhile.
create or replace function put_schedule(
  queue_name text, schedule_id text, seen bigint, defined text, reached jsonb, jobs jsonb, withdrawn jsonb
) returns boolean language plpgsql as $$
declare
  s schedule;
begin
  if seen is null then
    perform _lock_settings(queue_name);
    insert into schedule values (queue_name, schedule_id, nextval('positions'), defined, reached, _due_time(reached))
    on conflict do nothing;
    return found;
  end if;
  select * into s from schedule where queue = queue_name and id = schedule_id and version = seen for update;
  if not found or (jobs is not null and not _lock_seen_jobs(s, jobs)) then
    return false;
  end if;
  perform _withdraw(queue_name, _texts(withdrawn));
  if defined is null then
    delete from schedule where queue = queue_name and id = schedule_id;
    delete from scheduled_job where queue = queue_name and schedule = schedule_id;
  else
    s.definition := defined;
    perform _save_schedule(s, reached);
  end if;
  return true;
end $$;

-- Calls `add_jobs` for the job of a scheduler. Returns null if the scheduler no longer exists.
create or replace function run_schedule(schedule_id text, units jsonb, payload bytea) returns jsonb language plpgsql as $$
declare
  queue_name text := units#>>'{0,queue}';
  answer jsonb;
begin
  perform from schedule where queue = queue_name and id = schedule_id for update;
  if found then
    answer := add_jobs(units, payload, null);
  end if;
  if answer->1 = '[]' then
    insert into scheduled_job (job, queue, schedule, added_ms)
    values (units#>>'{0,jobs,0,0}', queue_name, schedule_id, _now());
    delete from scheduled_job where job = any(array(
      select job from scheduled_job where queue = queue_name and schedule = schedule_id order by number desc offset 10));
  end if;
  return answer;
end $$;

-- Why the queue would refuse a scheduler's job; null if it would not.
create or replace function _reason_to_skip(unit jsonb) returns text language plpgsql as $$
declare
  rival record := _rivals(unit, false);
begin
  if rival.duplicate_of is not null then
    return 'duplicate';
  end if;
  return case _refusal(unit, rival.prior)->>'class'
    when 'GroupFullError' then 'group_full' when 'DuplicateJobError' then 'duplicate' end;
end $$;

-- Does what Python has decided for a scheduler that is due. `turn` has the fields of a `Turn`, and:
-- `queue`, the `jobs` that Python has read, `missed` as [count, first time], and the progress `if_refused`.
create or replace function _fire_schedule(schedule_id text, seen bigint, turn jsonb, units jsonb, payload bytea)
returns boolean language plpgsql as $$
declare
  about jsonb := jsonb_build_object('scheduler', schedule_id);
  reached jsonb := turn->'progress';
  skipped jsonb := turn->'skipped';
  reason text;
  s schedule;
begin
  select * into s from schedule where queue = turn->>'queue' and id = schedule_id and version = seen
  for update skip locked;
  if not found then
    return false;
  end if;
  set local lock_timeout = 100;
  if not _lock_seen_jobs(s, turn->'jobs') then
    perform _note('firing', ''::text);
    return false;
  end if;
  if turn ? 'missed' then
    perform _emit(s.queue, 'cron_missed', null, about || jsonb_build_object(
      'count', turn#>'{missed,0}', 'planned_at_ms', turn#>'{missed,1}'));
  end if;
  if turn ? 'withdrawn' then
    perform _withdraw(s.queue, _texts(turn->'withdrawn'));
  end if;
  if turn ? 'stand_in' then
    update job set
      created_ms = (turn#>'{stand_in,1}')::bigint,
      due_ms = _ttl_deadline(options, extras, (turn#>'{stand_in,1}')::bigint, null)
    where id = turn#>>'{stand_in,0}' and created_ms < (turn#>'{stand_in,1}')::bigint;
  end if;
  if units <> '[]' then
    reason := _reason_to_skip(units->0);
    if reason is null then
      perform _emit(s.queue, 'cron_fired', units#>>'{0,jobs,0,0}', about || jsonb_build_object('planned_at_ms', turn->'planned_ms'));
      if run_schedule(schedule_id, units, payload)->1 <> '[]' then
        raise serialization_failure using message = 'a duplicate of the scheduled job was added just now';
      end if;
      reached['fired_ms'] := to_jsonb(_now());
    else
      reached := turn->'if_refused';
      skipped := jsonb_build_array(reason, turn->'planned_ms');
    end if;
  end if;
  if skipped is not null then
    perform _emit(s.queue, 'cron_skipped', null, about || jsonb_build_object('reason', skipped->0, 'planned_at_ms', skipped->1));
  end if;
  perform _save_schedule(s, reached);
  return true;
exception when lock_not_available then
  -- An application's transaction may hold the lock of a job, or of the new job's key or group. The
  -- scheduler stays due for a later try, so that other maintenance can continue.
  return false;
end $$;

-- Calls `_fire_schedule` for each of `calls`, which are [id, seen, turn, units, start of the payload in
-- `payloads`, length of the payload]. Returns the answers in the same order.
create or replace function fire_schedules(calls jsonb, payloads bytea) returns boolean[] language sql as $$
  select array_agg(
    _fire_schedule(c->>0, (c->>1)::bigint, c->2, c->3, substr(payloads, (c->>4)::int, (c->>5)::int)) order by n)
  from jsonb_array_elements(calls) with ordinality each (c, n)
$$;

-- [[id, when it was added, state], ...], newest first.
create or replace function schedule_history(queue_name text, schedule_id text) returns jsonb[] language sql stable as $$
  select array(
    select jsonb_build_array(s.job, added_ms, coalesce(
      (select _seen_state(state, priority, run_at_ms) from job where id = s.job)::text, ended::text, 'unknown'))
    from scheduled_job s where queue = queue_name and schedule = schedule_id order by number desc)
  from schedule where queue = queue_name and id = schedule_id
$$;

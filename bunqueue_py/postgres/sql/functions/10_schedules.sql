-- Schedulers. Python computes their times from a version of the row, and a change is made only if
-- the row still has that version. So one scheduled time gives one job, however many processes try.

-- Stores a scheduler. `seen` is the version that Python has read, or null for a new scheduler.
-- Returns false if another call has created, changed or removed the scheduler meanwhile.
create or replace function put_schedule(queue_name text, schedule_id text, seen bigint, defined text, reached jsonb)
returns boolean language plpgsql as $$
declare
  -- The column has `Progress.due_ms`, so a paused or suspended scheduler is never due.
  planned bigint := case when not (reached @> '{"paused": true}' or reached @> '{"suspended": true}')
    then reached->>'planned_ms' end;
begin
  if seen is null then
    perform _lock_settings(queue_name);
    insert into schedule values (queue_name, schedule_id, nextval('positions'), defined, reached, planned)
    on conflict do nothing;
  else
    update schedule set version = nextval('positions'), definition = defined, progress = reached, planned_ms = planned
    where queue = queue_name and id = schedule_id and version = seen;
  end if;
  return found;
end $$;

create or replace function remove_schedule(queue_name text, schedule_id text) returns boolean language plpgsql as $$
begin
  delete from schedule where queue = queue_name and id = schedule_id;
  if not found then
    return false;
  end if;
  delete from scheduled_job where queue = queue_name and schedule = schedule_id;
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

create or replace function _reason_to_skip(s schedule, firing jsonb, unit jsonb) returns text language plpgsql as $$
declare
  last_id text := s.progress->>'job_id';
  rival record;
begin
  if (firing->'needs_worker')::boolean and not exists (select from worker where queue = s.queue and not stale) then
    return 'no_worker';
  end if;
  -- The new job would overlap an unfinished one: either the last scheduled job, or a job that a user
  -- has triggered since then.
  if (firing->'prevent_overlap')::boolean and ((_standing(last_id)).kind = 'live' or exists (
      select from scheduled_job where queue = s.queue and schedule = s.id and (_standing(job)).kind = 'live'
        and number > coalesce((select number from scheduled_job where job = last_id), 0))) then
    return 'overlap';
  end if;
  rival := _rivals(unit, false);
  if rival.duplicate_of is not null then
    return 'duplicate';
  end if;
  return case _refusal(unit, rival.prior)->>'class'
    when 'GroupFullError' then 'group_full' when 'DuplicateJobError' then 'duplicate' end;
end $$;

-- Handles one scheduled time. `firing` has the fields of a `Firing`, and the scheduler's options
-- `needs_worker`, `prevent_overlap` and `limit`.
create or replace function _fire_schedule(schedule_id text, seen bigint, firing jsonb, units jsonb, payload bytea)
returns boolean language plpgsql as $$
declare
  about jsonb := jsonb_build_object('scheduler', schedule_id, 'planned_at_ms', firing->'planned_ms');
  job_id text := units#>>'{0,jobs,0,0}';
  reached jsonb;
  reason text;
  s schedule;
begin
  select * into s from schedule where queue = units#>>'{0,queue}' and id = schedule_id and version = seen
  for update skip locked;
  if not found then
    return false;
  end if;
  reached := s.progress || jsonb_build_object('planned_ms', firing->'next_ms', 'resume_ms', null);
  if firing->'missed' <> '0' then
    perform _emit(s.queue, 'cron_missed', null, about || jsonb_build_object('count', firing->'missed'));
  end if;
  if (firing->'fires')::boolean then
    set local lock_timeout = 100;
    reason := _reason_to_skip(s, firing, units->0);
    if reason is null then
      perform _emit(s.queue, 'cron_fired', job_id, about);
      if run_schedule(schedule_id, units, payload)->1 <> '[]' then
        raise serialization_failure using message = 'a duplicate of the scheduled job was added just now';
      end if;
      reached := reached || jsonb_build_object(
        'runs', (reached->'runs')::bigint + 1, 'last_ms', firing->'planned_ms', 'fired_ms', _now(), 'job_id', job_id);
      if (reached->'runs')::bigint >= (firing->>'limit')::bigint then
        reached['planned_ms'] := 'null';
      end if;
    else
      perform _emit(s.queue, 'cron_skipped', null, about || jsonb_build_object('reason', reason));
      reached['skipped'] := to_jsonb((reached->'skipped')::bigint + 1);
    end if;
  end if;
  return put_schedule(s.queue, s.id, seen, s.definition, reached);
exception when lock_not_available then
  -- An application's transaction may hold the lock of the job's key or group. The scheduler stays
  -- due for a later try, so that other maintenance can continue.
  return false;
end $$;

-- Calls `_fire_schedule` for each of `calls`, which are [id, seen, firing, units, start of the payload in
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

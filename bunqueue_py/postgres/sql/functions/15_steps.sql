-- Steps and signals. Two keys in a job's `extras` show that it has steps, so a job without steps never
-- causes a read of the table `step`. `steps` is the `StepState`: [forgiven, awaits, redo].
-- `step_totals` is [number of the job's rows in `step`, total bytes of their values], if it has any.

-- Returns no row if there is no such job, and one row of nulls if the job has no steps.
create or replace function read_steps(job_id text) returns table (fields text, value bytea) language sql stable as $$
  select s.fields, s.value from job j left join lateral (
    select json_build_array(kind, name, status, at_ms)::text fields, value, number from step where job = job_id offset 0
  ) s on true where j.id = job_id order by s.number
$$;

create or replace function _find_step(job_id text, step_kind text, step_name text) returns step language plpgsql as $$
begin
  return (select step from step where job = job_id and kind = step_kind and name = step_name);
end $$;

-- Inserts the row of a step, or updates the existing row `old`. The caller saves the job.
-- Without `max_bytes`, no limit applies.
create or replace function _put_step(
  j job, old step, step_kind text, step_name text, new_status text, new_at bigint, payload bytea, max_bytes bigint
) returns job language plpgsql as $$
declare
  total int := coalesce((j.extras#>>'{step_totals,0}')::int, 0) + (old.job is null)::int;
  size bigint := coalesce((j.extras#>>'{step_totals,1}')::bigint, 0)
    + coalesce(octet_length(payload), 0) - coalesce(octet_length(old.value), 0);
begin
  if max_bytes is not null and old.job is null and total > 10000 then
    perform _raise(_error('ValidationError', format('job %s has 10,000 steps and signals, which is the limit: '
      'use steps.loop, which is one step however many turns it has', j.id)));
  elsif size > max_bytes then
    perform _raise(_error('SerializationError', format(
      'the steps and signals of job %s would take %s bytes together; the limit max_data_bytes is %s. '
      'Keep large data elsewhere and pass its name',
      j.id, to_char(size, 'FM999,999,999,999'), to_char(max_bytes, 'FM999,999,999,999'))));
  end if;
  insert into step values (j.id, step_kind, step_name, total, new_status, new_at, payload)
  on conflict (job, kind, name) do update set status = new_status, at_ms = new_at, value = payload;
  j.extras := j.extras || jsonb_build_object('step_totals', array[total, size]);
  return j;
end $$;

-- Called when a run stores a step. The job has made progress, so its failed attempts and stalls so
-- far no longer count.
create or replace function _forgive(j job) returns job language plpgsql as $$
begin
  if (j.extras#>>'{steps,0}')::int is distinct from j.attempts_made then
    j.extras := j.extras - 'stalls' || jsonb_build_object('steps', jsonb_build_array(j.attempts_made, null, '[]'::jsonb));
  end if;
  return j;
end $$;

-- Stores a step, and returns null. If the step has already finished, or is still waiting for its due
-- time, the function changes nothing and returns the stored [status, time, value].
create or replace function save_step(
  job_id text, run_token text, step_kind text, step_name text, new_status text, payload bytea, max_bytes bigint
) returns jsonb language plpgsql as $$
declare
  j job := _reported(job_id);
  old step := _find_step(job_id, step_kind, step_name);
begin
  if _judge(j, run_token) is not null then
    perform _raise_about(job_id, 'LockError', 'this run of job %s has lost its lock; step %L was not stored', step_name);
  end if;
  perform _commit_durably();
  if old.status <> 'open' or (step_kind <> 'loop' and old.at_ms > _now()) then
    return jsonb_build_array(old.status, old.at_ms, encode(old.value, 'base64'));
  end if;
  perform _save(_put_step(_forgive(_begin(j)), old, step_kind, step_name, new_status, _now(), payload, max_bytes));
  return null;
end $$;

create or replace function _refuse_commit() returns boolean language plpgsql as $$
begin
  raise 'the function of steps.transaction must leave the commit to the step' using errcode = 'BQ100';
end $$;

-- Keeps the application from committing before its step is saved. At a commit, PostgreSQL runs the
-- query of each open cursor WITH HOLD, and this query raises. `save_step_joined` closes the cursor.
create or replace function begin_step_joined() returns boolean language plpgsql as $$
begin
  execute 'declare bunqueue_step cursor with hold for select _refuse_commit()';
  return true;
end $$;

-- Saves a finished step inside the application's own transaction. `call` is [job id, token, step
-- name, virtual time, channel]. Returns what `save_step` returns, an error, or "ended" if this is not
-- the transaction in which `begin_step_joined` was called.
create or replace function save_step_joined(call jsonb, payload bytea, max_bytes bigint) returns jsonb language plpgsql as $$
declare
  commit_mode text := current_setting('synchronous_commit');
  answer jsonb;
  details text;
begin
  execute 'close bunqueue_step';
  perform set_config('bunqueue.notes', '', true), set_config('bunqueue.now', call->>3, true);
  answer := save_step(call->>0, call->>1, 'run', call->>2, 'done', payload, max_bytes);
  perform pg_notify(call->>4, jsonb_build_array('', note)::text)
  from jsonb_array_elements(_notes()) note where note->>0 = 'events';
  -- Restore the application's commit mode, which `save_step` has overwritten. The application may
  -- want to wait for its replicas.
  perform set_config('synchronous_commit', commit_mode, true) where commit_mode <> 'off';
  -- This timeout keeps a process that freezes before its commit from holding the job's row for
  -- ever.
  perform set_config('idle_in_transaction_session_timeout', '10s', true);
  return coalesce(answer, 'null');
exception
  when invalid_cursor_name then
    return '"ended"';
  when sqlstate 'BQ001' then
    get stacked diagnostics details = pg_exception_detail;
    return details;
end $$;

-- Like `read_steps`, but first waits for a transaction of `save_step_joined` that is still
-- committing.
create or replace function read_settled_steps(job_id text) returns table (fields text, value bytea) language plpgsql as $$
begin
  perform from job where id = job_id for share;
  return query select * from read_steps(job_id);
end $$;

create or replace function suspend(job_id text, run_token text, step_kind text, step_name text, delay bigint)
returns boolean language plpgsql as $$
declare
  j job := _reported(job_id);
  old step := _find_step(job_id, step_kind, step_name);
begin
  if _judge_or_raise(j, run_token) is not null then
    return false;
  elsif old.job is null then
    j := _put_step(_forgive(j), null, step_kind, step_name, 'open', _now() + delay, null, null);
  else
    delay := case when old.status = 'open' then greatest(0, old.at_ms - _now()) else 0 end;
  end if;
  perform _give_back(_begin(j), delay, true), _commit_durably();
  -- Store the awaited step last, because `_give_back` clears it.
  update job set extras = jsonb_set('{"steps": [0, null, []]}' || extras, '{steps,1}', jsonb_build_array(step_kind, step_name))
  where id = job_id;
  return true;
end $$;

create or replace function signal(job_id text, queue_name text, step_name text, payload bytea, max_bytes bigint)
returns boolean language plpgsql as $$
declare
  j job := _find(job_id, queue_name);
  old step := _find_step(job_id, 'signal', step_name);
  is_awaited boolean := j.extras#>'{steps,1}' = jsonb_build_array('signal', step_name);
begin
  perform _commit_durably();
  if j.state > 'active' or old.status <> 'open' then
    return (old.status, old.value) is not distinct from ('done', payload);
  end if;
  j := _put_step(j, old, 'signal', step_name, 'done', _now(), payload, max_bytes);
  if is_awaited and j.state = 'waiting-children' then
    -- The job was given a child while it waited for this signal. It must run as soon as that child
    -- ends.
    j.run_at_ms := least(j.run_at_ms, _now());
  end if;
  perform _save(j);
  if is_awaited and j.state = 'delayed' then
    perform _reschedule(j, 0);
  end if;
  return true;
end $$;

-- Extracts the cursor from the value of a failed loop; see `failure_value`. A regular expression
-- finds the cursor, because the value may contain a NUL character, which jsonb refuses.
create or replace function _kept_cursor(kind text, status text, value bytea) returns bytea language sql immutable as $$
  select case when kind = 'loop' and status = 'failed' then decode(substring(encode(value, 'escape') from '\], "([^"]*)"\]$'), 'base64') end
$$;

-- Deletes the steps that a retry runs again. The caller rechecks the job's dependencies and saves the job.
create or replace function _prepare_retry(j job, fresh boolean) returns job language plpgsql as $$
declare
  total int;
  size bigint;
begin
  delete from step where job = j.id and (fresh or _kept_cursor(kind, status, value) is null
    and jsonb_build_array(kind, name) in (select jsonb_array_elements(j.extras#>'{steps,2}')));
  update step set status = 'open', value = _kept_cursor(kind, status, value) where job = j.id and status = 'failed'
    and jsonb_build_array(kind, name) in (select jsonb_array_elements(j.extras#>'{steps,2}'));
  select count(*), coalesce(sum(octet_length(value)), 0) into total, size from step where job = j.id;
  if total = 0 then
    j.extras := j.extras - '{steps,step_totals}'::text[];
    return j;
  end if;
  -- Renumber the remaining steps without gaps. An UPDATE would need a join, whose plan may be
  -- quadratic.
  insert into step select job, kind, name, n, status, at_ms
  from (select *, row_number() over (order by number) n from step where job = j.id) kept where n <> number
  on conflict (job, kind, name) do update set number = excluded.number;
  j.extras := jsonb_set(j.extras, '{steps}', '[0, null, []]', create_if_missing => false)
    || jsonb_build_object('step_totals', array[total, size]);
  return j;
end $$;

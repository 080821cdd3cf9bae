-- What users do to jobs and queues.

-- Locks and returns the job. Raises if its state comes after `latest` in the order of `job_state`.
create or replace function _find_waiting(job_id text, queue_name text, latest job_state, what text)
returns job language plpgsql as $$
declare
  j job := _find(job_id, queue_name);
begin
  if j.state > latest then
    perform _raise_about(job_id, 'JobStateError', 'job %s is %s', concat(
      j.state, ' and cannot be ', what, case when j.state > 'active' then '; retry() runs it again' end));
  end if;
  return j;
end $$;

create or replace function _require_dead(j job) returns void language sql as $$
  select _raise_about(j.id, 'JobStateError', 'job %s is not among the dead letters') where j.state <> 'failed'
$$;

create or replace function remove_unstarted(job_id text) returns void language plpgsql as $$
declare
  j job := _find(job_id);
begin
  if not _has_begun(j) and j.attempts_made = 0 then
    perform remove_job(job_id, null);
  end if;
end $$;

create or replace function remove_job(job_id text, queue_name text, only_dead boolean default false)
returns void language plpgsql as $$
declare
  j job := _find(job_id, queue_name);
begin
  if only_dead then
    perform _require_dead(j);
  elsif j.state = 'active' then
    perform _raise_about(job_id, 'JobStateError', 'job %s is active and cannot be removed; wait until it has finished');
  elsif j.state < 'active' then
    perform _note('left', j.queue);
  end if;
  perform _delete(array[job_id], true), _emit(j.queue, 'removed', job_id);
end $$;

-- Deletes the listed jobs that are still in one of the states, and returns their ids. An unfinished
-- job that has begun its steps, or is a failure call, is deleted only if the states include 'active'.
create or replace function delete_jobs(listed_ids jsonb, states jsonb, remember boolean)
returns text[] language plpgsql as $$
declare
  ids text[] := _texts(listed_ids);
begin
  ids := array(
    select id from (
      select id, entered_ms, arrival from job where id = any(ids) and states ? state::text
        and (state > 'active' or states ? 'active' or not extras ?| array['steps', 'failed_job'])
      order by id for update
    ) locked order by entered_ms, arrival);
  perform _delete(ids, remember);
  return ids;
end $$;

-- Locks the listed jobs, and returns the ids of those that are in the queue and in one of the states.
-- If `queue_name` is null, they may be in any queue.
create or replace function _lock_selected(queue_name text, listed_ids jsonb, states jsonb)
returns text[] language plpgsql as $$
declare
  ids text[] := _texts(listed_ids);
begin
  return array(
    with locked as materialized (
      select id, queue, state, priority, run_at_ms from job where id = any(ids) order by id for update)
    select id from locked
    where queue = coalesce(queue_name, queue) and states ? _seen_state(state, priority, run_at_ms)::text
    order by array_position(ids, id::text));
end $$;

create or replace function remove_jobs(queue_name text, listed_ids jsonb, states jsonb)
returns int language plpgsql as $$
declare
  ids text[] := _lock_selected(queue_name, listed_ids, states);
begin
  if cardinality(ids) > 0 and not states <@ '["completed", "failed"]' then
    perform _note('left', queue_name);
  end if;
  perform _delete(ids, true);
  if _is_heard(queue_name, 'removed') then
    perform _emit_each(queue_name, 'removed', ids);
  end if;
  return cardinality(ids);
end $$;

create or replace function cancel_jobs(queue_name text, listed_ids jsonb, states jsonb, error text)
returns int language plpgsql as $$
declare
  done int := 0;
  job_id text;
begin
  foreach job_id in array _lock_selected(queue_name, listed_ids, states) loop
    -- The failure of an earlier job may have deleted this one.
    continue when not exists (select from job where id = job_id);
    done := done + cancel(job_id, queue_name, error)::int;
  end loop;
  perform _drop_idle_losses();
  return done;
end $$;

create or replace function announce_deletions(queue_name text, event_type text, jobs bigint, were_pending boolean)
returns void language plpgsql as $$
begin
  perform _need_queue(queue_name), _emit(queue_name, event_type, null, jsonb_build_object('count', jobs));
  if were_pending then
    perform _note('left', queue_name);
  end if;
end $$;

-- The unfinished job that has taken the deduplication key of this finished one.
create or replace function _key_rival(j job) returns text language plpgsql as $$
declare
  owner_id text := key_owner(j.queue, j.terms->>0);
begin
  return case when owner_id <> j.id and (_standing(owner_id)).kind = 'live' then owner_id end;
end $$;

-- Why a finished job cannot be retried, in words that follow "because"; null if it can.
create or replace function _retry_obstacle(j job) returns text language plpgsql as $$
declare
  rival text := _key_rival(j);
begin
  if rival is not null then
    return format('its deduplication key %L now belongs to live job %s', j.terms->>0, rival);
  elsif not j.has_edges then
    return null;
  end if;
  return (
    select concat('its ', case when is_child then 'child ' else 'dependency ' end, other, case when seen.deleted
      then ' was removed before it had completed; remove_dependency() lets the job do without, '
        'but a pipeline with result_of must be enqueued again'
      else ' has failed; retry that first' end)
    from edge, _standing(other) seen
    where job = j.id and status = 'unmet' and seen.kind in ('dead', 'gone')
      and (policy = 'fail' or (policy = 'wait' and seen.deleted))
    order by number limit 1);
end $$;

-- Requeues a finished job. An `automatic` retry counts towards the queue's dead-letter `max_retries`.
create or replace function _revive(j job, delay bigint default 0, automatic boolean default false, fresh boolean default false)
returns void language plpgsql as $$
declare
  failed boolean := j.state = 'failed';
  letter jsonb := j.extras->'letter';
  failure jsonb;
  due bigint := _now() + delay;
begin
  -- Repairing a flow must not run next week's job today.
  if failed and j.started_ms is null and j.extras#>>'{failure,0}' in ('dependency_failed', 'dependency_removed') then
    due := greatest(due, j.run_at_ms);
  end if;
  j := _add_step(j, 'retried');
  if j.extras ? 'step_totals' then
    j := _prepare_retry(j, fresh or not failed);
  end if;
  if j.token is not null and _retired_run(j, j.token) is null then
    j := _retire(j, 'lock_lost');
  end if;
  if not automatic then
    -- A late ack of a run that was lost before must not replace the new run.
    j.retired := (select jsonb_agg(jsonb_set(run, '{1}', 'false')) from jsonb_array_elements(j.retired) run);
  end if;
  j.extras := j.extras - '{stalls,lost_unstarted,progress,message,failure,letter}'::text[] || jsonb_build_object(
    'retried', _now() + delay, 'retries', coalesce((j.extras->'retries')::int, 0) + failed::int);
  if automatic then
    j.extras := jsonb_set(j.extras, '{letter}', jsonb_build_array(letter->0, null, null, (letter->3)::int + 1));
  end if;
  j.attempts_made := 0;
  j.started_ms := null;
  j.progress_event_ms := null;
  j := _make_pending(j, due);
  if j.terms is not null then
    perform _take_key(j.id, j.queue, j.terms, nullif(key_owner(j.queue, j.terms->>0), _key_rival(j)));
  end if;
  if j.has_edges then
    -- A retried job with steps may wait for its children again. Other calls cannot see those edges
    -- yet, so the review must lock the children.
    failure := _review(j.id, locking => j.extras ? 'steps');
    if _must_wait(j.id) then
      j := _enter(_add_step(j, 'waiting-children'), 'waiting-children');
    end if;
  end if;
  perform _save(j), _emit(j.queue, case when failed then 'dlq_retried' else 'retried' end, j.id);
  perform _settle_waiting(j, failure);
end $$;

create or replace function retry_job(job_id text, queue_name text, only_dead boolean default false, fresh boolean default false)
returns void language plpgsql as $$
declare
  j job := _find(job_id, queue_name);
  rival text := _key_rival(j);
  obstacle text := _retry_obstacle(j);
begin
  if only_dead then
    perform _require_dead(j);
  end if;
  if j.state <= 'active' then
    perform _raise_about(job_id, 'JobStateError', 'job %s is %s; only a failed or completed job can be retried',
      _seen_state(j.state, j.priority, j.run_at_ms)::text);
  elsif rival is not null then
    perform _raise(_error('DuplicateJobError', format(
      'job %s cannot run again: its deduplication key %L belongs to job %s now. Wait until that has ended, '
      'remove it, or release the key', job_id, j.terms->>0, rival
    ), jsonb_build_object('job_id', job_id, 'key', j.terms->0, 'owner', rival)));
  elsif obstacle is not null then
    perform _raise_about(job_id, 'JobStateError', 'job %s cannot be retried, because %s', obstacle);
  end if;
  perform _revive(j, fresh => fresh);
end $$;

-- Retries the listed jobs that are still in the state `wanted`. Each retry uses the next of `delays`,
-- and the function stops when none is left. Returns how many jobs were retried. With `reopens`, a job
-- waits again for its retried dependencies.
create or replace function retry_jobs(
  listed_ids jsonb, wanted job_state, delays jsonb, reopens boolean, announce_skips boolean
) returns int language plpgsql as $$
declare
  ids text[] := _texts(listed_ids);
  done int := 0;
  job_id text;
  obstacle text;
  j job;
begin
  if reopens then
    -- Lock the dependencies before their dependents, as a call that ends a dependency does.
    perform from job where state::text <> 'failed' and id = any(array(
      select other from listed_edge where job = any(ids) and status in ('ignored', 'unlinked')
      except select unnest(ids))) order by id for key share;
  end if;
  perform from job where id = any(ids) order by id for update;
  foreach job_id in array ids loop
    exit when delays->done is null;
    select * into j from job where id = job_id;
    continue when j.state is distinct from wanted;
    obstacle := _retry_obstacle(j);
    if obstacle is null then
      if reopens and j.has_edges then
        perform _reopen_edges(j.id);
      end if;
      perform _revive(j, (delays->done)::bigint);
      done := done + 1;
    elsif announce_skips then
      perform _emit(j.queue, 'dlq_skipped', j.id, jsonb_build_object('reason', obstacle));
    end if;
  end loop;
  return done;
end $$;

-- Schedules a pending job to run `delay` from now. If the job waits in a step (a sleep, or for a
-- signal), that wait ends at the new time too. Returns whether anything has changed.
create or replace function _reschedule(j job, delay bigint) returns boolean language plpgsql as $$
begin
  if j.run_at_ms = _now() + delay or (delay = 0 and _seen_state(j.state, j.priority, j.run_at_ms) <> 'delayed') then
    return false;
  end if;
  perform _save(_make_pending(_add_step(j, case when delay = 0 then 'promoted' else 'delayed' end), _now() + delay));
  if j.extras ? 'steps' then
    update step set at_ms = _now() + delay
    where job = j.id and kind = j.extras#>>'{steps,1,0}' and name = j.extras#>>'{steps,1,1}' and status = 'open';
  end if;
  if delay = 0 then
    perform _emit(j.queue, 'promoted', j.id);
  end if;
  return true;
end $$;

create or replace function promote(job_id text, queue_name text) returns boolean language plpgsql as $$
declare
  j job := _find_waiting(job_id, queue_name, 'delayed', 'promoted: only a job that is delayed can be');
  awaited_name text := j.extras#>>'{steps,1,1}';
begin
  if j.extras#>>'{steps,1,0}' = 'signal' and j.run_at_ms > _now()
      and (_find_step(job_id, 'signal', awaited_name)).status = 'open' then
    perform _raise_about(job_id, 'JobStateError', 'job %s waits for the signal %L, and cannot be promoted: '
      'signal() lets it continue, cancel() ends it', awaited_name);
  end if;
  return _reschedule(j, 0);
end $$;

-- Promotes the `most` soonest jobs that are due after `after_ms` and have a `seq` of at most `last_seq`.
-- Returns their number, and the `after_ms` for the next call.
create or replace function promote_jobs(queue_name text, after_ms bigint, last_seq bigint, most int)
returns bigint[] language sql as $$
  select array[count(_reschedule(j, 0)), min((j).run_at_ms) - 1] from (
    select job j from job
    where queue = queue_name and state = 'delayed' and run_at_ms > greatest(after_ms, _now())
      and seq <= last_seq and not extras ? 'steps'
    order by run_at_ms, seq limit most for no key update) soonest
$$;

create or replace function change_delay(job_id text, queue_name text, delay bigint) returns boolean language sql as $$
  select _reschedule(_find_waiting(job_id, queue_name, 'delayed', 'put off: only a job that waits can be'), delay)
$$;

create or replace function discard(job_id text, queue_name text) returns boolean language sql as $$
  select _fail_for_good(
    _find_waiting(job_id, queue_name, 'waiting-children', 'discarded: only a job that waits can be'),
    _failure('discarded', 'discarded while it was pending'));
  select true
$$;

create or replace function change_priority(job_id text, queue_name text, level int, lifo boolean)
returns boolean language plpgsql as $$
declare
  j job := _find_waiting(job_id, queue_name, 'waiting-children', 'moved: only a job that waits can change its place');
begin
  lifo := coalesce(lifo, j.options ? 'lifo');
  if j.priority = level and lifo = (j.options ? 'lifo') then
    return false;
  end if;
  j.priority := level;
  j.options := case when lifo then j.options || '{"lifo": true}' else j.options - 'lifo' end;
  if j.state <= 'prioritized' then
    j := _make_pending(j, j.run_at_ms, keeps_place => true);
  end if;
  perform _save(j);
  return true;
end $$;

create or replace function update_data(job_id text, queue_name text, run_token text, payload bytea)
returns boolean language plpgsql as $$
declare
  j job := _find(job_id, queue_name);
begin
  if run_token is not null or j.state = 'active' then
    if _judge_or_raise(j, run_token) is not null then
      perform _raise_about(job_id, 'LockError', 'this run of job %s has lost its lock; its data were not kept');
    end if;
  elsif j.state = 'completed' then
    perform _find_waiting(job_id, queue_name, 'waiting-children', 'given other data');
  end if;
  update job set data = payload where id = job_id and data <> payload;
  return found;
end $$;

create or replace function make_queue(queue_name text) returns void language sql as $$
  select from _need_queue(queue_name)
$$;

create or replace function set_paused(queue_name text, pause boolean) returns void language plpgsql as $$
begin
  if pause = ((_lock_settings(queue_name)).paused_ms is null) then
    update queue set paused_ms = case when pause then _now() end where name = queue_name;
    perform _emit(queue_name, case when pause then 'paused' else 'resumed' end);
  end if;
end $$;

create or replace function configure_stalls(queue_name text, settings jsonb) returns void language plpgsql as $$
declare
  j job;
begin
  perform _lock_settings(queue_name);
  update queue set stalls = settings where name = queue_name;
  for j in
    select * from listed where queue = queue_name and state = 'active' and lease_ms is null
    order by id for no key update
  loop
    if settings->'enabled' = 'false' then
      j.suspected_until_ms := null;
    end if;
    perform _save(j);
  end loop;
end $$;

create or replace function configure_dead_letters(queue_name text, settings jsonb) returns void language plpgsql as $$
begin
  -- This lock keeps `tidy_queue` from deleting the queue meanwhile.
  perform pg_advisory_xact_lock_shared(_lock_id('settings', queue_name));
  perform _need_queue(queue_name), _note('dead', queue_name);
  update queue set dlq = settings where name = queue_name and dlq is distinct from settings;
  if found then
    perform _save(_with_letter(j)) from (
      select job j from job where queue = queue_name and state = 'failed' and arrival > 0 for no key update) letters;
  end if;
end $$;

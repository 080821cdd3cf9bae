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

-- Whether the job has stored the step with which a task with `at_most_once` starts.
create or replace function _has_called_once(job_id text) returns boolean language plpgsql stable as $$
begin
  return exists (select from step where job = job_id and starts_with(name, 'at_most_once:'));
end $$;

-- See `has_changed_since`.
create or replace function _was_retried_since(extras jsonb, seen_ms bigint) returns boolean language plpgsql immutable as $$
begin
  if ((extras->>'retried')::bigint > seen_ms and jsonb_typeof(extras->'timeline') = 'array') is not true then
    return false;
  end if;
  return exists (
    select from jsonb_array_elements(extras->'timeline') with ordinality steps (entry, n)
    where (entry->>1)::bigint > seen_ms and (n = 1 or entry->>0 = 'retried'));
end $$;

-- The SQL form of `Scope`. A job whose time of entry is in the future has entered before the clock was set back.
create or replace function _is_in_scope(j job, scope jsonb) returns boolean language sql stable as $$
  select j.queue = coalesce(scope->>'queue', j.queue)
    and scope->'states' ? _seen_state(j.state, j.priority, j.run_at_ms)::text
    and (j.entered_ms > (scope->>'until_ms')::bigint and j.entered_ms <= _now()) is not true
    and (j.entered_ms > (scope->>'seen_ms')::bigint and j.entered_ms <= _now()
      and (j.state > 'active' or _was_retried_since(j.extras, (scope->>'seen_ms')::bigint))) is not true
    and not (scope->'skips' ? 'steps' and j.state <= 'active' and j.extras ? 'steps')
    and not (scope->'skips' ? 'failure_call' and j.state <= 'active' and j.extras ? 'failed_job')
    and not (scope->'skips' ? 'attempted' and j.attempts_made > 0)
    and not (scope->'skips' ? 'expired' and j.state = 'failed' and j.extras#>>'{failure,0}' = 'ttl_expired')
    and not (scope->'skips' ? 'single_call' and j.state > 'active' and j.extras ? 'step_totals' and _has_called_once(j.id))
$$;

-- Locks the listed jobs. Returns the ids of those in the scope, in the list's order, and a `Refusal` for each other id.
create or replace function _lock_in_scope(listed_ids jsonb, scope jsonb, out ids text[], out refused jsonb)
language plpgsql as $$
declare
  listed text[] := _texts(listed_ids);
begin
  with locked as materialized (
    select id::text, _is_in_scope(job, scope) is_wanted,
      case when queue = coalesce(scope->>'queue', queue) then _seen_state(state, priority, run_at_ms)::text end seen
    from job where id = any(listed) order by job.id for update),
  merged as (
    select id, min(place) place, bool_or(is_wanted) is_wanted, min(seen) seen from (
      select id collate "C", place, false is_wanted, null seen from unnest(listed) with ordinality l (id, place)
      union all
      select id, null, is_wanted, seen from locked) both_kinds
    group by id)
  select
    coalesce(array_agg(id order by place) filter (where is_wanted), '{}'),
    coalesce(jsonb_object_agg(id, jsonb_build_array(coalesce(seen, 'unknown'))) filter (where not is_wanted), '{}')
  into ids, refused from merged;
end $$;

-- Deletes jobs that are locked and not active, with an event for each.
create or replace function _remove(ids text[]) returns void language plpgsql as $$
declare
  part record;
begin
  for part in
    select queue, array_agg(id::text) ids, bool_or(state < 'active') were_pending from job where id = any(ids) group by queue
  loop
    if part.were_pending then
      perform _note('left', part.queue);
    end if;
    perform _delete(part.ids, true);
    if _is_heard(part.queue, 'removed') then
      perform _emit_each(part.queue, 'removed', part.ids);
    end if;
  end loop;
end $$;

create or replace function remove_jobs(listed_ids jsonb, scope jsonb, quietly boolean) returns jsonb language plpgsql as $$
declare
  chosen record := _lock_in_scope(listed_ids, scope);
begin
  if quietly then
    perform _delete(chosen.ids, true);
  else
    perform _remove(chosen.ids);
  end if;
  perform _erase_results(chosen.ids);
  return chosen.refused;
end $$;

-- Erases the results of deleted jobs. `delete_expired` later erases those that a dependent needs now.
create or replace function _erase_results(ids text[]) returns void language plpgsql as $$
begin
  update outcome set is_erased = true, readable_until_ms = null, result = case when _is_needed(id) then result end
  where id = any(array(select id from outcome where id = any(ids) and result is not null order by id for update));
end $$;

create or replace function erase_results_of_queue(queue_name text) returns void language plpgsql as $$
begin
  perform _erase_results(array(select id from outcome where queue = queue_name and result is not null));
end $$;

-- Deletes the listed jobs in any state, keeps no outcomes, and returns how many there were.
create or replace function delete_jobs(listed_ids jsonb) returns int language plpgsql as $$
declare
  ids text[] := _texts(listed_ids);
begin
  ids := array(select id from job where id = any(ids) order by id for update);
  perform _delete(ids, false);
  return cardinality(ids);
end $$;

create or replace function cancel_jobs(listed_ids jsonb, scope jsonb, reason text, error text)
returns jsonb language plpgsql as $$
declare
  chosen record := _lock_in_scope(listed_ids, scope);
  refused jsonb := chosen.refused;
  job_id text;
  j job;
begin
  foreach job_id in array chosen.ids loop
    select * into j from job where id = job_id;
    -- The failure of an earlier job may have ended or deleted this one.
    if not found or j.state > 'active' then
      refused[job_id] := jsonb_build_array(coalesce(j.state::text, 'unknown'));
      continue;
    elsif j.state = 'active' then
      perform _fail_run(j, _failure(reason, error), 0);
    else
      perform _fail_for_good(j, _failure(reason, error));
    end if;
  end loop;
  perform _drop_idle_losses();
  return refused;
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
      when (select state::text from job where id = other) = 'cancelled' then ' was cancelled'
      else ' has failed; retry that first' end)
    from edge, _standing(other) seen
    where job = j.id and number > 0 and status <> 'unlinked' and (seen.kind = 'dead' or (seen.kind = 'gone' and status <> 'met'))
      and (policy = 'fail' or (policy = 'wait' and seen.deleted))
    order by number limit 1);
end $$;

-- Requeues a finished job. An `automatic` retry counts towards the queue's dead-letter `max_retries`.
create or replace function _revive(j job, delay bigint default 0, automatic boolean default false, fresh boolean default false)
returns void language plpgsql as $$
declare
  failed boolean := j.state >= 'failed';
  event_type text := case when j.state = 'failed' then 'dlq_retried' else 'retried' end;
  uses_retry boolean := _follows_dependency(j) is not true;
  letter jsonb := j.extras->'letter';
  due bigint := _now() + delay;
  ttl_from bigint := due;
begin
  -- A retry must not run next week's job today. The ttl of the run of a series counts from its due time.
  if failed and j.started_ms is null and j.run_at_ms > due then
    due := j.run_at_ms;
    ttl_from := greatest(ttl_from, (j.extras->>'retried')::bigint);
  end if;
  -- A dead letter that holds its sequence keeps its turn. Any other job joins the end.
  if j.extras ? 'sequence' and not _holds_sequence(j) then
    j.extras['turn'] := nextval('positions');
    perform _join_sequences(array[_line_row(j.id, j.queue, j.extras)]);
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
  j.extras := j.extras - '{stalls,lost_unstarted,refused,rate_limited,lapses,progress,message,failure,letter}'::text[] || jsonb_build_object(
    'retried', ttl_from, 'retries', coalesce((j.extras->'retries')::int, 0) + failed::int);
  if automatic then
    j.extras := jsonb_set(j.extras, '{letter}', jsonb_build_array(letter->0, null, null, (letter->3)::int + uses_retry::int));
  end if;
  j.attempts_made := 0;
  j.started_ms := null;
  j.progress_event_ms := null;
  j := _make_pending(j, due);
  if j.terms is not null then
    delete from replaced where job = j.id;
    update job set terms = jsonb_set(terms, '{4}', 'null') where id = j.id and terms->4 = '0';
    perform _take_key(j.id, j.queue, j.terms, nullif(key_owner(j.queue, j.terms->>0), _key_rival(j)));
  end if;
  perform _save(j), _emit(j.queue, event_type, j.id);
  if j.has_edges then
    perform _follow_dependencies(j.id);
  end if;
  perform _follow_retried(j.id);
end $$;

create or replace function retry_jobs(listed_ids jsonb, scope jsonb, fresh boolean, announces_skips boolean, delays jsonb)
returns jsonb language plpgsql as $$
declare
  listed text[] := _texts(listed_ids);
  chosen record;
  refused jsonb;
  done int := 0;
  job_id text;
  obstacle text;
  j job;
begin
  -- A retry of a dependency passes over a completed dependent, so it must come before this call or
  -- after it. Lock the dependencies before their dependents, as a call that ends a dependency does.
  perform from job where id = any(array(
    select other from listed_edge where job = any(array(select id from job where id = any(listed) and state::text = 'completed'))
    except select unnest(listed))) order by id for key share;
  chosen := _lock_in_scope(listed_ids, scope);
  refused := chosen.refused;
  foreach job_id in array chosen.ids loop
    select * into j from job where id = job_id;
    if not found then
      refused[job_id] := '["unknown"]';
      continue;
    end if;
    obstacle := _retry_obstacle(j);
    if obstacle is null then
      perform _revive(j, coalesce((delays->done)::bigint, 0), fresh => fresh);
      done := done + 1;
    else
      refused[job_id] := jsonb_build_array(j.state, obstacle, j.terms->0, _key_rival(j));
      if announces_skips then
        perform _emit(j.queue, 'dlq_skipped', j.id, jsonb_build_object('reason', obstacle));
      end if;
    end if;
  end loop;
  -- A job with a delay shows as delayed only once it is the head. This call holds jobs, so it must not wait for a claim.
  if delays <> '[]' and pg_try_advisory_xact_lock(_lock_id('sequences', j.queue)) then
    perform _choose_heads(j.queue);
  end if;
  return refused;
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

create or replace function promote_jobs(listed_ids jsonb, scope jsonb) returns jsonb language plpgsql as $$
declare
  chosen record := _lock_in_scope(listed_ids, scope);
  refused jsonb := chosen.refused;
  job_id text;
  awaited_name text;
  j job;
begin
  foreach job_id in array chosen.ids loop
    select * into j from job where id = job_id;
    if j.extras#>>'{steps,1,0}' = 'signal' then
      awaited_name := j.extras#>>'{steps,1,1}';
      if (_find_step(job_id, 'signal', awaited_name)).status = 'open' then
        refused[job_id] := jsonb_build_array(j.state, null, null, null, awaited_name);
        continue;
      end if;
    end if;
    perform _reschedule(j, 0);
  end loop;
  return refused;
end $$;

create or replace function change_delay(job_id text, queue_name text, delay bigint) returns boolean language plpgsql as $$
declare
  j job := _find_waiting(job_id, queue_name, 'behind', 'put off: only a job that waits can be');
begin
  perform _refuse_in_sequence(j, 'put off');
  if delay > 0 and _now() + delay >= _ttl_deadline(j.options, j.extras, j.created_ms, j.started_ms) then
    perform _raise(_error('ValidationError', format('job %s would expire before it is due, because its ttl does not move '
      'with its delay. Choose a shorter delay, or add the job again', job_id)));
  end if;
  return _reschedule(j, delay);
end $$;

create or replace function change_priority(job_id text, queue_name text, level int, lifo boolean)
returns boolean language plpgsql as $$
declare
  j job := _find_waiting(job_id, queue_name, 'waiting-children', 'moved: only a job that waits can change its place');
begin
  perform _refuse_in_sequence(j, 'moved');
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

create or replace function take_failure_calls(queue_name text) returns void language plpgsql as $$
begin
  perform _lock_settings(queue_name);
  update queue set takes_failure_calls = true where name = queue_name and takes_failure_calls is null;
end $$;

create or replace function end_failure_calls(queue_name text) returns void language plpgsql as $$
begin
  perform _lock_settings(queue_name);
  update queue set takes_failure_calls = null
  where name = queue_name and not exists (select from worker where queue = queue_name);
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
  perform _need_queue(queue_name), _note('failed', queue_name), _note('cancelled', queue_name);
  update queue set dlq = settings where name = queue_name and dlq is distinct from settings;
  if found then
    perform _save(_with_letter(j, follows => true)) from (
      select job j from job where queue = queue_name and state >= 'failed' and arrival > 0 for no key update) letters;
  end if;
end $$;

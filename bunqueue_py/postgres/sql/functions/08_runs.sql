-- What a worker reports of a run: its end, heartbeats, progress and log lines.

create or replace function _retired_run(j job, run_token text) returns jsonb language sql stable as $$
  select run from jsonb_array_elements(j.retired) run where run->>0 = run_token
$$;

-- Returns why a report with this token is refused, as the reason of an `Outcome`, or null if the
-- report is accepted. With `late`, a run that was declared lost may still end its job, as long as
-- the job has not started again.
create or replace function _judge(j job, run_token text, late boolean default false) returns text language plpgsql as $$
declare
  run jsonb;
begin
  if j.id is null then
    return 'gone';
  elsif j.state = 'active' and (run_token = j.token or (run_token is null and j.lease_ms is null)) then
    return null;
  end if;
  run := _retired_run(j, run_token);
  if run is null and (run_token = j.token) is not true then
    return 'not_issued';
  elsif j.state > 'active' then
    return 'already_finalized';
  elsif late and (run->1)::boolean and j.state < 'active' then
    return null;
  end if;
  return 'lock_lost';
end $$;

create or replace function _judge_or_raise(j job, run_token text, late boolean default false)
returns text language plpgsql as $$
declare
  refused text := _judge(j, run_token, late);
begin
  if refused = 'not_issued' then
    perform _raise_about(j.id, 'LockError', 'job %s is not held by this token: it is missing or was never issued '
      'for it. Use the Job that pull() returned, or give its token');
  end if;
  return refused;
end $$;

-- Locks and returns the job that a report is about, or null if there is none. The commit is lazy
-- unless the job is durable.
create or replace function _reported(job_id text) returns job language plpgsql as $$
declare
  j job;
begin
  select * into j from job where id = job_id for no key update;
  if not j.options ? 'durable' then
    perform _commit_lazily();
  end if;
  return j;
end $$;

-- Marks a prefetched job as begun. The database learns that its handler has started only with the
-- first report of the run.
create or replace function _begin(j job) returns job language plpgsql as $$
begin
  if not j.begun then
    j.begun := true;
    perform _emit(j.queue, 'active', j.id);
  end if;
  return j;
end $$;

-- Completes jobs. `runs` is {id: [token, position in the batch, start of the result in `results`,
-- length of the result, next run of a repeating job]}. Returns {id: reason} for the refused jobs.
-- The reason 'repeats' asks Python to call again with the next run.
create or replace function complete(runs jsonb, results bytea) returns jsonb language plpgsql as $$
declare
  now bigint := _now();
  base bigint := nextval('positions');
  ids text[] := array(select jsonb_object_keys(runs));
  accepted text[] := '{}';
  refused text[] := '{}';
  durable boolean := false;
  has_effects boolean;
  reason text;
  j record;
begin
  for j in select id, state, token, options from job where id = any(ids) order by id for update loop
    reason := case when j.state = 'active' and j.token = runs->j.id->>0 then null
      else _judge(_find(j.id), runs->j.id->>0, late => true) end;
    if j.options <> '{}' then
      durable := durable or j.options ? 'durable';
      reason := coalesce(reason, case when j.options ? 'repeat' and runs->j.id->4 is null then 'repeats' end);
    end if;
    if reason is null then
      accepted := accepted || j.id::text;
    else
      refused := refused || array[j.id::text, reason];
    end if;
  end loop;
  perform case when durable then _commit_durably() else _commit_lazily() end;

  for j in
    with done as (
      update job set
        state = 'completed', in_line = false, entered_ms = now, arrival = base + (runs->id->1)::int,
        result = substr(results, (runs->id->>2)::int, (runs->id->>3)::int),
        due_ms = now + (options#>>'{remove_on_complete,1}')::bigint,
        counted = _kept_count(options->'remove_on_complete') is not null,
        extras = case when extras ? 'timeline' then _with_step(extras - 'retries', 'completed', max_timeline) else extras end
      where id = any(accepted)
      returning id, queue, grp is not null or terms is not null or awaited or extras ? 'sequence'
        or options ?| '{repeat,remove_on_complete,planned_ms}' as more)
    select queue, array_agg(id::text) ids, bool_or(more) more from done group by queue
  loop
    -- Usually there is no listener, no dependent and no limit, and one look saves five queries.
    insert into tally values (j.queue, now, 0, cardinality(j.ids), 0) returning
      exists (select from interest where type in ('active', 'completed', 'empty') and queue in (j.queue, ''))
      or exists (select from edge where other = any(j.ids))
      or not exists (select from queue where name = j.queue and not limited)
    into has_effects;
    if has_effects then
      perform _announce_completions(j.queue, j.ids), _apply_completions(j.ids), _note('left', j.queue);
    end if;
    if j.more then
      perform _after_completions(j.queue, j.ids, runs);
    end if;
  end loop;

  if cardinality(accepted) = cardinality(ids) then
    return '{}';
  end if;
  return (select jsonb_object_agg(id, 'gone') from (select unnest(ids) except select unnest(accepted)) rest (id))
    || jsonb_object(refused);
end $$;

create or replace function _announce_completions(queue_name text, ids text[]) returns void language plpgsql as $$
declare
  starts boolean := _is_heard(queue_name, 'active');
  ends boolean := _is_heard(queue_name, 'completed');
begin
  if starts or ends then
    insert into new_event (type, queue, job, at_ms, result, labels)
    select type, queue, id, entered_ms, value, jsonb_build_array(name, grp, custom_id)
    from job, lateral (values ('active', null, starts and not begun), ('completed', result, ends)) e (type, value, heard)
    where id = any(ids) and heard order by arrival, type;
    perform _note('events', ''::text);
  end if;
end $$;

-- The work after a completion that only some jobs need.
create or replace function _after_completions(queue_name text, ids text[], runs jsonb) returns void language plpgsql as $$
declare
  j record;
  groups text[] := '{}';
  unwanted text[] := '{}';
  members sequence_line[];
  kept int;
begin
  for j in
    select id, grp, terms, awaited, options->'remove_on_complete' retention, runs->id->4 successor,
      options ? 'planned_ms' is_scheduled, case when extras ? 'sequence' then _line_row(id, queue, extras) end member
    from job where id = any(ids) order by arrival
  loop
    -- A series that has lost its key ends, or its next run would replace the job that has replaced it.
    if j.successor <> 'null' and j.terms is not null then
      if _has_lost_key(j.id, queue_name, j.terms) then
        j.successor := null;
      end if;
    end if;
    if j.terms is not null then
      perform _free_key(j.id, queue_name, j.terms);
    end if;
    if j.awaited then
      perform _note('outcome', j.id);
    end if;
    if j.is_scheduled then
      perform _unblock_schedule(j.id);
    end if;
    if j.grp is not null then
      groups := groups || j.grp::text;
    end if;
    if (j.member).job is not null then
      members := members || j.member;
    end if;
    if j.successor <> 'null' then
      if _admit(j.successor, (select data || '' from job where id = j.id)) is null then
        perform _count_added(queue_name, 1);
      end if;
    end if;
    if j.retention = 'true' then
      unwanted := unwanted || j.id::text;
    elsif j.retention->>0 is not null then
      -- One `_keep_newest` with `kept`, below, has the same effect as one after each job would.
      kept := least(kept + 1, _kept_count(j.retention));
    end if;
  end loop;
  if groups <> '{}' then
    perform _touch_lanes(queue_name, groups);
  end if;
  if members is not null then
    perform _leave_sequences(members);
  end if;
  perform _delete_finished(unwanted), _keep_newest(queue_name, 'completed', kept);
end $$;

-- Whether the process that holds the run has died or closed. A token begins with the id of its session,
-- and a living session reports every second. A process that has died since the run's last heartbeat has
-- been silent for at least half of the lease when the lease expires.
create or replace function _has_lost_process(j job) returns boolean language sql stable as $$
  select not exists (
    select from session where id = split_part(j.token, '.', 1) and seen_ms >= _now() - least(j.lease_ms / 2, 5000))
$$;

-- Counts the attempt of an active job. Schedules a retry and returns true, or fails the job. If the
-- run's process has died, the job has no back-off and keeps its place, unless the worker that reports
-- the death passes a `wait`.
create or replace function _fail_run(j job, failure jsonb, wait bigint, error_type text default null, lost boolean default false)
returns boolean language plpgsql as $$
declare
  reason text := failure->>0;
  stalls int := coalesce((j.extras->'stalls')::int, 0) + lost::int;
  keeps_place boolean := (reason = 'worker_lost' and wait = 0) or (lost and _has_lost_process(j));
  is_superseded boolean := reason <> 'cancelled' and _is_superseded(j);
  final boolean;
begin
  j := _begin(j);
  j.attempts_made := j.attempts_made + 1;
  j.extras := j.extras - '{refused,rate_limited}'::text[] || jsonb_build_object('stalls', stalls, 'attempts', _last(
    coalesce(j.extras->'attempts', '[]') || jsonb_build_array(
      jsonb_build_array(j.attempts_made, j.started_ms, _now(), reason, failure->1, error_type, j.owner)), 50));
  final := is_superseded or reason in ('unrecoverable', 'undecodable', 'cancelled') or j.attempts_made >= _max_attempts(j)
    or (lost and (_stalls(_need_queue(j.queue))->'max_stalls')::int between 1 and stalls);
  j := _retire(j, case when reason in ('cancelled', 'timeout', 'stalled') then reason else 'lock_lost' end, lost and not final);
  if is_superseded then
    perform _cancel_superseded(j);
  elsif final then
    if reason = 'unknown' then
      failure[0] := '"max_attempts_exceeded"';
    end if;
    perform _fail_for_good(j, failure);
  else
    wait := case when keeps_place then 0 else wait end;
    j := _add_step(_with_failure(j, failure, wait), 'retrying');
    perform _save(_make_pending(j, case when keeps_place then j.run_at_ms else _now() + wait end, keeps_place));
    perform _emit(j.queue, 'failed', j.id, jsonb_build_object(
      'error', failure->1, 'attempt', j.attempts_made, 'terminal', false, 'retry_at_ms', _now() + wait));
    if j.has_edges then
      perform _follow_dependencies(j.id);
      final := (_standing(j.id)).kind <> 'live';
    end if;
  end if;
  return not final;
end $$;

-- Fails a run. Returns [reason of a refusal, whether the job runs again]. `redo` lists the steps
-- that are deleted if the job becomes a dead letter and is retried.
create or replace function fail(
  job_id text, run_token text, failure jsonb, wait bigint, error_type text, work_done boolean, redo jsonb default '[]'
) returns jsonb language plpgsql as $$
declare
  j job := _reported(job_id);
  refused text := _judge_or_raise(j, run_token, work_done);
  runs_again boolean := false;
begin
  if refused is null and j.state <> 'active' then
    perform _fail_for_good(j, failure);
  elsif refused is null then
    runs_again := _fail_run(j, failure, wait, error_type);
  end if;
  if refused is null and not runs_again and redo <> '[]' then
    update job set extras = jsonb_set(extras, '{steps,2}', redo) where id = job_id;
  end if;
  return jsonb_build_array(refused, runs_again);
end $$;

-- Requeues an active job. The run does not count as an attempt. With `behind_at`, the job loses its
-- place, and is due at that time.
create or replace function _give_back(j job, delay bigint, started boolean, lost boolean default false, behind_at bigint default null)
returns void language plpgsql as $$
begin
  if delay > 0 then
    behind_at := _now() + delay;
    j.extras := j.extras - 'rate_limited';
  end if;
  j := _add_step(_retire(j, 'lock_lost', lost), 'released');
  j := _make_pending(j, coalesce(behind_at, j.run_at_ms), keeps_place => behind_at is null);
  if not started then
    j.started_ms := j.started_before_ms;
  end if;
  if lost then
    j.extras := j.extras || '{"lost_unstarted": true}';
  end if;
  perform _save(j), _emit(j.queue, 'released', j.id);
  if started and _is_superseded(j) then
    perform _cancel_superseded(j);
  elsif not j.has_edges then
    return;
  elsif started and delay > 0 then
    -- A job that postpones itself continues without its unfinished dependencies.
    update edge set status = 'skipped' where job = j.id and status = 'unmet';
  elsif started then
    perform _follow_dependencies(j.id);
  elsif _must_wait(j.id) then
    perform _settle_pending(j.id);
  end if;
end $$;

create or replace function release(job_id text, run_token text, delay bigint) returns boolean language plpgsql as $$
declare
  j job := _reported(job_id);
begin
  if _judge_or_raise(j, run_token) is not null then
    return false;
  end if;
  perform _give_back(_begin(j), delay, true);
  return true;
end $$;

create or replace function give_up(job_id text, run_token text) returns boolean language plpgsql as $$
declare
  j job := _reported(job_id);
begin
  if _judge_or_raise(j, run_token) is not null then
    return false;
  end if;
  perform _begin_overrun(j), _give_back(_begin(j), 0, true);
  return true;
end $$;

-- `release` after `RateLimited`; see `engine/rate_limited.py`. Returns a `Place`.
create or replace function release_rate_limited(job_id text, run_token text, cool_down bigint, long_ms bigint, long_runs int)
returns text language plpgsql as $$
declare
  j job := _reported(job_id);
  since bigint := coalesce((j.extras#>>'{rate_limited,0}')::bigint, _now());
  runs int := coalesce((j.extras#>>'{rate_limited,1}')::int, 0) + 1;
  outranks boolean;
begin
  if _judge_or_raise(j, run_token) is not null then
    return 'ended';
  end if;
  j := _begin(j);
  j.extras := j.extras || jsonb_build_object('rate_limited', jsonb_build_array(since, runs));
  if runs < long_runs or _now() - since < long_ms then
    perform _give_back(j, 0, true);
    return 'kept';
  end if;
  j.priority := least(0, j.priority);
  j.options := j.options - 'lifo';
  if j.grp is null then
    outranks := exists (select from job where queue = j.queue and state <= 'prioritized' and grp is not null)
      or exists (select from job where queue = j.queue and state <= 'prioritized' and grp is null and not in_line
        and rank > _rank(j.priority, j.options));
  else
    outranks := exists (
      select from job where queue = j.queue and grp = j.grp and state <= 'prioritized' and rank > _rank(j.priority, j.options));
  end if;
  perform _give_back(j, 0, true, behind_at => _now() + case when outranks then 2 * cool_down else 0 end);
  return 'moved';
end $$;

-- `release` for a worker that has no handler for the job. Keeps the time of the first refusal.
create or replace function refuse_job(job_id text, run_token text, delay bigint, parks boolean) returns boolean language plpgsql as $$
declare
  j job;
  rated text[] := array(
    select lane.name from job join lane on lane.queue = job.queue and lane.name in ('', job.grp)
    where id = job_id and max_starts is not null and (lane.name <> '' or not extras ? 'free_start'));
begin
  if rated <> '{}' then
    -- Like a claim, this locks the lanes before the job.
    perform _lock_lanes(q) from queue q where name = (select queue from job where id = job_id);
  end if;
  j := _reported(job_id);
  if _judge_or_raise(j, run_token) is not null then
    return false;
  end if;
  perform _forget_start(j.queue, name, j.started_ms) from unnest(rated) name;
  j.extras := jsonb_build_object('refused', _now()) || (j.extras - 'parked');
  if parks then
    j.extras := j.extras || jsonb_build_object('parked', _now() + delay);
  end if;
  perform _give_back(_begin(j), delay, started => false);
  return true;
end $$;

-- Locks and returns the jobs whose runs are still active. `runs` is {id: token}.
create or replace function _lasting(runs jsonb) returns setof job language plpgsql as $$
declare
  ids text[] := array(select jsonb_object_keys(runs));
begin
  perform _commit_lazily();
  return query select * from (
    select * from job where id = any(ids) and state = 'active' and coalesce(token = runs->>id, lease_ms is null)
    order by id for no key update) locked order by arrival;
end $$;

create or replace function release_runs(runs jsonb, unstarted boolean) returns bigint language sql as $$
  select count(_give_back(j, 0, j.begun and not unstarted)) from _lasting(runs) j
$$;

create or replace function release_owner(holder text) returns bigint language sql as $$
  select release_runs(jsonb_object_agg(id, token), false) from queue q, lateral (
    select id, token from listed where queue = q.name and state = 'active' and owner = holder offset 0) held
$$;

-- Notes that the handlers of prefetched jobs have run for `ran_ms`, which is {id: ms}. Returns when the first of
-- their timeouts ends.
create or replace function mark_begun(runs jsonb, ran_ms jsonb) returns bigint language plpgsql as $$
declare
  j job;
  earliest bigint;
begin
  for j in select * from _lasting(runs) loop
    if j.options ? 'timeout_ms' then
      j.started_ms := greatest(j.entered_ms, _now() - (ran_ms->j.id)::bigint);
      earliest := least(earliest, j.started_ms + (j.options->'timeout_ms')::bigint);
    end if;
    perform _save(_begin(j));
  end loop;
  return earliest;
end $$;

-- Starts a job that its claim has left unstarted, because the job must run alone. Returns the run's
-- next deadline, or null if the run has ended or the queue was paused meanwhile.
create or replace function start_isolated(job_id text, run_token text) returns bigint language plpgsql as $$
declare
  j job := _reported(job_id);
begin
  if _judge(j, run_token) is not null then
    return null;
  elsif not j.begun then
    if (select paused_ms from queue where name = j.queue) is not null then
      perform _give_back(j, 0, started => false);
      return null;
    end if;
    j.started_ms := _now();
    j := _begin(j);
    perform _save(j);
  end if;
  return _next_deadline(j);
end $$;

create or replace function _renew(j job, lease bigint) returns text language plpgsql as $$
begin
  j.lease_ms := coalesce(lease, j.lease_ms);
  j.beat_ms := _now();
  j.suspected_until_ms := null;
  perform _save(j);
  return j.id;
end $$;

create or replace function renew(job_id text, run_token text, lease bigint) returns boolean language plpgsql as $$
declare
  j job := _reported(job_id);
begin
  return case when _judge_or_raise(j, run_token) is null then _renew(j, lease) is not null else false end;
end $$;

create or replace function _extend_overruns(runs jsonb) returns void language sql as $$
  update overrun set until_ms = latest_ms
  where job = any(array(select jsonb_object_keys(runs))) and token = runs->>job and until_ms < latest_ms
$$;

create or replace function _renew_at_once(runs jsonb) returns text[] language sql set lock_timeout = 250 as $$
  select _extend_overruns(runs);
  select array(select _renew(j, null) from _lasting(runs) j)
$$;

-- Returns the ids of the runs that are still active. A call that ends a job locks it FOR UPDATE until
-- all dependents are updated. Such a job is left out, or the other runs would lose their locks meanwhile.
create or replace function renew_runs(runs jsonb) returns text[] language plpgsql as $$
declare
  ids text[] := array(select jsonb_object_keys(runs));
  ending text[];
begin
  return _renew_at_once(runs);
exception when lock_not_available then
  ending := array(
    select id from job where id = any(ids) and state = 'active' and coalesce(token = runs->>id, lease_ms is null)
    except select * from (select id from job where id = any(ids) for key share skip locked) free);
  perform _extend_overruns(runs);
  return ending || array(select _renew(j, null) from _lasting(runs - ending) j);
end $$;

-- Ends the overruns of handlers that have returned, and lets claims look again at the jobs that may
-- have waited for them.
create or replace function end_overruns(queue_name text, tokens jsonb) returns void language plpgsql as $$
declare
  returned text[] := _texts(tokens);
  o overrun;
begin
  perform _commit_lazily();
  for o in delete from overrun where queue = queue_name and token = any(returned) returning * loop
    perform _touch_lanes(queue_name, array_remove(array[
      o.grp,
      (select grp from job where id = o.job),
      (select grp from job where queue = queue_name and custom_id = o.custom_id),
      (select grp from job where id = _head_of(queue_name, o.sequence)),
      (select grp from job where id = key_owner(queue_name, o.key))]::text[], null));
    perform _reschedule(j, 0) from (
      select job j from job where id = any(o.calls) and state::text = 'delayed' and started_ms is null for update) held;
  end loop;
end $$;

-- For each [id, token], returns why that run has ended, or 'not_issued' for an unknown token, or
-- null if the run is still active.
create or replace function why_ended(runs jsonb) returns text[] language sql stable as $$
  select array(
    select case when refused is null or refused = 'not_issued' then refused
      when (j).state = 'completed' and (j).token = run->>1 then 'completed'
      else coalesce(_retired_run(j, run->>1)->>2, 'lock_lost') end
    from jsonb_array_elements(runs) run, lateral (select (select job from job where id = run->>0) j offset 0) found,
      _judge(j, run->>1) refused)
$$;

-- Locks and returns the job of an active run. Raises if the run has ended; `what` names the thing
-- that could not be stored.
create or replace function _running(job_id text, run_token text, what text) returns job language plpgsql as $$
declare
  j job := _reported(job_id);
begin
  if j.id is null then
    perform _raise_about(job_id, 'JobNotFoundError', 'job %s is gone; its %s was not kept', what);
  elsif _judge_or_raise(j, run_token) is not null then
    perform _raise_about(job_id, 'LockError', 'this run of job %s has lost its lock; its %s was not kept', what);
  end if;
  return j;
end $$;

-- Stores the progress, and returns whether it emitted an event. It emits at most ten a second, plus
-- one when the job reaches 100 percent.
create or replace function update_progress(job_id text, run_token text, percent numeric, message text)
returns boolean language plpgsql as $$
declare
  j job := _begin(_running(job_id, run_token, 'progress'));
  announced boolean := j.progress_event_ms is null or _now() - j.progress_event_ms >= 100
    or (percent >= 100 and (j.extras->'progress')::numeric < 100);
begin
  j.extras := j.extras || jsonb_build_object('progress', percent, 'message', message);
  if announced then
    j.progress_event_ms := _now();
    perform _emit(j.queue, 'progress', j.id, jsonb_build_object('percent', percent, 'message', message));
  end if;
  perform _save(j);
  return announced;
end $$;

create or replace function add_log(job_id text, run_token text, new_line text, new_level text, is_kept boolean)
returns void language plpgsql as $$
declare
  n int;
begin
  perform _running(job_id, run_token, 'log line');
  select coalesce(max(number) + 1, 0) into n from log_line where job = job_id;
  insert into log_line select job_id, n, new_level, _now(), new_line where is_kept;
  delete from log_line where job = job_id and number = n - 100;
end $$;

-- Changes whenever one of the job's edges does, or one of its dependencies is retried.
create or replace function _digest_of_edges(job_id text) returns text language sql stable as $$
  select encode(sha256(convert_to(
    string_agg(concat(other, status, (select arrival from job where id = other)), ' ' order by number), 'UTF8')), 'base64')
  from listed_edge where job = job_id
$$;

create or replace function wait_for_children(job_id text, run_token text, if_childless jsonb, if_idle jsonb)
returns boolean language plpgsql as $$
declare
  j job := _reported(job_id);
begin
  if _judge_or_raise(j, run_token) is not null then
    return false;
  elsif not exists (select from listed_edge where job = job_id) then
    perform _fail_run(j, if_childless, 0);
  -- Without this check, a handler that always asks to wait would run in a busy loop.
  elsif j.extras ? 'idle_wait' and j.extras->>'idle_wait' = _digest_of_edges(job_id) then
    perform _fail_run(j, if_idle, 0);
  else
    update edge set status = 'unmet' where job = job_id and number > 0 and status = 'skipped';
    j.extras := j.extras - 'idle_wait';
    j := _enter(_add_step(_retire(_begin(j), 'lock_lost'), 'waiting-children'), 'waiting-children');
    perform _save(j), _emit(j.queue, 'released', j.id), _note('left', j.queue);
    perform _settle_waiting(j, _review(j.id));
    update job set extras = extras || jsonb_build_object('idle_wait', _digest_of_edges(job_id))
    where id = job_id and (state <= 'delayed') is true
      and not exists (select from listed_edge where job = job_id and status = 'skipped');
  end if;
  return true;
end $$;

-- `complete`, and then a `claim`, in one transaction. The `fields` of the first row are the reply of
-- `finish`. The rows of `claim` follow, unless the claim was left out.
create or replace function complete_and_claim(
  sent bigint, call_id text, runs jsonb, results bytea,
  queue_name text, most int, only_group text, tokens text, lease bigint, holder text, prefetch boolean, with_deadlines boolean,
  isolates boolean, past bigint, lock_wait_ms text
) returns setof sent_job language plpgsql as $$
declare
  ignored text := set_config('lock_timeout', lock_wait_ms, true);
  refused jsonb := complete(runs, results);
begin
  return next (null, null, null, finish(sent, call_id, refused))::sent_job;
  -- A claim would make a durable commit lazy. And this call holds locks on jobs, so it must not wait
  -- for the settings.
  if refused = '{}' and current_setting('synchronous_commit') = 'off'
      and pg_try_advisory_xact_lock_shared(_lock_id('settings', queue_name)) then
    -- `finish` has settled the notes. `complete` may have waited for a lock, and that time must not
    -- count towards the timeouts of the next jobs.
    perform set_config('bunqueue.notes', '', true), _read_clock();
    return query select * from claim(queue_name, most, only_group, tokens, lease, holder, prefetch, with_deadlines, isolates, past, false);
  end if;
end $$;

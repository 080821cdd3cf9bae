-- Maintenance. Electing a leader only avoids duplicate work: each function here is safe to run in
-- two processes at once.

-- Stores the events that a session listens for, and its workers' `group_concurrency` by queue
-- (`bounds`).
create or replace function _set_wishes(s session, new_interests jsonb, bounds jsonb) returns void language plpgsql as $$
begin
  if (s.interests, s.group_concurrency) <> (new_interests, bounds) then
    update session set interests = new_interests, group_concurrency = bounds where id = s.id;
    perform _set_interests(s.id, new_interests);
    perform _update_group_concurrency(name) from jsonb_object_keys(s.group_concurrency || bounds) name
    where s.group_concurrency->name is distinct from bounds->name;
  end if;
end $$;

create or replace function _remove_worker(worker_id text, reason text) returns void language sql as $$
  with gone as (delete from worker where id = worker_id returning queue)
  select _emit(queue, 'worker_left', null, jsonb_build_object('subject', worker_id, 'reason', reason)) from gone
$$;

-- Stores a manager's complete status, so that each report repairs whatever was lost. `workers` is
-- [{id, queue, silent_ms, ...}]. A report that was overtaken by a later one is ignored.
create or replace function report(
  session_id text, workers jsonb, new_interests jsonb, bounds jsonb, stale_after bigint, report_number bigint default 0
) returns void language plpgsql as $$
declare
  s session;
  w jsonb;
  was_stale boolean;
  silent bigint;
begin
  if new_interests = '[]' or new_interests = (select interests from session where id = session_id) then
    perform _commit_lazily();
  end if;
  insert into session (id, seen_ms, last_report) values (session_id, _now(), report_number)
  on conflict (id) do update set seen_ms = excluded.seen_ms, last_report = report_number
  where session.last_report <= report_number returning * into s;
  if not found then
    return;
  end if;
  perform _set_wishes(s, new_interests, bounds);
  perform _remove_worker(id, 'closed') from worker
  where session = session_id and not workers @> jsonb_build_array(jsonb_build_object('id', id));
  for w in select jsonb_array_elements(workers) loop
    silent := w->'silent_ms';
    select stale into was_stale from worker where id = w->>'id' for update;
    if found then
      update worker set seen_ms = _now() - silent, figures = w, stale = stale and silent >= stale_after where id = w->>'id';
      if was_stale and silent < stale_after then
        perform _emit('', 'health', null, jsonb_build_object('reason', 'worker_back', 'subject', w->'id'));
      end if;
    elsif silent < stale_after then
      insert into worker (id, session, queue, seen_ms, figures) values (w->>'id', session_id, w->>'queue', _now() - silent, w);
      perform _need_queue(w->>'queue'), _emit(w->>'queue', 'worker_joined', null, jsonb_build_object('subject', w->'id'));
    end if;
  end loop;
end $$;

create or replace function end_session(session_id text, reason text) returns void language plpgsql as $$
declare
  s session;
begin
  perform _commit_durably();
  select * into s from session where id = session_id for update;
  perform _set_wishes(s, '[]', '{}');
  perform _remove_worker(id, reason) from worker where session = session_id;
  delete from session where id = session_id;
  update leader set until_ms = 0 where session = session_id;
end $$;

-- Each manager calls this every second. With a `term` in ms, the manager also becomes or stays the
-- leader if no other session leads. `status` has the other arguments of `report`.
create or replace function pulse(session_id text, term bigint, status jsonb default null)
returns jsonb language plpgsql as $$
begin
  if status is null then
    perform _commit_lazily();
  else
    perform report(session_id, status->0, status->1, status->2, (status->3)::bigint, (status->4)::bigint);
  end if;
  update leader set session = session_id, until_ms = _now() + term
  where term is not null and (session = session_id or until_ms <= _now());
  return jsonb_build_object(
    'leads', found,
    'now', _now(),
    'version', (select version from bunqueue_schema),
    'retention', (select retention from bunqueue_schema),
    'uptime_ms', floor(date_part('epoch', clock_timestamp() - pg_postmaster_start_time()) * 1000),
    'deadline', (select min(due_ms) from job),
    'firing', (select min(planned_ms) from schedule),
    'has_webhooks', exists (select from webhook where enabled));
end $$;

-- The next time at which the end of a delay or of a limit lets a job of that queue start. A null
-- `queue_name` means any queue.
create or replace function next_start(queue_name text) returns bigint language plpgsql as $$
declare
  q queue;
  earliest bigint;
begin
  perform _commit_lazily();
  for q in select * from queue where (name = queue_name) is not false order by name loop
    if exists (select from lane_change where queue = q.name) or exists (select from sequence_change where queue = q.name) then
      perform pg_advisory_xact_lock_shared(_lock_id('settings', q.name)), _choose_heads(q.name);
      perform _lock_lanes(_need_queue(q.name));
    end if;
    earliest := least(earliest, _next_start(q));
  end loop;
  return earliest;
end $$;

create or replace function next_due() returns bigint language sql as $$
  select least(next_start(null), (select min(due_ms) from job), (select min(planned_ms) from schedule))
$$;

-- The failure of a run whose deadline has passed.
create or replace function _overdue(j job) returns jsonb language sql stable as $$
  select case
    -- The timeout is the reason if it came before the run was lost. For a run without a lease, the
    -- first missed heartbeat does not count: it only marks the run as suspected.
    when j.begun and j.started_ms + (j.options->'timeout_ms')::bigint
        <= case when coalesce(j.lease_ms, j.suspected_until_ms) is null then _now() else j.due_ms end then
      _failure('timeout', format('ran longer than its timeout of %s s', (j.options->'timeout_ms')::float8 / 1000))
    when j.lease_ms is null then
      _failure('stalled', format('no heartbeat for %s s', (_now() - j.beat_ms)::float8 / 1000))
    else _failure('stalled', format(
      'the lock%s expired: no heartbeat for %s s', ' of ' || j.owner, j.lease_ms::float8 / 1000)) end
$$;

-- Returns [id, token, attempts not forgiven, options, error] for the jobs whose deadlines have
-- passed. Python needs these values to compute the back-off of a run. With `sparing`, a run that is
-- overdue only because its heartbeats stopped is left out.
create or replace function due_jobs(most int, sparing boolean) returns jsonb[] language sql stable as $$
  select array(
    select jsonb_build_array(
      id, token, attempts_made - _forgiven(extras), options::text, case when state = 'active' then _overdue(job)->1 end)
    from job where due_ms <= _now() and not (sparing and state = 'active' and _overdue(job)->>0 = 'stalled')
    order by due_ms, arrival limit most)
$$;

create or replace function _end_overdue_run(j job, wait bigint, confirm_after bigint) returns void language plpgsql as $$
declare
  failure jsonb := _overdue(j);
begin
  if failure->>0 = 'timeout' then
    perform _fail_run(j, failure, wait);
  elsif j.lease_ms is null and j.suspected_until_ms is null then
    j.suspected_until_ms := _now() + confirm_after;
    perform _save(j);
  elsif not j.begun then
    perform _give_back(j, 0, started => false, lost => true);
  else
    perform _emit(j.queue, 'stalled', j.id, jsonb_build_object('error', failure->1));
    perform _fail_run(j, failure, wait, lost => true);
  end if;
end $$;

-- Retries a job that has a deduplication key. If another transaction has locked that key, gives up
-- after 100 ms and returns the reason. Waiting longer would delay the deadlines of all other jobs.
create or replace function _revive_with_key(j job) returns text language plpgsql set lock_timeout = 100 as $$
begin
  perform _revive(j, automatic => true);
  return null;
exception when lock_not_available then
  return format('another transaction is using its deduplication key %L', j.terms->>0);
end $$;

create or replace function _retry_automatically(j job) returns void language plpgsql as $$
declare
  obstacle text := _retry_obstacle(j);
  -- The next retry of a dependency plans the next try of a job that follows it. Nothing does if a key is in its way.
  awaits_dependency boolean := obstacle is not null and _follows_dependency(j) and _key_rival(j) is null;
begin
  if obstacle is null and j.terms is not null then
    obstacle := _revive_with_key(j);
  elsif obstacle is null then
    perform _revive(j, automatic => true);
  end if;
  if obstacle is not null then
    j.extras := jsonb_set(j.extras, '{letter,2}', coalesce(to_jsonb(
      case when not awaits_dependency then _now() + (_dlq(_need_queue(j.queue))->'retry_interval_ms')::bigint end), 'null'));
    perform _save(j), _emit(j.queue, 'dlq_skipped', j.id, jsonb_build_object('reason', obstacle));
  end if;
end $$;

-- Applies the deadlines that `due_jobs` has found. `plans` is [[id, token, back-off], ...]. Returns
-- how many of the jobs were still due.
create or replace function apply_deadlines(plans jsonb, confirm_after bigint) returns int language plpgsql as $$
declare
  plan jsonb;
  done int := 0;
  too_old text[] := '{}';
  j job;
begin
  perform _commit_lazily();
  for plan in select jsonb_array_elements(plans) loop
    select * into j from job where id = plan->>0 for update skip locked;
    continue when (j.due_ms <= _now()) is not true or j.token is distinct from plan->>1;
    done := done + 1;
    if j.state <= 'active' then
      -- If this job fails now, the finished jobs beyond its `remove_on_fail` count are deleted. Delete
      -- the jobs that are too old first, so that they do not count towards that limit.
      perform _delete_finished(too_old);
      too_old := '{}';
    end if;
    if j.state = 'active' then
      perform _end_overdue_run(j, (plan->2)::bigint, confirm_after);
    elsif j.state < 'active' and j.unreviewed then
      j.unreviewed := false;
      perform _save(j);
      perform _settle_waiting(j, _review(j.id, locking => true));
    elsif j.state < 'active' then
      perform _expire(j);
    else
      if (j.extras#>>'{letter,2}')::bigint = j.due_ms and ((j.extras#>>'{letter,1}')::bigint > _now()) is not false then
        perform _retry_automatically(j);
      end if;
      -- If the job was just retried, `_delete_finished` skips it.
      if _deletion_time(j) <= _now() then
        too_old := too_old || j.id::text;
      end if;
    end if;
  end loop;
  perform _delete_finished(too_old);
  return done;
end $$;

create or replace function check_workers(stale_after bigint, removed_after bigint) returns void language plpgsql as $$
declare
  worker_id text;
begin
  perform end_session(id, 'silent')
  from (select id from session where seen_ms <= _now() - removed_after for update skip locked) silent;
  for worker_id in update worker set stale = true where not stale and seen_ms <= _now() - stale_after returning id loop
    perform _emit('', 'health', null, jsonb_build_object('reason', 'worker_stale', 'subject', worker_id));
  end loop;
  perform _remove_worker(id, 'silent') from worker where seen_ms <= _now() - removed_after;
end $$;

-- Notes since when jobs without a group have kept the groups of a queue from starting a job. The leader samples
-- that, so that claims of such jobs pay nothing. A start of a grouped job clears the time.
create or replace function note_passed_over_groups(idle_after bigint) returns void language plpgsql as $$
declare
  q queue;
  since bigint;
begin
  perform _commit_lazily();
  for q in
    select * from queue
    where passed_over_ms is not null or exists (select from job where queue = queue.name and state <= 'prioritized' and grp is not null)
    order by name
  loop
    since := q.passed_over_ms;
    if exists (select from job where queue = q.name and in_line)
        or exists (select from job where queue = q.name and state <= 'prioritized' and grp is null and not in_line) then
      -- No claim may have looked at the groups since their last change.
      perform pg_advisory_xact_lock_shared(_lock_id('settings', q.name)), _lock_lanes(q);
      since := coalesce(since, _now());
    end if;
    continue when since is null;
    if q.paused_ms is not null or not exists (select from lane where queue = q.name and turn is not null)
        or not (exists (select from listed where queue = q.name and state = 'active')
          or coalesce(q.worked_ms, 0) > _now() - idle_after
          or exists (select from tally where queue = q.name and (completed > 0 or ran) and at_ms > _now() - idle_after)) then
      since := null;
    end if;
    if since is distinct from q.passed_over_ms then
      perform _set_passed_over(q.name, since);
    end if;
  end loop;
end $$;

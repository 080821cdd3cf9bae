-- Jobs that wait for others. An edge links a dependent to a dependency. A call changes an edge only
-- under the lock of the dependent's row.
--
-- A call that adds a dependent locks the dependencies FOR KEY SHARE before it reads their states. A
-- call that ends a job locks that job FOR UPDATE before it looks for dependents. These locks
-- conflict, so the later call always sees the change of the earlier one.

select _define_view('listed_edge', $$select * from edge where number > 0$$);

-- This list and the next one are in the order of the numbers in `model/links.py`.
create or replace function _statuses() returns text[] language sql immutable as $$
  select '{unmet,met,failed_child,ignored,unlinked,skipped}'::text[]
$$;

create or replace function _policies() returns text[] language sql immutable as $$
  select '{fail,continue,ignore,remove,wait}'::text[]
$$;

-- `edges` is [[id of a dependency, 64 * is_child + 8 * policy + status], ...].
create or replace function _add_edges(job_id text, edges jsonb) returns void language plpgsql as $$
begin
  insert into edge (job, other, is_child, policy, status)
  select job_id, e->>0, (e->1)::int >= 64, (_policies())[(e->1)::int / 8 % 8 + 1], (_statuses())[(e->1)::int % 8 + 1]
  from jsonb_array_elements(edges) e on conflict do nothing;
end $$;

create or replace function _code(is_child boolean, policy text, status text) returns int language sql immutable as $$
  select is_child::int * 64 + (array_position(_policies(), policy) - 1) * 8 + array_position(_statuses(), status) - 1
$$;

create or replace function _edges(job_id text) returns jsonb language plpgsql stable as $$
begin
  return to_jsonb(array(
    select jsonb_build_array(other, _code(is_child, policy, status)) from listed_edge where job = job_id order by number));
end $$;

-- The state of a job as its dependents see it. `kind` is live (unfinished), done (completed), dead
-- (failed or cancelled) or gone (no row and no tombstone). `deleted` means no row, so no retry can change `kind`.
create or replace function _standing(job_id text, out kind text, out queue text, out error text, out deleted boolean)
language plpgsql stable as $$
begin
  select case when j.state = 'completed' then 'done' when j.state >= 'failed' then 'dead' else 'live' end,
    j.queue, case when j.state >= 'failed' then j.extras#>>'{failure,1}' end
  into kind, queue, error from job j where id = job_id;
  deleted := not found;
  if deleted then
    select case when failure is null then 'done' else 'dead' end, o.queue, failure->>1
    into kind, queue, error from outcome o where id = job_id;
    kind := coalesce(kind, 'gone');
  end if;
end $$;

-- Whether a job that may still run depends on this job.
create or replace function _is_needed(job_id text) returns boolean language plpgsql stable as $$
begin
  return exists (select from edge e where other = job_id and (select state from job where id = e.job) <> 'completed');
end $$;

create or replace function _must_wait(job_id text) returns boolean language plpgsql as $$
begin
  -- Backwards, because inputs that fail in one call leave their old index entries at the front.
  perform from edge where job between job_id and job_id and status = 'unmet' order by job desc limit 1;
  return found;
end $$;

-- Updates the edge from a dependent (`job_id`) to a dependency (`other_id`) if the dependency has
-- ended. Returns the failure if the dependent must fail. `doomed` means that an earlier edge makes
-- the dependent fail already.
create or replace function _review_edge(job_id text, other_id text, doomed boolean, other_queue text default null)
returns jsonb language plpgsql as $$
declare
  seen record := _standing(other_id);
  e edge;
  reason text;
begin
  if seen.kind = 'live' then
    return null;
  end if;
  select * into e from edge where other = other_id and job = job_id;
  if seen.kind = 'done' then
    e.status := case when e.status in ('unmet', 'skipped') then 'met' else e.status end;
  elsif not found or doomed or e.status not in ('unmet', 'skipped') or (e.policy = 'wait' and not seen.deleted) then
    return null;
  elsif e.status = 'skipped' and e.policy = 'continue' and seen.kind = 'dead' then
    -- The job continues already. Its next wait must not end at once for this failure.
    e.status := 'failed_child';
  -- A skipped dependency matters only if it is required, and the job has not started without it.
  elsif e.status = 'skipped' and (
    e.policy not in ('fail', 'wait') or exists (select from job where id = job_id and started_ms is not null)
  ) then
    return null;
  elsif e.policy in ('fail', 'wait') then
    reason := case when seen.kind = 'gone' or e.policy = 'wait' then 'dependency_removed' else 'dependency_failed' end;
    return _failure(reason, concat(
      case when e.is_child then 'child ' else 'dependency ' end, other_id,
      ' of queue ' || quote_literal(coalesce(seen.queue, other_queue)),
      case when seen.kind = 'gone' then ' was removed before it had completed'
        when e.policy = 'wait' then ' was removed after it had failed: '
        else ' failed: ' end,
      case when length(seen.error) <= 1000 then seen.error
        else left(seen.error, 500) || ' ... ' || right(seen.error, 500) end));
  elsif e.policy = 'continue' then
    update edge set status = 'skipped' where job = job_id and status = 'unmet';
    e.status := 'failed_child';
  else
    e.status := case e.policy when 'ignore' then 'ignored' else 'unlinked' end;
  end if;
  update edge set status = e.status where other = other_id and job = job_id;
  return null;
end $$;

-- Calls `_review_edge` for the job's unmet and skipped edges. Pass `locking` if other calls cannot
-- see these edges yet: a dependency could otherwise end without updating its edge.
create or replace function _review(job_id text, locking boolean default false) returns jsonb language plpgsql as $$
declare
  others text[] := array(
    select other from listed_edge where job = job_id and status in ('unmet', 'skipped') order by number);
  other_id text;
  failure jsonb;
begin
  if locking then
    perform from job where id = any(others) order by id for key share;
  end if;
  foreach other_id in array others loop
    failure := coalesce(_review_edge(job_id, other_id, failure is not null), failure);
  end loop;
  return failure;
end $$;

-- Called after the edges of a waiting job have changed. Fails the job, makes it pending, or lets it
-- keep waiting.
create or replace function _settle_waiting(j job, failure jsonb default null) returns void language plpgsql as $$
begin
  if j.state >= 'active' then
    return;
  elsif failure is not null then
    perform _fail_for_good(j, failure);
  elsif j.state = 'waiting-children' and not _must_wait(j.id) then
    if j.extras->'timeline' = '-1' then
      j.extras := jsonb_set(j.extras, '{timeline}', to_jsonb(_now()));
    else
      j := _add_step(j, 'unblocked');
    end if;
    j := _make_pending(j, j.run_at_ms);
    perform _save(j), _emit(j.queue, 'unblocked', j.id, jsonb_build_object('state', j.state));
  end if;
end $$;

-- Locks the dependents of these jobs, and returns them in the order in which they began to wait.
create or replace function _lock_dependents(ids text[]) returns text[] language plpgsql as $$
declare
  dependents text[] := array(
    select job from edge where other = any(ids) and status in ('unmet', 'skipped') group by job order by max(number));
begin
  if dependents <> '{}' then
    perform from job where id = any(dependents) order by id for no key update;
  end if;
  return dependents;
end $$;

create or replace function _apply_completions(ids text[]) returns void language plpgsql as $$
declare
  dependents text[] := _lock_dependents(ids);
  job_id text;
begin
  if dependents <> '{}' then
    update edge set status = 'met' where other = any(ids) and status in ('unmet', 'skipped')
      -- An application may have committed another dependent since `_lock_dependents`. That job is
      -- not locked here, and `apply_deadlines` reviews its edges later.
      and job in (select unnest(dependents)) is true;
    foreach job_id in array dependents loop
      perform _settle_waiting(job) from job where id = job_id;
    end loop;
  end if;
end $$;

create or replace function _note_loss(job_id text, queue_name text) returns void language plpgsql as $$
begin
  if exists (select from edge where other = job_id) then
    insert into loss (job, queue) values (job_id, queue_name);
    perform _note('loss', ''::text);
  end if;
end $$;

-- Empties `loss` if no dependent waits for any of its jobs, as when a whole flow is cancelled. That is
-- faster than `_apply_losses`. The locks keep other calls from retrying a dependent.
create or replace function _drop_idle_losses() returns void language plpgsql as $$
declare
  dependents text[] := _lock_dependents(array(select job from loss where number > 0));
begin
  if not exists (select from job where id = any(dependents) and (state < 'active') is true) then
    delete from loss where number > 0;
  end if;
end $$;

-- Updates the dependents of the failed and deleted jobs in `loss`. Returns whether `loss` had rows.
create or replace function _apply_losses() returns boolean language plpgsql as $$
declare
  lost loss;
  done bigint := 0;
  job_id text;
  j job;
begin
  loop
    select * into lost from loss where number > done order by number limit 1;
    exit when not found;
    done := lost.number;
    delete from loss where number = done;
    foreach job_id in array _lock_dependents(array[lost.job]) loop
      select * into j from job where id = job_id;
      if j.state < 'active' then
        perform _settle_waiting(j, _review_edge(j.id, lost.job, false, lost.queue));
      end if;
    end loop;
  end loop;
  return done > 0;
end $$;

-- The children that the job's steps have started, and whether a step has stored each one's outcome.
create or replace function _step_children(job_id text) returns table (id text, has_outcome boolean)
language sql stable as $$
  select convert_from(value, 'UTF8') collate "C", exists (select from step o where o.job = job_id and o.kind = 'result' and o.name = s.name)
  from step s where s.job = job_id and s.kind = 'start'
$$;

create or replace function _has_failed_child(job_id text) returns boolean language plpgsql as $$
begin
  -- Backwards, because a bulk retry begins with the first children.
  perform from listed_edge where job = job_id and status = 'failed_child' order by number desc limit 1;
  return found;
end $$;

-- Makes those edges of a job unmet again that record an outcome which the dependency no longer has.
-- `is_outdated` in `model/links.py` has the same rule. `only_other` limits it to one edge. Returns
-- whether an edge has changed.
create or replace function _reopen_outdated(job_id text, only_other text default null) returns boolean language plpgsql as $$
declare
  others text[] := case when only_other is null
    then array(select other from listed_edge where job = job_id) else array[only_other] end;
  had_failed_child boolean;
begin
  others := array(
    select other from edge, _standing(other) seen
    where other = any(others) and job = job_id and status not in ('unmet', 'skipped') and seen.kind <> 'gone'
      and (status, policy) <> ('unlinked', 'fail') and seen.kind <> case when status = 'met' then 'done' else 'dead' end);
  if others <> '{}' then
    others := array(select unnest(others) collate "C" except select id from _step_children(job_id) where has_outcome);
  end if;
  if others = '{}' then
    return false;
  end if;
  -- Other calls cannot see these edges yet, so a dependency could end without updating its edge.
  perform from job where id = any(others) order by id for key share;
  had_failed_child := exists (select from edge where other = any(others) and job = job_id and status = 'failed_child');
  update edge set status = 'unmet' where other = any(others) and job = job_id;
  if had_failed_child and (only_other is null or not _has_failed_child(job_id)) then
    update edge set status = 'unmet' where job = job_id and number > 0 and status = 'skipped';
  end if;
  return true;
end $$;

-- Blocks or fails a pending job whose edges may have become unmet. `review` in the memory engine has
-- the same rules.
create or replace function _settle_pending(job_id text) returns void language plpgsql as $$
declare
  of_steps text[] := array(select id from _step_children(job_id));
  failure jsonb;
  j job;
begin
  -- The job goes on after the failure of a `continue_parent` child, and after its own `DelayJob`.
  if exists (
    select other from listed_edge where job = job_id and status = 'skipped' except select unnest(of_steps)
    union all select other from listed_edge where job = job_id and status = 'failed_child'
  ) then
    update edge set status = 'skipped' where job = job_id and status = 'unmet';
  end if;
  failure := _review(job_id);
  -- The child of a step may be waiting for a later step of this job.
  update edge set status = 'skipped' where other = any(of_steps) and job = job_id and status = 'unmet';
  select * into j from job where id = job_id;
  if failure is not null then
    perform _fail_for_good(j, failure);
  elsif _must_wait(job_id) then
    perform _save(_enter(_add_step(j, 'waiting-children'), 'waiting-children'));
  end if;
end $$;

-- Makes a job that has just become pending again wait for its unfinished dependencies, also for those
-- that it had skipped. Applies its policies to those that have failed.
create or replace function _follow_dependencies(job_id text) returns void language plpgsql as $$
begin
  update job set extras = extras - 'idle_wait' where id = job_id and extras ? 'idle_wait';
  update edge set status = 'unmet' where job = job_id and number > 0 and status = 'skipped';
  perform _reopen_outdated(job_id);
  perform _settle_pending(job_id);
end $$;

-- Makes the dependents of a retried job wait for it again. A dependent that has failed with the job is
-- retried with it, if its queue retries automatically.
create or replace function _follow_retried(other_id text) returns void language plpgsql as $$
declare
  j job;
  was_failed_child boolean;
begin
  for j in
    select * from job where id = any(array(select job from edge where other = other_id)) and state::text <> 'completed'
    order by id for no key update
  loop
    was_failed_child := (select status = 'failed_child' from edge where other = other_id and job = j.id);
    if _reopen_outdated(j.id, other_id) and j.state < 'active' then
      -- Read the job again, since the update of an earlier dependent may have changed it.
      select * into j from job where id = j.id;
      -- Usually only this edge changes. Reviewing all would make a bulk retry quadratic.
      if j.state <= 'behind' and _has_failed_child(j.id) then
        update edge set status = 'skipped' where other = other_id and job = j.id;
      elsif j.state <= 'behind' then
        perform _settle_pending(j.id);
      elsif was_failed_child and not _has_failed_child(j.id) then
        perform _settle_waiting(j, _review(j.id));
      end if;
    elsif j.state = 'failed' and _follows_dependency(j) and (select dlq->'auto_retry' from queue where name = j.queue) = 'true' then
      perform _save(_with_letter(j, follows => true));
    end if;
  end loop;
end $$;

-- Fails up to `most` jobs that have waited for their dependencies for longer than `timeout`. Returns
-- the position of the last one as [queue, entered_ms, arrival], or null if no job has failed. The next
-- call gets that position as `past`, so that it does not read the jobs again that are not due yet.
create or replace function fail_long_waits(timeout bigint, failure jsonb, most int, past jsonb)
returns jsonb language plpgsql as $$
declare
  bound bigint := _now() - timeout;
  first_queue text := past->>0;
  j job;
begin
  for j in
    select oldest.* from (select name from queue where name >= first_queue order by name) q, lateral (
      select * from listed
      where queue = q.name and state = 'waiting-children' and not unreviewed
        and (entered_ms, arrival) > (case when q.name = first_queue then (past->1)::bigint else -1 end, (past->2)::bigint)
        and entered_ms <= bound and run_at_ms <= bound
      order by entered_ms, arrival limit most for update skip locked) oldest
    limit most
  loop
    perform _settle_waiting(j, failure);
  end loop;
  return case when found then jsonb_build_array(j.queue, j.entered_ms, j.arrival) end;
end $$;

-- Removes the job's edges to `others`. Returns the ids of those others that had such an edge.
create or replace function remove_dependencies(job_id text, others jsonb) returns text[] language plpgsql as $$
declare
  ids text[] := _texts(others);
  had_failed_child boolean;
  j job;
begin
  -- Lock the children before their parent, in the same order as a call that ends a child.
  perform from job where id = any(ids) order by id for no key update;
  j := _find(job_id);
  if j.state = 'completed' then
    perform _raise_about(job_id, 'JobStateError', 'job %s is completed and waits for nothing');
  end if;
  with dropped as (delete from edge where other = any(ids) and job = job_id returning *)
  select array(select other from dropped order by number), exists (select from dropped where status = 'failed_child')
  into ids, had_failed_child;
  update job set extras = jsonb_set(extras, '{links,0}', 'null') where id = any(ids) and extras#>>'{links,0}' = job_id;
  if had_failed_child and j.state <= 'behind' then
    perform _follow_dependencies(job_id);
  else
    perform _settle_waiting(j);
  end if;
  return ids;
end $$;

create or replace function _unstarted_children(job_id text) returns text[] language sql as $$
  select array(
    select other from listed_edge where job = job_id and status in ('unmet', 'skipped') and is_child
      -- Do not lock a running child: the call that ends it may be waiting for the lock of its parent.
      and (select true from job child where id = other and _has_begun(child) is false for update)
    order by number)
$$;

-- Deletes the children that have not started and that only this job needs, with their own such children.
-- Their edges stay, as `REMOVED_CHILD` in `model/links.py`.
create or replace function remove_unprocessed_children(job_id text) returns text[] language plpgsql as $$
declare
  children text[] := _unstarted_children(job_id);
  j job := _find(job_id);
  child text;
  level text[];
  below text[];
  remaining int;
begin
  if j.state = 'completed' then
    perform _raise_about(job_id, 'JobStateError', 'job %s is completed and waits for nothing');
  end if;
  -- A child may be the input of a later one, so begin with the last. Repeat while that frees more.
  loop
    remaining := (select count(*) from job where id = any(children));
    foreach child in array array(select id from unnest(children) with ordinality c (id, n) order by n desc) loop
      continue when not exists (select from job where id = child) or exists (
        select from edge e where other = child and job <> job_id and (select state from job where id = e.job) <> 'completed');
      update edge set status = 'unlinked', policy = 'fail' where other = child and job = job_id;
      level := array[child];
      while level <> '{}' loop
        below := array(select unnest(_unstarted_children(id)) from unnest(level) id);
        perform _remove(level);
        level := array(select id from unnest(below) id where not _is_needed(id));
      end loop;
    end loop;
    exit when remaining = (select count(*) from job where id = any(children));
  end loop;
  perform _settle_waiting(j);
  return array(select id from unnest(children) with ordinality c (id, n) where (_standing(id)).deleted order by n);
end $$;

-- Raises unless the job can take a flow of that many levels as its child. `outside` is
-- [[path of a new job, id of an existing one that it depends on], ...].
create or replace function _check_parent(j job, run_token text, levels int, outside jsonb)
returns void language plpgsql as $$
declare
  level int := 1;
  above text := j.extras#>>'{links,0}';
  pair jsonb;
begin
  if j.state > 'active' then
    perform _raise_about(j.id, 'JobStateError', 'job %s is %s and takes no children any more', j.state::text);
  elsif run_token is not null and _judge_or_raise(j, run_token) is not null then
    perform _raise_about(j.id, 'JobStateError', 'this run of job %s has lost its lock, so it adds no children');
  end if;
  while above is not null loop
    select extras#>>'{links,0}' into above from job where id = above;
    level := level + found::int;
  end loop;
  if level + levels > 100 then
    perform _raise(_error('FlowError', format(
      'job %s is at level %s of its flow: %s more would be more than 100', j.id, level, levels)));
  end if;
  for pair in select jsonb_array_elements(outside) loop
    if exists (
      with recursive awaited (id) as (
        select (pair->>1)::label collate "C"
        union select unnest(array(select other from listed_edge where job = id)) from awaited)
      select from awaited where id = j.id
    ) then
      perform _raise(_error('FlowError', format(
        '%s would wait for its own parent: %s', pair->>0,
        concat_ws(' -> ', j.id, pair->>0, nullif(pair->>1, j.id), j.id))));
    end if;
  end loop;
end $$;

-- Makes an existing job the parent of a flow that is being added.
create or replace function _adopt(parent jsonb) returns void language plpgsql as $$
declare
  j job;
begin
  if parent->'outside' <> '[]' then
    -- Without this lock, two calls could each add half of a cycle, and neither would see the cycle.
    perform pg_advisory_xact_lock(_lock_id('cycles', ''));
  end if;
  -- Not the lock of `_find`: `renew_runs` would leave out a job that keeps adding large flows.
  select * into j from job where id = parent->>'id' for no key update;
  perform _find(parent->>'id') where not found;
  perform _check_parent(j, parent->>'token', (parent->'levels')::int, parent->'outside');
  if parent ? 'step' then
    if (_find_step(j.id, 'start', parent->>'step')).job is not null then
      perform _raise(_error('DuplicateJobError', format('step %L has started its child already', parent->>'step')));
    end if;
    j := _put_step(_forgive(j), null, 'start', parent->>'step', 'done', _now(),
      convert_to(parent#>>'{edges,0,0}', 'UTF8'), (parent->'max_bytes')::bigint);
  end if;
  perform _add_edges(j.id, parent->'edges');
  j.has_edges := true;
  j.extras := '{"links": [null, 0, []]}' || j.extras;
  if j.state <= 'behind' then
    j := _enter(_add_step(j, 'waiting-children'), 'waiting-children');
  end if;
  perform _save(j);
end $$;

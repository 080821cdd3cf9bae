-- Adding jobs. They arrive in units: JSON objects with one or more jobs and their common options,
-- as `push.py` describes.
--
-- Two calls that take the same custom id or deduplication key at once collide in a unique index. The
-- second call is then repeated, and finds the job of the first.

-- Frees the deduplication key of a job that has ended. `terms` is the deduplication policy: [key,
-- ttl, mode, held, ...]. The modes 0, 1 and 2 are skip, extend and replace.
create or replace function _free_key(job_id text, queue_name text, terms jsonb)
returns void language plpgsql strict as $$
begin
  perform _wake_sharing(queue_name, terms->>0);
  delete from replaced where job = job_id;
  -- An application's transaction may hold the key's row, and the end of a job must not wait for it.
  -- A locked key goes into `left_key`, and clean-up deletes it later.
  perform from unique_key where queue = queue_name and key = terms->>0 and job = job_id and not held for update skip locked;
  if found then
    delete from unique_key where queue = queue_name and key = terms->>0;
  else
    insert into left_key
    select queue, key from unique_key where queue = queue_name and key = terms->>0 and job = job_id and not held;
  end if;
end $$;

-- The ids of the jobs that were replaced through this key after they had begun, and of the key's
-- holder. Only one of them may run at a time. Empty if no such job was replaced.
create or replace function _sharing(queue_name text, wanted text) returns text[] language plpgsql stable strict as $$
declare
  ids text[] := array(select job::text from replaced where queue = queue_name and key = wanted);
begin
  if ids = '{}' then
    return ids;
  end if;
  return ids || array(select job::text from unique_key where queue = queue_name and key = wanted);
end $$;

-- Lets claims look again at the jobs that may have waited for a run with this key.
create or replace function _wake_sharing(queue_name text, wanted text) returns void language plpgsql strict as $$
declare
  ids text[] := _sharing(queue_name, wanted);
begin
  if ids <> '{}' then
    perform _touch_lanes(queue_name, array(select grp::text from job where id = any(ids) and grp is not null));
  end if;
end $$;

-- Whether the job must not start again, because it was replaced and has stored no step.
create or replace function _is_superseded(j job) returns boolean language plpgsql stable as $$
begin
  return j.terms is not null and not j.extras ? 'steps' and exists (select from replaced where job = j.id);
end $$;

create or replace function _cancel_superseded(j job) returns void language sql as $$
  select _fail_for_good(j, _failure('cancelled', 'replaced by a newer job with its deduplication key'))
$$;

create or replace function _is_taken(k unique_key) returns boolean language plpgsql stable as $$
begin
  return (k.until_ms > _now()) is not false and (k.held or (select state from job where id = k.job) <= 'active') is true;
end $$;

-- Gives the job its deduplication key. The key must be free, or belong to the job `prior`.
create or replace function _take_key(job_id text, queue_name text, terms jsonb, prior text)
returns void language plpgsql as $$
begin
  delete from unique_key where queue = queue_name and key = terms->>0 and (job = prior or not _is_taken(unique_key));
  insert into unique_key
  values (queue_name, terms->>0, job_id, (terms->>1)::bigint, _now() + (terms->>1)::bigint, (terms->3)::boolean);
end $$;

-- Whether another job has replaced the job, or its deduplication key was released. A key that has
-- expired is lost only while another job holds it. Locks the key.
create or replace function _has_lost_key(job_id text, queue_name text, terms jsonb)
returns boolean language plpgsql as $$
begin
  perform from unique_key where queue = queue_name and key = terms->>0 for update;
  return terms->4 = '0' or exists (select from replaced where job = job_id)
    or coalesce(key_owner(queue_name, terms->>0) <> job_id, false);
end $$;

-- The `Plan` of each running job with `repeat` that has one of the keys, as [[key, plan], ...].
create or replace function running_series(queue_name text, keys jsonb) returns jsonb language sql stable as $$
  select to_jsonb(array(
    select jsonb_build_array(terms->0, options->'repeat') from listed
    where queue = queue_name and state = 'active' and options ? 'repeat' and keys ? (terms->>0)))
$$;

create or replace function key_owner(queue_name text, wanted text) returns text language plpgsql strict as $$
begin
  return (select job from unique_key where queue = queue_name and key = wanted and _is_taken(unique_key));
end $$;

-- A series must learn that it has lost its key, so the end of its `terms` becomes 0, as `LOST` in Python.
create or replace function release_key(queue_name text, wanted text) returns boolean language plpgsql as $$
declare
  holder_id text;
  was_taken boolean;
begin
  -- Jobs are locked before keys. If the series has moved on to its next run meanwhile, look again.
  loop
    select job into holder_id from unique_key where queue = queue_name and key = wanted;
    exit when not found;
    update job set terms = jsonb_set(terms, '{4}', '0') where id = holder_id and state <= 'active' and options ? 'repeat';
    delete from unique_key where queue = queue_name and key = wanted and job = holder_id
    returning _is_taken(unique_key) into was_taken;
    exit when found;
  end loop;
  return coalesce(was_taken, false);
end $$;

-- Finds the job that has the new job's custom id or deduplication key. Sets `duplicate_of` if the
-- new job is a duplicate of that job, or `prior` if the new job takes over that job's key. `prior`
-- is locked unless it has begun.
create or replace function _rivals(unit jsonb, joined boolean, out duplicate_of text, out by_key boolean, out prior job)
language plpgsql as $$
declare
  owner_id text;
begin
  if unit ? 'custom_id' then
    select id into duplicate_of from job
    where queue = unit->>'queue' and custom_id = unit->>'custom_id' and (state <= 'active' or _holds_sequence(job));
  end if;
  by_key := duplicate_of is null;
  while by_key loop
    owner_id := key_owner(unit->>'queue', unit#>>'{terms,0}');
    prior := null;
    if owner_id is not null and unit#>'{terms,2}' = '2' then
      select * into prior from job where id = owner_id and state <= 'active';
      if not _has_begun(prior) then
        select * into prior from job where id = owner_id and state <= 'active' for update;
        if joined and _has_begun(prior) then
          -- The job has just started, and an application must not hold the lock of a running job.
          -- This error makes `add_jobs_joined` roll back and try again, which releases the lock.
          raise unique_violation;
        end if;
      end if;
      continue when owner_id is distinct from key_owner(unit->>'queue', unit#>>'{terms,0}');
    end if;
    duplicate_of := case when prior.id is null then owner_id end;
    exit;
  end loop;
end $$;

-- All groups share 1,024 advisory locks, because a server can hold only a few thousand locks.
create or replace function _group_lock_id(unit jsonb) returns bigint language sql stable as $$
  select _lock_id('group', (hashtext(concat(unit->>'queue', ' ', unit#>>'{extras,group}')) & 1023)::text)
$$;

-- The error if the job of a task has the custom id of a job with another name; otherwise null.
create or replace function _taken_id_error(unit jsonb, holder_id text) returns jsonb language sql as $$
  select _error('DuplicateJobError', format(
    'custom_id %L belongs to job %s of %L, which is not a call of %L. Put the task''s name into the id, '
    'or use a Deduplication to share a key', custom_id, id, name, unit#>>'{jobs,0,1}'
  ), jsonb_build_object('job_id', id, 'key', custom_id, 'owner', id))
  from job where id = holder_id and name <> unit#>>'{jobs,0,1}'
$$;

-- The error if the job must be refused because of other jobs in the queue; otherwise null.
create or replace function _refusal(unit jsonb, prior job) returns jsonb language plpgsql as $$
declare
  queue_name text := unit->>'queue';
  group_name text := unit#>>'{extras,group}';
  most int := unit->'group_limit';
  waiting bigint;
  other_id text;
begin
  if most is not null and (not _has_begun(prior) and prior.grp = group_name) is not true then
    perform pg_advisory_xact_lock(_group_lock_id(unit));
    waiting := (select count(*) from _pending_in_group(queue_name, group_name));
    if waiting + coalesce((unit->'nth_of_group')::int, 1) > most then
      return _error('GroupFullError', format(
        'group %L of queue %L has %s waiting jobs%s; group_limit=%s allows no more. Add it later, or raise the limit',
        group_name, queue_name, waiting,
        case when waiting < most then ', and this flow would add ' || (unit->>'nth_of_group') end, most));
    end if;
  end if;
  if unit ? 'outside' then
    foreach other_id in array _texts(unit->'outside') loop
      if (_standing(other_id)).kind = 'gone' then
        return _error('FlowError', format(
          'depends_on: there is no job %L: it never existed, or was removed before it had completed', other_id));
      end if;
    end loop;
  end if;
  if not _has_begun(prior) and (_must_wait(prior.id) or _is_needed(prior.id) or unit->'outside' ? prior.id) then
    return _error('DuplicateJobError', format(
      'job %s owns the deduplication key %L and cannot be replaced: %s. Let them finish, or remove it',
      prior.id, unit#>>'{terms,0}',
      case when _must_wait(prior.id) then 'it waits for other jobs' else 'other jobs wait for it' end
    ), jsonb_build_object('job_id', prior.id, 'key', unit#>'{terms,0}', 'owner', prior.id));
  end if;
  return null;
end $$;

-- Raises an error if `keep`, the [count, age] of a new job's `remove_on_fail`, asks for more than the
-- limits of the queue's dead letters allow.
create or replace function _refuse_longer_keeping(queue_name text, keep jsonb) returns void language sql as $$
  select _raise(_error('ValidationError', format(
    'the %1$s of remove_on_fail exceeds the %2$s of the dead letters of queue %3$L, which would delete the job sooner: '
    'lower the %1$s, or raise the limit with dlq.configure', part, setting, queue_name)))
  from queue, lateral (values
    ('count', keep->>0, 'max_entries', dlq->>'max_entries'),
    ('age', keep->>1, 'max_age', dlq->>'max_age_ms')) limits (part, wanted, setting, most)
  where name = queue_name and wanted::bigint > most::bigint
$$;

-- Inserts the jobs of a unit, and emits their events.
create or replace function _insert(unit jsonb, payloads bytea, waits boolean, to_review boolean)
returns void language plpgsql as $$
declare
  now bigint := _now();
  queue_name text := unit->>'queue';
  settings jsonb := unit->>'options';
  more jsonb := coalesce(unit->'extras', '{}') || case when waits then '{"timeline": -1}' else '{}'::jsonb end;
  group_name text := more->>'group';
  level int := unit->'priority';
  run_at bigint := coalesce((unit->'run_at')::bigint, now + (unit->'delay')::bigint, now);
  first_state job_state := case when waits then 'waiting-children' when unit ? 'has_sequences' then 'behind'
    else _pending_state(level, run_at > now) end;
  first_rank int := _rank(level, settings);
  lined boolean := first_state = 'waiting' and first_rank = 1 and run_at = now and group_name is null
    and not unit ? 'seq';
  due bigint := case when to_review then now else _ttl_deadline(settings, more, now, null) end;
  steps int := unit->'max_timeline';
  base bigint := nextval('positions');
  own_seq bigint := unit->'seq';
begin
  insert into job (
    id, name, data, queue, state, priority, rank, place, seq, arrival, entered_ms, created_ms, run_at_ms, due_ms,
    max_timeline, in_line, has_edges, unreviewed, grp, custom_id, options, terms, extras)
  select j->>0, j->>1, substr(payloads, (j->2)::int, (j->3)::int), queue_name, first_state, level, first_rank,
    _place(run_at, coalesce(own_seq, base + n), settings), coalesce(own_seq, base + n), base + n, now, now, run_at, due,
    steps, lined, unit ? 'edges', to_review, group_name, unit->>'custom_id', settings, unit->'terms',
    case when j->4 is null then more else more || jsonb_build_object('sequence', j->4, 'turn', base + n) end
  from jsonb_array_elements(unit->'jobs') with ordinality given (j, n);
  if first_state = 'behind' then
    perform _join_sequences(array(
      select (queue_name, j->>4, base + n, j->>0)::sequence_line from jsonb_array_elements(unit->'jobs') with ordinality given (j, n)));
  end if;
  if _is_heard(queue_name, 'pushed') then
    perform _emit_each(
      queue_name, 'pushed', _texts(jsonb_path_query_array(unit, '$.jobs[*][0]')),
      jsonb_build_object('state', _seen_state(first_state, level, run_at)));
  end if;
  if group_name is not null and first_state <= 'delayed' then
    perform _touch_lanes(queue_name, array[group_name]);
  end if;
end $$;

-- Describes a job for a call's reply. Long data is left out, because `receipt` stores the reply.
create or replace function _described(job_id text) returns jsonb language plpgsql as $$
begin
  return jsonb_build_object('id', job_id) || coalesce((
    select jsonb_build_object('fields', fields, 'data', case when octet_length(data) <= 4096 then encode(data, 'hex') end)
    from shown where id = job_id), '{}');
end $$;

-- Whether another transaction has locked the job. Leaves no lock behind.
create or replace function _is_held(job_id text) returns boolean language plpgsql as $$
declare
  is_free boolean;
begin
  perform from job where id = job_id for no key update skip locked;
  is_free := found;
  raise no_data_found; -- This releases the lock.
exception when no_data_found then
  return not is_free;
end $$;

-- Keeps a job that has not started from starting before the application's transaction ends. The job
-- stands in for a duplicate, so its handler must see what that transaction has written.
create or replace function _hold_until_commit(job_id text) returns void language plpgsql as $$
declare
  j job;
begin
  select * into j from job where id = job_id;
  -- Overlapping transactions would otherwise hold the job forever.
  if j.run_at_ms < _now() - 1000 and j.state < 'active' then
    if _is_held(job_id) then
      return;
    end if;
  end if;
  if j.state < 'active' then
    select * into j from job where id = job_id for share;
    if j.state >= 'active' then
      -- The job has just started. `add_jobs_joined` tries again, which releases the lock.
      raise unique_violation;
    end if;
    -- Workers skip the job until the commit, which must then wake them.
    perform _note('ready', j.queue) where found;
  end if;
end $$;

-- Raises an error if one of the new edges leads to a job for which too many jobs wait. The end of that
-- job would keep its process busy for so long that other jobs could lose their locks.
create or replace function _refuse_crowded_dependencies(units jsonb, aliases jsonb) returns void language plpgsql as $$
declare
  most constant int := 10000;
  other_id text;
begin
  for other_id in
    select distinct coalesce(aliases->>(e#>>'{}'), e#>>'{}') from jsonb_path_query(units, '$[*].edges[*][0]') e
  loop
    -- No job waits for a finished one, which can have any number of edges.
    continue when not exists (select from job where id = other_id and state <= 'active');
    -- The first test needs only the index.
    if exists (select from edge where other = other_id offset most)
        and exists (select from edge where other = other_id and status = 'unmet' offset most) then
      perform _raise(_error('FlowError', format(
        'depends_on: more than %s jobs would wait for job %s, and its end could cost other jobs their locks. '
        'Let that job add the others when it runs', most, other_id)));
    end if;
  end loop;
end $$;

-- Returns the unit with what it inherits from the waiting job `prior`, which it replaces: the time of the
-- first call, and its place. See `core/memory/ops/replacing.py`.
create or replace function _inherit(unit jsonb, prior job) returns jsonb language plpgsql stable as $$
declare
  max_wait bigint := (unit->>'options')::jsonb->'max_wait_ms';
  first_call bigint := coalesce((prior.extras->'first_call')::bigint, prior.created_ms);
  run_at bigint := coalesce((unit->'run_at')::bigint, _now() + (unit->'delay')::bigint, _now());
begin
  if max_wait is not null and prior.started_ms is null and not prior.extras ? 'retried' then
    unit['extras'] := coalesce(unit->'extras', '{}') || jsonb_build_object('first_call', first_call);
    if not unit ? 'run_at' and run_at > greatest(_now(), first_call + max_wait) then
      run_at := greatest(_now(), first_call + max_wait);
      unit := unit || jsonb_build_object('run_at', run_at, 'is_moved', true);
    end if;
  end if;
  if run_at <= _now() and prior.state <= 'delayed' and prior.run_at_ms <= _now() and not unit ? 'edges' then
    unit := unit || jsonb_build_object('run_at', least(run_at, prior.run_at_ms), 'seq', prior.seq, 'is_moved', true);
  end if;
  return unit;
end $$;

-- Adds a unit. Returns null if the unit was added as given. Otherwise returns the `error`, or
-- describes the job as it is stored now; for a duplicate, that is the original job. `joined` means
-- that this call runs in a transaction of the application.
create or replace function _admit(unit jsonb, payloads bytea, joined boolean default false)
returns jsonb language plpgsql as $$
declare
  job_id text := unit#>>'{jobs,0,0}';
  queue_name text := unit->>'queue';
  waits boolean := unit ? 'edges';
  reviewed boolean := unit ? 'review';
  rival record;
  prior job;
  problem jsonb;
  original jsonb;
begin
  if unit ?| '{custom_id,terms,group_limit,outside}' then
    rival := _rivals(unit, joined);
    prior := rival.prior;
    if rival.duplicate_of is not null then
      -- A flow, whose units have a path, refuses every duplicate with an error of its own.
      if not rival.by_key and not unit ? 'path' and (unit->>'options')::jsonb ? 'module' then
        problem := _taken_id_error(unit, rival.duplicate_of);
        if problem is not null then
          return jsonb_build_object('error', problem);
        end if;
      end if;
      if joined then
        perform _hold_until_commit(rival.duplicate_of);
      end if;
      original := _described(rival.duplicate_of);
      if (_rivals(unit, joined)).duplicate_of is distinct from rival.duplicate_of then
        -- The original has just ended, so the new job may no longer be a duplicate.
        return _admit(unit, payloads, joined);
      end if;
      if rival.by_key and unit#>'{terms,2}' = '1' then
        update unique_key set until_ms = greatest(until_ms, _now() + coalesce((unit#>>'{terms,1}')::bigint, ttl_ms))
        where queue = queue_name and key = unit#>>'{terms,0}' and until_ms is not null;
      end if;
      perform _emit(queue_name, 'duplicated', rival.duplicate_of);
      return original;
    end if;
    problem := _refusal(unit, prior);
    if problem is not null then
      return jsonb_build_object('error', problem);
    end if;
    perform _retire_custom_id(unit);
    if unit ? 'terms' then
      perform _take_key(job_id, queue_name, unit->'terms', prior.id);
      if not _has_begun(prior) then
        unit := _inherit(unit, prior);
        perform _delete(array[prior.id], false), _emit(queue_name, 'removed', prior.id);
      elsif prior.id is not null then
        insert into replaced values (prior.id, queue_name, unit#>>'{terms,0}') on conflict do nothing;
      end if;
    end if;
  end if;
  if waits then
    perform _add_edges(job_id, unit->'edges');
  end if;
  if reviewed then
    -- An application's transaction must not lock the dependencies, or they could not end until it
    -- commits.
    problem := _review(job_id, locking => not joined);
    waits := problem is not null or _must_wait(job_id);
  end if;
  perform _insert(unit, payloads, waits, waits and joined and reviewed);
  if problem is not null then
    perform _fail_for_good(_find(job_id), problem);
  end if;
  return case when reviewed or unit ? 'is_moved' then _described(job_id) end;
end $$;

-- Like `_admit`, but rolls back after a refusal. That releases the lock on the job which was to be
-- replaced.
create or replace function _replace_joined(unit jsonb, payloads bytea) returns jsonb language plpgsql as $$
declare
  answer jsonb;
begin
  answer := _admit(unit, payloads, true);
  if answer ? 'error' then
    raise sqlstate 'BQ002';
  end if;
  return answer;
exception when sqlstate 'BQ002' then
  return answer;
end $$;

-- Deletes the finished job that has the custom id of the new one.
create or replace function _retire_custom_id(unit jsonb) returns void language plpgsql as $$
begin
  if unit ? 'custom_id' then
    perform _delete(array[id], true) from (
      select id from job where queue = unit->>'queue' and custom_id = unit->>'custom_id' and state > 'active'
        and not _holds_sequence(job) for update
    ) finished;
  end if;
end $$;

create or replace function _count_added(queue_name text, jobs int) returns void language plpgsql as $$
begin
  if jobs > 0 then
    insert into tally values (queue_name, _now(), jobs, 0, 0);
    perform _note('ready', queue_name);
  end if;
end $$;

-- Adds units until one is refused. Returns the time, and [[index of a unit, answer of `_admit`], ...].
-- A `flow` is added whole or not at all, and may have a `parent` for `_adopt`.
create or replace function add_jobs(units jsonb, payloads bytea, flow jsonb, joined boolean default false)
returns jsonb language plpgsql as $$
declare
  unit jsonb;
  answer jsonb;
  answers jsonb[] := '{}';
  aliases jsonb := '{}';
  queue_name text;
  added int := 0;
  -- `group_numbers` has the number of each unit's group. `group_sizes` has, by that number, an
  -- upper bound for the group's pending jobs.
  group_numbers int[];
  group_sizes bigint[];
  g int;
begin
  if not joined and current_setting('synchronous_commit') = 'off' then
    perform _commit_durably();
  end if;
  if not joined and units @? '$[1 to last] ? (exists(@.custom_id) || exists(@.terms))' then
    -- Without this lock, two batches with the same custom ids or keys in a different order would
    -- deadlock at every try.
    perform pg_advisory_xact_lock(id) from (
      select distinct _lock_id('keys', u->>'queue') id from jsonb_array_elements(units) u
      where u ?| '{custom_id,terms}' order by 1) locks;
  end if;
  if units @? '$[*].keep' then
    perform _refuse_longer_keeping(u->>'queue', u->'keep') from jsonb_array_elements(units) u where u ? 'keep';
  end if;
  if units @? '$[*].group_limit' then
    perform pg_advisory_xact_lock(id)
    from (select distinct _group_lock_id(u) id from jsonb_array_elements(units) u where u ? 'group_limit' order by 1) locks;
    group_numbers := array(
      select dense_rank() over (order by u->>'queue', u#>>'{extras,group}')
      from jsonb_array_elements(units) with ordinality given (u, n) order by n);
  end if;
  if flow is not null then
    if flow ? 'parent' then
      perform _adopt(flow->'parent');
    end if;
    perform _refuse_flow(u, _refusal(u, null)) from jsonb_array_elements(units) u where u ? 'path';
  end if;
  for i in 0 .. jsonb_array_length(units) - 1 loop
    unit := units->i;
    if queue_name is distinct from unit->>'queue' then
      if added > 0 then
        perform _count_added(queue_name, added);
      end if;
      -- For an application's transaction, Python has created the queue already. The snapshot of
      -- that transaction may be too old to show the queue.
      queue_name := case when joined then unit->>'queue' else (_need_queue(unit->>'queue')).name end;
      added := 0;
    end if;
    g := group_numbers[i + 1];
    if flow is null and unit ? 'group_limit' and group_sizes[g] is null then
      group_sizes[g] := (select count(*) from _pending_in_group(queue_name, unit#>>'{extras,group}'));
    end if;
    if flow is not null or group_sizes[g] < (unit->'group_limit')::int then
      -- The group is below its limit, so `_refusal` need not count the group again for this job.
      unit := unit - 'group_limit';
    end if;
    if flow is null and aliases <> '{}' and unit ? 'edges' then
      unit['edges'] := (
        select jsonb_agg(jsonb_build_array(coalesce(aliases->(e->>0), e->0), e->1))
        from jsonb_array_elements(unit->'edges') e);
    end if;
    answer := case when joined and unit#>'{terms,2}' = '2' then _replace_joined(unit, payloads)
      else _admit(unit, payloads, joined) end;
    if answer is not null then
      answers := answers || jsonb_build_array(i, answer);
    end if;
    if answer is null or answer->'id' = unit#>'{jobs,0,0}' then
      added := added + jsonb_array_length(unit->'jobs');
      if group_sizes[g] is not null then
        group_sizes[g] := group_sizes[g] + jsonb_array_length(unit->'jobs');
      end if;
    elsif flow is not null then
      perform _refuse_flow(unit, coalesce(answer->'error', _error('FlowError', format(
        'custom_id %L of queue %L is that of live job %s; a flow needs jobs of its own',
        unit->>'custom_id', queue_name, answer->>'id'))));
    elsif answer ? 'error' then
      exit;
    elsif unit ? 'needed' then
      aliases[unit#>>'{jobs,0,0}'] := answer->'id';
    end if;
  end loop;
  if units @? '$[*].edges' then
    perform _refuse_crowded_dependencies(units, aliases);
  end if;
  perform _count_added(queue_name, added);
  return jsonb_build_array(_now(), answers);
end $$;

-- Does the same as `finish(add_jobs(...))` for one job that is ready at once and goes to the end of
-- its priority. That is the most frequent call, and this function needs half the time. The reply is
-- the current time.
create or replace function add_ready_job(
  sent bigint, call_id text, queue_name text, job_id text, job_name text, payload bytea, level int, settings jsonb,
  steps int
) returns text language plpgsql as $$
declare
  now bigint := _now();
  n bigint := nextval('positions');
  heard boolean;
begin
  select exists (select from interest where type = 'pushed' and queue in (queue_name, '')) into heard
  from queue where name = queue_name and current_setting('synchronous_commit') <> 'off';
  if not found then
    perform _need_queue(queue_name), _commit_durably();
    heard := _is_heard(queue_name, 'pushed');
  end if;
  if jsonb_typeof(settings->'remove_on_fail') = 'array' then
    perform _refuse_longer_keeping(queue_name, settings->'remove_on_fail');
  end if;
  insert into receipt values (sent, call_id, to_jsonb(now));
  insert into tally values (queue_name, now, 1, 0, 0);
  insert into job (
    id, name, data, queue, state, priority, rank, place, seq, arrival, entered_ms, created_ms, run_at_ms,
    max_timeline, in_line, options, extras)
  values (
    job_id, job_name, payload, queue_name, _pending_state(level, false), level, _rank(level, '{}'), now, n, n, now, now, now,
    steps, level = 0, settings, '{}');
  if heard then
    insert into new_event (type, queue, job, at_ms, details, labels)
    values (
      'pushed', queue_name, job_id, now, jsonb_build_object('state', _pending_state(level, false)),
      jsonb_build_array(job_name, null, null));
  end if;
  -- A queue's name has no character that JSON would escape, so `concat` is safe.
  return concat('[', now, ',[["ready","', queue_name, '"]',
    case when heard then ',["events",""]' end, current_setting('bunqueue.notes', true), ']]');
end $$;

create or replace function _refuse_flow(unit jsonb, error jsonb) returns void language sql strict as $$
  select _raise(error || jsonb_build_object('message', concat(unit->>'path', ': ', error->>'message')))
$$;

-- Returns [answer, notes]. Python cannot wake the workers after a commit that it does not see, so it
-- then passes a `channel` for a NOTIFY.
create or replace function _add_and_notify(units jsonb, payloads bytea, flow jsonb, channel text)
returns jsonb language plpgsql as $$
declare
  answer jsonb := add_jobs(units, payloads, flow, true);
  notes jsonb := _settle(joined => true);
begin
  perform pg_notify(channel, jsonb_build_array('', note)::text)
  from jsonb_array_elements(notes) note where channel is not null and note->>0 in ('ready', 'events', 'outcome');
  return jsonb_build_array(answer, notes);
end $$;

-- Takes the locks for all adds of an application's transaction at once, in an order that is the same
-- for all transactions. `keys` has [queue, custom id or key], and `groups` has a unit for each group
-- with a limit. A server can hold only a few thousand locks, so many keys lock their whole queues, as
-- a batch does in `add_jobs`.
create or replace function lock_for_adds(keys jsonb, groups jsonb) returns void language plpgsql as $$
declare
  queue_locks bigint[] := array(select distinct _lock_id('keys', k->>0) from jsonb_array_elements(keys) k order by 1);
begin
  if jsonb_array_length(keys) > 32 then
    perform pg_advisory_xact_lock(id) from unnest(queue_locks) id;
  else
    perform pg_advisory_xact_lock_shared(id) from unnest(queue_locks) id;
    perform pg_advisory_xact_lock(id)
    from (select distinct _lock_id('key', k::text) id from jsonb_array_elements(keys) k order by 1) locks;
  end if;
  perform pg_advisory_xact_lock(id)
  from (select distinct _group_lock_id(u) id from jsonb_array_elements(groups) u order by 1) locks;
end $$;

-- Runs `add_jobs` in a transaction of the application. A refusal is returned instead of raised,
-- because an exception would abort that transaction.
create or replace function add_jobs_joined(units jsonb, payloads bytea, flow jsonb, channel text, virtual_now text)
returns text language plpgsql as $$
declare
  details text;
begin
  perform set_config('bunqueue.notes', '', true), set_config('bunqueue.now', virtual_now, true);
  if flow->'parent' is null and not exists (
      select from jsonb_array_elements(units) u where u ?| '{custom_id,terms,group_limit,edges,keep}') then
    -- Nothing can refuse these jobs, so skip the exception block below. That block is a subtransaction,
    -- and more than 64 subtransactions in one transaction slow down all sessions of the server.
    return _add_and_notify(units, payloads, flow, channel);
  end if;
  for tries in 1 .. 100 loop
    begin
      return _add_and_notify(units, payloads, flow, channel);
    exception
      when sqlstate 'BQ001' then
        get stacked diagnostics details = pg_exception_detail;
        return details;
      when unique_violation then
        exit when current_setting('transaction_isolation') <> 'read committed';
    end;
  end loop;
  raise serialization_failure using message = 'another transaction has taken the custom id or key of this job';
end $$;

-- Handing out jobs to workers. `claim`, at the end of this file, is the entry point.

-- Makes delayed jobs ready whose time has come; returns how many.
create or replace function _promote_due(queue_name text, most int) returns int language plpgsql as $$
declare
  now bigint := _now();
  ids text[];
  groups text[];
begin
  if not exists (select from job where queue = queue_name and state = 'delayed' and run_at_ms <= now) then
    return 0;
  end if;
  select array_agg(id), array_agg(grp) filter (where grp is not null) into ids, groups from (
    select id, grp from job where queue = queue_name and state = 'delayed' and run_at_ms <= now
    order by run_at_ms, seq limit most for no key update skip locked) due;
  update job set state = _pending_state(priority, false), entered_ms = run_at_ms where id = any(ids);
  if groups is not null then
    perform _touch_lanes(queue_name, groups);
  end if;
  return coalesce(cardinality(ids), 0);
end $$;

-- Prepares a listing by making due jobs ready. Returns a position that is higher than that of every
-- existing job, so that the listing can leave out later arrivals. Returns null if more jobs may be
-- due, and the caller must call again.
create or replace function prepare_listing(queue_name text) returns bigint language sql as $$
  select _commit_lazily();
  select case when _promote_due(queue_name, 5000) < 5000 then nextval('positions') end
$$;

-- Whether the job was lost with a process, or has the options of `at_most_once`.
create or replace function _is_never_prefetched(options jsonb, extras jsonb) returns boolean language sql immutable as $$
  select extras ? 'lost_unstarted' or coalesce(extras->'stalls' > '0' or (options ? 'durable' and options->'attempts' = '1'), false)
$$;

-- Each job that waits for no handler, with its `candidate`: id, group, `seq` if it is `in_line`, whether
-- its ttl has expired, whether it is not prefetched by default, its deduplication key, and whether it is
-- not prefetched on request either; see `is_claimed_singly`.
select _define_view('claimable', $$
select queue, grp, state, in_line, rank, place, seq, (
  id, grp, case when in_line then seq end,
  due_ms is not null and _ttl_deadline(options, extras, created_ms, started_ms) <= _now(),
  due_ms is not null or options ? 'timeout_ms' or _is_never_prefetched(options, extras),
  terms->>0,
  coalesce(due_ms < _now() + 5000 or options->'timeout_ms' < '1000', false) or _is_never_prefetched(options, extras)
)::candidate as candidate from job
where (num_nonnulls(terms, custom_id, retired) = 0 or not _awaits_handler(id, queue, custom_id, terms))
  and (not extras ? 'sequence' or not (select _has_sequence_overruns()) or not _awaits_sequence(queue, extras->>'sequence'))$$);

-- Locks the next jobs without a group. The search among the `in_line` jobs begins after `after_seq`,
-- because the index keeps a dead entry for each claimed job as long as an older transaction is open.
-- A search from the head of the index would have to read all those entries.
create or replace function _lock_ungrouped(queue_name text, wanted int, after_seq bigint)
returns candidate[] language plpgsql as $$
begin
  return array(select candidate from (
    select * from (
      select candidate, rank, place, seq from claimable where queue = queue_name and in_line and seq > after_seq
      order by seq limit wanted for no key update skip locked) lined
    union all
    select * from (
      select candidate, rank, place, seq from claimable
      where queue = queue_name and state <= 'prioritized' and grp is null and not in_line
      order by rank, place, seq limit wanted for no key update skip locked) others
  ) both_kinds order by rank, place, seq);
end $$;

-- Locks the next jobs of these groups, and returns them in rounds of one job from each group.
create or replace function _lock_grouped(q queue, group_names text[], wanted int)
returns candidate[] language plpgsql as $$
begin
  return array(
    select j.candidate from unnest(group_names) with ordinality turn (name, n), lateral (
      select candidate, row_number() over () round from (
        select candidate from claimable where queue = q.name and grp = turn.name and state <= 'prioritized'
        order by rank, place, seq
        limit least(wanted / cardinality(group_names), (
          select _room(lane, q.group_concurrency) from lane where queue = q.name and lane.name = turn.name))
        for no key update skip locked) locked) j
    order by j.round, turn.n);
end $$;

-- Whether a claim leaves the job unstarted: the job was lost twice, so its worker runs it alone and
-- calls `start_isolated` first. `isolates` is false for a caller that makes no such call.
create or replace function _is_isolated(extras jsonb, isolates boolean) returns boolean language sql immutable as $$
  select isolates and coalesce(extras->'stalls' >= '2', false)
$$;

-- Makes locked jobs active. `before` is the number of jobs that the same claim has started already.
create or replace function _start(
  queue_name text, ids text[], before int, tokens text, lease bigint, holder text, prefetch boolean, isolates boolean
) returns void language plpgsql as $$
declare
  now bigint := _now();
  base bigint := nextval('positions');
  numbers jsonb := (select jsonb_object_agg(id, before + n) from unnest(ids) with ordinality given (id, n));
  has_dependent boolean;
begin
  with started as (
    update job set
      state = 'active', in_line = false, entered_ms = now, arrival = base + (numbers->id)::int,
      started_before_ms = started_ms, started_ms = now, beat_ms = now, suspected_until_ms = null,
      token = tokens || (numbers->>id), owner = holder, by_worker = isolates, lease_ms = lease,
      begun = (not prefetch or numbers->id = '1') and not _is_isolated(extras, isolates),
      due_ms = _run_deadline(queue, options,
        case when (not prefetch or numbers->id = '1') and not _is_isolated(extras, isolates) then now end, now, lease, null),
      extras = case when extras ? 'timeline' then _with_step(extras, 'active', max_timeline) else extras end
    where id = any(ids)
    returning has_edges)
  select bool_or(has_edges) into has_dependent from started;
  if has_dependent then
    -- This also flushes the outcomes of the dependencies, so that no crash takes them from the handler.
    perform _commit_durably();
  end if;
  if _is_heard(queue_name, 'active') then
    perform _emit_each(queue_name, 'active', array(
      select id::text from job where id = any(ids) and begun order by arrival));
  end if;
end $$;

create or replace function _expire(j job) returns void language sql as $$
  select _fail_for_good(j, _failure('ttl_expired', format(
    'not started within its ttl of %s s', (j.options->'ttl_ms')::float8 / 1000)))
$$;

create or replace function _has_group_work(queue_name text) returns boolean language plpgsql as $$
begin
  return exists (select from lane_change where queue = queue_name)
    or exists (select from lane where queue = queue_name and turn is not null)
    or exists (select from lane where queue = queue_name and opens_ms <= _now());
end $$;

-- The next time at which the end of a delay or of a limit lets a job of the queue start.
create or replace function _next_start(q queue) returns bigint language plpgsql as $$
declare
  opens bigint;
begin
  if q.limited then
    select _opens(lane) into opens from lane where queue = q.name and name = ''
      and exists (select from listed where queue = q.name and state <= 'prioritized');
  end if;
  return least(
    opens,
    _next_overrun_end(q.name),
    (select min(run_at_ms) from job where queue = q.name and state = 'delayed'),
    (select min(opens_ms) from lane where queue = q.name));
end $$;

-- Returns the queues in which a claim may find a job, now or within `soon` ms. This function
-- ignores limits: the claim checks them, and tells its caller how long to wait.
create or replace function queues_with_work(names jsonb, soon bigint) returns text[] language plpgsql stable as $$
begin
  return array(
    select wanted from jsonb_array_elements_text(names) wanted
    where (select paused_ms from queue where name = wanted) is null and (
      exists (select from listed where queue = wanted and state <= 'prioritized' offset 0)
      or exists (select from sequence_change where queue = wanted offset 0)
      or exists (select from job where queue = wanted and state = 'delayed' and run_at_ms <= _now() + soon offset 0)));
end $$;

-- Whether the queue or one of its groups has a concurrency limit or a rate limit.
create or replace function _has_limits(q queue) returns boolean language plpgsql as $$
begin
  return q.group_concurrency is not null
    or exists (select from lane where queue = q.name and coalesce(concurrency, max_starts) is not null);
end $$;

-- How many more jobs the claim should look for.
create or replace function _still_wanted(c claim_state) returns int language sql immutable as $$
  select case when c.stopped_early then 0 else c.wanted - cardinality(c.started_ids) end
$$;

-- Whether no other job that shares the key of this locked job is running, or is being started: by this
-- claim, which lists those jobs in `starting`, or by a claim that has not committed yet.
create or replace function _has_key_alone(queue_name text, wanted candidate, starting text[])
returns boolean language plpgsql as $$
declare
  ids text[] := _sharing(queue_name, wanted.key);
begin
  if wanted.id <> all(ids) then
    return true;
  end if;
  return not ids && starting and not exists (
    select id from job where id = any(ids) and state::text not in ('completed', 'failed', 'cancelled')
    except select * from (select id from job where id = any(ids) and state::text <> 'active' for share skip locked) idle);
end $$;

-- Goes through the locked jobs in order: ends the expired and the superseded ones, and starts the others
-- until the claim has enough.
create or replace function _start_candidates(q queue, c claim_state, locked candidate[], grouped boolean)
returns claim_state language plpgsql as $$
declare
  next_job candidate;
  ids text[] := '{}';
  expired_now int := 0;
  is_replaced boolean;
begin
  foreach next_job in array locked loop
    is_replaced := false;
    if next_job.key is not null then
      is_replaced := (select _is_superseded(job) from job where id = next_job.id);
    end if;
    if next_job.expired or is_replaced then
      perform case when is_replaced then _cancel_superseded(j) else _expire(j) end from _find(next_job.id) j;
      expired_now := expired_now + 1;
      c.expired_count := c.expired_count + 1;
      -- A backlog of expired jobs must not make one call long.
      c.stopped_early := c.expired_count >= 1000;
      -- The group of the expired job keeps its turn, so the groups behind it must wait for the next round.
      exit when grouped;
      continue;
    elsif c.prefetch and (case when c.with_deadlines then next_job.always_alone else next_job.runs_alone end) then
      -- The job is only claimed alone. While it waited in the worker, its timeout or ttl would run,
      -- and a crash would not count as an attempt.
      c.wanted := greatest(1, cardinality(c.started_ids) + cardinality(ids));
    end if;
    -- Expired jobs count here, because `locked` is in the queue's order only up to the number of jobs
    -- that were asked for. Beyond that number, a job that was not locked may come first.
    if cardinality(c.started_ids) + cardinality(ids) + expired_now >= c.wanted then
      -- Other claims may have skipped the remaining jobs because of our locks, so wake those claims.
      perform _note('ready', q.name);
      exit;
    end if;
    if next_job.key is not null and not _has_key_alone(q.name, next_job, ids) then
      c.stopped_early := true;
      perform _note('ready', q.name);
      exit;
    end if;
    ids := ids || next_job.id;
    c.last_seq := coalesce(next_job.line_seq, c.last_seq);
  end loop;
  if ids <> '{}' then
    if grouped or q.limited then
      -- These jobs may take the slot of a run that ended after the clock was last read. With the old
      -- time as their start, they would seem to overlap that run and exceed the concurrency limit.
      perform _read_clock();
    end if;
    perform _start(q.name, ids, cardinality(c.started_ids), c.token_prefix, c.lease_ms, c.holder, c.prefetch, c.isolates);
    c.started_ids := c.started_ids || ids;
  end if;
  return c;
end $$;

-- Starts jobs without a group, until the claim has enough or no more are ready.
create or replace function _claim_ungrouped(q queue, c claim_state) returns claim_state language plpgsql as $$
declare
  locked candidate[];
  started_before int;
begin
  while _still_wanted(c) > 0 loop
    locked := _lock_ungrouped(q.name, _still_wanted(c), c.last_seq);
    started_before := cardinality(c.started_ids);
    c := _start_candidates(q, c, locked, grouped => false);
    if cardinality(c.started_ids) - started_before = cardinality(locked) then
      -- No job has expired, so another round would find nothing new after `last_seq`. But a job with a
      -- lower `seq` may have been committed late, so a claim without any job searches again from the head.
      exit when c.started_ids <> '{}' or c.last_seq = 0;
      c.last_seq := 0;
    end if;
  end loop;
  return c;
end $$;

-- Passes over a row that is locked, since the next claim or check will try again.
create or replace function _set_passed_over(queue_name text, since bigint) returns void language sql as $$
  update queue set passed_over_ms = since where name = (select name from queue where name = queue_name for no key update skip locked)
$$;

-- Starts jobs of the groups, round-robin, until the claim has enough or no group may start a job.
-- With `only_group`, it starts jobs of that group only.
create or replace function _claim_grouped(q queue, c claim_state, only_group text)
returns claim_state language plpgsql as $$
declare
  next_groups text[];
  served_groups text[];
  -- Other calls have locked all ready jobs of these groups.
  busy_groups text[] := '{}';
  locked candidate[];
  started_before int;
begin
  perform _lock_lanes(q);
  if q.passed_over_ms is not null and _still_wanted(c) > 0 then
    perform _set_passed_over(q.name, null);
  end if;
  while _still_wanted(c) > 0 loop
    next_groups := _next_groups(q.name, only_group, busy_groups, _still_wanted(c));
    if next_groups = '{}' then
      c.stopped_early := busy_groups <> '{}';
      exit;
    end if;
    locked := _lock_grouped(q, next_groups, _still_wanted(c));
    if locked = '{}' then
      busy_groups := busy_groups || next_groups;
    end if;
    started_before := cardinality(c.started_ids);
    c := _start_candidates(q, c, locked, grouped => true);
    served_groups := array(select grp from unnest(locked[:cardinality(c.started_ids) - started_before]));
    perform _count_starts(q.name, served_groups);
    perform _update_turns(q, served_groups, served => only_group is null);
    perform _update_turns(q, array(select unnest(next_groups) except select unnest(served_groups)));
  end loop;
  return c;
end $$;

-- Starts the jobs that the claim asks for: first those without a group, then those of the groups.
create or replace function _claim_ready(q queue, c claim_state, only_group text)
returns claim_state language plpgsql as $$
begin
  if c.prefetch and c.wanted > 1 and _has_limits(q) then
    -- Prefetched jobs would count against the limits before they run.
    c.wanted := 1;
  end if;
  if only_group is null or only_group = '' then
    c := _claim_ungrouped(q, c);
  end if;
  if only_group is distinct from '' and _still_wanted(c) > 0 and _has_group_work(q.name) then
    c := _claim_grouped(q, c, only_group);
  end if;
  return c;
end $$;

-- For a batch that fills. Returns how many jobs the queue's limits allow to start (at most `most`), how
-- many jobs may start (counted up to that number), and the time until another job may.
create or replace function count_startable(queue_name text, most int) returns bigint[] language plpgsql as $$
declare
  q queue;
  wanted int := most;
  startable_jobs bigint;
begin
  perform _commit_lazily(), pg_advisory_xact_lock_shared(_lock_id('settings', queue_name));
  q := _need_queue(queue_name);
  if q.paused_ms is not null then
    return array[0, 0, null];
  elsif q.limited then
    wanted := least(most, (select _room(lane) from lane where queue = queue_name and name = ''));
  end if;
  perform _choose_heads(queue_name), _promote_due(queue_name, 5000);
  startable_jobs := (
    select count(*) from (
      (select from claimable where queue = queue_name and in_line order by seq limit wanted)
      union all
      (select from claimable where queue = queue_name and state <= 'prioritized' and grp is null and not in_line
        order by rank, place, seq limit wanted)) ungrouped);
  if startable_jobs < wanted and _has_group_work(queue_name) then
    perform _lock_lanes(q);
    startable_jobs := startable_jobs + (
      select count(*) from (
        select from unnest(_next_groups(queue_name, null, '{}', wanted)) turn (name), lateral (
          select from claimable where queue = queue_name and grp = turn.name and state <= 'prioritized'
          order by rank, place, seq
          limit (select _room(lane, q.group_concurrency) from lane where queue = queue_name and lane.name = turn.name)) j
        limit wanted) grouped);
    -- A group whose rate limit allows only some of its jobs would lose its pace while the batch waited.
    if exists (
      select from unnest(_next_groups(queue_name, null, '{}', wanted)) turn (name), lateral (
        select lane.max_starts - _used(lane) room from lane
        where queue = queue_name and lane.name = turn.name and _has_rate(lane) offset 0) rated
      where exists (
        select from job where queue = queue_name and grp = turn.name and state <= 'prioritized'
        offset greatest(0, rated.room))
    ) then
      startable_jobs := wanted;
    end if;
  end if;
  return array[wanted, startable_jobs, _next_start(q) - _now()];
end $$;

-- The most frequent claim, in three queries: the next jobs are `in_line`, all of them start now, and
-- nothing else has to be done. Returns the same as `claim`, or no row if this is not that case.
create or replace function _claim_in_line(
  queue_name text, most int, tokens text, lease bigint, holder text, isolates boolean, past bigint
) returns setof sent_job language plpgsql as $$
declare
  now bigint := _now();
  base bigint;
  ids text[];
  last_seq bigint;
  are_plain boolean;
begin
  select array_agg(id), max(seq), bool_and(is_plain) into ids, last_seq, are_plain from (
    select id, seq, due_ms is null and not has_edges and not extras ?| '{timeline,stalls}'
      and (terms is null or _sharing(queue, terms->>0) = '{}')
      and (num_nonnulls(terms, custom_id) = 0 or (select _next_overrun_end(queue_name)) is null) is_plain
    from job where queue = queue_name and in_line and seq > past
      and exists (select from queue where name = queue_name and paused_ms is null and not limited)
      and not exists (select from job where queue = queue_name and state = 'delayed' and run_at_ms <= now)
      and not exists (select from job where queue = queue_name and state <= 'prioritized' and grp is null and not in_line)
      and not exists (select from sequence_change where queue = queue_name)
      and not exists (select from interest where type = 'active' and queue in (queue_name, ''))
    order by seq limit most for no key update skip locked) locked;
  if are_plain and (cardinality(ids) = most or not _has_group_work(queue_name)) then
    base := nextval('positions');
    return query with started as (
      update shown set
        state = 'active', in_line = false, entered_ms = now, arrival = base + array_position(ids, id::text),
        started_before_ms = started_ms, started_ms = now, beat_ms = now, suspected_until_ms = null,
        token = tokens || array_position(ids, id::text), owner = holder, by_worker = isolates, lease_ms = lease,
        begun = true,
        due_ms = now + least(lease, (options->'timeout_ms')::bigint)
      where id = any(ids) returning id, token, data, fields, arrival)
    select id::text, token, case when fits then data end, case when fits then fields end
    from started, lateral (select octet_length(data) + octet_length(fields) <= 98304 / cardinality(ids) fits) size
    order by arrival;
    return next (null, null, null, concat('[', last_seq, ',null,[]]'))::sent_job;
  end if;
end $$;

-- Starts up to `most` jobs, and returns a row for each. `only_group` is null for any job, and '' for
-- jobs without a group. `tokens` and `past` are the `token_prefix` and `last_seq` of `claim_state`.
-- `sent_before` means that Python repeats this call because the reply was lost.
-- The last row has no id. Its fields are [`past` for the next claim, time to wait, notes].
create or replace function claim(
  queue_name text, most int, only_group text, tokens text, lease bigint, holder text, prefetch boolean,
  with_deadlines boolean, isolates boolean, past bigint, sent_before boolean
) returns setof sent_job language plpgsql as $$
declare
  q queue;
  queue_lane lane;
  c claim_state := (most, tokens, lease, holder, prefetch, past, '{}'::text[], 0, false, isolates, with_deadlines)::claim_state;
  taken text[] := '{}';
  starts int;
  wait bigint;
  lacks_head boolean;
begin
  if sent_before then
    perform _lock_settings(queue_name);
    -- The first call may have started jobs. Return those jobs, and renew their leases, which have
    -- been running while Python waited for the reply.
    taken := renew_runs((select jsonb_object_agg(id, token) from listed
      where queue = queue_name and state = 'active' and starts_with(token, tokens)));
  end if;
  perform _commit_lazily(), pg_advisory_xact_lock_shared(_lock_id('settings', queue_name));
  if most <= (case when prefetch then 1 else 256 end) and only_group is null and lease is not null and not sent_before then
    return query select * from _claim_in_line(queue_name, most, tokens, lease, holder, isolates, past);
    if found then
      return;
    end if;
  end if;
  q := _need_queue(queue_name);
  if q.paused_ms is null and taken = '{}' then
    lacks_head := _choose_heads(queue_name);
    if q.limited then
      perform _lock_lanes(q);
      select * into queue_lane from lane where queue = queue_name and name = '';
      c.wanted := least(c.wanted, _room(queue_lane));
    end if;
    perform _promote_due(queue_name, greatest(c.wanted, 512 * least(c.wanted + 1, 16)));
    c := _claim_ready(q, c, only_group);
    taken := c.started_ids;
    if taken = '{}' then
      wait := case when c.stopped_early or lacks_head then 0 else _next_start(q) - _now() end;
    elsif queue_lane.max_starts is not null then
      select count(*) into starts from job where id = any(taken) and not extras ? 'free_start';
      perform _count_starts(queue_name, array_fill(''::text, array[starts]));
      if starts < cardinality(taken) then
        -- The rate limit still has room, which another claim can use.
        perform _note('ready', queue_name);
      end if;
    end if;
  end if;
  if taken <> '{}' then
    -- The server commits only after it has sent the reply. If the reply exceeded the socket's buffer, a
    -- frozen client would keep the locks held. So large jobs are left out, and Python reads them later.
    return query select id::text, token, case when fits then data end, case when fits then fields end
    from (select id, token, data, fields from shown where id = any(taken) order by arrival offset 0) j,
      lateral (select octet_length(data) + octet_length(fields) <= 98304 / cardinality(taken) fits) size;
  end if;
  return next (null, null, null, jsonb_build_array(c.last_seq, wait, _settle()))::sent_job;
end $$;

-- Starts that job out of turn, if it is ready and the limits of its queue and group allow a start.
-- Returns the same as `claim`, but leaves it to Python to read the job.
create or replace function claim_by_id(
  queue_name text, job_id text, tokens text, lease bigint, holder text, sent_before boolean
) returns setof sent_job language plpgsql as $$
declare
  q queue;
  j job;
  c claim_state := (1, tokens, lease, holder, false, 0, '{}'::text[], 0, false, true, false)::claim_state;
begin
  if sent_before then
    perform _lock_settings(queue_name);
    c.started_ids := renew_runs((select jsonb_object_agg(id, token) from job
      where id = job_id and state = 'active' and starts_with(token, tokens)));
  end if;
  perform _commit_lazily(), pg_advisory_xact_lock_shared(_lock_id('settings', queue_name));
  q := _need_queue(queue_name);
  perform _choose_heads(queue_name), _promote_due(queue_name, 5000);
  perform _lock_lanes(q);
  select * into j from job
  where id = job_id and queue = queue_name and state <= 'prioritized' and q.paused_ms is null
    and not _awaits_handler(id, queue, custom_id, terms) and not _awaits_sequence(queue, extras->>'sequence')
    and not exists (
      select from lane where queue = queue_name and name in ('', job.grp)
        and _room(lane, case when name <> '' then q.group_concurrency end) = 0)
  for no key update skip locked;
  if found then
    c := _start_candidates(q, c, array[(
      j.id, j.grp, null, _ttl_deadline(j.options, j.extras, j.created_ms, j.started_ms) <= _now(), false, j.terms->>0, false
    )::candidate], grouped => true);
    if c.started_ids <> '{}' then
      perform _count_starts(queue_name, array_remove(
        array[case when not j.extras ? 'free_start' then '' end, j.grp::text], null));
    end if;
    perform _update_turns(q, array_remove(array[j.grp::text], null));
  end if;
  return query select id::text, token, null::bytea, null::text from job where id = any(c.started_ids);
  return next (null, null, null, jsonb_build_array(0, null, _settle()))::sent_job;
end $$;

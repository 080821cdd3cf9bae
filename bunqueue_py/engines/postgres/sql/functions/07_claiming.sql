-- Handing out jobs.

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

-- Before a listing. Returns a position that all jobs so far are below, or null if more are due.
create or replace function prepare_listing(queue_name text) returns bigint language sql as $$
  select _commit_lazily();
  select case when _promote_due(queue_name, 5000) < 5000 then nextval('positions') end
$$;

select _define_view('claimable', $$
select queue, grp, state, in_line, rank, place, seq, (
  id, grp, case when in_line then seq end,
  due_ms is not null and _ttl_deadline(options, extras, created_ms, started_ms) <= _now(),
  due_ms is not null or options ? 'timeout_ms'
)::candidate as candidate from job$$);

-- Locks the next jobs without a group. Among the `in_line` jobs it begins after `past`: while any
-- transaction stays open, the dead entries of all jobs claimed since then remain at the head of the
-- index.
create or replace function _next_plain(queue_name text, most int, past bigint) returns candidate[] language plpgsql as $$
declare
  locked candidate[];
begin
  select array(select candidate from (
    select * from (
      select candidate, rank, place, seq from claimable where queue = queue_name and in_line and seq > past
      order by seq limit most for no key update skip locked) lined
    union all
    select * from (
      select candidate, rank, place, seq from claimable
      where queue = queue_name and state <= 'prioritized' and grp is null and not in_line
      order by rank, place, seq limit most for no key update skip locked) others
  ) both_kinds order by rank, place, seq) into locked;
  return locked;
end $$;

-- Locks the next jobs of these groups: whole rounds of one job from each.
create or replace function _next_grouped(q queue, names text[], most int) returns candidate[] language plpgsql as $$
begin
  return array(
    select j.candidate from unnest(names) with ordinality turn (name, n), lateral (
      select candidate, row_number() over () round from (
        select candidate from claimable where queue = q.name and grp = turn.name and state <= 'prioritized'
        order by rank, place, seq
        limit least(most / cardinality(names), (
          select _room(lane, q.group_concurrency) from lane where queue = q.name and lane.name = turn.name))
        for no key update skip locked) locked) j
    order by j.round, turn.n);
end $$;

-- Makes locked jobs active. They follow `before` others of the same claim.
create or replace function _start(
  queue_name text, ids text[], before int, tokens text, lease bigint, holder text, prefetch boolean
) returns void language plpgsql as $$
declare
  now bigint := _now();
  base bigint := nextval('positions');
  numbers jsonb := (select jsonb_object_agg(id, before + n) from unnest(ids) with ordinality given (id, n));
begin
  update job set
    state = 'active', in_line = false, entered_ms = now, arrival = base + (numbers->id)::int,
    started_before_ms = started_ms, started_ms = now, beat_ms = now, suspected_until_ms = null,
    token = tokens || (numbers->>id), owner = holder, lease_ms = lease, begun = not prefetch or numbers->id = '1',
    due_ms = _run_deadline(queue, options, now, now, lease, null),
    extras = case when extras ? 'timeline' then _with_step(extras, 'active', max_timeline) else extras end
  where id = any(ids);
  if _is_heard(queue_name, 'active') then
    perform _emit_each(queue_name, 'active', case when prefetch then ids[:1 - before] else ids end);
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

-- When a delay or limit will next let a job of the queue start.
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
    (select min(run_at_ms) from job where queue = q.name and state = 'delayed'),
    (select min(opens_ms) from lane where queue = q.name));
end $$;

-- Those of the queues in which a claim may find a job, now or within `soon` ms. Limits are left to
-- the claim, which also learns how long to wait.
create or replace function queues_with_work(names jsonb, soon bigint) returns text[] language plpgsql stable as $$
begin
  return array(
    select wanted from jsonb_array_elements_text(names) wanted
    where (select paused_ms from queue where name = wanted) is null and (
      exists (select from listed where queue = wanted and state <= 'prioritized' offset 0)
      or exists (select from job where queue = wanted and state = 'delayed' and run_at_ms <= _now() + soon offset 0)));
end $$;

-- Starts up to `most` jobs: those without a group first, then the groups round-robin. `again`:
-- there may be more, although no call will announce them.
create or replace function _take(
  q queue, most int, only_group text, tokens text, lease bigint, holder text, prefetch boolean,
  inout past bigint, out taken text[], out again boolean
) language plpgsql as $$
declare
  grouped boolean := coalesce(only_group <> '', false);
  has_lanes boolean := false;
  expired int := 0;
  expired_before int;
  locked candidate[];
  c candidate;
  ids text[];
  turns text[];
  served text[];
  -- groups whose ready jobs other calls have locked
  fruitless text[] := '{}';
begin
  taken := '{}';
  again := false;
  if prefetch and most > 1 then
    if q.group_concurrency is not null
        or exists (select from lane where queue = q.name and coalesce(concurrency, max_starts) is not null) then
      -- prefetched jobs would count as running
      most := 1;
    end if;
  end if;
  while cardinality(taken) < most and not again loop
    if not grouped then
      locked := _next_plain(q.name, most - cardinality(taken), past);
    elsif not has_lanes then
      exit when only_group = '' or not _has_group_work(q.name);
      perform _lock_lanes(q);
      has_lanes := true;
      continue;
    else
      turns := array(
        select name from lane where queue = q.name and turn is not null and (name = only_group) is not false
          and name <> all(fruitless)
        order by turn limit most - cardinality(taken));
      again := turns = '{}' and fruitless <> '{}';
      exit when turns = '{}';
      locked := _next_grouped(q, turns, most - cardinality(taken));
      fruitless := fruitless || case when locked = '{}' then turns end;
    end if;

    ids := '{}';
    served := '{}';
    expired_before := expired;
    foreach c in array locked loop
      if c.expired then
        perform _expire(_find(c.id));
        expired := expired + 1;
        again := expired >= 1000;
        -- its group has not had its turn
        exit when grouped;
        continue;
      elsif prefetch and c.runs_alone then
        -- its timeout would run while it waits for its handler
        most := greatest(1, cardinality(taken) + cardinality(ids));
      end if;
      -- Expired jobs count: beyond the number asked for, a job that is not locked may come first.
      if cardinality(taken) + cardinality(ids) + expired - expired_before >= most then
        -- other claims may have skipped it
        perform _note('ready', q.name);
        exit;
      end if;
      ids := ids || c.id;
      served := served || c.grp;
      past := coalesce(c.line_seq, past);
    end loop;
    if ids <> '{}' then
      if has_lanes or q.limited then
        -- a run that has made room may have ended since the limit scopes were locked
        perform _read_clock();
      end if;
      perform _start(q.name, ids, cardinality(taken), tokens, lease, holder, prefetch);
      taken := taken || ids;
    end if;

    if grouped then
      perform _count_starts(q.name, served);
      perform _update_turns(q, served, only_group is null);
      perform _update_turns(q, array(select unnest(turns) except select unnest(served)));
    elsif cardinality(taken) < most and cardinality(ids) = cardinality(locked) then
      -- a job may have been committed late, ahead of `past`. A claim that has jobs need not care
      grouped := past = 0 or taken <> '{}';
      past := case when grouped then past else 0 end;
    end if;
  end loop;
end $$;

-- `only_group`: null for any job, '' for those without a group. The tokens are `tokens` and a number.
-- A last row without an id has [`past` for the next claim, time to wait, notes].
create or replace function claim(
  queue_name text, most int, only_group text, tokens text, lease bigint, holder text, prefetch boolean,
  past bigint, sent_before boolean
) returns setof sent_job language plpgsql as $$
declare
  q queue;
  own lane;
  took record;
  taken text[] := '{}';
  wait bigint;
begin
  if sent_before then
    perform _lock_settings(queue_name);
    -- their leases have run while the reply was awaited
    taken := renew_runs((select jsonb_object_agg(id, token) from listed
      where queue = queue_name and state = 'active' and starts_with(token, tokens)));
  end if;
  perform _commit_lazily(), pg_advisory_xact_lock_shared(_lock_id('settings', queue_name));
  q := _need_queue(queue_name);
  if q.paused_ms is null and taken = '{}' then
    if q.limited then
      perform _lock_lanes(q);
      select * into own from lane where queue = queue_name and name = '';
      most := least(most, _room(own));
    end if;
    perform _promote_due(queue_name, greatest(most, 512 * least(most + 1, 16)));
    took := _take(q, most, only_group, tokens, lease, holder, prefetch, past);
    taken := took.taken;
    past := took.past;
    if taken = '{}' then
      wait := case when took.again then 0 else _next_start(q) - _now() end;
    elsif own.max_starts is not null then
      perform _count_starts(queue_name, array_fill(''::text, array[cardinality(taken)]));
    end if;
  end if;
  if taken <> '{}' then
    -- The commit comes after the reply. A reply that does not fit the socket's buffer would keep
    -- the locks while its reader is frozen, so long jobs are read separately.
    return query select id::text, token, case when fits then data end, case when fits then fields end
    from (select id, token, data, fields from shown where id = any(taken) order by arrival offset 0) j,
      lateral (select octet_length(data) + octet_length(fields) <= 98304 / cardinality(taken) fits) size;
  end if;
  return next (null, null, null, jsonb_build_array(past, wait, _settle()))::sent_job;
end $$;

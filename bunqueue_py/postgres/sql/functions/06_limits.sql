-- Groups and limits. A lane is a limit scope: one group, or the whole queue if its name is ''.
-- Claims on a queue with groups or limits run one at a time, and all other claims run concurrently.

-- Notes that the jobs of these groups have changed. The next `_lock_lanes` updates each group's
-- `turn`, which is its position in the round-robin.
create or replace function _touch_lanes(queue_name text, names text[]) returns void language plpgsql as $$
begin
  insert into lane_change (queue, lane) select queue_name, unnest(names);
  perform _note('ready', queue_name);
end $$;

create or replace function _pending_in_group(queue_name text, group_name text)
returns table (priority int) language sql stable as $$
  select priority from job where queue = queue_name and grp = group_name and state <= 'prioritized'
  union all
  select priority from (
    select priority, state from job where queue = queue_name and grp = group_name and state in ('delayed', 'active')
    offset 0
  ) others where state = 'delayed'
  union all
  select priority from (select priority, grp from listed where queue = queue_name and state = 'behind' offset 0) behind where grp = group_name
$$;

-- The overruns that have not expired. Each counts against the concurrency limits of its queue and group.
select _define_view('lasting_overrun', $$select * from overrun where until_ms > _now()$$);

create or replace function _overruns_in(l lane) returns int language plpgsql stable as $$
begin
  return (select count(*) from lasting_overrun where queue = l.queue and l.name in ('', grp));
end $$;

create or replace function _next_overrun_end(queue_name text) returns bigint language plpgsql stable as $$
begin
  return (select min(until_ms) from lasting_overrun where queue = queue_name);
end $$;

-- Whether the pending job may not start yet, because a handler with its id, its custom id or its
-- deduplication key is running.
create or replace function _awaits_handler(job_id text, queue_name text, own_id text, terms jsonb)
returns boolean language plpgsql stable as $$
declare
  ids text[] := _sharing(queue_name, terms->>0);
begin
  if job_id = any(ids) then
    if exists (select from job where id = any(ids) and state::text = 'active') then
      return true;
    end if;
  end if;
  -- One search for each index, because a batch that hangs leaves an overrun for each of its jobs.
  -- The `|| ''` keeps the planner from reading all overruns of the queue through the primary key.
  return exists (select from lasting_overrun where job = job_id)
    or exists (select from lasting_overrun where custom_id = own_id and queue || '' = queue_name)
    or exists (select from lasting_overrun where key = terms->>0 and queue || '' = queue_name);
end $$;

-- A claim asks this once, which spares it a look for each job.
create or replace function _has_sequence_overruns() returns boolean language plpgsql stable as $$
begin
  return exists (select from overrun where sequence is not null);
end $$;

-- Whether the handler of an earlier job of the sequence may still be running.
create or replace function _awaits_sequence(queue_name text, sequence_name text) returns boolean language plpgsql stable as $$
begin
  return exists (select from lasting_overrun where sequence = sequence_name and queue || '' = queue_name);
end $$;

-- The ready jobs that wait for no handler. The first test spares most jobs a function call.
select _define_view('startable', $$
select * from job where state <= 'prioritized' 
  and (num_nonnulls(terms, custom_id, retired) = 0 or not _awaits_handler(id, queue, custom_id, terms))
  and (not extras ? 'sequence' or not _awaits_sequence(queue, extras->>'sequence'))$$);

create or replace function _active(queue_name text, lane_name text) returns int language plpgsql stable as $$
begin
  if lane_name = '' then
    return (select count(*) from listed where queue = queue_name and state = 'active');
  end if;
  return (select count(*) from job where queue = queue_name and grp = lane_name and state = 'active');
end $$;

create or replace function _has_rate(l lane) returns boolean language sql stable as $$
  select l.max_starts is not null and (l.rate_ends_ms > _now()) is not false
$$;

create or replace function _has_settings(l lane) returns boolean language sql stable as $$
  select (l.paused or l.concurrency is not null or _has_rate(l) or l.cool_until_ms > _now()) is true
$$;

-- The number of starts in the rate limit's window that ends now.
create or replace function _used(l lane) returns int language plpgsql stable as $$
begin
  return coalesce((
    select least(l.starts - first + 1, l.max_starts) from lane_start
    where queue = l.queue and lane = l.name and at_ms > _now() - l.per_ms order by at_ms, first limit 1), 0);
end $$;

-- How many jobs the lane may start now. `usual` is the concurrency limit for a lane that has none
-- of its own.
create or replace function _room(l lane, usual int default null) returns int language plpgsql stable as $$
begin
  if l.paused or l.cool_until_ms > _now() then
    return 0;
  end if;
  return greatest(0, least(
    1000000,
    case when coalesce(l.concurrency, usual) is not null
      then coalesce(l.concurrency, usual) - _active(l.queue, l.name) - _overruns_in(l) end,
    case when _has_rate(l) then l.max_starts - _used(l) end));
end $$;

-- When the rate limit and the cool-down will allow a start; null if they do now.
create or replace function _opens(l lane) returns bigint language plpgsql stable as $$
declare
  window_opens bigint;
begin
  if _has_rate(l) and _used(l) >= l.max_starts then
    select least(at_ms + l.per_ms, l.rate_ends_ms) into window_opens from lane_start
    where queue = l.queue and lane = l.name and at_ms > _now() - l.per_ms and last > l.starts - l.max_starts
    order by at_ms, first limit 1;
  end if;
  return greatest(window_opens, case when l.cool_until_ms > _now() then l.cool_until_ms end);
end $$;

-- Looks up the addresses of these lanes' rows. The caller must hold `_lock_lanes`, so that no other
-- call moves the rows. With `name = any(names)`, a plan that was made for a small table would read all
-- lanes of the queue.
create or replace function _lane_rows(queue_name text, names text[]) returns tid[] language plpgsql stable as $$
begin
  return array(select (select ctid from lane where queue = queue_name and name = wanted) from unnest(names) wanted);
end $$;

-- Records starts for the rate limits. `names` has the name of the lane for each started job.
create or replace function _count_starts(queue_name text, names text[]) returns void language plpgsql as $$
declare
  counts jsonb := (select jsonb_object_agg(name, n) from (select name, count(*) n from unnest(names) name group by 1) c);
  lanes tid[] := _lane_rows(queue_name, names);
begin
  with counted as (
    update lane set starts = starts + (counts->name)::int
    where ctid = any(lanes) and per_ms is not null returning *)
  insert into lane_start select queue, name, _now(), starts - (counts->name)::int + 1, starts from counted;
end $$;

-- Takes back a start that the lane's rate limit has counted. The caller must hold `_lock_lanes`.
create or replace function _forget_start(queue_name text, lane_name text, started bigint) returns void language plpgsql as $$
declare
  own bigint := (
    select last from lane_start where queue = queue_name and lane = lane_name and at_ms = started
    order by first limit 1);
begin
  if own is not null then
    -- The later starts get new numbers. The sort ends all deletions before the first insertion.
    with later as (
      delete from lane_start where queue = queue_name and lane = lane_name and at_ms >= started returning *)
    insert into lane_start select queue, lane, at_ms, first - (first > own)::int, last - 1 from later
    where first <> own or last <> own order by first;
    update lane set starts = starts - 1 where queue = queue_name and name = lane_name;
    perform _note('ready', queue_name);
  end if;
end $$;

-- Puts each of these groups into the round-robin if the group may start a job, and takes it out
-- otherwise. Groups that join the round-robin, or that were just `served`, go to its end in the
-- given order.
create or replace function _update_turns(q queue, names text[], served boolean default false)
returns void language plpgsql as $$
declare
  turns jsonb;
  lanes tid[];
begin
  if names = '{}' then
    return;
  end if;
  select jsonb_object_agg(name, nextval('positions')) into turns
  from (
    select name from unnest(names) with ordinality given (name, n)
    group by 1 order by case when served then max(n) else min(n) end) ordered;
  lanes := _lane_rows(q.name, names);
  update lane l set (turn, opens_ms) = (
    select case when is_free and has_room then coalesce(case when not served then l.turn end, (turns->l.name)::bigint) end,
      -- The run that the jobs wait for may end without seeing them, so look again in any case.
      least(_opens(l), case when not is_free then _now() + 5000 end,
        case when not (is_free and has_room) then _next_overrun_end(q.name) end)
    from (
      select exists (select from startable where queue = l.queue and grp = l.name) is_free,
        _room(l, q.group_concurrency) > 0 has_room offset 0) jobs
    where not l.paused and exists (select from job where queue = l.queue and grp = l.name and state <= 'prioritized'))
  where ctid = any(lanes);
end $$;

-- The groups that come next in the round-robin. With the statistics of a quiet time, the planner
-- would expect one lane, and would rather sort all lanes of the queue than use the index of turns.
create or replace function _next_groups(queue_name text, only_group text, skipped text[], most bigint)
returns text[] language plpgsql set enable_sort = off as $$
begin
  return array(
    select name from lane where queue = queue_name and turn is not null and (name = only_group) is not false
      and name <> all(skipped)
    order by turn limit most);
end $$;

-- Locks the queue's lanes until the commit, and updates their positions in the round-robin.
create or replace function _lock_lanes(q queue) returns void language plpgsql as $$
declare
  names text[];
begin
  perform pg_advisory_xact_lock(_lock_id('lanes', q.name));
  -- A rate limit's window is exact only if the clock is read under the lock.
  perform _read_clock();
  with changes as (delete from lane_change where queue = q.name returning *)
  select array(select lane from changes group by 1 order by min(number)) into names;
  if names <> '{}' then
    insert into lane (queue, name) select q.name, unnest(names) on conflict do nothing;
  end if;
  perform _update_turns(q, names || array(
    select name::text from lane where queue = q.name and opens_ms <= _now() order by opens_ms));
end $$;

-- Locks the queue's settings. Waits for claims in progress, so that none uses the old settings later.
create or replace function _lock_settings(queue_name text) returns queue language plpgsql as $$
begin
  perform pg_advisory_xact_lock(_lock_id('settings', queue_name)), _note('ready', queue_name);
  return _need_queue(queue_name);
end $$;

-- Changes the settings of a lane. `changes` has columns of `lane`, with `rate_ends_ms` and
-- `cool_until_ms` relative to now. A cool-down that ends later stays, unless the new one is 0.
create or replace function change_lane(queue_name text, lane_name text, changes jsonb) returns void language plpgsql as $$
declare
  q queue := _lock_settings(queue_name);
  l lane;
begin
  perform _lock_lanes(q);
  insert into lane (queue, name) values (queue_name, lane_name) on conflict do nothing;
  select * into l from lane where queue = queue_name and name = lane_name;
  -- The starts that count against the old rate limit also count against the new one. Forget all
  -- earlier starts.
  delete from lane_start where queue = queue_name and lane = lane_name
    and (not _has_rate(l) or at_ms <= _now() - l.per_ms or last <= l.starts - l.max_starts);
  update lane_start set first = l.starts - l.max_starts + 1
  where queue = queue_name and lane = lane_name and first <= l.starts - l.max_starts;
  l := jsonb_populate_record(l, changes - 'cool_until_ms');
  l.rate_ends_ms := coalesce(_now() + (changes->>'rate_ends_ms')::bigint, l.rate_ends_ms);
  if changes ? 'cool_until_ms' then
    l.cool_until_ms := greatest(_now() + (changes->>'cool_until_ms')::bigint,
      case when changes->'cool_until_ms' <> '0' then l.cool_until_ms end);
  end if;
  update lane set paused = l.paused, concurrency = l.concurrency, max_starts = l.max_starts, per_ms = l.per_ms,
    rate_ends_ms = l.rate_ends_ms, cool_until_ms = l.cool_until_ms
  where queue = queue_name and name = lane_name;
  if lane_name = '' then
    update queue set limited = _has_settings(l) where name = queue_name;
  else
    perform _update_turns(q, array[lane_name]);
  end if;
end $$;

-- Stores the smallest `group_concurrency` of the queue's workers. That limit is at least 1, so it
-- affects only the groups that have active jobs.
create or replace function _update_group_concurrency(queue_name text) returns void language plpgsql as $$
begin
  perform _lock_settings(queue_name);
  update queue set group_concurrency = (select min((s.group_concurrency->queue_name)::int) from session s)
  where name = queue_name;
  perform _touch_lanes(queue_name, array(
    select distinct grp from (select grp from listed where queue = queue_name and state = 'active' offset 0) running
    where grp is not null order by 1));
end $$;

-- The fields of a `LimitsView`.
create or replace function get_limits(queue_name text, lane_name text) returns jsonb language plpgsql stable as $$
declare
  l lane := (select lane from lane where queue = queue_name and name = lane_name);
begin
  return jsonb_build_array(l.concurrency, _active(queue_name, lane_name))
    || case when _has_rate(l) then jsonb_build_array(l.max_starts, l.per_ms, l.rate_ends_ms, _used(l))
      else '[null, 0, null, 0]' end
    || jsonb_build_array(case when l.cool_until_ms > _now() then l.cool_until_ms end, _opens(l));
end $$;

-- The fields of a `GroupView`.
create or replace function get_group(queue_name text, group_name text) returns jsonb language sql stable as $$
  select jsonb_build_array(
    array(select array[priority, count(*)] from _pending_in_group(queue_name, group_name) group by priority),
    _active(queue_name, group_name),
    exists (select from lane where queue = queue_name and name = group_name and paused))
$$;

create or replace function group_names(queue_name text) returns text[] language sql stable as $$
  select array(
    select grp from job where queue = queue_name and grp is not null and state <= 'prioritized'
    union select grp from job where queue = queue_name and grp is not null and state in ('delayed', 'active')
    union select grp from (select grp from listed where queue = queue_name and state = 'behind' offset 0) behind where grp is not null
    union select name from lane where queue = queue_name and name <> '' and _has_settings(lane)
    order by 1)
$$;

-- Deleting what is no longer needed. A function that returns a boolean deletes one batch, and
-- returns whether more may be left.

-- Stores the retention settings that a process names.
create or replace function change_retention(named jsonb) returns void language sql as $$
  update bunqueue_schema set retention = retention || named where not retention @> named
$$;

-- Counts completed jobs from the newest down, and returns [entered_ms, arrival] of the first job that
-- exceeds `kept` jobs or `kept_bytes`. Returns null if all fit.
create or replace function completed_bound(kept bigint, kept_bytes bigint)
returns text language sql stable as $$
  select array[entered_ms, arrival]::text from (
    select entered_ms, arrival, count(*) over so_far jobs, sum(size) over so_far bytes
    from queue q, lateral (
      select entered_ms, arrival,
        octet_length(data) + coalesce(octet_length(result), 0) + coalesce((extras#>>'{step_totals,1}')::bigint, 0) size
      from listed where queue = q.name and state = 'completed' order by entered_ms desc, arrival desc limit kept + 1) newest
    window so_far as (order by entered_ms desc, arrival desc rows unbounded preceding)
  ) summed where jobs > kept or bytes > kept_bytes limit 1
$$;

create or replace function delete_completed(bound bigint[]) returns boolean language sql as $$
  select _commit_lazily();
  select 1000 = _delete_finished(array(
    select id from queue q, lateral (
      select id from listed where queue = q.name and state = 'completed' and (entered_ms, arrival) <= (bound[1], bound[2])
      order by entered_ms, arrival limit 1000) oldest
    limit 1000))
$$;

create or replace function _delete_left_keys() returns void language plpgsql as $$
declare
  k left_key;
begin
  for k in with gone as (delete from left_key returning *) select distinct * from gone loop
    perform from unique_key where queue = k.queue and key = k.key for update skip locked;
    if found then
      delete from unique_key where queue = k.queue and key = k.key and not _is_taken(unique_key);
    else
      insert into left_key select queue, key from unique_key where queue = k.queue and key = k.key;
    end if;
  end loop;
end $$;

-- Deletes old tombstones (`outcome`), receipts, deduplication keys and events. A receipt is kept for
-- longer than any call's `timeout`, so that a repeated call finds it. A tombstone is kept for at least
-- a minute, so that a waiting caller finds it.
create or replace function delete_expired(kept_outcomes bigint) returns boolean language plpgsql as $$
declare
  now bigint := _now();
  most constant int := 10000;
  deleted bigint;
begin
  perform _commit_lazily(), _delete_left_keys();
  delete from overrun where ctid = any(array(select ctid from overrun where until_ms <= now for update skip locked));
  -- These jobs have ended before the adds that replaced them were committed.
  delete from replaced where job = any(array(
    select job from replaced where (_standing(job)).kind <> 'live' for update skip locked));
  perform _erase_results(array(
    select id from outcome where is_erased and result is not null and (readable_until_ms > now) is not true and not _is_needed(id)
    limit most for update skip locked));
  with outcomes as (
    delete from outcome where id = any(array(
      select id from outcome where number <= (select max(number) from outcome) - kept_outcomes
        and deleted_ms <= now - 60000 and not _is_needed(id)
      order by number limit most for update skip locked)) returning 1
  ), receipts as (
    delete from receipt where ctid = any(array(
      select ctid from receipt where sent_ms < now - 900000 limit most for update skip locked)) returning 1
  ), keys as (
    delete from unique_key where ctid = any(array(
      select ctid from unique_key where held and until_ms <= now limit most for update skip locked)) returning 1
  ), events as (
    delete from event where id = any(array(select id from event order by id limit most)) and at_ms < now - 600000
    returning 1)
  select count(*) into deleted from (table outcomes union all table receipts union all table keys union all table events) a;
  return deleted >= most;
end $$;

-- The logs of dead letters stay, and do not count.
create or replace function delete_old_logs(kept bigint) returns void language sql as $$
  delete from log_line where job = any(array(
    select job from log_line l group by job having (select state from job where id = l.job) <> 'failed'
    order by max(at_ms) desc, job desc offset kept))
$$;

-- Adds the rows of `tally` to the totals, and deletes them. The rows of the last 30 s stay, because
-- the throughput is computed from them.
create or replace function sum_tallies(kept_days int) returns void language plpgsql as $$
begin
  perform _commit_lazily(), pg_advisory_xact_lock(_lock_id('counters', ''));
  with old as (delete from tally where at_ms < _now() - 30000 returning *), minutes as (
    insert into minute_count as m
    select queue, at_ms - at_ms % 60000, sum(completed), sum(failed) from old
    where completed + failed > 0 and kept_days > 0 group by 1, 2
    on conflict (queue, at_ms) do update set completed = m.completed + excluded.completed, failed = m.failed + excluded.failed)
  -- This insert also recreates a queue that was deleted while a job was being added to it.
  insert into queue as q (name, unused_since_ms, added, completed, failed, worked_ms)
  select queue, max(at_ms), sum(added), sum(completed), sum(failed), max(at_ms) filter (where completed > 0 or ran) from old group by 1 order by 1
  on conflict (name) do update set
    unused_since_ms = case when q.unused_since_ms is not null then greatest(q.unused_since_ms, excluded.unused_since_ms) end,
    added = q.added + excluded.added, worked_ms = greatest(q.worked_ms, excluded.worked_ms),
    completed = q.completed + excluded.completed, failed = q.failed + excluded.failed;
end $$;

create or replace function delete_old_minutes(kept_days int) returns void language sql as $$
  delete from minute_count where at_ms < (_now() / 3600000 - kept_days * 24) * 3600000
$$;

create or replace function _is_unused(q queue) returns boolean language plpgsql as $$
begin
  return q.paused_ms is null and q.stalls is null and q.dlq is null and q.group_concurrency is null
    and q.takes_failure_calls is null
    and not exists (select from listed where queue = q.name)
    and not exists (select from lane where queue = q.name)
    and not exists (select from schedule where queue = q.name)
    and not exists (select from worker where queue = q.name)
    and not exists (select from unique_key where queue = q.name);
end $$;

-- The queues for which `tidy_queue` has something to do.
create or replace function untidy_queues(empty_after bigint) returns text[] language sql as $$
  select array(
    select name from queue q where unused_since_ms <= _now() - empty_after or _is_unused(q) = (unused_since_ms is null)
      or exists (select from lane where queue = q.name) or exists (select from lane_change where queue = q.name)
      or exists (select from sequence_change where queue = q.name))
$$;

create or replace function tidy_queue(queue_name text, empty_after bigint) returns void language plpgsql as $$
declare
  q queue;
  now_ms bigint;
begin
  perform _commit_lazily(), pg_advisory_xact_lock(_lock_id('settings', queue_name));
  select * into q from queue where name = queue_name;
  if not found then
    return;
  end if;
  perform _choose_heads(queue_name), _lock_lanes(q);
  now_ms := _now();
  update lane set max_starts = null, per_ms = null, rate_ends_ms = null where queue = queue_name and rate_ends_ms <= now_ms;
  -- Claims wait for this call, so read only the expired starts of each lane. A lane without a rate
  -- limit may be deleted below, so it loses all its starts, even if the clock was set back.
  delete from lane_start where ctid = any(array(
    select s.ctid from lane l, lateral (
      select ctid from lane_start
      where queue = queue_name and lane = l.name and at_ms <= coalesce(now_ms - l.per_ms, 1e18::bigint) offset 0) s
    where l.queue = queue_name and l.starts > 0));
  -- OFFSET keeps the subquery from becoming a join, which could read the jobs of all groups for
  -- each lane.
  delete from lane where queue = queue_name and turn is null and not _has_settings(lane)
    and not exists (select from job where queue = queue_name and grp = lane.name and state <= 'prioritized' offset 0);
  update queue set limited = false
  where name = queue_name and limited and not exists (select from lane where queue = queue_name and name = '');
  if not _is_unused(q) then
    update queue set unused_since_ms = null where name = queue_name and unused_since_ms is not null;
  elsif q.unused_since_ms is null then
    update queue set unused_since_ms = _now() where name = queue_name;
  elsif q.unused_since_ms <= _now() - empty_after and not exists (select from tally where queue = queue_name) then
    delete from queue where name = queue_name;
  end if;
end $$;

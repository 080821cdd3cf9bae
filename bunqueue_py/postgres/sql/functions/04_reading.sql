-- Reading jobs and counts.

-- `rows.py` builds a `JobRow` from `fields`. Jobs that were added together have equal `fields`, so
-- it parses that text only once.
select _define_view('shown', $$
select *, json_build_array(
  queue, _seen_state(state, priority, run_at_ms), priority, run_at_ms, entered_ms, created_ms, started_ms,
  attempts_made, name, options::text, custom_id, terms,
  case when has_edges then jsonb_set(extras, '{links,2}', _edges(id)) else extras end,
  octet_length(result)
)::text as fields from job$$);

create or replace function get_jobs(ids jsonb) returns setof sent_job language plpgsql as $$
declare
  wanted text[] := _texts(ids);
begin
  return query select id::text, null, data, fields from shown where id = any(wanted);
end $$;

-- Like `get_jobs` for one job. If a job that has not started has more than `most` edges, it leaves them out.
create or replace function get_job_briefly(job_id text, most int) returns setof sent_job language plpgsql as $$
begin
  return query select id::text, null, data, json_build_array(
    queue, _seen_state(state, priority, run_at_ms), priority, run_at_ms, entered_ms, created_ms, started_ms,
    attempts_made, name, options::text, custom_id, terms, jsonb_set(extras, '{links,2}', to_jsonb(most + 1)), null
  )::text from job
  where id = job_id and has_edges and (state < 'active') is true and exists (select from listed_edge where job = job_id offset most);
  if not found then
    return query select id::text, null, data, fields from shown where id = job_id;
  end if;
end $$;

create or replace function state_of(job_id text) returns job_state language sql stable as $$
  select _seen_state(state, priority, run_at_ms) from job where id = job_id
$$;

create or replace function get_by_custom_id(queue_name text, wanted text) returns setof sent_job language sql as $$
  select id, null, data, fields from shown where queue = queue_name and custom_id = wanted
$$;

-- Returns a page of the jobs in those states, in the order in which they entered the states. `past`
-- is the tag of the last job on the previous page. Jobs that arrived after the position `newest`
-- are left out. Data is cut to `data_bytes`, or left out if that is null.
create or replace function list_jobs(
  queue_name text, states jsonb, backwards boolean, skipped bigint, most bigint, data_bytes int,
  past bigint[] default null, newest bigint default null
) returns setof sent_job language plpgsql as $$
begin
  return query execute format($query$
    select j.* from (
      select l.* from unnest($2::job_state[]) wanted, lateral (
        select id, entered_ms, arrival from listed
        where queue = $1 and state = wanted and %2$s and (arrival < $7) is not false
        order by entered_ms %1$s, arrival %1$s limit $3 + $4) l
      order by entered_ms %1$s, arrival %1$s offset $3 limit $4
    ) page, lateral (
      select id::text, array[entered_ms, arrival]::text, substring(data for $5), fields
      from shown where id = page.id offset 0) j
    $query$,
    case when backwards then 'desc' end,
    case when past is null then 'true'
      when backwards then '(entered_ms, arrival) < ($6[1], $6[2])' else '(entered_ms, arrival) > ($6[1], $6[2])' end
  ) using queue_name, _texts(states), skipped, most, data_bytes, past, newest;
end $$;

-- Looks at the `most` newest jobs, and returns those with edges. An id begins with the job's creation
-- time, so ids sort by age.
create or replace function recent_dependents(most int) returns setof sent_job language sql as $$
  select id, null, case when octet_length(data) <= 4096 then data end, fields from shown
  where id = any(array(select id from (select id, has_edges from job order by id desc limit most) j where has_edges))
$$;

-- The number of jobs by state. Jobs of a paused queue are counted as if it were not paused.
create or replace function count_jobs(queue_name text) returns jsonb language plpgsql stable as $$
declare
  now bigint := _now();
begin
  return (
    select coalesce(jsonb_object_agg(state, n), '{}') from (
      select state, sum(n) n from (
        select case state when 'behind' then 'waiting' else state end state, count(*) n
        from listed where queue = queue_name group by listed.state
        union all
        select moved.* from job, lateral (values (state, -1), (_pending_state(priority, false), 1)) moved
        where queue = queue_name and state = 'delayed' and run_at_ms <= now
      ) parts group by state) sums);
end $$;

create or replace function is_idle(queue_name text) returns boolean language plpgsql as $$
begin
  return not exists (select from listed where queue = queue_name and state <= 'active');
end $$;

create or replace function ready_since(queue_name text) returns bigint language sql stable as $$
  select least(
    (select min(entered_ms) from listed where queue = queue_name and state = 'waiting'),
    (select min(entered_ms) from listed where queue = queue_name and state = 'prioritized'),
    (select min(run_at_ms) from job where queue = queue_name and state = 'delayed' and run_at_ms <= _now()))
$$;

-- Returns [[name, counts, paused, totals, rates], ...]. A rate is a moving average in which the
-- latest second has the weight `factor`.
create or replace function queue_stats(factor float8) returns jsonb[] language sql stable as $$
  with recent as materialized (
    select queue, sum(added) added, sum(completed) completed, sum(failed) failed,
      array[sum(added * weight), sum(completed * weight), sum(failed * weight)] rates
    from tally, lateral (select _now() / 1000 - at_ms / 1000 age) a,
      lateral (select case when age between 1 and 30 then factor * (1 - factor) ^ (age - 1) else 0 end weight) w
    group by queue)
  select array(
    select jsonb_build_array(
      name, count_jobs(name), paused_ms is not null,
      array[q.added + coalesce(r.added, 0), q.completed + coalesce(r.completed, 0), q.failed + coalesce(r.failed, 0)],
      coalesce(rates, '{}'))
    from queue q left join recent r on r.queue = name order by number)
$$;

-- Returns [[queue, start of a minute, completed, failed], ...], of all queues if `queue_name` is null.
create or replace function count_by_minute(queue_name text, since bigint) returns jsonb[] language sql stable as $$
  select array(
    select jsonb_build_array(queue, at_ms, sum(completed), sum(failed)) from (
      select m.* from (select queue_name union all select name from queue where queue_name is null) wanted (name),
        lateral (select * from minute_count where queue = wanted.name and at_ms >= since offset 0) m
      union all
      select queue, at_ms - at_ms % 60000, completed, failed from tally
      where (queue = queue_name) is not false and at_ms >= since
    ) parts group by queue, at_ms order by at_ms)
$$;

-- The row's `tag` is 'completed' (`data` is the result), 'erased' (completed, but the result is gone),
-- 'failed' or 'cancelled' (`fields` is the failure), or 'live'.
create or replace function get_outcome(job_id text) returns setof sent_job language plpgsql stable as $$
begin
  return query
  select job_id, case when state > 'active' then state::text else 'live' end, result, (extras->'failure')::text
  from job where id = job_id
  union all
  select job_id, case when is_gone then 'erased' when failure is null then 'completed' else 'failed' end,
    case when not is_gone then result end, failure::text
  from outcome, lateral (
    select is_erased and (result is null or ((readable_until_ms > _now()) is not true and not _is_needed(id))) is_gone
  ) erasure where id = job_id;
end $$;

-- Like `get_outcome`, but also marks an unfinished job as awaited, so that its end sends a
-- notification. The tag is 'busy' if the job is locked and the caller must call again, and 'held' if a dead
-- letter holds its sequence (`fields` is the `Hold`).
create or replace function await_outcome(job_id text) returns setof sent_job language plpgsql as $$
declare
  is_new boolean;
  hold jsonb;
begin
  select not awaited, case when extras ? 'sequence' then hold_before(id) end into is_new, hold
  from job where id = job_id and (state <= 'active') is true;
  if hold is not null then
    return next (job_id, 'held', null, hold::text)::sent_job;
    return;
  elsif is_new then
    perform _commit_lazily();
    -- Make claims wait until this call ends. Otherwise they would skip the job that it locks.
    perform pg_advisory_xact_lock(_lock_id('settings', queue)) from job where id = job_id and state < 'active';
    update job set awaited = true where id = (select id from job where id = job_id for no key update skip locked);
    if not found then
      return next (job_id, 'busy', null, null)::sent_job;
      return;
    end if;
  end if;
  return query select * from get_outcome(job_id);
end $$;

-- In each row, the tag is the dependency's `kind` from `_standing`, and the data is its result.
-- With `with_results`, a dependency whose result was erased is 'gone', and unlinked ones are left out.
create or replace function list_dependencies(
  job_id text, with_results boolean, skipped bigint, most bigint, after_number bigint default 0
) returns setof sent_job language plpgsql stable as $$
begin
  if not exists (select from job where id = job_id) then
    perform _find(job_id);
  end if;
  return query
  select other::text, case when ended.tag = 'erased' then 'gone' else seen.kind end, ended.data,
    json_build_array(status, is_child, coalesce(seen.error, ''), _code(is_child, policy, status), number)::text
  from (
    select * from listed_edge where job = job_id and number > after_number and (status <> 'unlinked' or not with_results)
    order by number offset skipped limit most
  ) e cross join _standing(other) seen
  left join lateral (select tag, data from get_outcome(other) where with_results offset 0) ended on true;
end $$;

-- Returns a sentence for each inconsistency in the tables. The function is stable, so it reads
-- everything from one snapshot.
create or replace function find_problems() returns text[] language sql stable as $$
  select array(select format(problem, subject) from (
    select problem, j.id::text from job j, lateral (values
      ('job %s has the wrong deadline',
        (state <> 'active' or lease_ms is not null) and due_ms is distinct from _next_deadline(j)),
      ('job %s has the wrong place', state <= 'delayed' and (
        (rank, place) <> (_rank(priority, options), _place(run_at_ms, seq, options))
        or state <> _pending_state(priority, state = 'delayed'))),
      ('job %s is in line but not waiting', in_line and state <> 'waiting'),
      ('job %s is active without a token', state = 'active' and token is null),
      ('job %s has failed without a reason', state >= 'failed' and not extras ?& '{failure,letter}'),
      ('job %s has the wrong totals of its steps', extras->'step_totals' is distinct from (
        select jsonb_build_array(count(*), coalesce(sum(octet_length(value)), 0)) from step where job = j.id
        having count(*) > 0)),
      ('job %s waits for nothing', state = 'waiting-children'
        and not exists (select from edge where job = j.id and status = 'unmet')),
      ('job %s waits for a job that has completed or is gone', state = 'waiting-children' and not unreviewed
        and exists (select from edge where job = j.id and status = 'unmet' and (_standing(other)).kind in ('done', 'gone'))),
      ('job %s is in a group that has no lane', state <= 'prioritized' and grp is not null
        and (queue, grp) not in (select queue, name from lane union select queue, lane from lane_change))
    ) rule (problem, broken) where broken
    union all
    select 'the deduplication key %L outlasts its job', key from unique_key
    where not held and (_standing(job)).kind <> 'live' and (queue, key) not in (table left_key)
    union all
    select * from _sequence_problems()
    union all
    select 'webhook %s has the wrong count of its deliveries', id from webhook w where (undelivered, dead) <> (
      select count(*), count(*) filter (where state = 'failed') from listed where queue = _delivery_queue(w.id))
    union all
    select distinct 'deleted job %s has left rows behind', job
    from (select job from edge union select job from log_line union select job from step) rest where (_standing(job)).deleted
  ) problems (problem, subject) limit 100)
$$;

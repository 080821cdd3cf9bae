-- Moving the queues of a file into the database. `move.py` calls all these functions in one
-- transaction. Rows arrive as arrays of objects with one key for each column. Their type is json,
-- because the longest payloads exceed the size limit of jsonb.

-- Returns a text that names what the move would collide with, or null if the move may go on.
create or replace function begin_move(queues jsonb, webhooks jsonb) returns text language plpgsql as $$
declare
  names text[] := _texts(queues);
  problem text;
begin
  perform _commit_durably(), pg_advisory_xact_lock(_lock_id('move', ''));
  problem := coalesce(
    (select format('queue %L came from a file before', name) from moved_queue where name = any(names) limit 1),
    (select format('queue %L has jobs, schedules or settings', name) from queue q where name = any(names) and (
      num_nonnulls(paused_ms, stalls, dlq, takes_failure_calls) > 0
      or exists (select from listed where queue = q.name) or exists (select from schedule where queue = q.name)
      or exists (select from lane where queue = q.name) or exists (select from unique_key where queue = q.name)) limit 1),
    (select format('webhook %s exists', id) from webhook where webhooks ? id limit 1));
  insert into moved_queue select unnest(names) where problem is null;
  return problem;
end $$;

-- Stores the file's retention settings, except for those that the schema has already.
create or replace function move_retention(named jsonb) returns void language sql as $$
  update bunqueue_schema set retention = named || retention where named <> '{}'
$$;

create or replace function take_positions(blocks int) returns bigint[] language sql as $$
  select array(select nextval('positions') from generate_series(1, blocks))
$$;

create or replace function move_jobs(given json) returns void language plpgsql as $$
begin
  insert into job (
    id, queue, state, priority, rank, place, seq, entered_ms, arrival, created_ms, run_at_ms, started_ms, due_ms,
    attempts_made, max_timeline, in_line, has_edges, counted, grp, custom_id, name, options, terms, extras, data, result)
  select
    id, queue, state, priority, _rank(priority, options), _place(run_at_ms, seq, options), seq, entered_ms, arrival,
    created_ms, run_at_ms, started_ms, _next_deadline(j), attempts_made, max_timeline, in_line, has_edges,
    _kept_count(_retention(j)) is not null, extras->>'group', custom_id, name, options, terms,
    extras - 'replaced', data, result
  from json_populate_recordset(null::job, given) j;
  insert into replaced select id, queue, terms->>0 from json_populate_recordset(null::job, given)
  where extras ? 'replaced' and state <= 'active';
end $$;

create or replace function move_edges(given json) returns void language sql as $$
  select _add_edges(job, edges) from json_to_recordset(given) as (job text, edges jsonb)
$$;

-- Inserts rows into a table in which no column has to be computed. The keys of the first row decide
-- which columns are set.
create or replace function move_rows(given json, target text) returns void language plpgsql as $$
begin
  execute format(
    'insert into %1$I (%2$s) select %2$s from json_populate_recordset(null::%1$I, $1)',
    target, (select string_agg(quote_ident(name), ', ') from json_object_keys(given->0) name)
  ) using given;
end $$;

create or replace function move_webhooks(given json) returns void language sql as $$
  insert into webhook (
    id, spec, interests, enabled, undelivered, dead, delivered, failed, lost, in_a_row, last_error, failing_since_ms,
    failed_events, first_failed_event_ms, paused_until_ms, asked_until_ms, success_ms, error_ms)
  select id, (spec#>>'{}')::json, interests, enabled, undelivered, dead, delivered, failed, lost, in_a_row, last_error,
    failing_since_ms, failed_events, first_failed_event_ms, paused_until_ms, asked_until_ms, success_ms, error_ms
  from json_populate_recordset(null::webhook, given);
  select _set_interests(id, interests) from json_populate_recordset(null::webhook, given) where enabled;
$$;

create or replace function move_minutes(given json) returns void language sql as $$
  insert into minute_count as m select * from json_populate_recordset(null::minute_count, given)
  on conflict (queue, at_ms) do update set completed = m.completed + excluded.completed, failed = m.failed + excluded.failed
$$;

create or replace function move_queues(given json) returns void language plpgsql as $$
declare
  q queue;
begin
  for q in select * from json_populate_recordset(null::queue, given) loop
    insert into queue (name) values (q.name) on conflict do nothing;
    if not found then
      -- A worker may be serving this queue already, and must not see the jobs before the queue's
      -- pause and limits.
      perform _lock_settings(q.name);
    end if;
    update queue set paused_ms = q.paused_ms, limited = q.limited, stalls = q.stalls, dlq = q.dlq,
      takes_failure_calls = q.takes_failure_calls where name = q.name;
  end loop;
end $$;

-- Returns [[queue, state, number of jobs], ...]. It counts the stored states, so a delayed job that
-- becomes due during the move does not change the counts.
create or replace function count_moved(queues jsonb) returns jsonb[] language sql as $$
  select array(
    select jsonb_build_array(name, state, n) from unnest(_texts(queues)) wanted (name),
      lateral (select state, count(*) n from listed where queue = wanted.name group by state) counts)
$$;

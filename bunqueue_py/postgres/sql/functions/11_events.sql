-- Events. A call writes its events without numbers, so that it need not wait for a
-- counter. A listening process later numbers the committed events, in the order in which they were
-- written.

create or replace function _set_interests(listener_id text, wanted jsonb) returns void language sql as $$
  delete from interest where listener = listener_id;
  insert into interest select pair->>0, pair->>1, listener_id from jsonb_array_elements(wanted) pair;
$$;

-- Numbers new events, and creates their webhook deliveries. Returns whether more may be waiting.
create or replace function number_events() returns boolean language plpgsql as $$
declare
  base bigint;
  numbered int;
  part record;
begin
  if not exists (select from new_event) then
    return false;
  end if;
  -- Commit durably. Otherwise, after a crash of the server, another event could get a number that a
  -- listener has already read.
  perform pg_advisory_xact_lock(_lock_id('counters', '')), _commit_durably();
  base := nextval('positions');
  with moved as (
    delete from new_event where id = any(array(select id from new_event order by id limit 5000)) returning *)
  insert into event
  select base + row_number() over (order by id), type, queue, job, at_ms, details, result,
    coalesce((select event_number from queue where name = moved.queue), 0)
      + row_number() over (partition by queue order by id), labels
  from moved;
  get diagnostics numbered = row_count;
  for part in select queue, max(number) from event where id > base group by queue loop
    update queue set event_number = part.max where name = part.queue;
  end loop;
  perform _add_deliveries(base);
  return numbered = 5000;
end $$;

-- Returns the events after the id `past`. The tag is the event's id, and the data is the job's
-- result. An event that the session does not want is returned without its fields and data.
create or replace function read_events(wanted jsonb, past bigint, most int) returns setof sent_job language plpgsql as $$
begin
  return query
  select job::text, id::text, case when heard then result end,
    case when heard then json_build_array(type, queue, at_ms, number, details)::text end
  from event, lateral (select wanted->type ?| array[queue, ''] heard) h where id > past order by event.id limit most;
end $$;

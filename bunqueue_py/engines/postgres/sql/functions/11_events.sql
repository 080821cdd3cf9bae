-- Events and webhooks. A call writes its events without numbers, so that it need not wait for a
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
  hook record;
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
      + row_number() over (partition by queue order by id)
  from moved;
  get diagnostics numbered = row_count;
  for part in select queue, max(number) from event where id > base group by queue loop
    update queue set event_number = part.max where name = part.queue;
  end loop;
  for hook in
    select id, interests, 100000 - (select count(*) from delivery where webhook = w.id) room from webhook w where enabled
  loop
    insert into delivery
    select e.*, gen_random_uuid(), hook.id, 0, _now() from event e
    where id > base and exists (
      select from jsonb_array_elements(hook.interests) pair where pair->>0 = e.type and pair->>1 in (e.queue, ''))
    order by e.id limit hook.room;
    if found then
      perform _note('deliveries', ''::text);
    elsif hook.room = 0 then
      perform _note('overflow', hook.id);
    end if;
  end loop;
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

create or replace function add_webhook(hook_id text, new_spec json, wanted jsonb) returns void language sql as $$
  insert into webhook (id, spec, interests) values (hook_id, new_spec, wanted);
  select _set_interests(hook_id, wanted);
$$;

-- Enables or disables a webhook. Returns whether its state has changed, or null if there is no such
-- webhook.
create or replace function enable_webhook(hook_id text, enable boolean) returns boolean language plpgsql as $$
declare
  w webhook;
begin
  -- Without this lock, `number_events` could create new deliveries after the delete below.
  perform pg_advisory_xact_lock(_lock_id('counters', ''));
  delete from delivery where webhook = hook_id and not enable;
  select * into w from webhook where id = hook_id for update;
  update webhook set enabled = enable, in_a_row = 0 where id = hook_id;
  perform _set_interests(hook_id, case when enable then w.interests end);
  return w.enabled <> enable;
end $$;

create or replace function remove_webhook(hook_id text) returns boolean language plpgsql as $$
begin
  perform enable_webhook(hook_id, false);
  delete from webhook where id = hook_id;
  return found;
end $$;

-- Claims the next delivery that is due, except for the webhooks in `busy`. No other sender gets
-- that delivery for `lease` ms.
create or replace function claim_delivery(busy jsonb, lease bigint) returns jsonb language plpgsql as $$
declare
  d delivery;
begin
  perform _commit_lazily();
  update delivery set due_ms = _now() + lease, tries = tries + 1, is_claimed = true where key = (
    select head.key from webhook w, lateral (
      select key, due_ms, id from delivery where webhook = w.id and due_ms <= _now()
      order by due_ms, id limit 1 for update skip locked) head
    where not busy ? w.id order by head.due_ms, head.id, w.number limit 1)
  returning * into d;
  return case when found then to_jsonb(d) - 'result' end;
end $$;

create or replace function next_delivery(busy jsonb) returns bigint language sql stable as $$
  select min((select min(due_ms) from delivery where webhook = w.id)) from webhook w where not busy ? w.id
$$;

-- Records the outcome of one try of a delivery. `wait` is the time until the next try, or null if
-- none follows. If the failure disables the webhook, returns the text of the health event.
create or replace function end_delivery(delivery_key uuid, try int, error text, wait bigint, max_failures int)
returns text language plpgsql as $$
declare
  w webhook;
begin
  perform _commit_lazily();
  if wait is not null then
    update delivery set due_ms = _now() + wait, is_claimed = false where key = delivery_key and tries = try;
    return null;
  elsif error is not null then
    -- Take this lock before any row lock, as `enable_webhook` does, to avoid a deadlock.
    perform pg_advisory_xact_lock(_lock_id('counters', ''));
  end if;
  delete from delivery where key = delivery_key and tries = try returning webhook into w.id;
  update webhook set delivered = delivered + (error is null)::int, failed = failed + (error is not null)::int,
    in_a_row = case when error is null then 0 else in_a_row + 1 end, last_error = coalesce(error, last_error)
  where id = w.id returning * into w;
  if w.enabled and w.in_a_row >= max_failures then
    perform enable_webhook(w.id, false);
    update webhook set in_a_row = w.in_a_row where id = w.id;
    error := format('webhook %s is disabled, after its last deliveries all failed: %s', w.id, error);
    perform _emit('', 'health', null, jsonb_build_object('reason', 'webhook_disabled', 'error', error));
    return error;
  end if;
  return null;
end $$;

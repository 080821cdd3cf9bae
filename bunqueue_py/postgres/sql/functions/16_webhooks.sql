-- Webhooks. A delivery is a job of its webhook's queue; see `webhooks/deliveries.py`. That queue has no
-- row in the table `queue`, and its jobs have no deadline, so no other function meets them. An untried
-- delivery is 'waiting', and one that has failed stays 'delayed' even when it is due.
-- Whoever changes a delivery first locks the row of its webhook.

create or replace function _delivery_queue(hook_id text) returns text language sql immutable as $$
  select '/webhooks/' || hook_id
$$;

-- The data of a delivery's job, as `StoredEvent.pack` makes it.
create or replace function _delivery_data(e event) returns bytea language sql stable as $$
  select convert_to(jsonb_build_array(
    e.type, e.queue, e.job, e.at_ms, e.labels,
    case when octet_length(e.result) > 1048576 then '{"is_result_omitted": true}' else e.details end
  )::text || chr(10), 'UTF8') || case when octet_length(e.result) <= 1048576 then e.result else '' end
$$;

-- See `WebhookSpec.receiver`. The replacements take the escapes of characters out of the text, because
-- jsonb refuses that of a NUL.
create or replace function _receiver_of(spec json) returns jsonb language sql immutable as $$
  select jsonb_build_array(plain->'url', plain->'secret', array(
    select lower(key) || ':' || value from jsonb_each_text(plain->'headers') order by 1))
  from cast(replace(replace(replace(spec::text, '%', '%%'), chr(92) || chr(92), '%b'), chr(92) || 'u', '%u') as jsonb) plain
$$;

-- Adds the deliveries of the events after the id `base`, one for each receiver; see `Entry.rank`. The
-- caller holds the lock `counters`.
create or replace function _add_deliveries(base bigint) returns void language plpgsql as $$
declare
  now bigint := _now();
begin
  if not exists (select from webhook where enabled) then
    return;
  end if;
  with wanted as materialized (
    select e.id event_id, e.type, i.listener hook_id, i.queue <> '' is_for_one_queue
    from event e join interest i on i.type = e.type and i.queue in (e.queue, '') where e.id > base
  ), hook as materialized (
    select id, number, undelivered, _receiver_of(spec) receiver from webhook
    where enabled and id in (select hook_id from wanted)
  ), chosen as (
    select distinct on (event_id, receiver) event_id, type, hook_id, undelivered
    from wanted join hook on hook.id = hook_id order by event_id, receiver, is_for_one_queue desc, number desc
  ), kept as materialized (
    select event_id, hook_id
    from (select *, row_number() over (partition by hook_id order by event_id) n from chosen) numbered
    where type <> 'progress' or undelivered + n <= 1000
  ), added as (
    insert into job (
      id, queue, name, state, priority, rank, place, seq, arrival, entered_ms, created_ms, run_at_ms,
      max_timeline, options, extras, data)
    select '/' || gen_random_uuid(), _delivery_queue(hook_id), e.type, 'waiting', 0, 1, now, e.id, e.id, now,
      e.at_ms, now, 0, '{}', '{}', _delivery_data(e)
    from kept join event e on e.id = event_id and e.id > base
  )
  update webhook set undelivered = undelivered + n
  from (select hook_id, count(*) n from kept group by hook_id) counted where id = hook_id;
  if found then
    perform _note('deliveries', ''::text);
  end if;
end $$;

-- Returns the id of the new webhook, or of an equal one that another process has just added.
create or replace function add_webhook(hook_id text, new_spec json, wanted jsonb) returns text language plpgsql as $$
declare
  existing text;
begin
  perform pg_advisory_xact_lock(_lock_id('counters', ''));
  select id into existing from webhook where spec::text = new_spec::text order by number limit 1;
  if not found then
    insert into webhook (id, spec, interests) values (hook_id, new_spec, wanted);
    perform _set_interests(hook_id, wanted);
  end if;
  return coalesce(existing, hook_id);
end $$;

create or replace function _reset_failures(hook_id text) returns void language sql as $$
  update webhook set
    in_a_row = 0, failing_since_ms = null, failed_events = 0, first_failed_event_ms = null, paused_until_ms = 0
  where id = hook_id
$$;

-- Enables or disables a webhook, and ends its back-off. Returns whether its state has changed.
create or replace function enable_webhook(hook_id text, enable boolean) returns boolean language plpgsql as $$
declare
  w webhook;
begin
  select * into w from webhook where id = hook_id for update;
  update webhook set enabled = enable, asked_until_ms = 0 where id = hook_id;
  perform _reset_failures(hook_id);
  perform _set_interests(hook_id, case when enable then w.interests end);
  return w.enabled <> enable;
end $$;

-- Removes a webhook. Each delivery passes to the first of the `heirs` that subscribes to its event.
create or replace function remove_webhook(hook_id text, heirs jsonb) returns boolean language plpgsql as $$
declare
  heir webhook;
  heir_id text;
  passed record;
begin
  -- Without this lock, `number_events` could add deliveries after the last statement below.
  perform pg_advisory_xact_lock(_lock_id('counters', ''));
  delete from webhook where id = hook_id;
  if not found then
    return false;
  end if;
  perform _set_interests(hook_id, null);
  foreach heir_id in array _texts(heirs) loop
    select * into heir from webhook where id = heir_id for update;
    continue when not found;
    with changed as (
      update job set queue = _delivery_queue(heir_id), attempts_made = 0, token = null,
        state = case when state = 'failed' then state else 'waiting' end
      where queue = _delivery_queue(hook_id) and arrival > 0 and jsonb_path_query_array(heir.interests, '$[*][0]') ? name
      returning state)
    select count(*)::int total, (count(*) filter (where state = 'failed'))::int dead into passed from changed;
    update webhook set undelivered = undelivered + passed.total, dead = dead + passed.dead where id = heir_id;
    perform _note('deliveries', ''::text);
  end loop;
  delete from job where queue = _delivery_queue(hook_id) and arrival > 0;
  return true;
end $$;

-- Makes the webhook's dead letters pending, and returns how many there were.
create or replace function retry_deliveries(hook_id text) returns int language plpgsql as $$
declare
  retried int;
begin
  update webhook set dead = 0 where id = hook_id;
  update job set state = 'delayed', run_at_ms = _now(), place = _now(), attempts_made = 1, extras = '{}'
  where queue = _delivery_queue(hook_id) and state = 'failed' and arrival > 0;
  get diagnostics retried = row_count;
  return retried;
end $$;

-- Whether a claimed delivery may be claimed again: its lease has expired, or its sender's session has
-- been silent for ten seconds. A token begins with the id of its session.
create or replace function _is_delivery_lost(claimed_ms bigint, claim_token text) returns boolean language sql stable as $$
  select claimed_ms <= _now() - 60000 or claimed_ms <= _now() - 10000 and not exists (
    select from session where id = split_part(claim_token, '.', 1) and seen_ms > _now() - 10000)
$$;

-- The webhook's next delivery, and when it is due. `job_id` is null if there is no delivery, or no room
-- for another request.
create or replace function _next_delivery(w webhook, per_webhook int, out job_id text, out due bigint)
language plpgsql as $$
declare
  queue_name text := _delivery_queue(w.id);
  requests int;
  first_tries int;
  lost_id text;
begin
  select count(*) filter (where not is_lost), count(*) filter (where not is_lost and attempts_made = 0),
    min(id) filter (where is_lost) into requests, first_tries, lost_id
  from listed, _is_delivery_lost(beat_ms, token) is_lost where queue = queue_name and state = 'active';
  if first_tries >= per_webhook then
    return;
  end if;
  job_id := lost_id;
  if job_id is null then
    select id, least(entered_ms, _now()) into job_id, due from listed
    where queue = queue_name and state = 'waiting' order by entered_ms, arrival limit 1;
  end if;
  if job_id is null and requests < (case when w.in_a_row > 0 then 1 else per_webhook end) then
    select id, greatest(run_at_ms, w.paused_until_ms) into job_id, due from job
    where queue = queue_name and state = 'delayed' order by run_at_ms, seq limit 1;
  end if;
  due := greatest(due, w.asked_until_ms);
end $$;

-- See `Deliveries.claim`. Returns [id, webhook, tries, time of the event, data], or a time, or null.
-- The webhooks take turns, beginning after `last_hook`.
create or replace function claim_delivery(claim_token text, per_webhook int, last_hook text) returns jsonb language plpgsql as $$
declare
  last_number bigint := (select number from webhook where id = last_hook);
  w webhook;
  turn record;
  chosen text;
  next_ms bigint;
  earliest bigint;
  j job;
begin
  perform _commit_lazily();
  for turn in
    select hook, asked_until_ms opens_ms from webhook hook
    where enabled and undelivered > dead order by number <= last_number, number
  loop
    next_ms := turn.opens_ms;
    if next_ms <= _now() then
      select due into next_ms from _next_delivery(turn.hook, per_webhook) where job_id is not null;
    end if;
    if next_ms <= _now() then
      chosen := (turn.hook).id;
      exit;
    end if;
    earliest := least(earliest, next_ms);
  end loop;
  if chosen is null then
    return to_jsonb(earliest);
  end if;
  select * into w from webhook where id = chosen and enabled for update;
  -- Another sender may have been faster, so look again under the lock.
  update job set state = 'active', token = claim_token, beat_ms = _now()
  where id = (select job_id from _next_delivery(w, per_webhook) where due <= _now()) returning * into j;
  if not found then
    return to_jsonb(_now());
  end if;
  return jsonb_build_array(j.id, to_json(w)::text, j.attempts_made, j.created_ms, encode(j.data, 'hex'));
end $$;

-- See `Deliveries.end`. `setback` has the fields of a `Setback`, or is null after a success.
create or replace function end_delivery(hook_id text, job_id text, claim_token text, setback jsonb)
returns boolean language plpgsql as $$
declare
  w webhook;
  now bigint := _now();
  retry_at bigint := now + (setback->>'delay_ms')::bigint;
  error text := setback->>'error';
  counts_event boolean := (setback->>'counts_event')::boolean;
begin
  perform _commit_lazily();
  select * into w from webhook where id = hook_id for update;
  if (select state = 'active' and token = claim_token from job where id = job_id) is not true then
    return false;
  elsif error is null then
    delete from job where id = job_id;
    update webhook set delivered = delivered + 1, undelivered = undelivered - 1, success_ms = now where id = hook_id;
    if w.enabled and w.in_a_row > 0 then
      perform _reset_failures(hook_id);
    end if;
    return false;
  elsif retry_at is null then
    update job set state = 'failed', attempts_made = attempts_made + 1, entered_ms = now, extras = jsonb_build_object(
      'failure', _failure('max_attempts_exceeded', error), 'letter', jsonb_build_array(now, null, null, 0))
    where id = job_id;
    update webhook set failed = failed + 1, dead = dead + 1 where id = hook_id;
  else
    update job set state = 'delayed', attempts_made = attempts_made + 1, run_at_ms = retry_at, place = retry_at
    where id = job_id;
  end if;
  update webhook set last_error = error, error_ms = now where id = hook_id;
  -- See `Hook.count_failure`.
  update webhook set in_a_row = in_a_row + 1, failing_since_ms = coalesce(failing_since_ms, now),
    paused_until_ms = greatest(paused_until_ms, now + least(
      greatest(now - failing_since_ms, (setback->>'min_pause_ms')::bigint), (setback->>'max_pause_ms')::bigint)),
    asked_until_ms = greatest(asked_until_ms, now + (setback->>'asked_ms')::bigint),
    failed_events = failed_events + counts_event::int,
    first_failed_event_ms = coalesce(first_failed_event_ms, case when counts_event then now end)
  where id = hook_id and enabled returning * into w;
  if found and ((setback->>'is_gone')::boolean or counts_event and w.failed_events >= 10
    and now - w.first_failed_event_ms >= (setback->>'disable_after_ms')::bigint)
  then
    update webhook set enabled = false where id = hook_id;
    perform _set_interests(hook_id, null);
    return true;
  end if;
  return false;
end $$;

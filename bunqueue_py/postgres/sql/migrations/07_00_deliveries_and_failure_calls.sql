-- A webhook's deliveries are jobs of a reserved queue; see `16_webhooks.sql`.
drop function if exists add_webhook, remove_webhook, claim_delivery, next_delivery, end_delivery;

-- `Hook` in `webhooks/deliveries.py` explains these columns.
alter table webhook
  add column undelivered int not null default 0,
  add column dead int not null default 0,
  add column lost bigint not null default 0,
  add column failing_since_ms bigint,
  add column paused_until_ms bigint not null default 0,
  add column asked_until_ms bigint not null default 0,
  add column lost_ms bigint;

-- The job's [name, group, custom id], since the job may be gone when the event is numbered.
alter table new_event add column labels jsonb;
alter table event add column labels jsonb;
update new_event e set labels = (select jsonb_build_array(name, grp, custom_id) from job where id = e.job);

-- Each pending delivery keeps its id, by which its receiver recognizes a repeat.
insert into job (
  id, queue, name, state, priority, rank, place, seq, arrival, entered_ms, created_ms, run_at_ms,
  max_timeline, options, extras, data)
select '/' || key, '/webhooks/' || webhook, type, 'waiting', 0, 1, at_ms, n, n, at_ms, at_ms, at_ms, 0, '{}', '{}',
  convert_to(jsonb_build_array(
    type, queue, job, at_ms, (select jsonb_build_array(name, grp, custom_id) from job where id = d.job), details
  )::text || chr(10), 'UTF8') || coalesce(result, '')
from (select *, row_number() over (order by id) n from delivery where webhook in (select id from webhook)) d;
update webhook w set undelivered = (select count(*) from delivery where webhook = w.id);
drop table delivery;

-- This function gains a parameter with a default.
drop function if exists list_dependencies;

drop function if exists last_activity(text);

-- True if the queue gets the calls of a worker's `on_failure`; see `model/failure_calls.py`.
alter table queue add column takes_failure_calls boolean;
drop function if exists _add_failure_call;

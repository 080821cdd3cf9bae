-- A cancelled job has a state of its own. It is kept for seven days, or for its queue's longer `max_age`.
alter type job_state add value if not exists 'cancelled';

do $$
begin
  -- A new schema has no jobs, and cannot use the new value before its commit.
  if exists (select from job) then
    update job set
      state = 'cancelled',
      extras = jsonb_set(
        case when extras#>>'{timeline,-1,0}' = 'failed' then jsonb_set(extras, '{timeline,-1,0}', '"cancelled"') else extras end,
        '{letter,1}', coalesce((
          select to_jsonb((extras#>>'{letter,0}')::bigint + greatest(604800000, (dlq->>'max_age_ms')::bigint))
          from queue where name = job.queue and dlq->'keeps_cancelled' is distinct from 'true'), 'null'))
    where state = 'failed' and extras#>>'{failure,0}' in ('cancelled', 'discarded');
    update job set due_ms = least(entered_ms + (options#>>'{remove_on_fail,1}')::bigint, (extras#>>'{letter,1}')::bigint)
    where state = 'cancelled';
  end if;
end $$;

-- Jobs that are unrecoverable or have expired get no automatic retry.
update job set
  extras = jsonb_set(extras, '{letter,2}', 'null'),
  due_ms = least(entered_ms + (options#>>'{remove_on_fail,1}')::bigint, (extras#>>'{letter,1}')::bigint)
where state = 'failed' and extras#>'{letter,2}' <> 'null'
  and extras#>>'{failure,0}' in ('unrecoverable', 'ttl_expired', 'dependency_timeout', 'dependency_removed');

drop function if exists _keep_newest, _with_letter, _trim_dead_letters;

-- The retention settings that a process has named, as an object with the names of `ManagerConfig`.
alter table bunqueue_schema add column if not exists retention jsonb not null default '{}';

-- The user has removed the job, so its result stays only while a dependent needs it.
alter table outcome add column if not exists is_erased boolean not null default false;
create index if not exists outcome_to_erase on outcome (id) where is_erased and result is not null;

-- The progress of a scheduler has the field `suspended`, which changes no stored row.

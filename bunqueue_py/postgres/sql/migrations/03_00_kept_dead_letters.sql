-- Dead letters have no limits by default. A queue with any setting of its own has stored the former
-- defaults too, so these two values count as not set.
update queue set dlq = dlq || '{"keeps_cancelled": true}' where dlq->'max_age_ms' = 'null';
update queue set dlq = jsonb_set(dlq, '{max_age_ms}', 'null') where dlq->'max_age_ms' = '604800000';
update queue set dlq = jsonb_set(dlq, '{max_entries}', 'null') where dlq->'max_entries' = '10000';
update queue set dlq = null
where dlq = '{"auto_retry": false, "retry_interval_ms": 3600000, "max_retries": 3, "max_age_ms": null, "max_entries": null}';

update job set
  extras = jsonb_set(extras, '{letter,1}', 'null'),
  due_ms = least(entered_ms + (options#>>'{remove_on_fail,1}')::bigint, (extras#>>'{letter,2}')::bigint)
where state = 'failed' and queue not in (select name from queue where dlq->'max_age_ms' <> 'null');

-- Two kinds of failure get a reason of their own. Only their texts have told them apart so far.
create function _own_reason(failure jsonb) returns jsonb language sql immutable as $$
  select case
    when failure->>0 = 'dependency_failed' and strpos(split_part(failure->>1, 'failed: ', 1), ' was removed ') > 0
      then '"dependency_removed"'::jsonb
    when failure->>0 = 'ttl_expired' and starts_with(failure->>1, 'waited for other jobs')
      then '"dependency_timeout"' end
$$;
update job set extras = jsonb_set(extras, '{failure,0}', _own_reason(extras->'failure'))
where state = 'failed' and _own_reason(extras->'failure') is not null;
update outcome set failure = jsonb_set(failure, '{0}', _own_reason(failure)) where _own_reason(failure) is not null;
drop function _own_reason;

-- The workers have stopped, and their last reports lack fields that are now required.
delete from worker;

-- Whether the caller starts a job that must run alone by a call of `start_isolated`.
alter type claim_state add attribute isolates boolean;

-- These functions have other parameters now, or are no longer called.
drop function if exists
  claim, complete_and_claim, _start, _is_isolated, retry_jobs, fire_schedule, promote_soonest,
  _take, _next_plain, _next_grouped;

-- An edge follows its dependency: a retry of the dependency makes it unmet again.
drop function if exists retry_jobs, wait_for_children, list_dependencies, _reopen_edges;

-- Jobs that still wait have kept the first outcome of a dependency that is being retried.
update edge set status = 'unmet'
where status in ('met', 'ignored', 'unlinked')
  and job in (select id from job where state = 'waiting-children' and not extras ? 'step_totals')
  and (select state <= 'active' from job where id = other);

-- The jobs that were replaced through their key after they had begun. This is no column of `job`,
-- because the add may be in an application's transaction, which must not lock a running job.
create table replaced (job label primary key, queue label not null, key label not null);
create index replaced_key on replaced (queue, key);

drop view if exists claimable;
alter type candidate add attribute key text;

-- Workers' runs that have timed out or were cancelled, and whose handlers may not have returned.
create table overrun (
  queue label,
  token label,
  job label not null,
  grp label,
  custom_id label,
  key label,
  until_ms bigint not null,
  primary key (queue, token)
);
create index overrun_job on overrun (job);
create index overrun_custom_id on overrun (custom_id) where custom_id is not null;
create index overrun_key on overrun (key) where key is not null;

-- Whether a worker holds the current run, and not a caller of `pull`.
drop view if exists shown;
alter table job add column by_worker boolean;
drop function if exists _claim_in_line;

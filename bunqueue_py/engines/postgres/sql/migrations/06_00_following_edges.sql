-- An edge follows its dependency: a retry of the dependency makes it unmet again.
drop function if exists retry_jobs, wait_for_children, list_dependencies, _reopen_edges;

-- Jobs that still wait have kept the first outcome of a dependency that is being retried.
update edge set status = 'unmet'
where status in ('met', 'ignored', 'unlinked')
  and job in (select id from job where state = 'waiting-children' and not extras ? 'step_totals')
  and (select state <= 'active' from job where id = other);

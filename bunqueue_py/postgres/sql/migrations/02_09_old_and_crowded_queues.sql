-- A retry keeps the due time of a job that has failed only because of a dependency.
-- Claims and changes of `group_concurrency` read only the lanes that they affect.

-- Finds schedulers by the beginning of their id, in all queues. The condition always holds. It keeps
-- a query for all schedulers of one queue from choosing this index, and reading all of it.
-- The table is small, and a concurrent build would make the upgrade fail during a backup.
create index if not exists schedule_by_id on schedule (id, queue) where id is not null;

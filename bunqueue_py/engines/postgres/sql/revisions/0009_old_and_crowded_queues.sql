-- A retry keeps the due time of a job that has failed only because of a dependency.

-- Finds schedulers by the beginning of their id, in all queues. The condition always holds. It keeps
-- a query for all schedulers of one queue from choosing this index, and reading all of it.
create index concurrently schedule_by_id on $.schedule (id, queue) where id is not null;

-- A release that knows no revisions replaces all functions with its own after the schema is renamed.
-- It also writes this row anew, so the revision falls back to 0 and the next newer process applies
-- all revisions again.
alter table bunqueue_schema add column if not exists revision int not null default 0;

-- The retention settings that a process has named, as an object with the names of `ManagerConfig`.
alter table bunqueue_schema add column if not exists retention jsonb not null default '{}';

-- The user has removed the job, so its result stays only while a dependent needs it.
alter table outcome add column if not exists is_erased boolean not null default false;
create index if not exists outcome_to_erase on outcome (id) where is_erased and result is not null;

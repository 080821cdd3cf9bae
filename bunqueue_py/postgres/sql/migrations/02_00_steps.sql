-- Steps and signals; `model/steps.py` explains the columns. They are changed under the lock of
-- their job's row, whose extras have their totals (see `15_steps.sql`).
create table step (
  job label,
  kind label,
  name label,
  -- from 1 and without gaps, in the order in which the job's rows were first stored
  number int not null,
  status text not null,
  at_ms bigint not null,
  value bytea,
  primary key (job, kind, name)
);

-- Roles that could use the schema before the upgrade must not be locked out by the new table.
do $$
declare
  given record;
begin
  for given in
    select privilege_type, case when grantee = 0 then 'public' else grantee::regrole::text end grantee
    from pg_class, aclexplode(coalesce(relacl, acldefault('r', relowner))) where oid = 'job'::regclass
  loop
    execute format('grant %s on step to %s', given.privilege_type, given.grantee);
  end loop;
end $$;

-- The number of the manager's latest report.
alter table session add last_report bigint not null default 0;

-- Their new arguments have defaults, so calls of the older release work until it notices the upgrade.
drop function if exists
  fail(text, text, jsonb, bigint, text, boolean), retry_job(text, text, boolean), _revive(job, bigint, boolean),
  pulse(text, bigint), report(text, jsonb, jsonb, jsonb, bigint);

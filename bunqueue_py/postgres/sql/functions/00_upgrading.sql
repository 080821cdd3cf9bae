-- Functions that only an upgrade calls.

-- Creates or replaces a view, unless it has that definition already. Replacing a view locks out every
-- call that uses the view, until the upgrade commits.
create or replace function _define_view(name text, query text) returns void language plpgsql as $$
begin
  execute format('create view next_view as %s', query);
  if pg_get_viewdef(to_regclass(name)) is distinct from pg_get_viewdef(to_regclass('next_view')) then
    execute format('create or replace view %I as %s', name, query);
  end if;
  drop view next_view;
end $$;

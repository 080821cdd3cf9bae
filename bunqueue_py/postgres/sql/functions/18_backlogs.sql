-- Stores summaries of long backlogs, which `backlogs.py` explains, and deletes those that nobody uses any more.
create or replace function store_backlogs(summaries jsonb, grace_ms bigint) returns int language plpgsql as $$
begin
  perform _commit_lazily();
  insert into backlog select * from jsonb_populate_recordset(null::backlog, summaries) order by queue, kind
  on conflict (queue, kind) do update set summary = excluded.summary, most = excluded.most, renew_ms = excluded.renew_ms;
  delete from backlog where renew_ms + grace_ms <= _now();
  return jsonb_array_length(summaries);
end $$;

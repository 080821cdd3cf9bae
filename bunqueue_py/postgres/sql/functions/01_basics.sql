-- Helpers for all other functions. Python calls only the functions without a leading underscore,
-- and `upgrade.py` gives those their search path and planner settings. In all files, `j` is a job,
-- `q` a queue and `l` a lane. Only a new version of the schema can rename a parameter, because
-- `create or replace function` refuses to change its name.

create or replace function _now() returns bigint language sql stable as $$
  select coalesce(
    nullif(current_setting('bunqueue.now', true), '')::bigint,
    floor(date_part('epoch', statement_timestamp()) * 1000)::bigint)
$$;

-- Moves `_now` from the beginning of the call to the present. A virtual clock stays as it is.
create or replace function _read_clock() returns text language sql as $$
  select set_config('bunqueue.now', floor(date_part('epoch', clock_timestamp()) * 1000)::bigint::text, true)
  from bunqueue_schema where not virtual_clock
$$;

-- Lets this call commit without waiting for the disk. If a crash loses the commit, a job runs again.
create or replace function _commit_lazily() returns text language sql as $$
  select set_config('synchronous_commit', 'off', true)
$$;

create or replace function _commit_durably() returns text language sql as $$
  select case when current_setting('synchronous_commit') = 'off'
    then set_config('synchronous_commit', 'on', true) end
$$;

create or replace function _lock_id(purpose text, subject text) returns bigint language sql stable as $$
  select hashtextextended(current_schema()::text || ' ' || purpose || ' ' || subject, 0)
$$;

-- Describes an exception of `errors.py` with its keyword arguments, so that Python can raise it.
create or replace function _error(class text, message text, attributes jsonb default '{}')
returns jsonb language sql stable as $$
  select jsonb_build_object('class', class, 'message', message, 'attributes', attributes)
$$;

create or replace function _raise(error jsonb) returns void language plpgsql as $$
begin
  raise exception using errcode = 'BQ001', message = error->>'message', detail = error::text;
end $$;

-- Raises an error about a job. The first %s of the message is the job's id, and the second is
-- `more`.
create or replace function _raise_about(job_id text, class text, message text, more text default '')
returns void language sql as $$
  select _raise(_error(class, format(message, job_id, more), jsonb_build_object('job_id', job_id)))
$$;

-- The last `most` items of a JSON array.
create or replace function _last(items jsonb, most int) returns jsonb language sql immutable as $$
  select case when jsonb_array_length(items) <= most then items
    else jsonb_path_query_array(items, '$[last - $n + 1 to last]', jsonb_set('{}', '{n}', most::text::jsonb)) end
$$;

create or replace function _texts(items jsonb) returns text[] language plpgsql immutable as $$
begin
  return array(select jsonb_array_elements_text(items));
end $$;

-- Adds the note [kind, subject] to the current call, unless the call has it already. A note asks for
-- later work: `_settle` reads the notes at the end of the call, and Python reads them after the commit.
create or replace function _note(kind text, subject anyelement) returns void language plpgsql as $$
declare
  notes text := coalesce(current_setting('bunqueue.notes', true), '');
  note text := ',' || jsonb_build_array(kind, subject)::text;
begin
  -- A very large call may drop notes about single jobs. Such a note only causes a log line, or
  -- tells a process what its next poll would find anyway.
  if (octet_length(notes) < 200000 or kind not in ('failure', 'ended', 'outcome'))
      and strpos(notes, note) = 0 then
    notes := set_config('bunqueue.notes', notes || note, true);
  end if;
end $$;

create or replace function _notes() returns jsonb language sql as $$
  select ('[' || substr(coalesce(current_setting('bunqueue.notes', true), ''), 2) || ']')::jsonb
$$;

-- Whether any listener or webhook wants events of this type from this queue.
create or replace function _is_heard(queue_name text, event_type text) returns boolean language plpgsql as $$
begin
  return exists (select from interest where type = event_type and queue in (queue_name, ''));
end $$;

create or replace function _emit(queue_name text, event_type text, job_id text default null, more jsonb default null)
returns void language plpgsql as $$
begin
  if _is_heard(queue_name, event_type) then
    perform _emit_each(queue_name, event_type, array[job_id], more);
  end if;
end $$;

-- Emits the event for each of the jobs. The caller must check `_is_heard` first.
create or replace function _emit_each(queue_name text, event_type text, ids text[], more jsonb default null)
returns void language plpgsql as $$
begin
  insert into new_event (type, queue, job, at_ms, details, labels)
  select event_type, queue_name, job_id, _now(), more, case when exists (select from webhook) then
    (select jsonb_build_array(name, grp, custom_id) from job where id = job_id) end
  from unnest(ids) job_id;
  perform _note('events', ''::text);
end $$;

-- The queue of that name, which is created if it is new.
create or replace function _need_queue(queue_name text) returns queue language plpgsql as $$
declare
  q queue;
begin
  loop
    select * into q from queue where name = queue_name;
    exit when found;
    insert into queue (name, unused_since_ms) values (queue_name, _now()) on conflict do nothing;
    if found then
      perform _emit(queue_name, 'queue_created');
    end if;
  end loop;
  return q;
end $$;

create or replace function _stalls(q queue) returns jsonb language sql immutable as $$
  select coalesce(q.stalls, '{"enabled": true, "interval_ms": 30000, "max_stalls": 3, "grace_ms": 5000}')
$$;

create or replace function _dlq(q queue) returns jsonb language sql immutable as $$
  select coalesce(q.dlq, '{"auto_retry": false, "max_age_ms": null, "max_entries": null}')
$$;

-- How the queue keeps its failed or cancelled jobs; see `settings_for_cancelled`.
create or replace function _keeping(q queue, ending job_state) returns jsonb language sql immutable as $$
  select case when ending = 'failed' then _dlq(q) else jsonb_build_object(
    'auto_retry', false,
    'max_age_ms', case when q.dlq->'keeps_cancelled' is distinct from 'true' then greatest(604800000, (_dlq(q)->>'max_age_ms')::bigint) end,
    'max_entries', greatest(10000, (_dlq(q)->>'max_entries')::int)) end
$$;

-- Does the work that a call has deferred to its end, and returns its notes.
create or replace function _settle(joined boolean default false) returns jsonb language plpgsql as $$
declare
  queue_name text;
begin
  if coalesce(current_setting('bunqueue.notes', true), '') = '' then
    return '[]';
  end if;
  while _notes() @> '[["failed"]]' or _notes() @> '[["cancelled"]]' or _notes() @> '[["loss"]]' loop
    perform _trim_unsuccessful(note->>1, (note->>0)::job_state) from jsonb_array_elements(_notes()) note
    where note->>0 in ('failed', 'cancelled');
    exit when not _apply_losses();
  end loop;
  if _notes() @> '[["left"]]' then
    for queue_name in select note->>1 from jsonb_array_elements(_notes()) note where note->>0 = 'left' order by 1 loop
      if (_need_queue(queue_name)).limited then
        perform _note('ready', queue_name);
      end if;
      if _is_heard(queue_name, 'empty') then
        -- Without this lock, the last two jobs could end at once and each see the other one
        -- running, so neither would emit `empty`. A transaction of the application (`joined`) ends
        -- no run, and must not take the lock because it would keep it until its commit.
        perform pg_advisory_xact_lock(_lock_id('empty', queue_name)) where not joined;
        if is_idle(queue_name) then
          perform _emit(queue_name, 'empty');
        end if;
      end if;
    end loop;
  end if;
  if clock_timestamp() < statement_timestamp() + interval '1 s' or not _notes() @> '[["loss"]]' then
    return _notes();
  end if;
  -- The client may have stopped waiting for a large failure. The server sends up to 8 kB after the
  -- commit, but a longer reply before it, and rolls back if nobody reads. So drop notes as `_note` does.
  return to_jsonb(array(select note from (
    select note, n, sum(octet_length(note::text) + 2) over (order by note->>0 in ('failure', 'ended', 'outcome'), n) size
    from jsonb_array_elements(_notes()) with ordinality each (note, n) where note->>0 not in ('failed', 'cancelled', 'left')
  ) sized where size < 7000 order by n));
end $$;

-- Wraps a call that changes something, and returns [reply, notes]. Stores the reply in `receipt`, so
-- that a resent call cannot take effect twice. A call that is safe to repeat has no `call_id`.
create or replace function finish(sent bigint, call_id text, reply jsonb) returns text language plpgsql as $$
begin
  if call_id is not null then
    insert into receipt values (sent, call_id, reply);
  end if;
  return jsonb_build_array(reply, _settle());
end $$;

-- `finish` writes a receipt for this call, and committing it durably flushes all earlier commits too.
create or replace function flush() returns text language sql as $$
  select _commit_durably()
$$;

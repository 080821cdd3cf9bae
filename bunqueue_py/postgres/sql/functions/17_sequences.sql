-- Sequences; `model/sequences.py` has the rules. The head of each sequence has a row in `sequence_head`,
-- and its other members have rows in `sequence_line`. A pending job that is no head has the state 'behind'.
-- A row of either table is changed only under the lock of its job.
--
-- An add never looks for a head: the head might end before the add commits, or the other way round, and
-- neither would see the other. And a lock would last as long as the application's transaction. So a new
-- member always joins the line, and leaves a notice in `sequence_change`. A head that ends passes its turn
-- on if it can, and otherwise leaves a notice too. Claims and the clean-up act on the notices.

create or replace function _holds_sequence(j job) returns boolean language sql immutable as $$
  select j.state = 'failed' and j.extras ? 'sequence' and not j.options ? 'sequence_on_fail'
$$;

-- The row that the job has in `sequence_line` while it is a member and not the head.
create or replace function _line_row(job_id text, queue_name text, extras jsonb) returns sequence_line language sql immutable as $$
  select (queue_name, extras->>'sequence', (extras->'turn')::bigint, job_id)::sequence_line
$$;

create or replace function _head_of(queue_name text, sequence_name text) returns text language plpgsql stable as $$
begin
  return (select job from sequence_head where queue = queue_name and name = sequence_name);
end $$;

-- The member that is the head, or that the next claim will make the head.
create or replace function _first_member(queue_name text, sequence_name text) returns text language plpgsql stable as $$
begin
  return coalesce(_head_of(queue_name, sequence_name), (
    select job from sequence_line where queue = queue_name and name = sequence_name order by turn limit 1));
end $$;

-- Leaves a notice for each of the sequences, in this order.
create or replace function _touch_sequences(queue_name text, names text[]) returns void language plpgsql as $$
begin
  insert into sequence_change (queue, name)
  select queue_name, name from unnest(names) with ordinality given (name, n) group by name order by min(n);
  perform _note('ready', queue_name);
end $$;

-- Puts new or retried jobs of one queue at the ends of their sequences.
create or replace function _join_sequences(members sequence_line[]) returns void language plpgsql as $$
begin
  insert into sequence_line select * from unnest(members);
  perform _touch_sequences((members[1]).queue, array(select name from unnest(members)));
end $$;

-- Wakes the callers that wait for jobs behind this dead letter. Polls find those beyond the first thousand.
create or replace function _wake_held(queue_name text, sequence_name text) returns void language plpgsql as $$
begin
  perform _note('outcome', job::text)
  from (select job from sequence_line where queue = queue_name and name = sequence_name order by turn limit 1000) l
  where (select awaited from job where id = l.job);
end $$;

-- Makes the first job in the line of each sequence its head, and returns the sequences for which it has not:
-- their lines are empty, or their first jobs are locked. Such a job must be neither awaited nor skipped.
-- A job keeps its place in the queue. With `enters_anew`, it counts as ready only from now on.
create or replace function _give_turns(queue_name text, names text[], enters_anew boolean) returns text[] language plpgsql as $$
declare
  now bigint := _now();
  base bigint := nextval('positions');
  ids text[];
  served text[];
  groups text[];
  started int;
begin
  with firsts as materialized (
    select l.ctid, l.job from unnest(names) wanted, lateral (
      select ctid, job from sequence_line where queue = queue_name and name = wanted order by turn limit 1) l
  ), taken as (
    delete from sequence_line where ctid = any(array(
      select ctid from firsts where exists (select from job where id = firsts.job for no key update skip locked)))
    returning *
  ), heads as (
    insert into sequence_head select queue, name, job from taken on conflict (queue, name) do update set job = excluded.job)
  select array_agg(job order by turn), array_agg(name) into ids, served from taken;
  if ids is null then
    return names;
  end if;
  with ready as (
    update job set state = _pending_state(priority, run_at_ms > now),
      entered_ms = case when enters_anew then now else entered_ms end,
      arrival = case when enters_anew then base + array_position(ids, id::text) else arrival end
    where id = any(ids) and state::text = 'behind' returning grp, seq)
  select count(*), array_agg(grp order by seq) filter (where grp is not null) into started, groups from ready;
  if groups is not null then
    perform _touch_lanes(queue_name, groups);
  end if;
  if started < cardinality(ids) then
    perform _wake_held(queue, extras->>'sequence') from job where id = any(ids) and state::text = 'failed';
  end if;
  perform _note('ready', queue_name);
  return case when cardinality(served) = cardinality(names) then '{}' else array(select unnest(names) except select unnest(served)) end;
end $$;

-- Takes locked jobs that have ended or were deleted out of their sequences. Ignores those that are no members.
create or replace function _leave_sequences(members sequence_line[]) returns void language plpgsql as $$
declare
  part record;
  headless text[];
begin
  for part in
    select queue, is_head, array_agg(name::text) names, array_agg(turn) turns from unnest(members) m, lateral (
      select (m.job = (select job from sequence_head where queue = m.queue and name = m.name)) is true is_head) h
    group by queue, is_head order by is_head
  loop
    if part.is_head then
      headless := _give_turns(part.queue, part.names, enters_anew => true);
      continue when headless = '{}';
      delete from sequence_head where ctid = any(array(
        select (select ctid from sequence_head where queue = part.queue and name = wanted) from unnest(headless) wanted));
      perform _touch_sequences(part.queue, headless);
    else
      delete from sequence_line where ctid = any(array(
        select (select ctid from sequence_line where queue = part.queue and name = m.name and turn = m.turn)
        from unnest(part.names, part.turns) m (name, turn)));
    end if;
  end loop;
end $$;

-- Gives a head to the sequences that have a notice and lack one, to about 5,000 of them at most. Returns whether a
-- locked job has kept one from getting its head. The caller has not locked the queue's lanes yet.
create or replace function _choose_heads(queue_name text) returns boolean language plpgsql as $$
declare
  names text[];
  notices int;
  chosen int := 0;
  headless text[] := '{}';
begin
  if not exists (select from sequence_change where queue = queue_name) then
    return false;
  end if;
  perform pg_advisory_xact_lock(_lock_id('sequences', queue_name));
  loop
    with taken as (
      delete from sequence_change where ctid = any(array(
        select ctid from sequence_change where queue = queue_name order by number limit 5000))
      returning name)
    select count(*), array_agg(distinct name) into notices, names from taken;
    -- This is a later statement, so it sees all that was committed with those notices.
    names := array(
      select wanted from unnest(names) wanted
      where (select job from sequence_head where queue = queue_name and name = wanted) is null
        and exists (select from sequence_line where queue = queue_name and name = wanted offset 0));
    if names <> '{}' then
      headless := headless || _give_turns(queue_name, names, enters_anew => false);
      chosen := chosen + cardinality(names);
    end if;
    exit when notices < 5000 or chosen >= 5000;
  end loop;
  insert into sequence_change (queue, name) select queue_name, unnest(headless);
  return headless <> '{}';
end $$;

-- The jobs that the next claim will make heads, for calls that may not write.
select _define_view('coming_head', $$
select c.queue, j.id, j.state, j.entered_ms from sequence_change c, lateral (
  select id, state, entered_ms from job where id = (
    select job from sequence_line where queue = c.queue and name = c.name order by turn limit 1) offset 0) j
where (select job from sequence_head where queue = c.queue and name = c.name) is null$$);

create or replace function _refuse_in_sequence(j job, what text) returns void language sql as $$
  select _raise_about(j.id, 'JobStateError',
    'job %s cannot be %s: the order of the adds alone decides when the jobs of a sequence run', what)
  where j.extras ? 'sequence'
$$;

-- The id of the head that the job is behind, if any.
create or replace function head_before(job_id text) returns text language plpgsql stable as $$
begin
  return (
    select nullif(_first_member(queue, extras->>'sequence'), job_id) from job
    where id = job_id and extras ? 'sequence' and (state <= 'active' or _holds_sequence(job)));
end $$;

-- The fields of the `Hold` that keeps the job from ever starting by itself, if any.
create or replace function hold_before(job_id text) returns jsonb language plpgsql stable as $$
declare
  head_id text := head_before(job_id);
begin
  return (
    select jsonb_build_array(queue, extras->'sequence', id) from job
    where id = head_id and state::text = 'failed' and extras#>>'{letter,2}' is null);
end $$;

-- The fields of a `Hold` if the queue has jobs left, and dead letters hold them all.
create or replace function hold_of_queue(queue_name text) returns jsonb language plpgsql stable as $$
declare
  sequence_name text := (
    select extras->>'sequence' from listed where queue = queue_name and state = 'behind' order by entered_ms, arrival limit 1);
begin
  if sequence_name is null
      or exists (select from listed where queue = queue_name and state <= 'delayed')
      or exists (select from listed where queue = queue_name and state > 'behind' and state <= 'active')
      or exists (select from coming_head where queue = queue_name and state <> 'failed') then
    return null;
  end if;
  return jsonb_build_array(queue_name, sequence_name, _first_member(queue_name, sequence_name));
end $$;

-- Whether the job waits for itself, through at most `most` dependencies and heads; see `awaited_jobs`.
create or replace function is_deadlocked(job_id text, most int) returns boolean language plpgsql stable as $$
begin
  return exists (
    with recursive awaited (id, is_reached) as (
      select job_id collate "C", false
      union
      select next_id collate "C", true from awaited a, unnest(head_before(a.id) || array(
        select other::text from edge where job = a.id and status = 'unmet'
          and (select state::text from job where id = a.id) = 'waiting-children' limit most)) next_id
      where next_id is not null)
    select from (table awaited limit most + 1) nearest where is_reached and id = job_id);
end $$;

-- Each row is a text of `find_problems`, and the job or sequence that it is about.
create or replace function _sequence_problems() returns table (problem text, subject text) language plpgsql stable as $$
begin
  return query
  with members as (
    select id::text, queue::text, extras->>'sequence' collate "C" name, (extras->'turn')::bigint turn, state from job
    where extras ? 'sequence' and (state <= 'active' or _holds_sequence(job))
  ), places as (
    select job::text, queue::text, name::text, null::bigint turn from sequence_head
    union all select job, queue, name, turn from sequence_line)
  select 'job %s has the wrong place in its sequence', coalesce(m.id, p.job) from members m full join places p on p.job = m.id
  where (m.queue, m.name, m.turn) is distinct from (p.queue, p.name, coalesce(p.turn, m.turn))
    or case when p.turn is null then m.state = 'behind' else m.state <= 'delayed' or m.state = 'active' end
  union all
  select 'sequence %L has neither a head nor a notice', name::text from (
    select queue, name from sequence_line except select queue, name from sequence_head except select queue, name from sequence_change) lost;
end $$;

--
-- PostgreSQL database dump
--


-- Dumped from database version 15.18 (Debian 15.18-0+deb12u1)
-- Dumped by pg_dump version 15.18 (Debian 15.18-0+deb12u1)

SET statement_timeout = 0;
SET lock_timeout = 0;
SET idle_in_transaction_session_timeout = 0;
SET client_encoding = 'UTF8';
SET standard_conforming_strings = on;
SELECT pg_catalog.set_config('search_path', '', false);
SET check_function_bodies = false;
SET xmloption = content;
SET client_min_messages = warning;
SET row_security = off;

--
-- Name: bunqueue; Type: SCHEMA; Schema: -; Owner: -
--

CREATE SCHEMA bunqueue;


--
-- Name: candidate; Type: TYPE; Schema: bunqueue; Owner: -
--

CREATE TYPE bunqueue.candidate AS (
	id text,
	grp text,
	line_seq bigint,
	expired boolean,
	runs_alone boolean
);


--
-- Name: claim_state; Type: TYPE; Schema: bunqueue; Owner: -
--

CREATE TYPE bunqueue.claim_state AS (
	wanted integer,
	token_prefix text,
	lease_ms bigint,
	holder text,
	prefetch boolean,
	last_seq bigint,
	started_ids text[],
	expired_count integer,
	stopped_early boolean
);


--
-- Name: job_state; Type: TYPE; Schema: bunqueue; Owner: -
--

CREATE TYPE bunqueue.job_state AS ENUM (
    'waiting',
    'prioritized',
    'delayed',
    'waiting-children',
    'active',
    'completed',
    'failed'
);


--
-- Name: label; Type: DOMAIN; Schema: bunqueue; Owner: -
--

CREATE DOMAIN bunqueue.label AS text COLLATE pg_catalog."C";


--
-- Name: sent_job; Type: TYPE; Schema: bunqueue; Owner: -
--

CREATE TYPE bunqueue.sent_job AS (
	id text,
	tag text,
	data bytea,
	fields text
);


--
-- Name: _active(text, text); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._active(queue_name text, lane_name text) RETURNS integer
    LANGUAGE plpgsql STABLE
    AS $$
begin
  if lane_name = '' then
    return (select count(*) from listed where queue = queue_name and state = 'active');
  end if;
  return (select count(*) from job where queue = queue_name and grp = lane_name and state = 'active');
end $$;


--
-- Name: _add_and_notify(jsonb, bytea, jsonb, text); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._add_and_notify(units jsonb, payloads bytea, flow jsonb, channel text) RETURNS jsonb
    LANGUAGE plpgsql
    AS $$
declare
  answer jsonb := add_jobs(units, payloads, flow, true);
begin
  perform pg_notify(channel, jsonb_build_array('', note)::text)
  from jsonb_array_elements(_settle(joined => true)) note where note->>0 in ('ready', 'events', 'outcome');
  return answer;
end $$;


--
-- Name: _add_edges(text, jsonb); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._add_edges(job_id text, edges jsonb) RETURNS void
    LANGUAGE plpgsql
    AS $$
begin
  insert into edge (job, other, is_child, policy, status)
  select job_id, e->>0, (e->1)::int >= 64, (_policies())[(e->1)::int / 8 % 8 + 1], (_statuses())[(e->1)::int % 8 + 1]
  from jsonb_array_elements(edges) e on conflict do nothing;
end $$;


SET default_tablespace = '';

SET default_table_access_method = heap;

--
-- Name: job; Type: TABLE; Schema: bunqueue; Owner: -
--

CREATE TABLE bunqueue.job (
    id bunqueue.label NOT NULL,
    queue bunqueue.label NOT NULL,
    state bunqueue.job_state NOT NULL,
    priority integer NOT NULL,
    rank integer NOT NULL,
    place bigint NOT NULL,
    seq bigint NOT NULL,
    entered_ms bigint NOT NULL,
    arrival bigint NOT NULL,
    created_ms bigint NOT NULL,
    run_at_ms bigint NOT NULL,
    started_ms bigint,
    due_ms bigint,
    attempts_made integer DEFAULT 0 NOT NULL,
    max_timeline integer NOT NULL,
    in_line boolean DEFAULT false NOT NULL,
    has_edges boolean DEFAULT false NOT NULL,
    unreviewed boolean DEFAULT false NOT NULL,
    awaited boolean DEFAULT false NOT NULL,
    counted boolean DEFAULT false NOT NULL,
    grp bunqueue.label,
    custom_id bunqueue.label,
    name text NOT NULL,
    options jsonb NOT NULL,
    terms jsonb,
    extras jsonb NOT NULL,
    token text,
    owner text,
    lease_ms bigint,
    beat_ms bigint,
    begun boolean,
    started_before_ms bigint,
    suspected_until_ms bigint,
    progress_event_ms bigint,
    retired jsonb,
    data bytea NOT NULL,
    result bytea
)
WITH (autovacuum_vacuum_scale_factor='0.02', autovacuum_vacuum_threshold='1000', autovacuum_vacuum_cost_delay='0');


--
-- Name: _add_failure_call(bunqueue.job); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._add_failure_call(j bunqueue.job) RETURNS void
    LANGUAGE plpgsql
    AS $$
declare
  millis text := lpad(to_hex(_now()), 12, '0');
  uuid7 text := millis || '7' || right(replace(gen_random_uuid()::text, '-', ''), 19);
  failed_job json := json_build_array(
    j.id, j.queue, 0, 4, j.priority, j.run_at_ms, j.entered_ms, j.created_ms, j.started_ms, j.attempts_made,
    j.name, j.options::text, j.custom_id, j.terms,
    case when j.has_edges then jsonb_set(j.extras, '{links,2}', _edges(j.id)) else j.extras end, -1);
begin
  perform _insert(jsonb_build_object(
    'queue', j.queue, 'priority', 1000000, 'max_timeline', j.max_timeline, 'options', '{"remove_on_complete": true}',
    'jobs', jsonb_build_array(jsonb_build_array(uuid7::uuid, j.name || '.on_failure', 1, octet_length(j.data))),
    'extras', jsonb_strip_nulls(jsonb_build_object(
      'failed_job', failed_job::text, 'tags', (j.extras->'tags') - 'bunqueue:on_failure', 'trace', j.extras->'trace',
      'free_start', case when j.started_ms is null then true end))
  ), j.data, false, false);
  perform _count_added(j.queue, 1);
end $$;


--
-- Name: _add_step(bunqueue.job, text); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._add_step(j bunqueue.job, step text) RETURNS bunqueue.job
    LANGUAGE plpgsql
    AS $$
declare
  steps jsonb := j.extras->'timeline';
begin
  if jsonb_typeof(steps) is distinct from 'array' then
    select jsonb_agg(jsonb_build_array(name, at_ms)) into steps from (values
      (case when steps is not null then 'waiting-children'
        when j.run_at_ms > j.created_ms then 'delayed' else 'waiting' end, j.created_ms),
      ('unblocked', nullif(steps::bigint, -1)),
      ('active', j.started_ms),
      ('completed', case when j.state = 'completed' then j.entered_ms end)
    ) so_far (name, at_ms) where at_ms is not null;
  end if;
  j.extras := _with_step(jsonb_set(j.extras, '{timeline}', steps), step, j.max_timeline);
  return j;
end $$;


--
-- Name: _admit(jsonb, bytea, boolean); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._admit(unit jsonb, payloads bytea, joined boolean DEFAULT false) RETURNS jsonb
    LANGUAGE plpgsql
    AS $$
declare
  job_id text := unit#>>'{jobs,0,0}';
  queue_name text := unit->>'queue';
  waits boolean := unit ? 'edges';
  reviewed boolean := unit ? 'review';
  rival record;
  prior job;
  problem jsonb;
  original jsonb;
begin
  if unit ?| '{custom_id,terms,group_limit,outside}' then
    rival := _rivals(unit, joined);
    prior := rival.prior;
    if rival.duplicate_of is not null then
      original := _described(rival.duplicate_of);
      if (_rivals(unit, joined)).duplicate_of is distinct from rival.duplicate_of then
        -- The original has just ended, so the new job may no longer be a duplicate.
        return _admit(unit, payloads, joined);
      end if;
      if rival.by_key and unit#>'{terms,2}' = '1' then
        update unique_key set until_ms = greatest(until_ms, _now() + coalesce((unit#>>'{terms,1}')::bigint, ttl_ms))
        where queue = queue_name and key = unit#>>'{terms,0}' and until_ms is not null;
      end if;
      perform _emit(queue_name, 'duplicated', rival.duplicate_of);
      return original;
    end if;
    problem := _refusal(unit, prior);
    if problem is not null then
      return jsonb_build_object('error', problem);
    end if;
    perform _retire_custom_id(unit);
    if unit ? 'terms' then
      perform _take_key(job_id, queue_name, unit->'terms', prior.id);
      if not _has_begun(prior) then
        perform _delete(array[prior.id], false), _emit(queue_name, 'removed', prior.id);
      end if;
    end if;
  end if;
  if waits then
    perform _add_edges(job_id, unit->'edges');
  end if;
  if reviewed then
    -- An application's transaction must not lock the dependencies, or they could not end until it
    -- commits.
    problem := _review(job_id, locking => not joined);
    waits := problem is not null or _must_wait(job_id);
  end if;
  perform _insert(unit, payloads, waits, waits and joined and reviewed);
  if problem is not null then
    perform _fail_for_good(_find(job_id), problem);
  end if;
  return case when reviewed then _described(job_id) end;
end $$;


--
-- Name: _adopt(jsonb); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._adopt(parent jsonb) RETURNS void
    LANGUAGE plpgsql
    AS $$
declare
  j job;
begin
  if parent->'outside' <> '[]' then
    -- Without this lock, two calls could each add half of a cycle, and neither would see the cycle.
    perform pg_advisory_xact_lock(_lock_id('cycles', ''));
  end if;
  j := _find(parent->>'id');
  perform _check_parent(j, parent->>'token', (parent->'levels')::int, parent->'outside');
  if parent ? 'step' then
    if (_find_step(j.id, 'start', parent->>'step')).job is not null then
      perform _raise(_error('DuplicateJobError', format('step %L has started its child already', parent->>'step')));
    end if;
    j := _put_step(_forgive(j), null, 'start', parent->>'step', 'done', _now(),
      convert_to(parent#>>'{edges,0,0}', 'UTF8'), (parent->'max_bytes')::bigint);
  end if;
  perform _add_edges(j.id, parent->'edges');
  j.has_edges := true;
  j.extras := '{"links": [null, 0, []]}' || j.extras;
  if j.state <= 'delayed' then
    j := _enter(_add_step(j, 'waiting-children'), 'waiting-children');
  end if;
  perform _save(j);
end $$;


--
-- Name: _after_completions(text, text[], jsonb); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._after_completions(queue_name text, ids text[], runs jsonb) RETURNS void
    LANGUAGE plpgsql
    AS $$
declare
  j record;
  groups text[] := '{}';
  unwanted text[] := '{}';
  kept int;
begin
  for j in
    select id, grp, terms, awaited, options->'remove_on_complete' retention, runs->id->4 successor
    from job where id = any(ids) order by arrival
  loop
    if j.terms is not null then
      perform _free_key(j.id, queue_name, j.terms);
    end if;
    if j.awaited then
      perform _note('outcome', j.id);
    end if;
    if j.grp is not null then
      groups := groups || j.grp::text;
    end if;
    if j.successor <> 'null' then
      if _admit(j.successor, (select data || '' from job where id = j.id)) is null then
        perform _count_added(queue_name, 1);
      end if;
    end if;
    if j.retention = 'true' then
      unwanted := unwanted || j.id::text;
    elsif j.retention->>0 is not null then
      -- One `_keep_newest` with `kept`, below, has the same effect as one after each job would.
      kept := least(kept + 1, _kept_count(j.retention));
    end if;
  end loop;
  if groups <> '{}' then
    perform _touch_lanes(queue_name, groups);
  end if;
  perform _delete_finished(unwanted), _keep_newest(queue_name, kept);
end $$;


--
-- Name: _announce_completions(text, text[]); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._announce_completions(queue_name text, ids text[]) RETURNS void
    LANGUAGE plpgsql
    AS $$
declare
  starts boolean := _is_heard(queue_name, 'active');
  ends boolean := _is_heard(queue_name, 'completed');
begin
  if starts or ends then
    insert into new_event (type, queue, job, at_ms, result)
    select type, queue, id, entered_ms, value
    from job, lateral (values ('active', null, starts and not begun), ('completed', result, ends)) e (type, value, heard)
    where id = any(ids) and heard order by arrival, type;
    perform _note('events', ''::text);
  end if;
end $$;


--
-- Name: _apply_completions(text[]); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._apply_completions(ids text[]) RETURNS void
    LANGUAGE plpgsql
    AS $$
declare
  dependents text[] := _lock_dependents(ids);
  job_id text;
begin
  if dependents <> '{}' then
    update edge set status = 'met' where other = any(ids) and status in ('unmet', 'skipped')
      -- An application may have committed another dependent since `_lock_dependents`. That job is
      -- not locked here, and `apply_deadlines` reviews its edges later.
      and job in (select unnest(dependents)) is true;
    foreach job_id in array dependents loop
      perform _settle_waiting(job) from job where id = job_id;
    end loop;
  end if;
end $$;


--
-- Name: _apply_losses(); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._apply_losses() RETURNS boolean
    LANGUAGE plpgsql
    AS $$
declare
  lost loss;
  done bigint := 0;
  job_id text;
  j job;
begin
  loop
    select * into lost from loss where number > done order by number limit 1;
    exit when not found;
    done := lost.number;
    delete from loss where number = done;
    foreach job_id in array _lock_dependents(array[lost.job]) loop
      select * into j from job where id = job_id;
      if j.state = 'waiting-children' then
        perform _settle_waiting(j, _review_edge(j.id, lost.job, false, lost.queue));
      end if;
    end loop;
  end loop;
  return done > 0;
end $$;


--
-- Name: _begin(bunqueue.job); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._begin(j bunqueue.job) RETURNS bunqueue.job
    LANGUAGE plpgsql
    AS $$
begin
  if not j.begun then
    j.begun := true;
    perform _emit(j.queue, 'active', j.id);
  end if;
  return j;
end $$;


--
-- Name: _check_parent(bunqueue.job, text, integer, jsonb); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._check_parent(j bunqueue.job, run_token text, levels integer, outside jsonb) RETURNS void
    LANGUAGE plpgsql
    AS $$
declare
  level int := 1;
  above text := j.extras#>>'{links,0}';
  pair jsonb;
begin
  if j.state > 'active' then
    perform _raise_about(j.id, 'JobStateError', 'job %s is %s and takes no children any more', j.state::text);
  elsif run_token is not null and _judge_or_raise(j, run_token) is not null then
    perform _raise_about(j.id, 'JobStateError', 'this run of job %s has lost its lock, so it adds no children');
  end if;
  while above is not null loop
    select extras#>>'{links,0}' into above from job where id = above;
    level := level + found::int;
  end loop;
  if level + levels > 100 then
    perform _raise(_error('FlowError', format(
      'job %s is at level %s of its flow: %s more would be more than 100', j.id, level, levels)));
  end if;
  for pair in select jsonb_array_elements(outside) loop
    if exists (
      with recursive awaited (id) as (
        select (pair->>1)::label collate "C"
        union select unnest(array(select other from edge where job = id and status = 'unmet')) from awaited)
      select from awaited where id = j.id
    ) then
      perform _raise(_error('FlowError', format(
        '%s would wait for its own parent: %s', pair->>0,
        concat_ws(' -> ', j.id, pair->>0, nullif(pair->>1, j.id), j.id))));
    end if;
  end loop;
end $$;


--
-- Name: queue; Type: TABLE; Schema: bunqueue; Owner: -
--

CREATE TABLE bunqueue.queue (
    name bunqueue.label NOT NULL,
    number bigint NOT NULL,
    paused_ms bigint,
    limited boolean DEFAULT false NOT NULL,
    group_concurrency integer,
    stalls jsonb,
    dlq jsonb,
    unused_since_ms bigint,
    event_number bigint DEFAULT 0 NOT NULL,
    added bigint DEFAULT 0 NOT NULL,
    completed bigint DEFAULT 0 NOT NULL,
    failed bigint DEFAULT 0 NOT NULL
);


--
-- Name: _claim_grouped(bunqueue.queue, bunqueue.claim_state, text); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._claim_grouped(q bunqueue.queue, c bunqueue.claim_state, only_group text) RETURNS bunqueue.claim_state
    LANGUAGE plpgsql
    AS $$
declare
  next_groups text[];
  served_groups text[];
  -- Other calls have locked all ready jobs of these groups.
  busy_groups text[] := '{}';
  locked candidate[];
  started_before int;
begin
  perform _lock_lanes(q);
  while _still_wanted(c) > 0 loop
    next_groups := _next_groups(q.name, only_group, busy_groups, _still_wanted(c));
    if next_groups = '{}' then
      c.stopped_early := busy_groups <> '{}';
      exit;
    end if;
    locked := _lock_grouped(q, next_groups, _still_wanted(c));
    if locked = '{}' then
      busy_groups := busy_groups || next_groups;
    end if;
    started_before := cardinality(c.started_ids);
    c := _start_candidates(q, c, locked, grouped => true);
    served_groups := array(select grp from unnest(locked[:cardinality(c.started_ids) - started_before]));
    perform _count_starts(q.name, served_groups);
    perform _update_turns(q, served_groups, served => only_group is null);
    perform _update_turns(q, array(select unnest(next_groups) except select unnest(served_groups)));
  end loop;
  return c;
end $$;


--
-- Name: _claim_in_line(text, integer, text, bigint, text, bigint); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._claim_in_line(queue_name text, most integer, tokens text, lease bigint, holder text, past bigint) RETURNS SETOF bunqueue.sent_job
    LANGUAGE plpgsql
    AS $$
declare
  now bigint := _now();
  base bigint;
  ids text[];
  last_seq bigint;
  are_plain boolean;
begin
  select array_agg(id), max(seq), bool_and(is_plain) into ids, last_seq, are_plain from (
    select id, seq, due_ms is null and not has_edges and not extras ?| '{timeline,stalls}' is_plain
    from job where queue = queue_name and in_line and seq > past
      and exists (select from queue where name = queue_name and paused_ms is null and not limited)
      and not exists (select from job where queue = queue_name and state = 'delayed' and run_at_ms <= now)
      and not exists (select from job where queue = queue_name and state <= 'prioritized' and grp is null and not in_line)
      and not exists (select from interest where type = 'active' and queue in (queue_name, ''))
    order by seq limit most for no key update skip locked) locked;
  if are_plain and (cardinality(ids) = most or not _has_group_work(queue_name)) then
    base := nextval('positions');
    return query with started as (
      update shown set
        state = 'active', in_line = false, entered_ms = now, arrival = base + array_position(ids, id::text),
        started_before_ms = started_ms, started_ms = now, beat_ms = now, suspected_until_ms = null,
        token = tokens || array_position(ids, id::text), owner = holder, lease_ms = lease, begun = true,
        due_ms = now + least(lease, (options->'timeout_ms')::bigint)
      where id = any(ids) returning id, token, data, fields, arrival)
    select id::text, token, case when fits then data end, case when fits then fields end
    from started, lateral (select octet_length(data) + octet_length(fields) <= 98304 / cardinality(ids) fits) size
    order by arrival;
    return next (null, null, null, concat('[', last_seq, ',null,[]]'))::sent_job;
  end if;
end $$;


--
-- Name: _claim_ready(bunqueue.queue, bunqueue.claim_state, text); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._claim_ready(q bunqueue.queue, c bunqueue.claim_state, only_group text) RETURNS bunqueue.claim_state
    LANGUAGE plpgsql
    AS $$
begin
  if c.prefetch and c.wanted > 1 and _has_limits(q) then
    -- Prefetched jobs would count against the limits before they run.
    c.wanted := 1;
  end if;
  if only_group is null or only_group = '' then
    c := _claim_ungrouped(q, c);
  end if;
  if only_group is distinct from '' and _still_wanted(c) > 0 and _has_group_work(q.name) then
    c := _claim_grouped(q, c, only_group);
  end if;
  return c;
end $$;


--
-- Name: _claim_ungrouped(bunqueue.queue, bunqueue.claim_state); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._claim_ungrouped(q bunqueue.queue, c bunqueue.claim_state) RETURNS bunqueue.claim_state
    LANGUAGE plpgsql
    AS $$
declare
  locked candidate[];
  started_before int;
begin
  while _still_wanted(c) > 0 loop
    locked := _lock_ungrouped(q.name, _still_wanted(c), c.last_seq);
    started_before := cardinality(c.started_ids);
    c := _start_candidates(q, c, locked, grouped => false);
    if cardinality(c.started_ids) - started_before = cardinality(locked) then
      -- No job has expired, so another round would find nothing new after `last_seq`. But a job with a
      -- lower `seq` may have been committed late, so a claim without any job searches again from the head.
      exit when c.started_ids <> '{}' or c.last_seq = 0;
      c.last_seq := 0;
    end if;
  end loop;
  return c;
end $$;


--
-- Name: _commit_durably(); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._commit_durably() RETURNS text
    LANGUAGE sql
    AS $$
  select case when current_setting('synchronous_commit') = 'off'
    then set_config('synchronous_commit', 'on', true) end
$$;


--
-- Name: _commit_lazily(); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._commit_lazily() RETURNS text
    LANGUAGE sql
    AS $$
  select set_config('synchronous_commit', 'off', true)
$$;


--
-- Name: _count_added(text, integer); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._count_added(queue_name text, jobs integer) RETURNS void
    LANGUAGE plpgsql
    AS $$
begin
  if jobs > 0 then
    insert into tally values (queue_name, _now(), jobs, 0, 0);
    perform _note('ready', queue_name);
  end if;
end $$;


--
-- Name: _count_starts(text, text[]); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._count_starts(queue_name text, names text[]) RETURNS void
    LANGUAGE plpgsql
    AS $$
declare
  counts jsonb := (select jsonb_object_agg(name, n) from (select name, count(*) n from unnest(names) name group by 1) c);
  lanes tid[] := _lane_rows(queue_name, names);
begin
  with counted as (
    update lane set starts = starts + (counts->name)::int
    where ctid = any(lanes) and per_ms is not null returning *)
  insert into lane_start select queue, name, _now(), starts - (counts->name)::int + 1, starts from counted;
end $$;


--
-- Name: _define_view(text, text); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._define_view(name text, query text) RETURNS void
    LANGUAGE plpgsql
    AS $$
begin
  execute format('create view next_view as %s', query);
  if pg_get_viewdef(to_regclass(name)) is distinct from pg_get_viewdef(to_regclass('next_view')) then
    execute format('create or replace view %I as %s', name, query);
  end if;
  drop view next_view;
end $$;


--
-- Name: _delete(text[], boolean); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._delete(ids text[], remember boolean) RETURNS void
    LANGUAGE plpgsql
    AS $$
declare
  j record;
begin
  insert into outcome (id, queue, deleted_ms, failure, result)
  select id, queue, _now(), case when state = 'failed' then extras->'failure' end, result from job
  where id = any(ids) and state > 'active' and (remember or _is_needed(id));
  update scheduled_job s set ended = (select state from job where id = s.job and state > 'active')
  where s.job = any(ids);
  delete from log_line where job = any(ids);
  delete from edge where job = any(ids) and number > 0;
  for j in
    with gone as (
      delete from job where id = any(ids)
      returning id, queue, state, grp, terms, token, awaited, extras ? 'step_totals' has_steps)
    select * from gone where state <> 'completed' or has_steps
  loop
    if j.has_steps then
      delete from step where job = j.id;
      continue when j.state = 'completed';
    end if;
    perform _note_loss(j.id, j.queue), _free_key(j.id, j.queue, j.terms);
    continue when j.state = 'failed';
    if j.state = 'active' then
      perform _note('ended', 'lock_lost ' || j.token);
    end if;
    if j.grp is not null then
      perform _touch_lanes(j.queue, array[j.grp]);
    end if;
    if j.awaited then
      perform _note('outcome', j.id);
    end if;
  end loop;
end $$;


--
-- Name: _delete_finished(text[]); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._delete_finished(ids text[]) RETURNS integer
    LANGUAGE plpgsql
    AS $$
begin
  if ids = '{}' then
    return 0;
  end if;
  ids := array(select id from job where id = any(ids) and state > 'active' for update skip locked);
  perform _delete(ids, true);
  return cardinality(ids);
end $$;


--
-- Name: _delete_left_keys(); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._delete_left_keys() RETURNS void
    LANGUAGE plpgsql
    AS $$
declare
  k left_key;
begin
  for k in with gone as (delete from left_key returning *) select distinct * from gone loop
    perform from unique_key where queue = k.queue and key = k.key for update skip locked;
    if found then
      delete from unique_key where queue = k.queue and key = k.key and not _is_taken(unique_key);
    else
      insert into left_key select queue, key from unique_key where queue = k.queue and key = k.key;
    end if;
  end loop;
end $$;


--
-- Name: _deletion_time(bunqueue.job); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._deletion_time(j bunqueue.job) RETURNS bigint
    LANGUAGE sql IMMUTABLE
    AS $$
  select least(j.entered_ms + (_retention(j)->>1)::bigint, (j.extras#>>'{letter,1}')::bigint)
$$;


--
-- Name: _described(text); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._described(job_id text) RETURNS jsonb
    LANGUAGE plpgsql
    AS $$
begin
  return jsonb_build_object('id', job_id) || coalesce((
    select jsonb_build_object('fields', fields, 'data', case when octet_length(data) <= 4096 then encode(data, 'hex') end)
    from shown where id = job_id), '{}');
end $$;


--
-- Name: _dlq(bunqueue.queue); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._dlq(q bunqueue.queue) RETURNS jsonb
    LANGUAGE sql IMMUTABLE
    AS $$
  select coalesce(q.dlq, '{"auto_retry": false, "max_age_ms": 604800000, "max_entries": 10000}')
$$;


--
-- Name: _drop_idle_losses(); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._drop_idle_losses() RETURNS void
    LANGUAGE plpgsql
    AS $$
declare
  dependents text[] := _lock_dependents(array(select job from loss where number > 0));
begin
  if not exists (select from job where id = any(dependents) and state::text = 'waiting-children') then
    delete from loss where number > 0;
  end if;
end $$;


--
-- Name: _edges(text); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._edges(job_id text) RETURNS jsonb
    LANGUAGE plpgsql STABLE
    AS $$
begin
  return to_jsonb(array(
    select jsonb_build_array(other,
      is_child::int * 64 + (array_position(_policies(), policy) - 1) * 8 + array_position(_statuses(), status) - 1)
    from listed_edge where job = job_id order by number));
end $$;


--
-- Name: _emit(text, text, text, jsonb); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._emit(queue_name text, event_type text, job_id text DEFAULT NULL::text, more jsonb DEFAULT NULL::jsonb) RETURNS void
    LANGUAGE plpgsql
    AS $$
begin
  if _is_heard(queue_name, event_type) then
    perform _emit_each(queue_name, event_type, array[job_id], more);
  end if;
end $$;


--
-- Name: _emit_each(text, text, text[], jsonb); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._emit_each(queue_name text, event_type text, ids text[], more jsonb DEFAULT NULL::jsonb) RETURNS void
    LANGUAGE plpgsql
    AS $$
begin
  insert into new_event (type, queue, job, at_ms, details)
  select event_type, queue_name, unnest(ids), _now(), more;
  perform _note('events', ''::text);
end $$;


--
-- Name: _end_overdue_run(bunqueue.job, bigint, bigint); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._end_overdue_run(j bunqueue.job, wait bigint, confirm_after bigint) RETURNS void
    LANGUAGE plpgsql
    AS $$
declare
  failure jsonb := _overdue(j);
begin
  if failure->>0 = 'timeout' then
    perform _fail_run(j, failure, wait);
  elsif j.lease_ms is null and j.suspected_until_ms is null then
    j.suspected_until_ms := _now() + confirm_after;
    perform _save(j);
  elsif not j.begun then
    perform _give_back(j, 0, started => false, lost => true);
  else
    perform _emit(j.queue, 'stalled', j.id, jsonb_build_object('error', failure->1));
    perform _fail_run(j, failure, wait, lost => true);
  end if;
end $$;


--
-- Name: _enter(bunqueue.job, bunqueue.job_state); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._enter(j bunqueue.job, new_state bunqueue.job_state) RETURNS bunqueue.job
    LANGUAGE plpgsql
    AS $$
begin
  j.state := new_state;
  j.entered_ms := _now();
  j.arrival := nextval('positions');
  return j;
end $$;


--
-- Name: _error(text, text, jsonb); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._error(class text, message text, attributes jsonb DEFAULT '{}'::jsonb) RETURNS jsonb
    LANGUAGE sql STABLE
    AS $$
  select jsonb_build_object('class', class, 'message', message, 'attributes', attributes)
$$;


--
-- Name: _expire(bunqueue.job); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._expire(j bunqueue.job) RETURNS void
    LANGUAGE sql
    AS $$
  select _fail_for_good(j, _failure('ttl_expired', format(
    'not started within its ttl of %s s', (j.options->'ttl_ms')::float8 / 1000)))
$$;


--
-- Name: _fail_for_good(bunqueue.job, jsonb); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._fail_for_good(j bunqueue.job, failure jsonb) RETURNS void
    LANGUAGE plpgsql
    AS $$
begin
  -- The caller may hold only a weaker lock, under which other calls could still add dependents.
  perform from job where id = j.id for update;
  j := _with_letter(_enter(_add_step(_with_failure(j, failure, null), 'failed'), 'failed'));
  perform _save(j), _free_key(j.id, j.queue, j.terms), _note_loss(j.id, j.queue), _note('left', j.queue);
  insert into tally values (j.queue, _now(), 0, 0, 1);
  if j.awaited then
    perform _note('outcome', j.id);
  end if;
  perform _emit(j.queue, 'failed', j.id, jsonb_build_object(
    'error', failure->1, 'reason', failure->0, 'attempt', j.attempts_made, 'terminal', true));
  if j.extras->'tags' ? 'bunqueue:on_failure' then
    perform _add_failure_call(j);
  end if;
  if _retention(j) = 'true' then
    perform _delete(array[j.id], true);
  else
    perform _emit(j.queue, 'dlq_added', j.id, jsonb_build_object('reason', failure->0)), _note('dead', j.queue);
    perform _keep_newest(j.queue, _kept_count(_retention(j)));
  end if;
end $$;


--
-- Name: _fail_run(bunqueue.job, jsonb, bigint, text, boolean); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._fail_run(j bunqueue.job, failure jsonb, wait bigint, error_type text DEFAULT NULL::text, lost boolean DEFAULT false) RETURNS boolean
    LANGUAGE plpgsql
    AS $$
declare
  reason text := failure->>0;
  stalls int := coalesce((j.extras->'stalls')::int, 0) + lost::int;
  final boolean;
begin
  j := _begin(j);
  j.attempts_made := j.attempts_made + 1;
  j.extras := j.extras || jsonb_build_object('stalls', stalls, 'attempts', _last(
    coalesce(j.extras->'attempts', '[]') || jsonb_build_array(
      jsonb_build_array(j.attempts_made, j.started_ms, _now(), reason, failure->1, error_type, j.owner)), 50));
  final := reason in ('unrecoverable', 'undecodable', 'cancelled') or j.attempts_made >= _max_attempts(j)
    or (lost and (_stalls(_need_queue(j.queue))->'max_stalls')::int between 1 and stalls);
  j := _retire(j, case when reason in ('cancelled', 'timeout', 'stalled') then reason else 'lock_lost' end, lost and not final);
  if final then
    if reason = 'unknown' then
      failure[0] := '"max_attempts_exceeded"';
    end if;
    perform _fail_for_good(j, failure);
  else
    perform _save(_make_pending(_add_step(_with_failure(j, failure, wait), 'retrying'), _now() + wait));
    perform _emit(j.queue, 'failed', j.id, jsonb_build_object(
      'error', failure->1, 'attempt', j.attempts_made, 'terminal', false, 'retry_at_ms', _now() + wait));
  end if;
  return not final;
end $$;


--
-- Name: _failure(text, text); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._failure(reason text, error text) RETURNS jsonb
    LANGUAGE sql STABLE
    AS $$
  select jsonb_build_array(reason, error, '[]'::jsonb)
$$;


--
-- Name: _find(text, text); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._find(job_id text, queue_name text DEFAULT NULL::text) RETURNS bunqueue.job
    LANGUAGE plpgsql
    AS $$
declare
  j job;
begin
  select * into j from job where id = job_id for update;
  if not found or j.queue <> queue_name then
    perform _raise_about(job_id, 'JobNotFoundError', 'there is no job %L: it never existed or was removed');
  end if;
  return j;
end $$;


--
-- Name: step; Type: TABLE; Schema: bunqueue; Owner: -
--

CREATE TABLE bunqueue.step (
    job bunqueue.label NOT NULL,
    kind bunqueue.label NOT NULL,
    name bunqueue.label NOT NULL,
    number integer NOT NULL,
    status text NOT NULL,
    at_ms bigint NOT NULL,
    value bytea
);


--
-- Name: _find_step(text, text, text); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._find_step(job_id text, step_kind text, step_name text) RETURNS bunqueue.step
    LANGUAGE plpgsql
    AS $$
begin
  return (select step from step where job = job_id and kind = step_kind and name = step_name);
end $$;


--
-- Name: _find_waiting(text, text, bunqueue.job_state, text); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._find_waiting(job_id text, queue_name text, latest bunqueue.job_state, what text) RETURNS bunqueue.job
    LANGUAGE plpgsql
    AS $$
declare
  j job := _find(job_id, queue_name);
begin
  if j.state > latest then
    perform _raise_about(job_id, 'JobStateError', 'job %s is %s', concat(
      j.state, ' and cannot be ', what, case when j.state > 'active' then '; retry() runs it again' end));
  end if;
  return j;
end $$;


--
-- Name: _forgive(bunqueue.job); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._forgive(j bunqueue.job) RETURNS bunqueue.job
    LANGUAGE plpgsql
    AS $$
begin
  if (j.extras#>>'{steps,0}')::int is distinct from j.attempts_made then
    j.extras := j.extras - 'stalls' || jsonb_build_object('steps', jsonb_build_array(j.attempts_made, null, '[]'::jsonb));
  end if;
  return j;
end $$;


--
-- Name: _forgiven(jsonb); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._forgiven(extras jsonb) RETURNS integer
    LANGUAGE sql IMMUTABLE
    AS $$
  select coalesce((extras#>>'{steps,0}')::int, 0)
$$;


--
-- Name: _free_key(text, text, jsonb); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._free_key(job_id text, queue_name text, terms jsonb) RETURNS void
    LANGUAGE plpgsql STRICT
    AS $$
begin
  -- An application's transaction may hold the key's row, and the end of a job must not wait for it.
  -- A locked key goes into `left_key`, and clean-up deletes it later.
  perform from unique_key where queue = queue_name and key = terms->>0 and job = job_id and not held for update skip locked;
  if found then
    delete from unique_key where queue = queue_name and key = terms->>0;
  else
    insert into left_key
    select queue, key from unique_key where queue = queue_name and key = terms->>0 and job = job_id and not held;
  end if;
end $$;


--
-- Name: _give_back(bunqueue.job, bigint, boolean, boolean); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._give_back(j bunqueue.job, delay bigint, started boolean, lost boolean DEFAULT false) RETURNS void
    LANGUAGE plpgsql
    AS $$
begin
  j := _add_step(_retire(j, 'lock_lost', lost), 'released');
  j := _make_pending(j, case when delay = 0 then j.run_at_ms else _now() + delay end, keeps_place => delay = 0);
  if not started then
    j.started_ms := j.started_before_ms;
  end if;
  if lost then
    j.extras := j.extras || '{"lost_unstarted": true}';
  end if;
  perform _save(j), _emit(j.queue, 'released', j.id);
end $$;


--
-- Name: _group_lock_id(jsonb); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._group_lock_id(unit jsonb) RETURNS bigint
    LANGUAGE sql STABLE
    AS $$
  select _lock_id('group', (hashtext(concat(unit->>'queue', ' ', unit#>>'{extras,group}')) & 1023)::text)
$$;


--
-- Name: _has_begun(bunqueue.job); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._has_begun(j bunqueue.job) RETURNS boolean
    LANGUAGE sql IMMUTABLE
    AS $$
  select j.state >= 'active' or j.extras ? 'steps'
$$;


--
-- Name: _has_group_work(text); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._has_group_work(queue_name text) RETURNS boolean
    LANGUAGE plpgsql
    AS $$
begin
  return exists (select from lane_change where queue = queue_name)
    or exists (select from lane where queue = queue_name and turn is not null)
    or exists (select from lane where queue = queue_name and opens_ms <= _now());
end $$;


--
-- Name: _has_limits(bunqueue.queue); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._has_limits(q bunqueue.queue) RETURNS boolean
    LANGUAGE plpgsql
    AS $$
begin
  return q.group_concurrency is not null
    or exists (select from lane where queue = q.name and coalesce(concurrency, max_starts) is not null);
end $$;


--
-- Name: lane; Type: TABLE; Schema: bunqueue; Owner: -
--

CREATE TABLE bunqueue.lane (
    queue bunqueue.label NOT NULL,
    name bunqueue.label NOT NULL,
    turn bigint,
    opens_ms bigint,
    paused boolean DEFAULT false NOT NULL,
    concurrency integer,
    max_starts integer,
    per_ms bigint,
    rate_ends_ms bigint,
    cool_until_ms bigint,
    starts bigint DEFAULT 0 NOT NULL
);


--
-- Name: _has_rate(bunqueue.lane); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._has_rate(l bunqueue.lane) RETURNS boolean
    LANGUAGE sql STABLE
    AS $$
  select l.max_starts is not null and (l.rate_ends_ms > _now()) is not false
$$;


--
-- Name: _has_settings(bunqueue.lane); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._has_settings(l bunqueue.lane) RETURNS boolean
    LANGUAGE sql STABLE
    AS $$
  select (l.paused or l.concurrency is not null or _has_rate(l) or l.cool_until_ms > _now()) is true
$$;


--
-- Name: _insert(jsonb, bytea, boolean, boolean); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._insert(unit jsonb, payloads bytea, waits boolean, to_review boolean) RETURNS void
    LANGUAGE plpgsql
    AS $_$
declare
  now bigint := _now();
  queue_name text := unit->>'queue';
  settings jsonb := unit->>'options';
  more jsonb := coalesce(unit->'extras', '{}') || case when waits then '{"timeline": -1}' else '{}'::jsonb end;
  group_name text := more->>'group';
  level int := unit->'priority';
  run_at bigint := coalesce((unit->'run_at')::bigint, now + (unit->'delay')::bigint, now);
  first_state job_state := case when waits then 'waiting-children' else _pending_state(level, run_at > now) end;
  first_rank int := _rank(level, settings);
  lined boolean := first_state = 'waiting' and first_rank = 1 and run_at = now and group_name is null;
  due bigint := case when to_review then now else _ttl_deadline(settings, more, now, null) end;
  steps int := unit->'max_timeline';
  base bigint := nextval('positions');
begin
  insert into job (
    id, name, data, queue, state, priority, rank, place, seq, arrival, entered_ms, created_ms, run_at_ms, due_ms,
    max_timeline, in_line, has_edges, unreviewed, grp, custom_id, options, terms, extras)
  select j->>0, j->>1, substr(payloads, (j->2)::int, (j->3)::int), queue_name, first_state, level, first_rank,
    _place(run_at, base + n, settings), base + n, base + n, now, now, run_at, due,
    steps, lined, unit ? 'edges', to_review, group_name, unit->>'custom_id', settings, unit->'terms', more
  from jsonb_array_elements(unit->'jobs') with ordinality given (j, n);
  if _is_heard(queue_name, 'pushed') then
    perform _emit_each(
      queue_name, 'pushed', _texts(jsonb_path_query_array(unit, '$.jobs[*][0]')), jsonb_build_object('state', first_state));
  end if;
  if group_name is not null and not waits then
    perform _touch_lanes(queue_name, array[group_name]);
  end if;
end $_$;


--
-- Name: _is_heard(text, text); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._is_heard(queue_name text, event_type text) RETURNS boolean
    LANGUAGE plpgsql
    AS $$
begin
  return exists (select from interest where type = event_type and queue in (queue_name, ''));
end $$;


--
-- Name: _is_isolated(jsonb, text); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._is_isolated(extras jsonb, tokens text) RETURNS boolean
    LANGUAGE sql IMMUTABLE
    AS $$
  select coalesce(extras->'stalls' >= '2', false) and tokens like '%.w'
$$;


--
-- Name: _is_needed(text); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._is_needed(job_id text) RETURNS boolean
    LANGUAGE plpgsql STABLE
    AS $$
begin
  return exists (select from edge e where other = job_id and (select state from job where id = e.job) <> 'completed');
end $$;


--
-- Name: unique_key; Type: TABLE; Schema: bunqueue; Owner: -
--

CREATE TABLE bunqueue.unique_key (
    queue bunqueue.label NOT NULL,
    key bunqueue.label NOT NULL,
    job bunqueue.label NOT NULL,
    ttl_ms bigint,
    until_ms bigint,
    held boolean NOT NULL
);


--
-- Name: _is_taken(bunqueue.unique_key); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._is_taken(k bunqueue.unique_key) RETURNS boolean
    LANGUAGE plpgsql STABLE
    AS $$
begin
  return (k.until_ms > _now()) is not false and (k.held or (select state from job where id = k.job) <= 'active') is true;
end $$;


--
-- Name: _is_unused(bunqueue.queue); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._is_unused(q bunqueue.queue) RETURNS boolean
    LANGUAGE plpgsql
    AS $$
begin
  return q.paused_ms is null and q.stalls is null and q.dlq is null and q.group_concurrency is null
    and not exists (select from listed where queue = q.name)
    and not exists (select from lane where queue = q.name)
    and not exists (select from schedule where queue = q.name)
    and not exists (select from worker where queue = q.name)
    and not exists (select from unique_key where queue = q.name);
end $$;


--
-- Name: _judge(bunqueue.job, text, boolean); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._judge(j bunqueue.job, run_token text, late boolean DEFAULT false) RETURNS text
    LANGUAGE plpgsql
    AS $$
declare
  run jsonb;
begin
  if j.id is null then
    return 'gone';
  elsif j.state = 'active' and (run_token = j.token or (run_token is null and j.lease_ms is null)) then
    return null;
  end if;
  run := _retired_run(j, run_token);
  if run is null and (run_token = j.token) is not true then
    return 'not_issued';
  elsif j.state > 'active' then
    return 'already_finalized';
  elsif late and (run->1)::boolean and j.state <= 'delayed' then
    return null;
  end if;
  return 'lock_lost';
end $$;


--
-- Name: _judge_or_raise(bunqueue.job, text, boolean); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._judge_or_raise(j bunqueue.job, run_token text, late boolean DEFAULT false) RETURNS text
    LANGUAGE plpgsql
    AS $$
declare
  refused text := _judge(j, run_token, late);
begin
  if refused = 'not_issued' then
    perform _raise_about(j.id, 'LockError', 'job %s is not held by this token: it is missing or was never issued '
      'for it. Use the Job that pull() returned, or give its token');
  end if;
  return refused;
end $$;


--
-- Name: _keep_newest(text, integer); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._keep_newest(queue_name text, most integer) RETURNS void
    LANGUAGE plpgsql STRICT
    AS $$
begin
  perform _delete_finished(array(
    select id from job where counted and queue = queue_name order by arrival desc offset most));
end $$;


--
-- Name: _kept_count(jsonb); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._kept_count(retention jsonb) RETURNS integer
    LANGUAGE sql IMMUTABLE
    AS $$
  select (nullif(retention, 'true')->>0)::int
$$;


--
-- Name: _kept_cursor(text, text, bytea); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._kept_cursor(kind text, status text, value bytea) RETURNS bytea
    LANGUAGE sql IMMUTABLE
    AS $_$
  select case when kind = 'loop' and status = 'failed' then decode(substring(encode(value, 'escape') from '\], "([^"]*)"\]$'), 'base64') end
$_$;


--
-- Name: _key_rival(bunqueue.job); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._key_rival(j bunqueue.job) RETURNS text
    LANGUAGE plpgsql
    AS $$
declare
  owner_id text := key_owner(j.queue, j.terms->>0);
begin
  return case when owner_id <> j.id and (_standing(owner_id)).kind = 'live' then owner_id end;
end $$;


--
-- Name: _lane_rows(text, text[]); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._lane_rows(queue_name text, names text[]) RETURNS tid[]
    LANGUAGE plpgsql STABLE
    AS $$
begin
  return array(select (select ctid from lane where queue = queue_name and name = wanted) from unnest(names) wanted);
end $$;


--
-- Name: _last(jsonb, integer); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._last(items jsonb, most integer) RETURNS jsonb
    LANGUAGE sql IMMUTABLE
    AS $_$
  select case when jsonb_array_length(items) <= most then items
    else jsonb_path_query_array(items, '$[last - $n + 1 to last]', jsonb_set('{}', '{n}', most::text::jsonb)) end
$_$;


--
-- Name: _lasting(jsonb); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._lasting(runs jsonb) RETURNS SETOF bunqueue.job
    LANGUAGE plpgsql
    AS $$
declare
  ids text[] := array(select jsonb_object_keys(runs));
begin
  perform _commit_lazily();
  return query select * from (
    select * from job where id = any(ids) and state = 'active' and coalesce(token = runs->>id, lease_ms is null)
    order by id for no key update) locked order by arrival;
end $$;


--
-- Name: _lock_dependents(text[]); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._lock_dependents(ids text[]) RETURNS text[]
    LANGUAGE plpgsql
    AS $$
declare
  dependents text[] := array(
    select job from edge where other = any(ids) and status in ('unmet', 'skipped') group by job order by max(number));
begin
  if dependents <> '{}' then
    perform from job where id = any(dependents) order by id for no key update;
  end if;
  return dependents;
end $$;


--
-- Name: _lock_grouped(bunqueue.queue, text[], integer); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._lock_grouped(q bunqueue.queue, group_names text[], wanted integer) RETURNS bunqueue.candidate[]
    LANGUAGE plpgsql
    AS $$
begin
  return array(
    select j.candidate from unnest(group_names) with ordinality turn (name, n), lateral (
      select candidate, row_number() over () round from (
        select candidate from claimable where queue = q.name and grp = turn.name and state <= 'prioritized'
        order by rank, place, seq
        limit least(wanted / cardinality(group_names), (
          select _room(lane, q.group_concurrency) from lane where queue = q.name and lane.name = turn.name))
        for no key update skip locked) locked) j
    order by j.round, turn.n);
end $$;


--
-- Name: _lock_id(text, text); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._lock_id(purpose text, subject text) RETURNS bigint
    LANGUAGE sql STABLE
    AS $$
  select hashtextextended(current_schema()::text || ' ' || purpose || ' ' || subject, 0)
$$;


--
-- Name: _lock_lanes(bunqueue.queue); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._lock_lanes(q bunqueue.queue) RETURNS void
    LANGUAGE plpgsql
    AS $$
declare
  names text[];
begin
  perform pg_advisory_xact_lock(_lock_id('lanes', q.name));
  -- A rate limit's window is exact only if the clock is read under the lock.
  perform _read_clock();
  with changes as (delete from lane_change where queue = q.name returning *)
  select array(select lane from changes group by 1 order by min(number)) into names;
  if names <> '{}' then
    insert into lane (queue, name) select q.name, unnest(names) on conflict do nothing;
  end if;
  perform _update_turns(q, names || array(
    select name::text from lane where queue = q.name and opens_ms <= _now() order by opens_ms));
end $$;


--
-- Name: _lock_selected(text, jsonb, jsonb); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._lock_selected(queue_name text, listed_ids jsonb, states jsonb) RETURNS text[]
    LANGUAGE plpgsql
    AS $$
declare
  ids text[] := _texts(listed_ids);
begin
  return array(
    with locked as materialized (
      select id, queue, state, priority, run_at_ms from job where id = any(ids) order by id for update)
    select id from locked
    where queue = coalesce(queue_name, queue) and states ? _seen_state(state, priority, run_at_ms)::text
    order by array_position(ids, id::text));
end $$;


--
-- Name: _lock_settings(text); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._lock_settings(queue_name text) RETURNS bunqueue.queue
    LANGUAGE plpgsql
    AS $$
begin
  perform pg_advisory_xact_lock(_lock_id('settings', queue_name)), _note('ready', queue_name);
  return _need_queue(queue_name);
end $$;


--
-- Name: _lock_ungrouped(text, integer, bigint); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._lock_ungrouped(queue_name text, wanted integer, after_seq bigint) RETURNS bunqueue.candidate[]
    LANGUAGE plpgsql
    AS $$
begin
  return array(select candidate from (
    select * from (
      select candidate, rank, place, seq from claimable where queue = queue_name and in_line and seq > after_seq
      order by seq limit wanted for no key update skip locked) lined
    union all
    select * from (
      select candidate, rank, place, seq from claimable
      where queue = queue_name and state <= 'prioritized' and grp is null and not in_line
      order by rank, place, seq limit wanted for no key update skip locked) others
  ) both_kinds order by rank, place, seq);
end $$;


--
-- Name: _make_pending(bunqueue.job, bigint, boolean); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._make_pending(j bunqueue.job, run_at bigint, keeps_place boolean DEFAULT false) RETURNS bunqueue.job
    LANGUAGE plpgsql
    AS $$
begin
  j := _enter(j, _pending_state(j.priority, run_at > _now()));
  j.run_at_ms := run_at;
  if not keeps_place then
    j.seq := j.arrival;
  end if;
  return j;
end $$;


--
-- Name: _max_attempts(bunqueue.job); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._max_attempts(j bunqueue.job) RETURNS integer
    LANGUAGE sql IMMUTABLE
    AS $$
  select coalesce((j.options->'attempts')::int, 3) + _forgiven(j.extras)
$$;


--
-- Name: _must_wait(text); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._must_wait(job_id text) RETURNS boolean
    LANGUAGE plpgsql
    AS $$
begin
  return exists (select from edge where job = job_id and status = 'unmet');
end $$;


--
-- Name: _need_queue(text); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._need_queue(queue_name text) RETURNS bunqueue.queue
    LANGUAGE plpgsql
    AS $$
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


--
-- Name: _next_deadline(bunqueue.job); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._next_deadline(j bunqueue.job) RETURNS bigint
    LANGUAGE plpgsql
    AS $$
begin
  if j.state = 'active' then
    -- The timeout of a job does not run before its handler has begun.
    return _run_deadline(
      j.queue, j.options, case when j.begun then j.started_ms end, j.beat_ms, j.lease_ms, j.suspected_until_ms);
  elsif j.state > 'active' then
    return least(_deletion_time(j), (j.extras#>>'{letter,2}')::bigint);
  elsif j.unreviewed then
    return j.created_ms;
  end if;
  return _ttl_deadline(j.options, j.extras, j.created_ms, j.started_ms);
end $$;


--
-- Name: _next_groups(text, text, text[], bigint); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._next_groups(queue_name text, only_group text, skipped text[], most bigint) RETURNS text[]
    LANGUAGE plpgsql
    SET enable_sort TO 'off'
    AS $$
begin
  return array(
    select name from lane where queue = queue_name and turn is not null and (name = only_group) is not false
      and name <> all(skipped)
    order by turn limit most);
end $$;


--
-- Name: _next_start(bunqueue.queue); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._next_start(q bunqueue.queue) RETURNS bigint
    LANGUAGE plpgsql
    AS $$
declare
  opens bigint;
begin
  if q.limited then
    select _opens(lane) into opens from lane where queue = q.name and name = ''
      and exists (select from listed where queue = q.name and state <= 'prioritized');
  end if;
  return least(
    opens,
    (select min(run_at_ms) from job where queue = q.name and state = 'delayed'),
    (select min(opens_ms) from lane where queue = q.name));
end $$;


--
-- Name: _note(text, anyelement); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._note(kind text, subject anyelement) RETURNS void
    LANGUAGE plpgsql
    AS $$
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


--
-- Name: _note_loss(text, text); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._note_loss(job_id text, queue_name text) RETURNS void
    LANGUAGE plpgsql
    AS $$
begin
  if exists (select from edge where other = job_id) then
    insert into loss (job, queue) values (job_id, queue_name);
    perform _note('loss', ''::text);
  end if;
end $$;


--
-- Name: _notes(); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._notes() RETURNS jsonb
    LANGUAGE sql
    AS $$
  select ('[' || substr(coalesce(current_setting('bunqueue.notes', true), ''), 2) || ']')::jsonb
$$;


--
-- Name: _now(); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._now() RETURNS bigint
    LANGUAGE sql STABLE
    AS $$
  select coalesce(
    nullif(current_setting('bunqueue.now', true), '')::bigint,
    floor(date_part('epoch', statement_timestamp()) * 1000)::bigint)
$$;


--
-- Name: _opens(bunqueue.lane); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._opens(l bunqueue.lane) RETURNS bigint
    LANGUAGE plpgsql STABLE
    AS $$
declare
  window_opens bigint;
begin
  if _has_rate(l) and _used(l) >= l.max_starts then
    select least(at_ms + l.per_ms, l.rate_ends_ms) into window_opens from lane_start
    where queue = l.queue and lane = l.name and at_ms > _now() - l.per_ms and last > l.starts - l.max_starts
    order by at_ms, first limit 1;
  end if;
  return greatest(window_opens, case when l.cool_until_ms > _now() then l.cool_until_ms end);
end $$;


--
-- Name: _overdue(bunqueue.job); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._overdue(j bunqueue.job) RETURNS jsonb
    LANGUAGE sql STABLE
    AS $$
  select case
    -- The timeout is the reason if it came before the run was lost. For a run without a lease, the
    -- first missed heartbeat does not count: it only marks the run as suspected.
    when j.begun and j.started_ms + (j.options->'timeout_ms')::bigint
        <= case when coalesce(j.lease_ms, j.suspected_until_ms) is null then _now() else j.due_ms end then
      _failure('timeout', format('ran longer than its timeout of %s s', (j.options->'timeout_ms')::float8 / 1000))
    when j.lease_ms is null then
      _failure('stalled', format('no heartbeat for %s s', (_now() - j.beat_ms)::float8 / 1000))
    else _failure('stalled', format(
      'the lock%s expired: no heartbeat for %s s', ' of ' || j.owner, j.lease_ms::float8 / 1000)) end
$$;


--
-- Name: _pending_in_group(text, text); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._pending_in_group(queue_name text, group_name text) RETURNS TABLE(priority integer)
    LANGUAGE sql STABLE
    AS $$
  select priority from job where queue = queue_name and grp = group_name and state <= 'prioritized'
  union all
  select priority from (
    select priority, state from job where queue = queue_name and grp = group_name and state in ('delayed', 'active')
    offset 0
  ) others where state = 'delayed'
$$;


--
-- Name: _pending_state(integer, boolean); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._pending_state(priority integer, delayed boolean) RETURNS bunqueue.job_state
    LANGUAGE sql IMMUTABLE
    AS $$
  select case when delayed then 'delayed'::job_state when priority > 0 then 'prioritized' else 'waiting' end
$$;


--
-- Name: _place(bigint, bigint, jsonb); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._place(run_at bigint, seq bigint, options jsonb) RETURNS bigint
    LANGUAGE sql IMMUTABLE
    AS $$
  select case when options ? 'lifo' then -seq else run_at end
$$;


--
-- Name: _policies(); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._policies() RETURNS text[]
    LANGUAGE sql IMMUTABLE
    AS $$
  select '{fail,continue,ignore,remove,wait}'::text[]
$$;


--
-- Name: _prepare_retry(bunqueue.job, boolean); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._prepare_retry(j bunqueue.job, fresh boolean) RETURNS bunqueue.job
    LANGUAGE plpgsql
    AS $$
declare
  total int;
  size bigint;
begin
  delete from step where job = j.id and (fresh or _kept_cursor(kind, status, value) is null
    and jsonb_build_array(kind, name) in (select jsonb_array_elements(j.extras#>'{steps,2}')));
  update step set status = 'open', value = _kept_cursor(kind, status, value) where job = j.id and status = 'failed'
    and jsonb_build_array(kind, name) in (select jsonb_array_elements(j.extras#>'{steps,2}'));
  select count(*), coalesce(sum(octet_length(value)), 0) into total, size from step where job = j.id;
  if total = 0 then
    j.extras := j.extras - '{steps,step_totals}'::text[];
    return j;
  end if;
  -- Renumber the remaining steps without gaps. An UPDATE would need a join, whose plan may be
  -- quadratic.
  insert into step select job, kind, name, n, status, at_ms
  from (select *, row_number() over (order by number) n from step where job = j.id) kept where n <> number
  on conflict (job, kind, name) do update set number = excluded.number;
  -- If the step that held a failed child's result was deleted above, the job waits for that child
  -- again, because the child may have been retried too.
  update edge set status = 'unmet' where job = j.id and status = 'ignored' and other = any(array(
    select convert_from(value, 'UTF8') from step
    where job = j.id and kind = 'start' and (_find_step(j.id, 'result', name)).job is null));
  j.extras := jsonb_set(j.extras, '{steps}', '[0, null, []]', create_if_missing => false)
    || jsonb_build_object('step_totals', array[total, size]);
  return j;
end $$;


--
-- Name: _promote_due(text, integer); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._promote_due(queue_name text, most integer) RETURNS integer
    LANGUAGE plpgsql
    AS $$
declare
  now bigint := _now();
  ids text[];
  groups text[];
begin
  if not exists (select from job where queue = queue_name and state = 'delayed' and run_at_ms <= now) then
    return 0;
  end if;
  select array_agg(id), array_agg(grp) filter (where grp is not null) into ids, groups from (
    select id, grp from job where queue = queue_name and state = 'delayed' and run_at_ms <= now
    order by run_at_ms, seq limit most for no key update skip locked) due;
  update job set state = _pending_state(priority, false), entered_ms = run_at_ms where id = any(ids);
  if groups is not null then
    perform _touch_lanes(queue_name, groups);
  end if;
  return coalesce(cardinality(ids), 0);
end $$;


--
-- Name: _put_step(bunqueue.job, bunqueue.step, text, text, text, bigint, bytea, bigint); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._put_step(j bunqueue.job, old bunqueue.step, step_kind text, step_name text, new_status text, new_at bigint, payload bytea, max_bytes bigint) RETURNS bunqueue.job
    LANGUAGE plpgsql
    AS $$
declare
  total int := coalesce((j.extras#>>'{step_totals,0}')::int, 0) + (old.job is null)::int;
  size bigint := coalesce((j.extras#>>'{step_totals,1}')::bigint, 0)
    + coalesce(octet_length(payload), 0) - coalesce(octet_length(old.value), 0);
begin
  if max_bytes is not null and old.job is null and total > 10000 then
    perform _raise(_error('ValidationError', format('job %s has 10,000 steps and signals, which is the limit: '
      'use steps.loop, which is one step however many turns it has', j.id)));
  elsif size > max_bytes then
    perform _raise(_error('SerializationError', format(
      'the steps and signals of job %s would take %s bytes together; the limit max_data_bytes is %s. '
      'Keep large data elsewhere and pass its name',
      j.id, to_char(size, 'FM999,999,999,999'), to_char(max_bytes, 'FM999,999,999,999'))));
  end if;
  insert into step values (j.id, step_kind, step_name, total, new_status, new_at, payload)
  on conflict (job, kind, name) do update set status = new_status, at_ms = new_at, value = payload;
  j.extras := j.extras || jsonb_build_object('step_totals', array[total, size]);
  return j;
end $$;


--
-- Name: _raise(jsonb); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._raise(error jsonb) RETURNS void
    LANGUAGE plpgsql
    AS $$
begin
  raise exception using errcode = 'BQ001', message = error->>'message', detail = error::text;
end $$;


--
-- Name: _raise_about(text, text, text, text); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._raise_about(job_id text, class text, message text, more text DEFAULT ''::text) RETURNS void
    LANGUAGE sql
    AS $$
  select _raise(_error(class, format(message, job_id, more), jsonb_build_object('job_id', job_id)))
$$;


--
-- Name: _rank(integer, jsonb); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._rank(priority integer, options jsonb) RETURNS integer
    LANGUAGE sql IMMUTABLE
    AS $$
  select -2 * priority + (not options ? 'lifo')::int
$$;


--
-- Name: _read_clock(); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._read_clock() RETURNS text
    LANGUAGE sql
    AS $$
  select set_config('bunqueue.now', floor(date_part('epoch', clock_timestamp()) * 1000)::bigint::text, true)
  from bunqueue_schema where not virtual_clock
$$;


--
-- Name: schedule; Type: TABLE; Schema: bunqueue; Owner: -
--

CREATE TABLE bunqueue.schedule (
    queue bunqueue.label NOT NULL,
    id bunqueue.label NOT NULL,
    version bigint NOT NULL,
    definition text NOT NULL,
    progress jsonb NOT NULL,
    planned_ms bigint
);


--
-- Name: _reason_to_skip(bunqueue.schedule, jsonb, jsonb); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._reason_to_skip(s bunqueue.schedule, firing jsonb, unit jsonb) RETURNS text
    LANGUAGE plpgsql
    AS $$
declare
  last_id text := s.progress->>'job_id';
  rival record;
begin
  if (firing->'needs_worker')::boolean and not exists (select from worker where queue = s.queue and not stale) then
    return 'no_worker';
  end if;
  -- The new job would overlap an unfinished one: either the last scheduled job, or a job that a user
  -- has triggered since then.
  if (firing->'prevent_overlap')::boolean and ((_standing(last_id)).kind = 'live' or exists (
      select from scheduled_job where queue = s.queue and schedule = s.id and (_standing(job)).kind = 'live'
        and number > coalesce((select number from scheduled_job where job = last_id), 0))) then
    return 'overlap';
  end if;
  rival := _rivals(unit, false);
  if rival.duplicate_of is not null then
    return 'duplicate';
  end if;
  return case _refusal(unit, rival.prior)->>'class'
    when 'GroupFullError' then 'group_full' when 'DuplicateJobError' then 'duplicate' end;
end $$;


--
-- Name: _refusal(jsonb, bunqueue.job); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._refusal(unit jsonb, prior bunqueue.job) RETURNS jsonb
    LANGUAGE plpgsql
    AS $$
declare
  queue_name text := unit->>'queue';
  group_name text := unit#>>'{extras,group}';
  most int := unit->'group_limit';
  waiting bigint;
  other_id text;
begin
  if most is not null and (not _has_begun(prior) and prior.grp = group_name) is not true then
    perform pg_advisory_xact_lock(_group_lock_id(unit));
    waiting := (select count(*) from _pending_in_group(queue_name, group_name));
    if waiting + coalesce((unit->'nth_of_group')::int, 1) > most then
      return _error('GroupFullError', format(
        'group %L of queue %L has %s waiting jobs%s; group_limit=%s allows no more. Add it later, or raise the limit',
        group_name, queue_name, waiting,
        case when waiting < most then ', and this flow would add ' || (unit->>'nth_of_group') end, most));
    end if;
  end if;
  if unit ? 'outside' then
    foreach other_id in array _texts(unit->'outside') loop
      if (_standing(other_id)).kind = 'gone' then
        return _error('FlowError', format(
          'depends_on: there is no job %L: it never existed, or was removed before it had completed', other_id));
      end if;
    end loop;
  end if;
  if not _has_begun(prior) and (_must_wait(prior.id) or _is_needed(prior.id)) then
    return _error('DuplicateJobError', format(
      'job %s owns the deduplication key %L and cannot be replaced: %s. Let them finish, or remove it',
      prior.id, unit#>>'{terms,0}',
      case when _must_wait(prior.id) then 'it waits for other jobs' else 'other jobs wait for it' end
    ), jsonb_build_object('job_id', prior.id, 'key', unit#>'{terms,0}', 'owner', prior.id));
  end if;
  return null;
end $$;


--
-- Name: _refuse_commit(); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._refuse_commit() RETURNS boolean
    LANGUAGE plpgsql
    AS $$
begin
  raise 'the function of steps.transaction must leave the commit to the step' using errcode = 'BQ100';
end $$;


--
-- Name: _refuse_flow(jsonb, jsonb); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._refuse_flow(unit jsonb, error jsonb) RETURNS void
    LANGUAGE sql STRICT
    AS $$
  select _raise(error || jsonb_build_object('message', concat(unit->>'path', ': ', error->>'message')))
$$;


--
-- Name: _remove_worker(text, text); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._remove_worker(worker_id text, reason text) RETURNS void
    LANGUAGE sql
    AS $$
  with gone as (delete from worker where id = worker_id returning queue)
  select _emit(queue, 'worker_left', null, jsonb_build_object('subject', worker_id, 'reason', reason)) from gone
$$;


--
-- Name: _renew(bunqueue.job, bigint); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._renew(j bunqueue.job, lease bigint) RETURNS text
    LANGUAGE plpgsql
    AS $$
begin
  j.lease_ms := coalesce(lease, j.lease_ms);
  j.beat_ms := _now();
  j.suspected_until_ms := null;
  perform _save(j);
  return j.id;
end $$;


--
-- Name: _replace_joined(jsonb, bytea); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._replace_joined(unit jsonb, payloads bytea) RETURNS jsonb
    LANGUAGE plpgsql
    AS $$
declare
  answer jsonb;
begin
  answer := _admit(unit, payloads, true);
  if answer ? 'error' then
    raise sqlstate 'BQ002';
  end if;
  return answer;
exception when sqlstate 'BQ002' then
  return answer;
end $$;


--
-- Name: _reported(text); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._reported(job_id text) RETURNS bunqueue.job
    LANGUAGE plpgsql
    AS $$
declare
  j job;
begin
  select * into j from job where id = job_id for no key update;
  if not j.options ? 'durable' then
    perform _commit_lazily();
  end if;
  return j;
end $$;


--
-- Name: _require_dead(bunqueue.job); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._require_dead(j bunqueue.job) RETURNS void
    LANGUAGE sql
    AS $$
  select _raise_about(j.id, 'JobStateError', 'job %s is not among the dead letters') where j.state <> 'failed'
$$;


--
-- Name: _reschedule(bunqueue.job, bigint); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._reschedule(j bunqueue.job, delay bigint) RETURNS boolean
    LANGUAGE plpgsql
    AS $$
begin
  if j.run_at_ms = _now() + delay or (delay = 0 and _seen_state(j.state, j.priority, j.run_at_ms) <> 'delayed') then
    return false;
  end if;
  perform _save(_make_pending(_add_step(j, case when delay = 0 then 'promoted' else 'delayed' end), _now() + delay));
  if j.extras ? 'steps' then
    update step set at_ms = _now() + delay
    where job = j.id and kind = j.extras#>>'{steps,1,0}' and name = j.extras#>>'{steps,1,1}' and status = 'open';
  end if;
  if delay = 0 then
    perform _emit(j.queue, 'promoted', j.id);
  end if;
  return true;
end $$;


--
-- Name: _retention(bunqueue.job); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._retention(j bunqueue.job) RETURNS jsonb
    LANGUAGE sql IMMUTABLE
    AS $$
  select j.options->(case j.state when 'completed' then 'remove_on_complete' when 'failed' then 'remove_on_fail' end)
$$;


--
-- Name: _retire(bunqueue.job, text, boolean); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._retire(j bunqueue.job, why text, lost boolean DEFAULT false) RETURNS bunqueue.job
    LANGUAGE plpgsql
    AS $$
begin
  j.retired := _last(coalesce(j.retired, '[]') || jsonb_build_array(jsonb_build_array(j.token, lost, why)), 8);
  if j.state = 'active' then
    perform _note('ended', why || ' ' || j.token);
  end if;
  if j.extras ? 'steps' then
    j.extras := jsonb_set(j.extras, '{steps,1}', 'null');
  end if;
  return j;
end $$;


--
-- Name: _retire_custom_id(jsonb); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._retire_custom_id(unit jsonb) RETURNS void
    LANGUAGE plpgsql
    AS $$
begin
  if unit ? 'custom_id' then
    perform _delete(array[id], true) from (
      select id from job where queue = unit->>'queue' and custom_id = unit->>'custom_id' and state > 'active' for update
    ) finished;
  end if;
end $$;


--
-- Name: _retired_run(bunqueue.job, text); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._retired_run(j bunqueue.job, run_token text) RETURNS jsonb
    LANGUAGE sql STABLE
    AS $$
  select run from jsonb_array_elements(j.retired) run where run->>0 = run_token
$$;


--
-- Name: _retry_automatically(bunqueue.job); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._retry_automatically(j bunqueue.job) RETURNS void
    LANGUAGE plpgsql
    AS $$
declare
  obstacle text := _retry_obstacle(j);
begin
  if obstacle is null and j.terms is not null then
    obstacle := _revive_with_key(j);
  elsif obstacle is null then
    perform _revive(j, automatic => true);
  end if;
  if obstacle is not null then
    j.extras := jsonb_set(j.extras, '{letter,2}', coalesce(
      to_jsonb(_now() + (_dlq(_need_queue(j.queue))->'retry_interval_ms')::bigint), 'null'));
    perform _save(j), _emit(j.queue, 'dlq_skipped', j.id, jsonb_build_object('reason', obstacle));
  end if;
end $$;


--
-- Name: _retry_obstacle(bunqueue.job); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._retry_obstacle(j bunqueue.job) RETURNS text
    LANGUAGE plpgsql
    AS $$
declare
  rival text := _key_rival(j);
begin
  if rival is not null then
    return format('its deduplication key %L now belongs to live job %s', j.terms->>0, rival);
  elsif not j.has_edges then
    return null;
  end if;
  return (
    select concat('its ', case when is_child then 'child ' else 'dependency ' end, other, case when seen.deleted
      then ' was removed before it had completed; remove_dependency() lets the job do without, '
        'but a pipeline with result_of must be enqueued again'
      else ' has failed; retry that first' end)
    from edge, _standing(other) seen
    where job = j.id and status = 'unmet' and seen.kind in ('dead', 'gone')
      and (policy = 'fail' or (policy = 'wait' and seen.deleted))
    order by number limit 1);
end $$;


--
-- Name: _review(text, boolean); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._review(job_id text, locking boolean DEFAULT false) RETURNS jsonb
    LANGUAGE plpgsql
    AS $$
declare
  others text[] := array(
    select other from listed_edge where job = job_id and status in ('unmet', 'skipped') order by number);
  other_id text;
  failure jsonb;
begin
  if locking then
    perform from job where id = any(others) order by id for key share;
  end if;
  foreach other_id in array others loop
    failure := coalesce(_review_edge(job_id, other_id, failure is not null), failure);
  end loop;
  return failure;
end $$;


--
-- Name: _review_edge(text, text, boolean, text); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._review_edge(job_id text, other_id text, doomed boolean, other_queue text DEFAULT NULL::text) RETURNS jsonb
    LANGUAGE plpgsql
    AS $$
declare
  seen record := _standing(other_id);
  e edge;
begin
  if seen.kind = 'live' then
    return null;
  end if;
  select * into e from edge where other = other_id and job = job_id;
  if seen.kind = 'done' then
    e.status := case when e.status in ('unmet', 'skipped') then 'met' else e.status end;
  elsif not found or doomed or e.status <> 'unmet' or (e.policy = 'wait' and not seen.deleted) then
    return null;
  elsif e.policy in ('fail', 'wait') then
    return _failure('dependency_failed', concat(
      case when e.is_child then 'child ' else 'dependency ' end, other_id,
      ' of queue ' || quote_literal(coalesce(seen.queue, other_queue)),
      -- `is_follow_up` in `model/failure.py` reads these words.
      case when seen.kind = 'gone' then ' was removed before it had completed'
        when e.policy = 'wait' then ' was removed after it had failed: '
        else ' failed: ' end,
      case when length(seen.error) <= 1000 then seen.error
        else left(seen.error, 500) || ' ... ' || right(seen.error, 500) end));
  elsif e.policy = 'continue' then
    update edge set status = 'skipped' where job = job_id and status = 'unmet';
    e.status := 'failed_child';
  else
    e.status := case e.policy when 'ignore' then 'ignored' else 'unlinked' end;
  end if;
  update edge set status = e.status where other = other_id and job = job_id;
  return null;
end $$;


--
-- Name: _revive(bunqueue.job, bigint, boolean, boolean); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._revive(j bunqueue.job, delay bigint DEFAULT 0, automatic boolean DEFAULT false, fresh boolean DEFAULT false) RETURNS void
    LANGUAGE plpgsql
    AS $$
declare
  failed boolean := j.state = 'failed';
  letter jsonb := j.extras->'letter';
  failure jsonb;
  due bigint := _now() + delay;
begin
  -- Repairing a flow must not run next week's job today.
  if failed and j.started_ms is null and j.extras#>>'{failure,0}' = 'dependency_failed' then
    due := greatest(due, j.run_at_ms);
  end if;
  j := _add_step(j, 'retried');
  if j.extras ? 'step_totals' then
    j := _prepare_retry(j, fresh or not failed);
  end if;
  if j.token is not null and _retired_run(j, j.token) is null then
    j := _retire(j, 'lock_lost');
  end if;
  j.extras := j.extras - '{stalls,lost_unstarted,progress,message,failure,letter}'::text[] || jsonb_build_object(
    'retried', _now() + delay, 'retries', coalesce((j.extras->'retries')::int, 0) + failed::int);
  if automatic then
    j.extras := jsonb_set(j.extras, '{letter}', jsonb_build_array(letter->0, null, null, (letter->3)::int + 1));
  end if;
  j.attempts_made := 0;
  j.started_ms := null;
  j.progress_event_ms := null;
  j := _make_pending(j, due);
  if j.terms is not null then
    perform _take_key(j.id, j.queue, j.terms, nullif(key_owner(j.queue, j.terms->>0), _key_rival(j)));
  end if;
  if j.has_edges then
    -- A retried job with steps may wait for its children again. Other calls cannot see those edges
    -- yet, so the review must lock the children.
    failure := _review(j.id, locking => j.extras ? 'steps');
    if _must_wait(j.id) then
      j := _enter(_add_step(j, 'waiting-children'), 'waiting-children');
    end if;
  end if;
  perform _save(j), _emit(j.queue, case when failed then 'dlq_retried' else 'retried' end, j.id);
  perform _settle_waiting(j, failure);
end $$;


--
-- Name: _revive_with_key(bunqueue.job); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._revive_with_key(j bunqueue.job) RETURNS text
    LANGUAGE plpgsql
    SET lock_timeout TO '100'
    AS $$
begin
  perform _revive(j, automatic => true);
  return null;
exception when lock_not_available then
  return format('another transaction is using its deduplication key %L', j.terms->>0);
end $$;


--
-- Name: _rivals(jsonb, boolean); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._rivals(unit jsonb, joined boolean, OUT duplicate_of text, OUT by_key boolean, OUT prior bunqueue.job) RETURNS record
    LANGUAGE plpgsql
    AS $$
declare
  owner_id text;
begin
  if unit ? 'custom_id' then
    select id into duplicate_of from job
    where queue = unit->>'queue' and custom_id = unit->>'custom_id' and state <= 'active';
  end if;
  by_key := duplicate_of is null;
  while by_key loop
    owner_id := key_owner(unit->>'queue', unit#>>'{terms,0}');
    prior := null;
    if owner_id is not null and unit#>'{terms,2}' = '2' then
      select * into prior from job where id = owner_id and state <= 'active';
      if not _has_begun(prior) then
        select * into prior from job where id = owner_id and state <= 'active' for update;
        if joined and _has_begun(prior) then
          -- The job has just started, and an application must not hold the lock of a running job.
          -- This error makes `add_jobs_joined` roll back and try again, which releases the lock.
          raise unique_violation;
        end if;
      end if;
      continue when owner_id is distinct from key_owner(unit->>'queue', unit#>>'{terms,0}');
    end if;
    duplicate_of := case when prior.id is null then owner_id end;
    exit;
  end loop;
end $$;


--
-- Name: _room(bunqueue.lane, integer); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._room(l bunqueue.lane, usual integer DEFAULT NULL::integer) RETURNS integer
    LANGUAGE plpgsql STABLE
    AS $$
begin
  if l.paused or l.cool_until_ms > _now() then
    return 0;
  end if;
  return greatest(0, least(
    1000000,
    case when coalesce(l.concurrency, usual) is not null then coalesce(l.concurrency, usual) - _active(l.queue, l.name) end,
    case when _has_rate(l) then l.max_starts - _used(l) end));
end $$;


--
-- Name: _run_deadline(text, jsonb, bigint, bigint, bigint, bigint); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._run_deadline(queue_name text, options jsonb, started bigint, beat bigint, lease bigint, suspected_until bigint) RETURNS bigint
    LANGUAGE plpgsql
    AS $$
declare
  lost bigint := beat + lease;
  stalls jsonb;
begin
  if lease is null then
    stalls := _stalls(_need_queue(queue_name));
    if (stalls->'enabled')::boolean then
      lost := coalesce(suspected_until, greatest(
        beat + coalesce(options->'stall_timeout_ms', stalls->'interval_ms')::bigint,
        started + (stalls->'grace_ms')::bigint));
    end if;
  end if;
  return least(lost, started + (options->'timeout_ms')::bigint);
end $$;


--
-- Name: _running(text, text, text); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._running(job_id text, run_token text, what text) RETURNS bunqueue.job
    LANGUAGE plpgsql
    AS $$
declare
  j job := _reported(job_id);
begin
  if j.id is null then
    perform _raise_about(job_id, 'JobNotFoundError', 'job %s is gone; its %s was not kept', what);
  elsif _judge_or_raise(j, run_token) is not null then
    perform _raise_about(job_id, 'LockError', 'this run of job %s has lost its lock; its %s was not kept', what);
  end if;
  return j;
end $$;


--
-- Name: _save(bunqueue.job); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._save(j bunqueue.job) RETURNS void
    LANGUAGE plpgsql
    AS $$
begin
  j.due_ms := _next_deadline(j);
  j.counted := _kept_count(_retention(j)) is not null;
  update job set
    state = j.state, priority = j.priority, rank = _rank(j.priority, j.options),
    place = _place(j.run_at_ms, j.seq, j.options), seq = j.seq, in_line = false,
    entered_ms = j.entered_ms, arrival = j.arrival, run_at_ms = j.run_at_ms, started_ms = j.started_ms,
    due_ms = j.due_ms, attempts_made = j.attempts_made, has_edges = j.has_edges, unreviewed = j.unreviewed,
    counted = j.counted, options = j.options, extras = j.extras, lease_ms = j.lease_ms, beat_ms = j.beat_ms,
    begun = j.begun, suspected_until_ms = j.suspected_until_ms, progress_event_ms = j.progress_event_ms,
    retired = j.retired, result = case when j.state = 'completed' then result end
  where id = j.id;
  if j.state <= 'delayed' then
    perform _note('ready', j.queue);
  end if;
  if j.grp is not null and j.state <> 'active' then
    perform _touch_lanes(j.queue, array[j.grp]);
  end if;
end $$;


--
-- Name: _seen_state(bunqueue.job_state, integer, bigint); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._seen_state(state bunqueue.job_state, priority integer, run_at bigint) RETURNS bunqueue.job_state
    LANGUAGE sql STABLE
    AS $$
  select case when state = 'delayed' then _pending_state(priority, run_at > _now()) else state end
$$;


--
-- Name: _set_interests(text, jsonb); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._set_interests(listener_id text, wanted jsonb) RETURNS void
    LANGUAGE sql
    AS $$
  delete from interest where listener = listener_id;
  insert into interest select pair->>0, pair->>1, listener_id from jsonb_array_elements(wanted) pair;
$$;


--
-- Name: session; Type: TABLE; Schema: bunqueue; Owner: -
--

CREATE TABLE bunqueue.session (
    id bunqueue.label NOT NULL,
    seen_ms bigint NOT NULL,
    group_concurrency jsonb DEFAULT '{}'::jsonb NOT NULL,
    interests jsonb DEFAULT '[]'::jsonb NOT NULL,
    last_report bigint DEFAULT 0 NOT NULL
);


--
-- Name: _set_wishes(bunqueue.session, jsonb, jsonb); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._set_wishes(s bunqueue.session, new_interests jsonb, bounds jsonb) RETURNS void
    LANGUAGE plpgsql
    AS $$
begin
  if (s.interests, s.group_concurrency) <> (new_interests, bounds) then
    update session set interests = new_interests, group_concurrency = bounds where id = s.id;
    perform _set_interests(s.id, new_interests);
    perform _update_group_concurrency(name) from jsonb_object_keys(s.group_concurrency || bounds) name
    where s.group_concurrency->name is distinct from bounds->name;
  end if;
end $$;


--
-- Name: _settle(boolean); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._settle(joined boolean DEFAULT false) RETURNS jsonb
    LANGUAGE plpgsql
    AS $$
declare
  queue_name text;
begin
  if coalesce(current_setting('bunqueue.notes', true), '') = '' then
    return '[]';
  end if;
  while _notes() @> '[["dead"]]' or _notes() @> '[["loss"]]' loop
    perform _trim_dead_letters(note->>1) from jsonb_array_elements(_notes()) note where note->>0 = 'dead';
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
  return _notes();
end $$;


--
-- Name: _settle_waiting(bunqueue.job, jsonb); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._settle_waiting(j bunqueue.job, failure jsonb DEFAULT NULL::jsonb) RETURNS void
    LANGUAGE plpgsql
    AS $$
begin
  if j.state <> 'waiting-children' then
    return;
  elsif failure is not null then
    perform _fail_for_good(j, failure);
  elsif not _must_wait(j.id) then
    if j.extras->'timeline' = '-1' then
      j.extras := jsonb_set(j.extras, '{timeline}', to_jsonb(_now()));
    else
      j := _add_step(j, 'unblocked');
    end if;
    j := _make_pending(j, j.run_at_ms);
    perform _save(j), _emit(j.queue, 'unblocked', j.id, jsonb_build_object('state', j.state));
  end if;
end $$;


--
-- Name: _stalls(bunqueue.queue); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._stalls(q bunqueue.queue) RETURNS jsonb
    LANGUAGE sql IMMUTABLE
    AS $$
  select coalesce(q.stalls, '{"enabled": true, "interval_ms": 30000, "max_stalls": 3, "grace_ms": 5000}')
$$;


--
-- Name: _standing(text); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._standing(job_id text, OUT kind text, OUT queue text, OUT error text, OUT deleted boolean) RETURNS record
    LANGUAGE plpgsql STABLE
    AS $$
begin
  select case j.state when 'completed' then 'done' when 'failed' then 'dead' else 'live' end,
    j.queue, case when j.state = 'failed' then j.extras#>>'{failure,1}' end
  into kind, queue, error from job j where id = job_id;
  deleted := not found;
  if deleted then
    select case when failure is null then 'done' else 'dead' end, o.queue, failure->>1
    into kind, queue, error from outcome o where id = job_id;
    kind := coalesce(kind, 'gone');
  end if;
end $$;


--
-- Name: _start(text, text[], integer, text, bigint, text, boolean); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._start(queue_name text, ids text[], before integer, tokens text, lease bigint, holder text, prefetch boolean) RETURNS void
    LANGUAGE plpgsql
    AS $$
declare
  now bigint := _now();
  base bigint := nextval('positions');
  numbers jsonb := (select jsonb_object_agg(id, before + n) from unnest(ids) with ordinality given (id, n));
  has_dependent boolean;
begin
  with started as (
    update job set
      state = 'active', in_line = false, entered_ms = now, arrival = base + (numbers->id)::int,
      started_before_ms = started_ms, started_ms = now, beat_ms = now, suspected_until_ms = null,
      token = tokens || (numbers->>id), owner = holder, lease_ms = lease,
      begun = (not prefetch or numbers->id = '1') and not _is_isolated(extras, tokens),
      due_ms = _run_deadline(queue, options, case when not _is_isolated(extras, tokens) then now end, now, lease, null),
      extras = case when extras ? 'timeline' then _with_step(extras, 'active', max_timeline) else extras end
    where id = any(ids)
    returning has_edges)
  select bool_or(has_edges) into has_dependent from started;
  if has_dependent then
    -- This also flushes the outcomes of the dependencies, so that no crash takes them from the handler.
    perform _commit_durably();
  end if;
  if _is_heard(queue_name, 'active') then
    perform _emit_each(queue_name, 'active', array(
      select id::text from job where id = any(ids) and begun order by arrival));
  end if;
end $$;


--
-- Name: _start_candidates(bunqueue.queue, bunqueue.claim_state, bunqueue.candidate[], boolean); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._start_candidates(q bunqueue.queue, c bunqueue.claim_state, locked bunqueue.candidate[], grouped boolean) RETURNS bunqueue.claim_state
    LANGUAGE plpgsql
    AS $$
declare
  next_job candidate;
  ids text[] := '{}';
  expired_now int := 0;
begin
  foreach next_job in array locked loop
    if next_job.expired then
      perform _expire(_find(next_job.id));
      expired_now := expired_now + 1;
      c.expired_count := c.expired_count + 1;
      -- A backlog of expired jobs must not make one call long.
      c.stopped_early := c.expired_count >= 1000;
      -- The group of the expired job keeps its turn, so the groups behind it must wait for the next round.
      exit when grouped;
      continue;
    elsif c.prefetch and next_job.runs_alone then
      -- The job is only claimed alone. While it waited in the worker, its timeout or ttl would run,
      -- and a crash would not count as an attempt.
      c.wanted := greatest(1, cardinality(c.started_ids) + cardinality(ids));
    end if;
    -- Expired jobs count here, because `locked` is in the queue's order only up to the number of jobs
    -- that were asked for. Beyond that number, a job that was not locked may come first.
    if cardinality(c.started_ids) + cardinality(ids) + expired_now >= c.wanted then
      -- Other claims may have skipped the remaining jobs because of our locks, so wake those claims.
      perform _note('ready', q.name);
      exit;
    end if;
    ids := ids || next_job.id;
    c.last_seq := coalesce(next_job.line_seq, c.last_seq);
  end loop;
  if ids <> '{}' then
    if grouped or q.limited then
      -- These jobs may take the slot of a run that ended after the clock was last read. With the old
      -- time as their start, they would seem to overlap that run and exceed the concurrency limit.
      perform _read_clock();
    end if;
    perform _start(q.name, ids, cardinality(c.started_ids), c.token_prefix, c.lease_ms, c.holder, c.prefetch);
    c.started_ids := c.started_ids || ids;
  end if;
  return c;
end $$;


--
-- Name: _statuses(); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._statuses() RETURNS text[]
    LANGUAGE sql IMMUTABLE
    AS $$
  select '{unmet,met,failed_child,ignored,unlinked,skipped}'::text[]
$$;


--
-- Name: _still_wanted(bunqueue.claim_state); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._still_wanted(c bunqueue.claim_state) RETURNS integer
    LANGUAGE sql IMMUTABLE
    AS $$
  select case when c.stopped_early then 0 else c.wanted - cardinality(c.started_ids) end
$$;


--
-- Name: _take_key(text, text, jsonb, text); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._take_key(job_id text, queue_name text, terms jsonb, prior text) RETURNS void
    LANGUAGE plpgsql
    AS $$
begin
  delete from unique_key where queue = queue_name and key = terms->>0 and (job = prior or not _is_taken(unique_key));
  insert into unique_key
  values (queue_name, terms->>0, job_id, (terms->>1)::bigint, _now() + (terms->>1)::bigint, (terms->3)::boolean);
end $$;


--
-- Name: _texts(jsonb); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._texts(items jsonb) RETURNS text[]
    LANGUAGE plpgsql IMMUTABLE
    AS $$
begin
  return array(select jsonb_array_elements_text(items));
end $$;


--
-- Name: _touch_lanes(text, text[]); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._touch_lanes(queue_name text, names text[]) RETURNS void
    LANGUAGE plpgsql
    AS $$
begin
  insert into lane_change (queue, lane) select queue_name, unnest(names);
  perform _note('ready', queue_name);
end $$;


--
-- Name: _trim_dead_letters(text); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._trim_dead_letters(queue_name text) RETURNS void
    LANGUAGE plpgsql
    AS $$
declare
  most int := _dlq(_need_queue(queue_name))->'max_entries';
  ids text[] := array(
    select id from listed where queue = queue_name and state = 'failed'
    order by entered_ms desc, arrival desc offset most);
begin
  if ids = '{}' then
    return;
  end if;
  if exists (select from job where id = any(ids) and extras#>>'{failure,0}' not in ('discarded', 'cancelled')) then
    perform _note('trimmed', jsonb_build_array(queue_name, most));
  end if;
  perform _delete_finished(ids);
end $$;


--
-- Name: _ttl_deadline(jsonb, jsonb, bigint, bigint); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._ttl_deadline(options jsonb, extras jsonb, created bigint, started bigint) RETURNS bigint
    LANGUAGE sql IMMUTABLE
    AS $$
  select case when started is null
    then coalesce((extras->'retried')::bigint, created) + (options->'ttl_ms')::bigint end
$$;


--
-- Name: _unstarted_children(text); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._unstarted_children(job_id text) RETURNS text[]
    LANGUAGE sql
    AS $$
  select array(
    select other from edge where job = job_id and status = 'unmet' and is_child
      and (select not _has_begun(child) from job child where id = other for update)
    order by number)
$$;


--
-- Name: _update_group_concurrency(text); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._update_group_concurrency(queue_name text) RETURNS void
    LANGUAGE plpgsql
    AS $$
begin
  perform _lock_settings(queue_name);
  update queue set group_concurrency = (select min((s.group_concurrency->queue_name)::int) from session s)
  where name = queue_name;
  perform _touch_lanes(queue_name, array(
    select distinct grp from (select grp from listed where queue = queue_name and state = 'active' offset 0) running
    where grp is not null order by 1));
end $$;


--
-- Name: _update_turns(bunqueue.queue, text[], boolean); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._update_turns(q bunqueue.queue, names text[], served boolean DEFAULT false) RETURNS void
    LANGUAGE plpgsql
    AS $$
declare
  turns jsonb;
  lanes tid[];
begin
  if names = '{}' then
    return;
  end if;
  select jsonb_object_agg(name, nextval('positions')) into turns
  from (
    select name from unnest(names) with ordinality given (name, n)
    group by 1 order by case when served then max(n) else min(n) end) ordered;
  lanes := _lane_rows(q.name, names);
  update lane l set (turn, opens_ms) = (
    select case when _room(l, q.group_concurrency) > 0
      then coalesce(case when not served then l.turn end, (turns->l.name)::bigint) end, _opens(l)
    where not l.paused and exists (select from job where queue = l.queue and grp = l.name and state <= 'prioritized'))
  where ctid = any(lanes);
end $$;


--
-- Name: _used(bunqueue.lane); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._used(l bunqueue.lane) RETURNS integer
    LANGUAGE plpgsql STABLE
    AS $$
begin
  return coalesce((
    select least(l.starts - first + 1, l.max_starts) from lane_start
    where queue = l.queue and lane = l.name and at_ms > _now() - l.per_ms order by at_ms, first limit 1), 0);
end $$;


--
-- Name: _with_failure(bunqueue.job, jsonb, bigint); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._with_failure(j bunqueue.job, failure jsonb, wait bigint) RETURNS bunqueue.job
    LANGUAGE plpgsql
    AS $$
begin
  -- Cancellations are not logged, and each note makes the later notes of a call slower.
  if failure->>0 not in ('discarded', 'cancelled') then
    perform _note('failure', jsonb_build_array(
      j.queue, j.name, j.id, case when j.state = 'active' then array[j.attempts_made, _max_attempts(j)] end,
      failure, wait));
  end if;
  failure[2] := _last(failure->2, coalesce((j.options->'stack_trace_limit')::int, 10));
  j.extras := jsonb_set(j.extras, '{failure}', failure);
  return j;
end $$;


--
-- Name: _with_letter(bunqueue.job); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._with_letter(j bunqueue.job) RETURNS bunqueue.job
    LANGUAGE plpgsql
    AS $$
declare
  dlq jsonb := _dlq(_need_queue(j.queue));
  since bigint := coalesce((j.extras#>>'{letter,0}')::bigint, j.entered_ms);
  retries int := coalesce((j.extras#>>'{letter,3}')::int, 0);
  century constant bigint := 36500 * 86400000::bigint;
  retry_at bigint;
begin
  if (dlq->'auto_retry')::boolean and retries < (dlq->'max_retries')::int
      and j.extras#>>'{failure,0}' not in ('discarded', 'cancelled') then
    retry_at := j.entered_ms + least((dlq->'retry_interval_ms')::numeric * 2::numeric ^ least(retries, 48), century);
  end if;
  j.extras := jsonb_set(
    j.extras, '{letter}', jsonb_build_array(since, since + (dlq->>'max_age_ms')::bigint, retry_at, retries));
  return j;
end $$;


--
-- Name: _with_step(jsonb, text, integer); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue._with_step(extras jsonb, step text, most integer) RETURNS jsonb
    LANGUAGE plpgsql STABLE
    AS $$
begin
  if jsonb_typeof(extras->'timeline') = 'array' then
    extras['timeline'] := _last(extras->'timeline' || jsonb_build_array(jsonb_build_array(step, _now())), most);
  end if;
  return extras;
end $$;


--
-- Name: add_jobs(jsonb, bytea, jsonb, boolean); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.add_jobs(units jsonb, payloads bytea, flow jsonb, joined boolean DEFAULT false) RETURNS jsonb
    LANGUAGE plpgsql
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    AS $_$
declare
  unit jsonb;
  answer jsonb;
  answers jsonb[] := '{}';
  aliases jsonb := '{}';
  queue_name text;
  added int := 0;
  -- `group_numbers` has the number of each unit's group. `group_sizes` has, by that number, an
  -- upper bound for the group's pending jobs.
  group_numbers int[];
  group_sizes bigint[];
  g int;
begin
  if not joined and current_setting('synchronous_commit') = 'off' then
    perform _commit_durably();
  end if;
  if not joined and units @? '$[1 to last] ? (exists(@.custom_id) || exists(@.terms))' then
    -- Without this lock, two batches with the same custom ids or keys in a different order would
    -- deadlock at every try.
    perform pg_advisory_xact_lock(id) from (
      select distinct _lock_id('keys', u->>'queue') id from jsonb_array_elements(units) u
      where u ?| '{custom_id,terms}' order by 1) locks;
  end if;
  if units @? '$[*].group_limit' then
    perform pg_advisory_xact_lock(id)
    from (select distinct _group_lock_id(u) id from jsonb_array_elements(units) u where u ? 'group_limit' order by 1) locks;
    group_numbers := array(
      select dense_rank() over (order by u->>'queue', u#>>'{extras,group}')
      from jsonb_array_elements(units) with ordinality given (u, n) order by n);
  end if;
  if flow is not null then
    if flow ? 'parent' then
      perform _adopt(flow->'parent');
    end if;
    perform _refuse_flow(u, _refusal(u, null)) from jsonb_array_elements(units) u where u ? 'path';
  end if;
  for i in 0 .. jsonb_array_length(units) - 1 loop
    unit := units->i;
    if queue_name is distinct from unit->>'queue' then
      if added > 0 then
        perform _count_added(queue_name, added);
      end if;
      -- For an application's transaction, Python has created the queue already. The snapshot of
      -- that transaction may be too old to show the queue.
      queue_name := case when joined then unit->>'queue' else (_need_queue(unit->>'queue')).name end;
      added := 0;
    end if;
    g := group_numbers[i + 1];
    if flow is null and unit ? 'group_limit' and group_sizes[g] is null then
      group_sizes[g] := (select count(*) from _pending_in_group(queue_name, unit#>>'{extras,group}'));
    end if;
    if flow is not null or group_sizes[g] < (unit->'group_limit')::int then
      -- The group is below its limit, so `_refusal` need not count the group again for this job.
      unit := unit - 'group_limit';
    end if;
    if flow is null and aliases <> '{}' and unit ? 'edges' then
      unit['edges'] := (
        select jsonb_agg(jsonb_build_array(coalesce(aliases->(e->>0), e->0), e->1))
        from jsonb_array_elements(unit->'edges') e);
    end if;
    answer := case when joined and unit#>'{terms,2}' = '2' then _replace_joined(unit, payloads)
      else _admit(unit, payloads, joined) end;
    if answer is not null then
      answers := answers || jsonb_build_array(i, answer);
    end if;
    if answer is null or answer->'id' = unit#>'{jobs,0,0}' then
      added := added + jsonb_array_length(unit->'jobs');
      if group_sizes[g] is not null then
        group_sizes[g] := group_sizes[g] + jsonb_array_length(unit->'jobs');
      end if;
    elsif flow is not null then
      perform _refuse_flow(unit, coalesce(answer->'error', _error('FlowError', format(
        'custom_id %L of queue %L is that of live job %s; a flow needs jobs of its own',
        unit->>'custom_id', queue_name, answer->>'id'))));
    elsif answer ? 'error' then
      exit;
    elsif unit ? 'needed' then
      aliases[unit#>>'{jobs,0,0}'] := answer->'id';
    end if;
  end loop;
  perform _count_added(queue_name, added);
  return jsonb_build_array(_now(), answers);
end $_$;


--
-- Name: add_jobs_joined(jsonb, bytea, jsonb, text, text); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.add_jobs_joined(units jsonb, payloads bytea, flow jsonb, channel text, virtual_now text) RETURNS text
    LANGUAGE plpgsql
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    AS $$
declare
  details text;
begin
  perform set_config('bunqueue.notes', '', true), set_config('bunqueue.now', virtual_now, true);
  if flow->'parent' is null and not exists (
      select from jsonb_array_elements(units) u where u ?| '{custom_id,terms,group_limit,edges}') then
    -- Nothing can refuse these jobs, so skip the exception block below. That block is a subtransaction,
    -- and more than 64 subtransactions in one transaction slow down all sessions of the server.
    return _add_and_notify(units, payloads, flow, channel);
  end if;
  for tries in 1 .. 100 loop
    begin
      return _add_and_notify(units, payloads, flow, channel);
    exception
      when sqlstate 'BQ001' then
        get stacked diagnostics details = pg_exception_detail;
        return details;
      when unique_violation then
        exit when current_setting('transaction_isolation') <> 'read committed';
    end;
  end loop;
  raise serialization_failure using message = 'another transaction has taken the custom id or key of this job';
end $$;


--
-- Name: add_log(text, text, text, text, boolean); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.add_log(job_id text, run_token text, new_line text, new_level text, is_kept boolean) RETURNS void
    LANGUAGE plpgsql
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5000'
    AS $$
declare
  n int;
begin
  perform _running(job_id, run_token, 'log line');
  select coalesce(max(number) + 1, 0) into n from log_line where job = job_id;
  insert into log_line select job_id, n, new_level, _now(), new_line where is_kept;
  delete from log_line where job = job_id and number = n - 100;
end $$;


--
-- Name: add_ready_job(bigint, text, text, text, text, bytea, integer, jsonb, integer); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.add_ready_job(sent bigint, call_id text, queue_name text, job_id text, job_name text, payload bytea, level integer, settings jsonb, steps integer) RETURNS text
    LANGUAGE plpgsql
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5000'
    AS $$
declare
  now bigint := _now();
  n bigint := nextval('positions');
  heard boolean;
begin
  select exists (select from interest where type = 'pushed' and queue in (queue_name, '')) into heard
  from queue where name = queue_name and current_setting('synchronous_commit') <> 'off';
  if not found then
    perform _need_queue(queue_name), _commit_durably();
    heard := _is_heard(queue_name, 'pushed');
  end if;
  insert into receipt values (sent, call_id, to_jsonb(now));
  insert into tally values (queue_name, now, 1, 0, 0);
  insert into job (
    id, name, data, queue, state, priority, rank, place, seq, arrival, entered_ms, created_ms, run_at_ms,
    max_timeline, in_line, options, extras)
  values (
    job_id, job_name, payload, queue_name, _pending_state(level, false), level, _rank(level, '{}'), now, n, n, now, now, now,
    steps, level = 0, settings, '{}');
  if heard then
    insert into new_event (type, queue, job, at_ms, details)
    values ('pushed', queue_name, job_id, now, jsonb_build_object('state', _pending_state(level, false)));
  end if;
  -- A queue's name has no character that JSON would escape, so `concat` is safe.
  return concat('[', now, ',[["ready","', queue_name, '"]',
    case when heard then ',["events",""]' end, current_setting('bunqueue.notes', true), ']]');
end $$;


--
-- Name: add_webhook(text, json, jsonb); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.add_webhook(hook_id text, new_spec json, wanted jsonb) RETURNS void
    LANGUAGE sql
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5000'
    AS $$
  insert into webhook (id, spec, interests) values (hook_id, new_spec, wanted);
  select _set_interests(hook_id, wanted);
$$;


--
-- Name: announce_deletions(text, text, bigint, boolean); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.announce_deletions(queue_name text, event_type text, jobs bigint, were_pending boolean) RETURNS void
    LANGUAGE plpgsql
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5000'
    AS $$
begin
  perform _need_queue(queue_name), _emit(queue_name, event_type, null, jsonb_build_object('count', jobs));
  if were_pending then
    perform _note('left', queue_name);
  end if;
end $$;


--
-- Name: apply_deadlines(jsonb, bigint); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.apply_deadlines(plans jsonb, confirm_after bigint) RETURNS integer
    LANGUAGE plpgsql
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5000'
    AS $$
declare
  plan jsonb;
  done int := 0;
  too_old text[] := '{}';
  j job;
begin
  perform _commit_lazily();
  for plan in select jsonb_array_elements(plans) loop
    select * into j from job where id = plan->>0 for update skip locked;
    continue when (j.due_ms <= _now()) is not true or j.token is distinct from plan->>1;
    done := done + 1;
    if j.state <= 'active' then
      -- If this job fails now, the finished jobs beyond its `remove_on_fail` count are deleted. Delete
      -- the jobs that are too old first, so that they do not count towards that limit.
      perform _delete_finished(too_old);
      too_old := '{}';
    end if;
    if j.state = 'active' then
      perform _end_overdue_run(j, (plan->2)::bigint, confirm_after);
    elsif j.state < 'active' and j.unreviewed then
      j.unreviewed := false;
      perform _save(j);
      perform _settle_waiting(j, _review(j.id, locking => true));
    elsif j.state < 'active' then
      perform _expire(j);
    else
      if (j.extras#>>'{letter,2}')::bigint = j.due_ms and ((j.extras#>>'{letter,1}')::bigint > _now()) is not false then
        perform _retry_automatically(j);
      end if;
      -- If the job was just retried, `_delete_finished` skips it.
      if _deletion_time(j) <= _now() then
        too_old := too_old || j.id::text;
      end if;
    end if;
  end loop;
  perform _delete_finished(too_old);
  return done;
end $$;


--
-- Name: await_outcome(text); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.await_outcome(job_id text) RETURNS SETOF bunqueue.sent_job
    LANGUAGE plpgsql
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5000'
    AS $$
begin
  if (select state <= 'active' and not awaited from job where id = job_id) then
    perform _commit_lazily();
    -- Make claims wait until this call ends. Otherwise they would skip the job that it locks.
    perform pg_advisory_xact_lock(_lock_id('settings', queue)) from job where id = job_id and state < 'active';
    update job set awaited = true where id = (select id from job where id = job_id for no key update skip locked);
    if not found then
      return next (job_id, 'busy', null, null)::sent_job;
      return;
    end if;
  end if;
  return query select * from get_outcome(job_id);
end $$;


--
-- Name: begin_move(jsonb, jsonb); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.begin_move(queues jsonb, webhooks jsonb) RETURNS text
    LANGUAGE plpgsql
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5000'
    AS $$
declare
  names text[] := _texts(queues);
  problem text;
begin
  perform _commit_durably(), pg_advisory_xact_lock(_lock_id('move', ''));
  problem := coalesce(
    (select format('queue %L came from a file before', name) from moved_queue where name = any(names) limit 1),
    (select format('queue %L has jobs, schedules or settings', name) from queue q where name = any(names) and (
      num_nonnulls(paused_ms, stalls, dlq) > 0
      or exists (select from listed where queue = q.name) or exists (select from schedule where queue = q.name)
      or exists (select from lane where queue = q.name) or exists (select from unique_key where queue = q.name)) limit 1),
    (select format('webhook %s exists', id) from webhook where webhooks ? id limit 1));
  insert into moved_queue select unnest(names) where problem is null;
  return problem;
end $$;


--
-- Name: begin_step_joined(); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.begin_step_joined() RETURNS boolean
    LANGUAGE plpgsql
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5000'
    AS $$
begin
  execute 'declare bunqueue_step cursor with hold for select _refuse_commit()';
  return true;
end $$;


--
-- Name: cancel(text, text, text); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.cancel(job_id text, queue_name text, error text) RETURNS boolean
    LANGUAGE plpgsql
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5000'
    AS $$
declare
  j job := _find(job_id, queue_name);
begin
  -- `_find` has locked the row, so no worker can claim the job during this call.
  if j.state < 'active' then
    perform _emit(j.queue, 'cancelled', j.id, jsonb_build_object('error', error));
    perform _fail_for_good(j, _failure('cancelled', error));
  elsif j.state = 'active' then
    j := _begin(j);
    perform _emit(j.queue, 'cancelled', j.id, jsonb_build_object('error', error));
    perform _fail_run(j, _failure('cancelled', error), 0);
  end if;
  return j.state <= 'active';
end $$;


--
-- Name: cancel_jobs(text, jsonb, jsonb, text); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.cancel_jobs(queue_name text, listed_ids jsonb, states jsonb, error text) RETURNS integer
    LANGUAGE plpgsql
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5000'
    AS $$
declare
  done int := 0;
  job_id text;
begin
  foreach job_id in array _lock_selected(queue_name, listed_ids, states) loop
    -- The failure of an earlier job may have deleted this one.
    continue when not exists (select from job where id = job_id);
    done := done + cancel(job_id, queue_name, error)::int;
  end loop;
  perform _drop_idle_losses();
  return done;
end $$;


--
-- Name: change_delay(text, text, bigint); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.change_delay(job_id text, queue_name text, delay bigint) RETURNS boolean
    LANGUAGE sql
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5000'
    AS $$
  select _reschedule(_find_waiting(job_id, queue_name, 'delayed', 'put off: only a job that waits can be'), delay)
$$;


--
-- Name: change_lane(text, text, jsonb); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.change_lane(queue_name text, lane_name text, changes jsonb) RETURNS void
    LANGUAGE plpgsql
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5000'
    AS $$
declare
  q queue := _lock_settings(queue_name);
  l lane;
begin
  perform _lock_lanes(q);
  insert into lane (queue, name) values (queue_name, lane_name) on conflict do nothing;
  select * into l from lane where queue = queue_name and name = lane_name;
  -- The starts that count against the old rate limit also count against the new one. Forget all
  -- earlier starts.
  delete from lane_start where queue = queue_name and lane = lane_name
    and (not _has_rate(l) or at_ms <= _now() - l.per_ms or last <= l.starts - l.max_starts);
  update lane_start set first = l.starts - l.max_starts + 1
  where queue = queue_name and lane = lane_name and first <= l.starts - l.max_starts;
  l := jsonb_populate_record(l, changes);
  l.rate_ends_ms := coalesce(_now() + (changes->>'rate_ends_ms')::bigint, l.rate_ends_ms);
  l.cool_until_ms := coalesce(_now() + (changes->>'cool_until_ms')::bigint, l.cool_until_ms);
  update lane set paused = l.paused, concurrency = l.concurrency, max_starts = l.max_starts, per_ms = l.per_ms,
    rate_ends_ms = l.rate_ends_ms, cool_until_ms = l.cool_until_ms
  where queue = queue_name and name = lane_name;
  if lane_name = '' then
    update queue set limited = _has_settings(l) where name = queue_name;
  else
    perform _update_turns(q, array[lane_name]);
  end if;
end $$;


--
-- Name: change_priority(text, text, integer, boolean); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.change_priority(job_id text, queue_name text, level integer, lifo boolean) RETURNS boolean
    LANGUAGE plpgsql
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5000'
    AS $$
declare
  j job := _find_waiting(job_id, queue_name, 'waiting-children', 'moved: only a job that waits can change its place');
begin
  lifo := coalesce(lifo, j.options ? 'lifo');
  if j.priority = level and lifo = (j.options ? 'lifo') then
    return false;
  end if;
  j.priority := level;
  j.options := case when lifo then j.options || '{"lifo": true}' else j.options - 'lifo' end;
  if j.state <= 'prioritized' then
    j := _make_pending(j, j.run_at_ms, keeps_place => true);
  end if;
  perform _save(j);
  return true;
end $$;


--
-- Name: check_workers(bigint, bigint); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.check_workers(stale_after bigint, removed_after bigint) RETURNS void
    LANGUAGE plpgsql
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5000'
    AS $$
declare
  worker_id text;
begin
  perform end_session(id, 'silent')
  from (select id from session where seen_ms <= _now() - removed_after for update skip locked) silent;
  for worker_id in update worker set stale = true where not stale and seen_ms <= _now() - stale_after returning id loop
    perform _emit('', 'health', null, jsonb_build_object('reason', 'worker_stale', 'subject', worker_id));
  end loop;
  perform _remove_worker(id, 'silent') from worker where seen_ms <= _now() - removed_after;
end $$;


--
-- Name: claim(text, integer, text, text, bigint, text, boolean, bigint, boolean); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.claim(queue_name text, most integer, only_group text, tokens text, lease bigint, holder text, prefetch boolean, past bigint, sent_before boolean) RETURNS SETOF bunqueue.sent_job
    LANGUAGE plpgsql
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5000'
    AS $$
declare
  q queue;
  queue_lane lane;
  c claim_state := (most, tokens, lease, holder, prefetch, past, '{}'::text[], 0, false)::claim_state;
  taken text[] := '{}';
  starts int;
  wait bigint;
begin
  if sent_before then
    perform _lock_settings(queue_name);
    -- The first call may have started jobs. Return those jobs, and renew their leases, which have
    -- been running while Python waited for the reply.
    taken := renew_runs((select jsonb_object_agg(id, token) from listed
      where queue = queue_name and state = 'active' and starts_with(token, tokens)));
  end if;
  perform _commit_lazily(), pg_advisory_xact_lock_shared(_lock_id('settings', queue_name));
  if most <= (case when prefetch then 1 else 256 end) and only_group is null and lease is not null and not sent_before then
    return query select * from _claim_in_line(queue_name, most, tokens, lease, holder, past);
    if found then
      return;
    end if;
  end if;
  q := _need_queue(queue_name);
  if q.paused_ms is null and taken = '{}' then
    if q.limited then
      perform _lock_lanes(q);
      select * into queue_lane from lane where queue = queue_name and name = '';
      c.wanted := least(c.wanted, _room(queue_lane));
    end if;
    perform _promote_due(queue_name, greatest(c.wanted, 512 * least(c.wanted + 1, 16)));
    c := _claim_ready(q, c, only_group);
    taken := c.started_ids;
    if taken = '{}' then
      wait := case when c.stopped_early then 0 else _next_start(q) - _now() end;
    elsif queue_lane.max_starts is not null then
      select count(*) into starts from job where id = any(taken) and not extras ? 'free_start';
      perform _count_starts(queue_name, array_fill(''::text, array[starts]));
      if starts < cardinality(taken) then
        -- The rate limit still has room, which another claim can use.
        perform _note('ready', queue_name);
      end if;
    end if;
  end if;
  if taken <> '{}' then
    -- The server commits only after it has sent the reply. If the reply exceeded the socket's buffer, a
    -- frozen client would keep the locks held. So large jobs are left out, and Python reads them later.
    return query select id::text, token, case when fits then data end, case when fits then fields end
    from (select id, token, data, fields from shown where id = any(taken) order by arrival offset 0) j,
      lateral (select octet_length(data) + octet_length(fields) <= 98304 / cardinality(taken) fits) size;
  end if;
  return next (null, null, null, jsonb_build_array(c.last_seq, wait, _settle()))::sent_job;
end $$;


--
-- Name: claim_delivery(jsonb, bigint); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.claim_delivery(busy jsonb, lease bigint) RETURNS jsonb
    LANGUAGE plpgsql
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5000'
    AS $$
declare
  d delivery;
begin
  perform _commit_lazily();
  update delivery set due_ms = _now() + lease, tries = tries + 1, is_claimed = true where key = (
    select head.key from webhook w, lateral (
      select key, due_ms, id from delivery where webhook = w.id and due_ms <= _now()
      order by due_ms, id limit 1 for update skip locked) head
    where not busy ? w.id order by head.due_ms, head.id, w.number limit 1)
  returning * into d;
  return case when found then to_jsonb(d) - 'result' end;
end $$;


--
-- Name: complete(jsonb, bytea); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.complete(runs jsonb, results bytea) RETURNS jsonb
    LANGUAGE plpgsql
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5000'
    AS $$
declare
  now bigint := _now();
  base bigint := nextval('positions');
  ids text[] := array(select jsonb_object_keys(runs));
  accepted text[] := '{}';
  refused text[] := '{}';
  durable boolean := false;
  has_effects boolean;
  reason text;
  j record;
begin
  for j in select id, state, token, options from job where id = any(ids) order by id for update loop
    reason := case when j.state = 'active' and j.token = runs->j.id->>0 then null
      else _judge(_find(j.id), runs->j.id->>0, late => true) end;
    if j.options <> '{}' then
      durable := durable or j.options ? 'durable';
      reason := coalesce(reason, case when j.options ? 'repeat' and runs->j.id->4 is null then 'repeats' end);
    end if;
    if reason is null then
      accepted := accepted || j.id::text;
    else
      refused := refused || array[j.id::text, reason];
    end if;
  end loop;
  perform case when durable then _commit_durably() else _commit_lazily() end;

  for j in
    with done as (
      update job set
        state = 'completed', in_line = false, entered_ms = now, arrival = base + (runs->id->1)::int,
        result = substr(results, (runs->id->>2)::int, (runs->id->>3)::int),
        due_ms = now + (options#>>'{remove_on_complete,1}')::bigint,
        counted = _kept_count(options->'remove_on_complete') is not null,
        extras = case when extras ? 'timeline' then _with_step(extras - 'retries', 'completed', max_timeline) else extras end
      where id = any(accepted)
      returning id, queue, grp is not null or terms is not null or awaited or options ?| '{repeat,remove_on_complete}' as more)
    select queue, array_agg(id::text) ids, bool_or(more) more from done group by queue
  loop
    -- Usually there is no listener, no dependent and no limit, and one look saves five queries.
    insert into tally values (j.queue, now, 0, cardinality(j.ids), 0) returning
      exists (select from interest where type in ('active', 'completed', 'empty') and queue in (j.queue, ''))
      or exists (select from edge where other = any(j.ids))
      or not exists (select from queue where name = j.queue and not limited)
    into has_effects;
    if has_effects then
      perform _announce_completions(j.queue, j.ids), _apply_completions(j.ids), _note('left', j.queue);
    end if;
    if j.more then
      perform _after_completions(j.queue, j.ids, runs);
    end if;
  end loop;

  if cardinality(accepted) = cardinality(ids) then
    return '{}';
  end if;
  return (select jsonb_object_agg(id, 'gone') from (select unnest(ids) except select unnest(accepted)) rest (id))
    || jsonb_object(refused);
end $$;


--
-- Name: complete_and_claim(bigint, text, jsonb, bytea, text, integer, text, text, bigint, text, boolean, bigint, text); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.complete_and_claim(sent bigint, call_id text, runs jsonb, results bytea, queue_name text, most integer, only_group text, tokens text, lease bigint, holder text, prefetch boolean, past bigint, lock_wait_ms text) RETURNS SETOF bunqueue.sent_job
    LANGUAGE plpgsql
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5000'
    AS $$
declare
  ignored text := set_config('lock_timeout', lock_wait_ms, true);
  refused jsonb := complete(runs, results);
begin
  return next (null, null, null, finish(sent, call_id, refused))::sent_job;
  -- A claim would make a durable commit lazy. And this call holds locks on jobs, so it must not wait
  -- for the settings.
  if refused = '{}' and current_setting('synchronous_commit') = 'off'
      and pg_try_advisory_xact_lock_shared(_lock_id('settings', queue_name)) then
    -- `finish` has settled the notes. `complete` may have waited for a lock, and that time must not
    -- count towards the timeouts of the next jobs.
    perform set_config('bunqueue.notes', '', true), _read_clock();
    return query select * from claim(queue_name, most, only_group, tokens, lease, holder, prefetch, past, false);
  end if;
end $$;


--
-- Name: completed_bound(bigint, bigint); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.completed_bound(kept bigint, kept_bytes bigint) RETURNS text
    LANGUAGE sql STABLE
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5000'
    AS $$
  select array[entered_ms, arrival]::text from (
    select entered_ms, arrival, count(*) over so_far jobs, sum(size) over so_far bytes
    from queue q, lateral (
      select entered_ms, arrival,
        octet_length(data) + coalesce(octet_length(result), 0) + coalesce((extras#>>'{step_totals,1}')::bigint, 0) size
      from listed where queue = q.name and state = 'completed' order by entered_ms desc, arrival desc limit kept + 1) newest
    window so_far as (order by entered_ms desc, arrival desc rows unbounded preceding)
  ) summed where jobs > kept or bytes > kept_bytes limit 1
$$;


--
-- Name: configure_dead_letters(text, jsonb); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.configure_dead_letters(queue_name text, settings jsonb) RETURNS void
    LANGUAGE plpgsql
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5000'
    AS $$
begin
  -- This lock keeps `tidy_queue` from deleting the queue meanwhile.
  perform pg_advisory_xact_lock_shared(_lock_id('settings', queue_name));
  perform _need_queue(queue_name), _note('dead', queue_name);
  update queue set dlq = settings where name = queue_name and dlq is distinct from settings;
  if found then
    perform _save(_with_letter(j)) from (
      select job j from job where queue = queue_name and state = 'failed' and arrival > 0 for no key update) letters;
  end if;
end $$;


--
-- Name: configure_stalls(text, jsonb); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.configure_stalls(queue_name text, settings jsonb) RETURNS void
    LANGUAGE plpgsql
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5000'
    AS $$
declare
  j job;
begin
  perform _lock_settings(queue_name);
  update queue set stalls = settings where name = queue_name;
  for j in
    select * from listed where queue = queue_name and state = 'active' and lease_ms is null
    order by id for no key update
  loop
    if settings->'enabled' = 'false' then
      j.suspected_until_ms := null;
    end if;
    perform _save(j);
  end loop;
end $$;


--
-- Name: count_by_minute(text, bigint); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.count_by_minute(queue_name text, since bigint) RETURNS jsonb[]
    LANGUAGE sql STABLE
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5000'
    AS $$
  select array(
    select jsonb_build_array(queue, at_ms, sum(completed), sum(failed)) from (
      select m.* from (select queue_name union all select name from queue where queue_name is null) wanted (name),
        lateral (select * from minute_count where queue = wanted.name and at_ms >= since offset 0) m
      union all
      select queue, at_ms - at_ms % 60000, completed, failed from tally
      where (queue = queue_name) is not false and at_ms >= since
    ) parts group by queue, at_ms order by at_ms)
$$;


--
-- Name: count_jobs(text); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.count_jobs(queue_name text) RETURNS jsonb
    LANGUAGE plpgsql STABLE
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5000'
    AS $$
declare
  now bigint := _now();
begin
  return (
    select coalesce(jsonb_object_agg(state, n), '{}') from (
      select state, sum(n) n from (
        select state, count(*) n from listed where queue = queue_name group by state
        union all
        select moved.* from job, lateral (values (state, -1), (_pending_state(priority, false), 1)) moved
        where queue = queue_name and state = 'delayed' and run_at_ms <= now
      ) parts group by state) sums);
end $$;


--
-- Name: count_moved(jsonb); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.count_moved(queues jsonb) RETURNS jsonb[]
    LANGUAGE sql
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5000'
    AS $$
  select array(
    select jsonb_build_array(name, state, n) from unnest(_texts(queues)) wanted (name),
      lateral (select state, count(*) n from listed where queue = wanted.name group by state) counts)
$$;


--
-- Name: delete_completed(bigint[]); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.delete_completed(bound bigint[]) RETURNS boolean
    LANGUAGE sql
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5000'
    AS $$
  select _commit_lazily();
  select 1000 = _delete_finished(array(
    select id from queue q, lateral (
      select id from listed where queue = q.name and state = 'completed' and (entered_ms, arrival) <= (bound[1], bound[2])
      order by entered_ms, arrival limit 1000) oldest
    limit 1000))
$$;


--
-- Name: delete_expired(bigint); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.delete_expired(kept_outcomes bigint) RETURNS boolean
    LANGUAGE plpgsql
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5000'
    AS $$
declare
  now bigint := _now();
  most constant int := 10000;
  deleted bigint;
begin
  perform _commit_lazily(), _delete_left_keys();
  with outcomes as (
    delete from outcome where id = any(array(
      select id from outcome where number <= (select max(number) from outcome) - kept_outcomes
        and deleted_ms <= now - 60000 and not _is_needed(id)
      order by number limit most for update skip locked)) returning 1
  ), receipts as (
    delete from receipt where ctid = any(array(
      select ctid from receipt where sent_ms < now - 900000 limit most for update skip locked)) returning 1
  ), keys as (
    delete from unique_key where ctid = any(array(
      select ctid from unique_key where held and until_ms <= now limit most for update skip locked)) returning 1
  ), events as (
    delete from event where id = any(array(select id from event order by id limit most)) and at_ms < now - 600000
    returning 1)
  select count(*) into deleted from (table outcomes union all table receipts union all table keys union all table events) a;
  return deleted >= most;
end $$;


--
-- Name: delete_jobs(jsonb, jsonb, boolean); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.delete_jobs(listed_ids jsonb, states jsonb, remember boolean) RETURNS text[]
    LANGUAGE plpgsql
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5000'
    AS $$
declare
  ids text[] := _texts(listed_ids);
begin
  ids := array(
    select id from (
      select id, entered_ms, arrival from job where id = any(ids) and states ? state::text
        and (state > 'active' or states ? 'active' or not extras ?| array['steps', 'failed_job'])
      order by id for update
    ) locked order by entered_ms, arrival);
  perform _delete(ids, remember);
  return ids;
end $$;


--
-- Name: delete_old_logs(bigint); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.delete_old_logs(kept bigint) RETURNS void
    LANGUAGE sql
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5000'
    AS $$
  delete from log_line where job = any(array(
    select job from log_line group by job order by max(at_ms) desc, job desc offset kept))
$$;


--
-- Name: delete_old_minutes(integer); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.delete_old_minutes(kept_days integer) RETURNS void
    LANGUAGE sql
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5000'
    AS $$
  delete from minute_count where at_ms < (_now() / 3600000 - kept_days * 24) * 3600000
$$;


--
-- Name: discard(text, text); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.discard(job_id text, queue_name text) RETURNS boolean
    LANGUAGE sql
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5000'
    AS $$
  select _fail_for_good(
    _find_waiting(job_id, queue_name, 'waiting-children', 'discarded: only a job that waits can be'),
    _failure('discarded', 'discarded while it was pending'));
  select true
$$;


--
-- Name: due_jobs(integer, boolean); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.due_jobs(most integer, sparing boolean) RETURNS jsonb[]
    LANGUAGE sql STABLE
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5000'
    AS $$
  select array(
    select jsonb_build_array(
      id, token, attempts_made - _forgiven(extras), options::text, case when state = 'active' then _overdue(job)->1 end)
    from job where due_ms <= _now() and not (sparing and state = 'active' and _overdue(job)->>0 = 'stalled')
    order by due_ms, arrival limit most)
$$;


--
-- Name: enable_webhook(text, boolean); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.enable_webhook(hook_id text, enable boolean) RETURNS boolean
    LANGUAGE plpgsql
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5000'
    AS $$
declare
  w webhook;
begin
  -- Without this lock, `number_events` could create new deliveries after the delete below.
  perform pg_advisory_xact_lock(_lock_id('counters', ''));
  delete from delivery where webhook = hook_id and not enable;
  select * into w from webhook where id = hook_id for update;
  update webhook set enabled = enable, in_a_row = 0 where id = hook_id;
  perform _set_interests(hook_id, case when enable then w.interests end);
  return w.enabled <> enable;
end $$;


--
-- Name: end_delivery(uuid, integer, text, bigint, integer); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.end_delivery(delivery_key uuid, try integer, error text, wait bigint, max_failures integer) RETURNS text
    LANGUAGE plpgsql
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5000'
    AS $$
declare
  w webhook;
begin
  perform _commit_lazily();
  if wait is not null then
    update delivery set due_ms = _now() + wait, is_claimed = false where key = delivery_key and tries = try;
    return null;
  elsif error is not null then
    -- Take this lock before any row lock, as `enable_webhook` does, to avoid a deadlock.
    perform pg_advisory_xact_lock(_lock_id('counters', ''));
  end if;
  delete from delivery where key = delivery_key and tries = try returning webhook into w.id;
  update webhook set delivered = delivered + (error is null)::int, failed = failed + (error is not null)::int,
    in_a_row = case when error is null then 0 else in_a_row + 1 end, last_error = coalesce(error, last_error)
  where id = w.id returning * into w;
  if w.enabled and w.in_a_row >= max_failures then
    perform enable_webhook(w.id, false);
    update webhook set in_a_row = w.in_a_row where id = w.id;
    error := format('webhook %s is disabled, after its last deliveries all failed: %s', w.id, error);
    perform _emit('', 'health', null, jsonb_build_object('reason', 'webhook_disabled', 'error', error));
    return error;
  end if;
  return null;
end $$;


--
-- Name: end_session(text, text); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.end_session(session_id text, reason text) RETURNS void
    LANGUAGE plpgsql
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5000'
    AS $$
declare
  s session;
begin
  perform _commit_durably();
  select * into s from session where id = session_id for update;
  perform _set_wishes(s, '[]', '{}');
  perform _remove_worker(id, reason) from worker where session = session_id;
  delete from session where id = session_id;
  update leader set until_ms = 0 where session = session_id;
end $$;


--
-- Name: fail(text, text, jsonb, bigint, text, boolean, jsonb); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.fail(job_id text, run_token text, failure jsonb, wait bigint, error_type text, work_done boolean, redo jsonb DEFAULT '[]'::jsonb) RETURNS jsonb
    LANGUAGE plpgsql
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5000'
    AS $$
declare
  j job := _reported(job_id);
  refused text := _judge_or_raise(j, run_token, work_done);
  runs_again boolean := false;
begin
  if refused is null and j.state <> 'active' then
    perform _fail_for_good(j, failure);
  elsif refused is null then
    runs_again := _fail_run(j, failure, wait, error_type);
  end if;
  if refused is null and not runs_again and redo <> '[]' then
    update job set extras = jsonb_set(extras, '{steps,2}', redo) where id = job_id;
  end if;
  return jsonb_build_array(refused, runs_again);
end $$;


--
-- Name: find_problems(); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.find_problems() RETURNS text[]
    LANGUAGE sql STABLE
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5000'
    AS $$
  select array(select format(problem, subject) from (
    select problem, j.id::text from job j, lateral (values
      ('job %s has the wrong deadline',
        (state <> 'active' or lease_ms is not null) and due_ms is distinct from _next_deadline(j)),
      ('job %s has the wrong place', state <= 'delayed' and (
        (rank, place) <> (_rank(priority, options), _place(run_at_ms, seq, options))
        or state <> _pending_state(priority, state = 'delayed'))),
      ('job %s is in line but not waiting', in_line and state <> 'waiting'),
      ('job %s is active without a token', state = 'active' and token is null),
      ('job %s has failed without a reason', state = 'failed' and not extras ?& '{failure,letter}'),
      ('job %s has the wrong totals of its steps', extras->'step_totals' is distinct from (
        select jsonb_build_array(count(*), coalesce(sum(octet_length(value)), 0)) from step where job = j.id
        having count(*) > 0)),
      ('job %s waits for nothing', state = 'waiting-children'
        and not exists (select from edge where job = j.id and status = 'unmet')),
      ('job %s waits for a job that has completed or is gone', state = 'waiting-children' and not unreviewed
        and exists (select from edge where job = j.id and status = 'unmet' and (_standing(other)).kind in ('done', 'gone'))),
      ('job %s is in a group that has no lane', state <= 'prioritized' and grp is not null
        and (queue, grp) not in (select queue, name from lane union select queue, lane from lane_change))
    ) rule (problem, broken) where broken
    union all
    select 'the deduplication key %L outlasts its job', key from unique_key
    where not held and (_standing(job)).kind <> 'live' and (queue, key) not in (table left_key)
    union all
    select distinct 'deleted job %s has left rows behind', job
    from (select job from edge union select job from log_line union select job from step) rest where (_standing(job)).deleted
  ) problems (problem, subject) limit 100)
$$;


--
-- Name: finish(bigint, text, jsonb); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.finish(sent bigint, call_id text, reply jsonb) RETURNS text
    LANGUAGE plpgsql
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5000'
    AS $$
begin
  if call_id is not null then
    insert into receipt values (sent, call_id, reply);
  end if;
  return jsonb_build_array(reply, _settle());
end $$;


--
-- Name: fire_schedule(text, bigint, jsonb, jsonb, bytea); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.fire_schedule(schedule_id text, seen bigint, firing jsonb, units jsonb, payload bytea) RETURNS boolean
    LANGUAGE plpgsql
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5000'
    AS $$
declare
  about jsonb := jsonb_build_object('scheduler', schedule_id, 'planned_at_ms', firing->'planned_ms');
  job_id text := units#>>'{0,jobs,0,0}';
  reached jsonb;
  reason text;
  s schedule;
begin
  select * into s from schedule where queue = units#>>'{0,queue}' and id = schedule_id and version = seen
  for update skip locked;
  if not found then
    return false;
  end if;
  reached := s.progress || jsonb_build_object('planned_ms', firing->'next_ms', 'resume_ms', null);
  if firing->'missed' <> '0' then
    perform _emit(s.queue, 'cron_missed', null, about || jsonb_build_object('count', firing->'missed'));
  end if;
  if (firing->'fires')::boolean then
    set local lock_timeout = 100;
    reason := _reason_to_skip(s, firing, units->0);
    if reason is null then
      perform _emit(s.queue, 'cron_fired', job_id, about);
      if run_schedule(schedule_id, units, payload)->1 <> '[]' then
        raise serialization_failure using message = 'a duplicate of the scheduled job was added just now';
      end if;
      reached := reached || jsonb_build_object(
        'runs', (reached->'runs')::bigint + 1, 'last_ms', firing->'planned_ms', 'fired_ms', _now(), 'job_id', job_id);
      if (reached->'runs')::bigint >= (firing->>'limit')::bigint then
        reached['planned_ms'] := 'null';
      end if;
    else
      perform _emit(s.queue, 'cron_skipped', null, about || jsonb_build_object('reason', reason));
      reached['skipped'] := to_jsonb((reached->'skipped')::bigint + 1);
    end if;
  end if;
  return put_schedule(s.queue, s.id, seen, s.definition, reached);
exception when lock_not_available then
  -- An application's transaction may hold the lock of the job's key or group. The scheduler stays
  -- due for a later try, so that other maintenance can continue.
  return false;
end $$;


--
-- Name: flush(); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.flush() RETURNS text
    LANGUAGE sql
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5000'
    AS $$
  select _commit_durably()
$$;


--
-- Name: get_by_custom_id(text, text); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.get_by_custom_id(queue_name text, wanted text) RETURNS SETOF bunqueue.sent_job
    LANGUAGE sql
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5000'
    AS $$
  select id, null, data, fields from shown where queue = queue_name and custom_id = wanted
$$;


--
-- Name: get_group(text, text); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.get_group(queue_name text, group_name text) RETURNS jsonb
    LANGUAGE sql STABLE
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5000'
    AS $$
  select jsonb_build_array(
    array(select array[priority, count(*)] from _pending_in_group(queue_name, group_name) group by priority),
    _active(queue_name, group_name),
    exists (select from lane where queue = queue_name and name = group_name and paused))
$$;


--
-- Name: get_jobs(jsonb); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.get_jobs(ids jsonb) RETURNS SETOF bunqueue.sent_job
    LANGUAGE plpgsql
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5000'
    AS $$
declare
  wanted text[] := _texts(ids);
begin
  return query select id::text, null, data, fields from shown where id = any(wanted);
end $$;


--
-- Name: get_limits(text, text); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.get_limits(queue_name text, lane_name text) RETURNS jsonb
    LANGUAGE plpgsql STABLE
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5000'
    AS $$
declare
  l lane := (select lane from lane where queue = queue_name and name = lane_name);
begin
  return jsonb_build_array(l.concurrency, _active(queue_name, lane_name))
    || case when _has_rate(l) then jsonb_build_array(l.max_starts, l.per_ms, l.rate_ends_ms, _used(l))
      else '[null, 0, null, 0]' end
    || jsonb_build_array(case when l.cool_until_ms > _now() then l.cool_until_ms end, _opens(l));
end $$;


--
-- Name: get_outcome(text); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.get_outcome(job_id text) RETURNS SETOF bunqueue.sent_job
    LANGUAGE plpgsql STABLE
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5000'
    AS $$
begin
  return query
  select job_id, case when state > 'active' then state::text else 'live' end, result, (extras->'failure')::text
  from job where id = job_id
  union all
  select job_id, case when failure is null then 'completed' else 'failed' end, result, failure::text
  from outcome where id = job_id;
end $$;


--
-- Name: group_names(text); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.group_names(queue_name text) RETURNS text[]
    LANGUAGE sql STABLE
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5000'
    AS $$
  select array(
    select grp from job where queue = queue_name and grp is not null and state <= 'prioritized'
    union select grp from job where queue = queue_name and grp is not null and state in ('delayed', 'active')
    union select name from lane where queue = queue_name and name <> '' and _has_settings(lane)
    order by 1)
$$;


--
-- Name: is_idle(text); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.is_idle(queue_name text) RETURNS boolean
    LANGUAGE plpgsql
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5000'
    AS $$
begin
  return not exists (select from listed where queue = queue_name and state <= 'active');
end $$;


--
-- Name: key_owner(text, text); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.key_owner(queue_name text, wanted text) RETURNS text
    LANGUAGE plpgsql STRICT
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5000'
    AS $$
begin
  return (select job from unique_key where queue = queue_name and key = wanted and _is_taken(unique_key));
end $$;


--
-- Name: last_activity(text); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.last_activity(queue_name text) RETURNS bigint
    LANGUAGE sql STABLE
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5000'
    AS $$
  select greatest(
    (select max(at_ms) from tally where queue = queue_name and added = 0),
    (select max(at_ms) from minute_count where queue = queue_name),
    (select max(newest.started_ms) from unnest(enum_range(null::job_state)) wanted, lateral (
      select started_ms from listed where queue = queue_name and state = wanted
      order by entered_ms desc, arrival desc limit 1) newest))
$$;


--
-- Name: list_dependencies(text, boolean, bigint, bigint); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.list_dependencies(job_id text, with_results boolean, skipped bigint, most bigint) RETURNS SETOF bunqueue.sent_job
    LANGUAGE plpgsql STABLE
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5000'
    AS $$
begin
  if not exists (select from job where id = job_id) then
    perform _find(job_id);
  end if;
  return query
  select other::text, seen.kind, case when with_results then (select data from get_outcome(other)) end,
    json_build_array(status, is_child, coalesce(seen.error, ''))::text
  from (
    select * from listed_edge where job = job_id and status <> 'unlinked' order by number offset skipped limit most
  ) e, _standing(other) seen;
end $$;


--
-- Name: list_jobs(text, jsonb, boolean, bigint, bigint, integer, bigint[], bigint); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.list_jobs(queue_name text, states jsonb, backwards boolean, skipped bigint, most bigint, data_bytes integer, past bigint[] DEFAULT NULL::bigint[], newest bigint DEFAULT NULL::bigint) RETURNS SETOF bunqueue.sent_job
    LANGUAGE plpgsql
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5000'
    AS $_$
begin
  return query execute format($query$
    select j.* from (
      select l.* from unnest($2::job_state[]) wanted, lateral (
        select id, entered_ms, arrival from listed
        where queue = $1 and state = wanted and %2$s and (arrival < $7) is not false
        order by entered_ms %1$s, arrival %1$s limit $3 + $4) l
      order by entered_ms %1$s, arrival %1$s offset $3 limit $4
    ) page, lateral (
      select id::text, array[entered_ms, arrival]::text, substring(data for $5), fields
      from shown where id = page.id offset 0) j
    $query$,
    case when backwards then 'desc' end,
    case when past is null then 'true'
      when backwards then '(entered_ms, arrival) < ($6[1], $6[2])' else '(entered_ms, arrival) > ($6[1], $6[2])' end
  ) using queue_name, _texts(states), skipped, most, data_bytes, past, newest;
end $_$;


--
-- Name: make_queue(text); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.make_queue(queue_name text) RETURNS void
    LANGUAGE sql
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5000'
    AS $$
  select from _need_queue(queue_name)
$$;


--
-- Name: mark_begun(jsonb); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.mark_begun(runs jsonb) RETURNS bigint
    LANGUAGE sql
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5000'
    AS $$
  select count(_save(_begin(j))) from _lasting(runs) j
$$;


--
-- Name: move_edges(json); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.move_edges(given json) RETURNS void
    LANGUAGE sql
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5000'
    AS $$
  select _add_edges(job, edges) from json_to_recordset(given) as (job text, edges jsonb)
$$;


--
-- Name: move_jobs(json); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.move_jobs(given json) RETURNS void
    LANGUAGE plpgsql
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5000'
    AS $$
begin
  insert into job (
    id, queue, state, priority, rank, place, seq, entered_ms, arrival, created_ms, run_at_ms, started_ms, due_ms,
    attempts_made, max_timeline, in_line, has_edges, counted, grp, custom_id, name, options, terms, extras, data, result)
  select
    id, queue, state, priority, _rank(priority, options), _place(run_at_ms, seq, options), seq, entered_ms, arrival,
    created_ms, run_at_ms, started_ms, _next_deadline(j), attempts_made, max_timeline, in_line, has_edges,
    _kept_count(_retention(j)) is not null, extras->>'group', custom_id, name, options, terms, extras, data, result
  from json_populate_recordset(null::job, given) j;
end $$;


--
-- Name: move_minutes(json); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.move_minutes(given json) RETURNS void
    LANGUAGE sql
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5000'
    AS $$
  insert into minute_count as m select * from json_populate_recordset(null::minute_count, given)
  on conflict (queue, at_ms) do update set completed = m.completed + excluded.completed, failed = m.failed + excluded.failed
$$;


--
-- Name: move_queues(json); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.move_queues(given json) RETURNS void
    LANGUAGE plpgsql
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5000'
    AS $$
declare
  q queue;
begin
  for q in select * from json_populate_recordset(null::queue, given) loop
    insert into queue (name) values (q.name) on conflict do nothing;
    if not found then
      -- A worker may be serving this queue already, and must not see the jobs before the queue's
      -- pause and limits.
      perform _lock_settings(q.name);
    end if;
    update queue set paused_ms = q.paused_ms, limited = q.limited, stalls = q.stalls, dlq = q.dlq where name = q.name;
  end loop;
end $$;


--
-- Name: move_rows(json, text); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.move_rows(given json, target text) RETURNS void
    LANGUAGE plpgsql
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5000'
    AS $_$
begin
  execute format(
    'insert into %1$I (%2$s) select %2$s from json_populate_recordset(null::%1$I, $1)',
    target, (select string_agg(quote_ident(name), ', ') from json_object_keys(given->0) name)
  ) using given;
end $_$;


--
-- Name: next_delivery(jsonb); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.next_delivery(busy jsonb) RETURNS bigint
    LANGUAGE sql STABLE
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5000'
    AS $$
  select min((select min(due_ms) from delivery where webhook = w.id)) from webhook w where not busy ? w.id
$$;


--
-- Name: next_due(); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.next_due() RETURNS bigint
    LANGUAGE sql
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5000'
    AS $$
  select least(next_start(null), (select min(due_ms) from job), (select min(planned_ms) from schedule))
$$;


--
-- Name: next_start(text); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.next_start(queue_name text) RETURNS bigint
    LANGUAGE plpgsql
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5000'
    AS $$
declare
  q queue;
  earliest bigint;
begin
  perform _commit_lazily();
  for q in select * from queue where (name = queue_name) is not false order by name loop
    if exists (select from lane_change where queue = q.name) then
      perform pg_advisory_xact_lock_shared(_lock_id('settings', q.name));
      perform _lock_lanes(_need_queue(q.name));
    end if;
    earliest := least(earliest, _next_start(q));
  end loop;
  return earliest;
end $$;


--
-- Name: number_events(); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.number_events() RETURNS boolean
    LANGUAGE plpgsql
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5000'
    AS $$
declare
  base bigint;
  numbered int;
  part record;
  hook record;
begin
  if not exists (select from new_event) then
    return false;
  end if;
  -- Commit durably. Otherwise, after a crash of the server, another event could get a number that a
  -- listener has already read.
  perform pg_advisory_xact_lock(_lock_id('counters', '')), _commit_durably();
  base := nextval('positions');
  with moved as (
    delete from new_event where id = any(array(select id from new_event order by id limit 5000)) returning *)
  insert into event
  select base + row_number() over (order by id), type, queue, job, at_ms, details, result,
    coalesce((select event_number from queue where name = moved.queue), 0)
      + row_number() over (partition by queue order by id)
  from moved;
  get diagnostics numbered = row_count;
  for part in select queue, max(number) from event where id > base group by queue loop
    update queue set event_number = part.max where name = part.queue;
  end loop;
  for hook in
    select id, interests, 100000 - (select count(*) from delivery where webhook = w.id) room from webhook w where enabled
  loop
    insert into delivery
    select e.*, gen_random_uuid(), hook.id, 0, _now() from event e
    where id > base and exists (
      select from jsonb_array_elements(hook.interests) pair where pair->>0 = e.type and pair->>1 in (e.queue, ''))
    order by e.id limit hook.room;
    if found then
      perform _note('deliveries', ''::text);
    elsif hook.room = 0 then
      perform _note('overflow', hook.id);
    end if;
  end loop;
  return numbered = 5000;
end $$;


--
-- Name: prepare_listing(text); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.prepare_listing(queue_name text) RETURNS bigint
    LANGUAGE sql
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5000'
    AS $$
  select _commit_lazily();
  select case when _promote_due(queue_name, 5000) < 5000 then nextval('positions') end
$$;


--
-- Name: promote(text, text); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.promote(job_id text, queue_name text) RETURNS boolean
    LANGUAGE plpgsql
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5000'
    AS $$
declare
  j job := _find_waiting(job_id, queue_name, 'delayed', 'promoted: only a job that is delayed can be');
  awaited_name text := j.extras#>>'{steps,1,1}';
begin
  if j.extras#>>'{steps,1,0}' = 'signal' and j.run_at_ms > _now()
      and (_find_step(job_id, 'signal', awaited_name)).status = 'open' then
    perform _raise_about(job_id, 'JobStateError', 'job %s waits for the signal %L, and cannot be promoted: '
      'signal() lets it continue, cancel() ends it', awaited_name);
  end if;
  return _reschedule(j, 0);
end $$;


--
-- Name: promote_soonest(text, integer); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.promote_soonest(queue_name text, most integer) RETURNS bigint
    LANGUAGE sql
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5000'
    AS $$
  select count(_reschedule(j, 0)) from (
    select job j from job where queue = queue_name and state = 'delayed' and run_at_ms > _now() and not extras ? 'steps'
    order by run_at_ms, seq limit most for no key update) soonest
$$;


--
-- Name: pulse(text, bigint, jsonb); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.pulse(session_id text, term bigint, status jsonb DEFAULT NULL::jsonb) RETURNS jsonb
    LANGUAGE plpgsql
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5000'
    AS $$
begin
  if status is null then
    perform _commit_lazily();
  else
    perform report(session_id, status->0, status->1, status->2, (status->3)::bigint, (status->4)::bigint);
  end if;
  update leader set session = session_id, until_ms = _now() + term
  where term is not null and (session = session_id or until_ms <= _now());
  return jsonb_build_object(
    'leads', found,
    'now', _now(),
    'version', (select version from bunqueue_schema),
    'uptime_ms', floor(date_part('epoch', clock_timestamp() - pg_postmaster_start_time()) * 1000),
    'deadline', (select min(due_ms) from job),
    'firing', (select min(planned_ms) from schedule),
    'has_webhooks', exists (select from webhook where enabled));
end $$;


--
-- Name: put_schedule(text, text, bigint, text, jsonb); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.put_schedule(queue_name text, schedule_id text, seen bigint, defined text, reached jsonb) RETURNS boolean
    LANGUAGE plpgsql
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5000'
    AS $$
declare
  planned bigint := reached->>'planned_ms';
begin
  if seen is null then
    perform _lock_settings(queue_name);
    insert into schedule values (queue_name, schedule_id, nextval('positions'), defined, reached, planned)
    on conflict do nothing;
  else
    update schedule set version = nextval('positions'), definition = defined, progress = reached, planned_ms = planned
    where queue = queue_name and id = schedule_id and version = seen;
  end if;
  return found;
end $$;


--
-- Name: queue_stats(double precision); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.queue_stats(factor double precision) RETURNS jsonb[]
    LANGUAGE sql STABLE
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5000'
    AS $$
  with recent as materialized (
    select queue, sum(added) added, sum(completed) completed, sum(failed) failed,
      array[sum(added * weight), sum(completed * weight), sum(failed * weight)] rates
    from tally, lateral (select _now() / 1000 - at_ms / 1000 age) a,
      lateral (select case when age between 1 and 30 then factor * (1 - factor) ^ (age - 1) else 0 end weight) w
    group by queue)
  select array(
    select jsonb_build_array(
      name, count_jobs(name), paused_ms is not null,
      array[q.added + coalesce(r.added, 0), q.completed + coalesce(r.completed, 0), q.failed + coalesce(r.failed, 0)],
      coalesce(rates, '{}'))
    from queue q left join recent r on r.queue = name order by number)
$$;


--
-- Name: queues_with_work(jsonb, bigint); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.queues_with_work(names jsonb, soon bigint) RETURNS text[]
    LANGUAGE plpgsql STABLE
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5000'
    AS $$
begin
  return array(
    select wanted from jsonb_array_elements_text(names) wanted
    where (select paused_ms from queue where name = wanted) is null and (
      exists (select from listed where queue = wanted and state <= 'prioritized' offset 0)
      or exists (select from job where queue = wanted and state = 'delayed' and run_at_ms <= _now() + soon offset 0)));
end $$;


--
-- Name: read_events(jsonb, bigint, integer); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.read_events(wanted jsonb, past bigint, most integer) RETURNS SETOF bunqueue.sent_job
    LANGUAGE plpgsql
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5000'
    AS $$
begin
  return query
  select job::text, id::text, case when heard then result end,
    case when heard then json_build_array(type, queue, at_ms, number, details)::text end
  from event, lateral (select wanted->type ?| array[queue, ''] heard) h where id > past order by event.id limit most;
end $$;


--
-- Name: read_settled_steps(text); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.read_settled_steps(job_id text) RETURNS TABLE(fields text, value bytea)
    LANGUAGE plpgsql
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5000'
    AS $$
begin
  perform from job where id = job_id for share;
  return query select * from read_steps(job_id);
end $$;


--
-- Name: read_steps(text); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.read_steps(job_id text) RETURNS TABLE(fields text, value bytea)
    LANGUAGE sql STABLE
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5000'
    AS $$
  select s.fields, s.value from job j left join lateral (
    select json_build_array(kind, name, status, at_ms)::text fields, value, number from step where job = job_id offset 0
  ) s on true where j.id = job_id order by s.number
$$;


--
-- Name: ready_since(text); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.ready_since(queue_name text) RETURNS bigint
    LANGUAGE sql STABLE
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5000'
    AS $$
  select least(
    (select min(entered_ms) from listed where queue = queue_name and state = 'waiting'),
    (select min(entered_ms) from listed where queue = queue_name and state = 'prioritized'),
    (select min(run_at_ms) from job where queue = queue_name and state = 'delayed' and run_at_ms <= _now()))
$$;


--
-- Name: recent_dependents(integer); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.recent_dependents(most integer) RETURNS SETOF bunqueue.sent_job
    LANGUAGE sql
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5000'
    AS $$
  select id, null, case when octet_length(data) <= 4096 then data end, fields from shown
  where id = any(array(select id from (select id, has_edges from job order by id desc limit most) j where has_edges))
$$;


--
-- Name: release(text, text, bigint); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.release(job_id text, run_token text, delay bigint) RETURNS boolean
    LANGUAGE plpgsql
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5000'
    AS $$
declare
  j job := _reported(job_id);
begin
  if _judge_or_raise(j, run_token) is not null then
    return false;
  end if;
  perform _give_back(_begin(j), delay, true);
  return true;
end $$;


--
-- Name: release_key(text, text); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.release_key(queue_name text, wanted text) RETURNS boolean
    LANGUAGE sql
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5000'
    AS $$
  with freed as (delete from unique_key where queue = queue_name and key = wanted returning _is_taken(unique_key) taken)
  select exists (select from freed where taken)
$$;


--
-- Name: release_owner(text); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.release_owner(holder text) RETURNS bigint
    LANGUAGE sql
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5000'
    AS $$
  select release_runs(jsonb_object_agg(id, token), false) from queue q, lateral (
    select id, token from listed where queue = q.name and state = 'active' and owner = holder offset 0) held
$$;


--
-- Name: release_runs(jsonb, boolean); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.release_runs(runs jsonb, unstarted boolean) RETURNS bigint
    LANGUAGE sql
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5000'
    AS $$
  select count(_give_back(j, 0, j.begun and not unstarted)) from _lasting(runs) j
$$;


--
-- Name: remove_dependencies(text, jsonb); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.remove_dependencies(job_id text, others jsonb) RETURNS text[]
    LANGUAGE plpgsql
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5000'
    AS $$
declare
  ids text[] := _texts(others);
  j job;
begin
  -- Lock the children before their parent, in the same order as a call that ends a child.
  perform from job where id = any(ids) order by id for no key update;
  j := _find(job_id);
  if j.state = 'completed' then
    perform _raise_about(job_id, 'JobStateError', 'job %s is completed and waits for nothing');
  end if;
  with dropped as (delete from edge where other = any(ids) and job = job_id returning *)
  select array(select other from dropped order by number) into ids;
  update job set extras = jsonb_set(extras, '{links,0}', 'null') where id = any(ids) and extras#>>'{links,0}' = job_id;
  perform _settle_waiting(j);
  return ids;
end $$;


--
-- Name: remove_job(text, text, boolean); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.remove_job(job_id text, queue_name text, only_dead boolean DEFAULT false) RETURNS void
    LANGUAGE plpgsql
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5000'
    AS $$
declare
  j job := _find(job_id, queue_name);
begin
  if only_dead then
    perform _require_dead(j);
  elsif j.state = 'active' then
    perform _raise_about(job_id, 'JobStateError', 'job %s is active and cannot be removed; wait until it has finished');
  elsif j.state < 'active' then
    perform _note('left', j.queue);
  end if;
  perform _delete(array[job_id], true), _emit(j.queue, 'removed', job_id);
end $$;


--
-- Name: remove_jobs(text, jsonb, jsonb); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.remove_jobs(queue_name text, listed_ids jsonb, states jsonb) RETURNS integer
    LANGUAGE plpgsql
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5000'
    AS $$
declare
  ids text[] := _lock_selected(queue_name, listed_ids, states);
begin
  if cardinality(ids) > 0 and not states <@ '["completed", "failed"]' then
    perform _note('left', queue_name);
  end if;
  perform _delete(ids, true);
  if _is_heard(queue_name, 'removed') then
    perform _emit_each(queue_name, 'removed', ids);
  end if;
  return cardinality(ids);
end $$;


--
-- Name: remove_schedule(text, text); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.remove_schedule(queue_name text, schedule_id text) RETURNS boolean
    LANGUAGE plpgsql
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5000'
    AS $$
begin
  delete from schedule where queue = queue_name and id = schedule_id;
  if not found then
    return false;
  end if;
  delete from scheduled_job where queue = queue_name and schedule = schedule_id;
  return true;
end $$;


--
-- Name: remove_unprocessed_children(text); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.remove_unprocessed_children(job_id text) RETURNS text[]
    LANGUAGE plpgsql
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5000'
    AS $$
declare
  children text[] := remove_dependencies(job_id, to_jsonb(_unstarted_children(job_id)));
  level text[] := children;
  below text[];
begin
  while level <> '{}' loop
    below := array(select unnest(_unstarted_children(id)) from unnest(level) id);
    perform remove_job(id, null) from unnest(level) id;
    level := array(select id from unnest(below) id where not _is_needed(id));
  end loop;
  return children;
end $$;


--
-- Name: remove_unstarted(text); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.remove_unstarted(job_id text) RETURNS void
    LANGUAGE plpgsql
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5000'
    AS $$
declare
  j job := _find(job_id);
begin
  if not _has_begun(j) and j.attempts_made = 0 then
    perform remove_job(job_id, null);
  end if;
end $$;


--
-- Name: remove_webhook(text); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.remove_webhook(hook_id text) RETURNS boolean
    LANGUAGE plpgsql
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5000'
    AS $$
begin
  perform enable_webhook(hook_id, false);
  delete from webhook where id = hook_id;
  return found;
end $$;


--
-- Name: renew(text, text, bigint); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.renew(job_id text, run_token text, lease bigint) RETURNS boolean
    LANGUAGE plpgsql
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5000'
    AS $$
declare
  j job := _reported(job_id);
begin
  return case when _judge_or_raise(j, run_token) is null then _renew(j, lease) is not null else false end;
end $$;


--
-- Name: renew_runs(jsonb); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.renew_runs(runs jsonb) RETURNS text[]
    LANGUAGE sql
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5000'
    AS $$
  select array(select _renew(j, null) from _lasting(runs) j)
$$;


--
-- Name: report(text, jsonb, jsonb, jsonb, bigint, bigint); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.report(session_id text, workers jsonb, new_interests jsonb, bounds jsonb, stale_after bigint, report_number bigint DEFAULT 0) RETURNS void
    LANGUAGE plpgsql
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5000'
    AS $$
declare
  s session;
  w jsonb;
  was_stale boolean;
  silent bigint;
begin
  if new_interests = '[]' or new_interests = (select interests from session where id = session_id) then
    perform _commit_lazily();
  end if;
  insert into session (id, seen_ms, last_report) values (session_id, _now(), report_number)
  on conflict (id) do update set seen_ms = excluded.seen_ms, last_report = report_number
  where session.last_report <= report_number returning * into s;
  if not found then
    return;
  end if;
  perform _set_wishes(s, new_interests, bounds);
  perform _remove_worker(id, 'closed') from worker
  where session = session_id and not workers @> jsonb_build_array(jsonb_build_object('id', id));
  for w in select jsonb_array_elements(workers) loop
    silent := w->'silent_ms';
    select stale into was_stale from worker where id = w->>'id' for update;
    if found then
      update worker set seen_ms = _now() - silent, figures = w, stale = stale and silent >= stale_after where id = w->>'id';
      if was_stale and silent < stale_after then
        perform _emit('', 'health', null, jsonb_build_object('reason', 'worker_back', 'subject', w->'id'));
      end if;
    elsif silent < stale_after then
      insert into worker (id, session, queue, seen_ms, figures) values (w->>'id', session_id, w->>'queue', _now() - silent, w);
      perform _need_queue(w->>'queue'), _emit(w->>'queue', 'worker_joined', null, jsonb_build_object('subject', w->'id'));
    end if;
  end loop;
end $$;


--
-- Name: retry_job(text, text, boolean, boolean); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.retry_job(job_id text, queue_name text, only_dead boolean DEFAULT false, fresh boolean DEFAULT false) RETURNS void
    LANGUAGE plpgsql
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5000'
    AS $$
declare
  j job := _find(job_id, queue_name);
  rival text := _key_rival(j);
  obstacle text := _retry_obstacle(j);
begin
  if only_dead then
    perform _require_dead(j);
  end if;
  if j.state <= 'active' then
    perform _raise_about(job_id, 'JobStateError', 'job %s is %s; only a failed or completed job can be retried',
      _seen_state(j.state, j.priority, j.run_at_ms)::text);
  elsif rival is not null then
    perform _raise(_error('DuplicateJobError', format(
      'job %s cannot run again: its deduplication key %L belongs to job %s now. Wait until that has ended, '
      'remove it, or release the key', job_id, j.terms->>0, rival
    ), jsonb_build_object('job_id', job_id, 'key', j.terms->0, 'owner', rival)));
  elsif obstacle is not null then
    perform _raise_about(job_id, 'JobStateError', 'job %s cannot be retried, because %s', obstacle);
  end if;
  perform _revive(j, fresh => fresh);
end $$;


--
-- Name: retry_jobs(jsonb, bunqueue.job_state, jsonb, boolean); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.retry_jobs(listed_ids jsonb, wanted bunqueue.job_state, delays jsonb, announce_skips boolean) RETURNS integer
    LANGUAGE plpgsql
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5000'
    AS $$
declare
  ids text[] := _texts(listed_ids);
  done int := 0;
  job_id text;
  obstacle text;
  j job;
begin
  perform from job where id = any(ids) order by id for update;
  foreach job_id in array ids loop
    exit when delays->done is null;
    select * into j from job where id = job_id;
    continue when j.state is distinct from wanted;
    obstacle := _retry_obstacle(j);
    if obstacle is null then
      perform _revive(j, (delays->done)::bigint);
      done := done + 1;
    elsif announce_skips then
      perform _emit(j.queue, 'dlq_skipped', j.id, jsonb_build_object('reason', obstacle));
    end if;
  end loop;
  return done;
end $$;


--
-- Name: run_schedule(text, jsonb, bytea); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.run_schedule(schedule_id text, units jsonb, payload bytea) RETURNS jsonb
    LANGUAGE plpgsql
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5000'
    AS $$
declare
  queue_name text := units#>>'{0,queue}';
  answer jsonb;
begin
  perform from schedule where queue = queue_name and id = schedule_id for update;
  if found then
    answer := add_jobs(units, payload, null);
  end if;
  if answer->1 = '[]' then
    insert into scheduled_job (job, queue, schedule, added_ms)
    values (units#>>'{0,jobs,0,0}', queue_name, schedule_id, _now());
    delete from scheduled_job where job = any(array(
      select job from scheduled_job where queue = queue_name and schedule = schedule_id order by number desc offset 10));
  end if;
  return answer;
end $$;


--
-- Name: save_step(text, text, text, text, text, bytea, bigint); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.save_step(job_id text, run_token text, step_kind text, step_name text, new_status text, payload bytea, max_bytes bigint) RETURNS jsonb
    LANGUAGE plpgsql
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5000'
    AS $$
declare
  j job := _reported(job_id);
  old step := _find_step(job_id, step_kind, step_name);
begin
  if _judge(j, run_token) is not null then
    perform _raise_about(job_id, 'LockError', 'this run of job %s has lost its lock; step %L was not stored', step_name);
  end if;
  perform _commit_durably();
  if old.status <> 'open' or (step_kind <> 'loop' and old.at_ms > _now()) then
    return jsonb_build_array(old.status, old.at_ms, encode(old.value, 'base64'));
  end if;
  perform _save(_put_step(_forgive(_begin(j)), old, step_kind, step_name, new_status, _now(), payload, max_bytes));
  return null;
end $$;


--
-- Name: save_step_joined(jsonb, bytea, bigint); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.save_step_joined(call jsonb, payload bytea, max_bytes bigint) RETURNS jsonb
    LANGUAGE plpgsql
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5000'
    AS $$
declare
  commit_mode text := current_setting('synchronous_commit');
  answer jsonb;
  details text;
begin
  execute 'close bunqueue_step';
  perform set_config('bunqueue.notes', '', true), set_config('bunqueue.now', call->>3, true);
  answer := save_step(call->>0, call->>1, 'run', call->>2, 'done', payload, max_bytes);
  perform pg_notify(call->>4, jsonb_build_array('', note)::text)
  from jsonb_array_elements(_notes()) note where note->>0 = 'events';
  -- Restore the application's commit mode, which `save_step` has overwritten. The application may
  -- want to wait for its replicas.
  perform set_config('synchronous_commit', commit_mode, true) where commit_mode <> 'off';
  -- This timeout keeps a process that freezes before its commit from holding the job's row for
  -- ever.
  perform set_config('idle_in_transaction_session_timeout', '10s', true);
  return coalesce(answer, 'null');
exception
  when invalid_cursor_name then
    return '"ended"';
  when sqlstate 'BQ001' then
    get stacked diagnostics details = pg_exception_detail;
    return details;
end $$;


--
-- Name: schedule_history(text, text); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.schedule_history(queue_name text, schedule_id text) RETURNS jsonb[]
    LANGUAGE sql STABLE
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5000'
    AS $$
  select array(
    select jsonb_build_array(s.job, added_ms, coalesce(
      (select _seen_state(state, priority, run_at_ms) from job where id = s.job)::text, ended::text, 'unknown'))
    from scheduled_job s where queue = queue_name and schedule = schedule_id order by number desc)
  from schedule where queue = queue_name and id = schedule_id
$$;


--
-- Name: set_paused(text, boolean); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.set_paused(queue_name text, pause boolean) RETURNS void
    LANGUAGE plpgsql
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5000'
    AS $$
begin
  if pause = ((_lock_settings(queue_name)).paused_ms is null) then
    update queue set paused_ms = case when pause then _now() end where name = queue_name;
    perform _emit(queue_name, case when pause then 'paused' else 'resumed' end);
  end if;
end $$;


--
-- Name: signal(text, text, text, bytea, bigint); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.signal(job_id text, queue_name text, step_name text, payload bytea, max_bytes bigint) RETURNS boolean
    LANGUAGE plpgsql
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5000'
    AS $$
declare
  j job := _find(job_id, queue_name);
  old step := _find_step(job_id, 'signal', step_name);
  is_awaited boolean := j.extras#>'{steps,1}' = jsonb_build_array('signal', step_name);
begin
  perform _commit_durably();
  if j.state > 'active' or old.status <> 'open' then
    return (old.status, old.value) is not distinct from ('done', payload);
  end if;
  j := _put_step(j, old, 'signal', step_name, 'done', _now(), payload, max_bytes);
  if is_awaited and j.state = 'waiting-children' then
    -- The job was given a child while it waited for this signal. It must run as soon as that child
    -- ends.
    j.run_at_ms := least(j.run_at_ms, _now());
  end if;
  perform _save(j);
  if is_awaited and j.state = 'delayed' then
    perform _reschedule(j, 0);
  end if;
  return true;
end $$;


--
-- Name: start_isolated(text, text); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.start_isolated(job_id text, run_token text) RETURNS bigint
    LANGUAGE plpgsql
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5000'
    AS $$
declare
  j job := _reported(job_id);
begin
  if _judge(j, run_token) is not null then
    return null;
  elsif not j.begun then
    if (select paused_ms from queue where name = j.queue) is not null then
      perform _give_back(j, 0, started => false);
      return null;
    end if;
    j.started_ms := _now();
    j := _begin(j);
    perform _save(j);
  end if;
  return _next_deadline(j);
end $$;


--
-- Name: state_of(text); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.state_of(job_id text) RETURNS bunqueue.job_state
    LANGUAGE sql STABLE
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5000'
    AS $$
  select _seen_state(state, priority, run_at_ms) from job where id = job_id
$$;


--
-- Name: sum_tallies(integer); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.sum_tallies(kept_days integer) RETURNS void
    LANGUAGE plpgsql
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5000'
    AS $$
begin
  perform _commit_lazily(), pg_advisory_xact_lock(_lock_id('counters', ''));
  with old as (delete from tally where at_ms < _now() - 30000 returning *), minutes as (
    insert into minute_count as m
    select queue, at_ms - at_ms % 60000, sum(completed), sum(failed) from old
    where completed + failed > 0 and kept_days > 0 group by 1, 2
    on conflict (queue, at_ms) do update set completed = m.completed + excluded.completed, failed = m.failed + excluded.failed)
  -- This insert also recreates a queue that was deleted while a job was being added to it.
  insert into queue as q (name, unused_since_ms, added, completed, failed)
  select queue, max(at_ms), sum(added), sum(completed), sum(failed) from old group by 1 order by 1
  on conflict (name) do update set
    unused_since_ms = case when q.unused_since_ms is not null then greatest(q.unused_since_ms, excluded.unused_since_ms) end,
    added = q.added + excluded.added,
    completed = q.completed + excluded.completed, failed = q.failed + excluded.failed;
end $$;


--
-- Name: suspend(text, text, text, text, bigint); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.suspend(job_id text, run_token text, step_kind text, step_name text, delay bigint) RETURNS boolean
    LANGUAGE plpgsql
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5000'
    AS $$
declare
  j job := _reported(job_id);
  old step := _find_step(job_id, step_kind, step_name);
begin
  if _judge_or_raise(j, run_token) is not null then
    return false;
  elsif old.job is null then
    j := _put_step(_forgive(j), null, step_kind, step_name, 'open', _now() + delay, null, null);
  else
    delay := case when old.status = 'open' then greatest(0, old.at_ms - _now()) else 0 end;
  end if;
  perform _give_back(_begin(j), delay, true), _commit_durably();
  -- Store the awaited step last, because `_give_back` clears it.
  update job set extras = jsonb_set('{"steps": [0, null, []]}' || extras, '{steps,1}', jsonb_build_array(step_kind, step_name))
  where id = job_id;
  return true;
end $$;


--
-- Name: take_positions(integer); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.take_positions(blocks integer) RETURNS bigint[]
    LANGUAGE sql
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5000'
    AS $$
  select array(select nextval('positions') from generate_series(1, blocks))
$$;


--
-- Name: tidy_queue(text, bigint); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.tidy_queue(queue_name text, empty_after bigint) RETURNS void
    LANGUAGE plpgsql
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5000'
    AS $$
declare
  q queue;
begin
  perform _commit_lazily(), pg_advisory_xact_lock(_lock_id('settings', queue_name));
  select * into q from queue where name = queue_name;
  if not found then
    return;
  end if;
  perform _lock_lanes(q);
  update lane set max_starts = null, per_ms = null, rate_ends_ms = null where queue = queue_name and rate_ends_ms <= _now();
  delete from lane_start s where queue = queue_name
    and at_ms <= _now() - coalesce((select per_ms from lane where queue = queue_name and name = s.lane), 0);
  -- OFFSET keeps the subquery from becoming a join, which could read the jobs of all groups for
  -- each lane.
  delete from lane where queue = queue_name and turn is null and not _has_settings(lane)
    and not exists (select from job where queue = queue_name and grp = lane.name and state <= 'prioritized' offset 0);
  update queue set limited = false
  where name = queue_name and limited and not exists (select from lane where queue = queue_name and name = '');
  if not _is_unused(q) then
    update queue set unused_since_ms = null where name = queue_name and unused_since_ms is not null;
  elsif q.unused_since_ms is null then
    update queue set unused_since_ms = _now() where name = queue_name;
  elsif q.unused_since_ms <= _now() - empty_after and not exists (select from tally where queue = queue_name) then
    delete from queue where name = queue_name;
  end if;
end $$;


--
-- Name: untidy_queues(bigint); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.untidy_queues(empty_after bigint) RETURNS text[]
    LANGUAGE sql
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5000'
    AS $$
  select array(
    select name from queue q where unused_since_ms <= _now() - empty_after or _is_unused(q) = (unused_since_ms is null)
      or exists (select from lane where queue = q.name) or exists (select from lane_change where queue = q.name))
$$;


--
-- Name: update_data(text, text, text, bytea); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.update_data(job_id text, queue_name text, run_token text, payload bytea) RETURNS boolean
    LANGUAGE plpgsql
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5000'
    AS $$
declare
  j job := _find(job_id, queue_name);
begin
  if run_token is not null or j.state = 'active' then
    if _judge_or_raise(j, run_token) is not null then
      perform _raise_about(job_id, 'LockError', 'this run of job %s has lost its lock; its data were not kept');
    end if;
  elsif j.state = 'completed' then
    perform _find_waiting(job_id, queue_name, 'waiting-children', 'given other data');
  end if;
  update job set data = payload where id = job_id and data <> payload;
  return found;
end $$;


--
-- Name: update_progress(text, text, numeric, text); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.update_progress(job_id text, run_token text, percent numeric, message text) RETURNS boolean
    LANGUAGE plpgsql
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5000'
    AS $$
declare
  j job := _begin(_running(job_id, run_token, 'progress'));
  announced boolean := j.progress_event_ms is null or _now() - j.progress_event_ms >= 100
    or (percent >= 100 and (j.extras->'progress')::numeric < 100);
begin
  j.extras := j.extras || jsonb_build_object('progress', percent, 'message', message);
  if announced then
    j.progress_event_ms := _now();
    perform _emit(j.queue, 'progress', j.id, jsonb_build_object('percent', percent, 'message', message));
  end if;
  perform _save(j);
  return announced;
end $$;


--
-- Name: wait_for_children(text, text, jsonb); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.wait_for_children(job_id text, run_token text, if_childless jsonb) RETURNS boolean
    LANGUAGE plpgsql
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5000'
    AS $$
declare
  j job := _reported(job_id);
begin
  if _judge_or_raise(j, run_token) is not null then
    return false;
  elsif not exists (select from listed_edge where job = job_id) then
    perform _fail_run(j, if_childless, 0);
  else
    j := _enter(_add_step(_retire(_begin(j), 'lock_lost'), 'waiting-children'), 'waiting-children');
    perform _save(j), _emit(j.queue, 'released', j.id), _note('left', j.queue);
    perform _settle_waiting(j, _review(j.id));
  end if;
  return true;
end $$;


--
-- Name: why_ended(jsonb); Type: FUNCTION; Schema: bunqueue; Owner: -
--

CREATE FUNCTION bunqueue.why_ended(runs jsonb) RETURNS text[]
    LANGUAGE sql STABLE
    SET search_path TO 'bunqueue', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5000'
    AS $$
  select array(
    select case when refused is null or refused = 'not_issued' then refused
      when (j).state = 'completed' and (j).token = run->>1 then 'completed'
      else coalesce(_retired_run(j, run->>1)->>2, 'lock_lost') end
    from jsonb_array_elements(runs) run, lateral (select (select job from job where id = run->>0) j offset 0) found,
      _judge(j, run->>1) refused)
$$;


--
-- Name: bunqueue_schema; Type: TABLE; Schema: bunqueue; Owner: -
--

CREATE TABLE bunqueue.bunqueue_schema (
    version integer NOT NULL,
    serializer text NOT NULL,
    virtual_clock boolean NOT NULL,
    revision integer DEFAULT 0 NOT NULL
);

ALTER TABLE ONLY bunqueue.bunqueue_schema REPLICA IDENTITY FULL;


--
-- Name: claimable; Type: VIEW; Schema: bunqueue; Owner: -
--

CREATE VIEW bunqueue.claimable AS
 SELECT job.queue,
    job.grp,
    job.state,
    job.in_line,
    job.rank,
    job.place,
    job.seq,
    ROW((job.id)::text, (job.grp)::text,
        CASE
            WHEN job.in_line THEN job.seq
            ELSE NULL::bigint
        END, ((job.due_ms IS NOT NULL) AND (bunqueue._ttl_deadline(job.options, job.extras, job.created_ms, job.started_ms) <= bunqueue._now())), ((job.due_ms IS NOT NULL) OR (job.options ? 'timeout_ms'::text) OR (job.extras ? 'lost_unstarted'::text) OR COALESCE(((job.extras -> 'stalls'::text) > '0'::jsonb), false)))::bunqueue.candidate AS candidate
   FROM bunqueue.job;


--
-- Name: delivery; Type: TABLE; Schema: bunqueue; Owner: -
--

CREATE TABLE bunqueue.delivery (
    id bigint NOT NULL,
    type bunqueue.label NOT NULL,
    queue bunqueue.label NOT NULL,
    job bunqueue.label,
    at_ms bigint NOT NULL,
    details jsonb,
    result bytea,
    number bigint NOT NULL,
    key uuid DEFAULT gen_random_uuid() NOT NULL,
    webhook bunqueue.label NOT NULL,
    tries integer DEFAULT 0 NOT NULL,
    due_ms bigint NOT NULL,
    is_claimed boolean DEFAULT false NOT NULL
);


--
-- Name: edge; Type: TABLE; Schema: bunqueue; Owner: -
--

CREATE TABLE bunqueue.edge (
    job bunqueue.label NOT NULL,
    other bunqueue.label NOT NULL,
    number bigint NOT NULL,
    is_child boolean NOT NULL,
    policy text NOT NULL,
    status text NOT NULL
);


--
-- Name: edge_number_seq; Type: SEQUENCE; Schema: bunqueue; Owner: -
--

ALTER TABLE bunqueue.edge ALTER COLUMN number ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME bunqueue.edge_number_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);


--
-- Name: event; Type: TABLE; Schema: bunqueue; Owner: -
--

CREATE TABLE bunqueue.event (
    id bigint NOT NULL,
    type bunqueue.label NOT NULL,
    queue bunqueue.label NOT NULL,
    job bunqueue.label,
    at_ms bigint NOT NULL,
    details jsonb,
    result bytea,
    number bigint NOT NULL
);


--
-- Name: interest; Type: TABLE; Schema: bunqueue; Owner: -
--

CREATE TABLE bunqueue.interest (
    type bunqueue.label NOT NULL,
    queue bunqueue.label NOT NULL,
    listener bunqueue.label NOT NULL
);


--
-- Name: lane_change; Type: TABLE; Schema: bunqueue; Owner: -
--

CREATE TABLE bunqueue.lane_change (
    queue bunqueue.label NOT NULL,
    number bigint NOT NULL,
    lane bunqueue.label NOT NULL
);


--
-- Name: lane_change_number_seq; Type: SEQUENCE; Schema: bunqueue; Owner: -
--

ALTER TABLE bunqueue.lane_change ALTER COLUMN number ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME bunqueue.lane_change_number_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);


--
-- Name: lane_start; Type: TABLE; Schema: bunqueue; Owner: -
--

CREATE TABLE bunqueue.lane_start (
    queue bunqueue.label NOT NULL,
    lane bunqueue.label NOT NULL,
    at_ms bigint NOT NULL,
    first bigint NOT NULL,
    last bigint NOT NULL
);


--
-- Name: leader; Type: TABLE; Schema: bunqueue; Owner: -
--

CREATE TABLE bunqueue.leader (
    session bunqueue.label,
    until_ms bigint NOT NULL
);

ALTER TABLE ONLY bunqueue.leader REPLICA IDENTITY FULL;


--
-- Name: left_key; Type: TABLE; Schema: bunqueue; Owner: -
--

CREATE TABLE bunqueue.left_key (
    queue bunqueue.label NOT NULL,
    key bunqueue.label NOT NULL
);

ALTER TABLE ONLY bunqueue.left_key REPLICA IDENTITY FULL;


--
-- Name: listed; Type: VIEW; Schema: bunqueue; Owner: -
--

CREATE VIEW bunqueue.listed AS
 SELECT job.id,
    job.queue,
    job.state,
    job.priority,
    job.rank,
    job.place,
    job.seq,
    job.entered_ms,
    job.arrival,
    job.created_ms,
    job.run_at_ms,
    job.started_ms,
    job.due_ms,
    job.attempts_made,
    job.max_timeline,
    job.in_line,
    job.has_edges,
    job.unreviewed,
    job.awaited,
    job.counted,
    job.grp,
    job.custom_id,
    job.name,
    job.options,
    job.terms,
    job.extras,
    job.token,
    job.owner,
    job.lease_ms,
    job.beat_ms,
    job.begun,
    job.started_before_ms,
    job.suspected_until_ms,
    job.progress_event_ms,
    job.retired,
    job.data,
    job.result
   FROM bunqueue.job
  WHERE (job.arrival > 0);


--
-- Name: listed_edge; Type: VIEW; Schema: bunqueue; Owner: -
--

CREATE VIEW bunqueue.listed_edge AS
 SELECT edge.job,
    edge.other,
    edge.number,
    edge.is_child,
    edge.policy,
    edge.status
   FROM bunqueue.edge
  WHERE (edge.number > 0);


--
-- Name: log_line; Type: TABLE; Schema: bunqueue; Owner: -
--

CREATE TABLE bunqueue.log_line (
    job bunqueue.label NOT NULL,
    number integer NOT NULL,
    level text NOT NULL,
    at_ms bigint NOT NULL,
    line text NOT NULL
);


--
-- Name: loss; Type: TABLE; Schema: bunqueue; Owner: -
--

CREATE UNLOGGED TABLE bunqueue.loss (
    number bigint NOT NULL,
    job bunqueue.label NOT NULL,
    queue bunqueue.label NOT NULL
);


--
-- Name: loss_number_seq; Type: SEQUENCE; Schema: bunqueue; Owner: -
--

ALTER TABLE bunqueue.loss ALTER COLUMN number ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME bunqueue.loss_number_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);


--
-- Name: minute_count; Type: TABLE; Schema: bunqueue; Owner: -
--

CREATE TABLE bunqueue.minute_count (
    queue bunqueue.label NOT NULL,
    at_ms bigint NOT NULL,
    completed bigint NOT NULL,
    failed bigint NOT NULL
);


--
-- Name: moved_queue; Type: TABLE; Schema: bunqueue; Owner: -
--

CREATE TABLE bunqueue.moved_queue (
    name bunqueue.label NOT NULL
);


--
-- Name: new_event; Type: TABLE; Schema: bunqueue; Owner: -
--

CREATE TABLE bunqueue.new_event (
    id bigint NOT NULL,
    type bunqueue.label NOT NULL,
    queue bunqueue.label NOT NULL,
    job bunqueue.label,
    at_ms bigint NOT NULL,
    details jsonb,
    result bytea
);


--
-- Name: new_event_id_seq; Type: SEQUENCE; Schema: bunqueue; Owner: -
--

ALTER TABLE bunqueue.new_event ALTER COLUMN id ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME bunqueue.new_event_id_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);


--
-- Name: outcome; Type: TABLE; Schema: bunqueue; Owner: -
--

CREATE TABLE bunqueue.outcome (
    id bunqueue.label NOT NULL,
    queue bunqueue.label NOT NULL,
    number bigint NOT NULL,
    deleted_ms bigint NOT NULL,
    failure jsonb,
    result bytea
);


--
-- Name: outcome_number_seq; Type: SEQUENCE; Schema: bunqueue; Owner: -
--

ALTER TABLE bunqueue.outcome ALTER COLUMN number ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME bunqueue.outcome_number_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);


--
-- Name: positions; Type: SEQUENCE; Schema: bunqueue; Owner: -
--

CREATE SEQUENCE bunqueue.positions
    START WITH 1
    INCREMENT BY 131072
    NO MINVALUE
    NO MAXVALUE
    CACHE 1;


--
-- Name: queue_number_seq; Type: SEQUENCE; Schema: bunqueue; Owner: -
--

ALTER TABLE bunqueue.queue ALTER COLUMN number ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME bunqueue.queue_number_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);


--
-- Name: receipt; Type: TABLE; Schema: bunqueue; Owner: -
--

CREATE TABLE bunqueue.receipt (
    sent_ms bigint NOT NULL,
    call bunqueue.label NOT NULL,
    answer jsonb
);


--
-- Name: scheduled_job; Type: TABLE; Schema: bunqueue; Owner: -
--

CREATE TABLE bunqueue.scheduled_job (
    job bunqueue.label NOT NULL,
    queue bunqueue.label NOT NULL,
    schedule bunqueue.label NOT NULL,
    number bigint NOT NULL,
    added_ms bigint NOT NULL,
    ended bunqueue.job_state
);


--
-- Name: scheduled_job_number_seq; Type: SEQUENCE; Schema: bunqueue; Owner: -
--

ALTER TABLE bunqueue.scheduled_job ALTER COLUMN number ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME bunqueue.scheduled_job_number_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);


--
-- Name: shown; Type: VIEW; Schema: bunqueue; Owner: -
--

CREATE VIEW bunqueue.shown AS
 SELECT job.id,
    job.queue,
    job.state,
    job.priority,
    job.rank,
    job.place,
    job.seq,
    job.entered_ms,
    job.arrival,
    job.created_ms,
    job.run_at_ms,
    job.started_ms,
    job.due_ms,
    job.attempts_made,
    job.max_timeline,
    job.in_line,
    job.has_edges,
    job.unreviewed,
    job.awaited,
    job.counted,
    job.grp,
    job.custom_id,
    job.name,
    job.options,
    job.terms,
    job.extras,
    job.token,
    job.owner,
    job.lease_ms,
    job.beat_ms,
    job.begun,
    job.started_before_ms,
    job.suspected_until_ms,
    job.progress_event_ms,
    job.retired,
    job.data,
    job.result,
    (json_build_array(job.queue, bunqueue._seen_state(job.state, job.priority, job.run_at_ms), job.priority, job.run_at_ms, job.entered_ms, job.created_ms, job.started_ms, job.attempts_made, job.name, (job.options)::text, job.custom_id, job.terms,
        CASE
            WHEN job.has_edges THEN jsonb_set(job.extras, '{links,2}'::text[], bunqueue._edges((job.id)::text))
            ELSE job.extras
        END, octet_length(job.result)))::text AS fields
   FROM bunqueue.job;


--
-- Name: tally; Type: TABLE; Schema: bunqueue; Owner: -
--

CREATE TABLE bunqueue.tally (
    queue bunqueue.label NOT NULL,
    at_ms bigint NOT NULL,
    added integer NOT NULL,
    completed integer NOT NULL,
    failed integer NOT NULL
);

ALTER TABLE ONLY bunqueue.tally REPLICA IDENTITY FULL;


--
-- Name: webhook; Type: TABLE; Schema: bunqueue; Owner: -
--

CREATE TABLE bunqueue.webhook (
    id bunqueue.label NOT NULL,
    number bigint NOT NULL,
    spec json NOT NULL,
    interests jsonb NOT NULL,
    enabled boolean DEFAULT true NOT NULL,
    delivered bigint DEFAULT 0 NOT NULL,
    failed bigint DEFAULT 0 NOT NULL,
    in_a_row integer DEFAULT 0 NOT NULL,
    last_error text
);


--
-- Name: webhook_number_seq; Type: SEQUENCE; Schema: bunqueue; Owner: -
--

ALTER TABLE bunqueue.webhook ALTER COLUMN number ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME bunqueue.webhook_number_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);


--
-- Name: worker; Type: TABLE; Schema: bunqueue; Owner: -
--

CREATE TABLE bunqueue.worker (
    id bunqueue.label NOT NULL,
    number bigint NOT NULL,
    session bunqueue.label NOT NULL,
    queue bunqueue.label NOT NULL,
    seen_ms bigint NOT NULL,
    stale boolean DEFAULT false NOT NULL,
    figures jsonb NOT NULL
);


--
-- Name: worker_number_seq; Type: SEQUENCE; Schema: bunqueue; Owner: -
--

ALTER TABLE bunqueue.worker ALTER COLUMN number ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME bunqueue.worker_number_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);


--
-- Name: worker_numbers; Type: SEQUENCE; Schema: bunqueue; Owner: -
--

CREATE SEQUENCE bunqueue.worker_numbers
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1;


--
-- Data for Name: bunqueue_schema; Type: TABLE DATA; Schema: bunqueue; Owner: -
--

INSERT INTO bunqueue.bunqueue_schema VALUES
	(2, 'json', true, 9);


--
-- Data for Name: delivery; Type: TABLE DATA; Schema: bunqueue; Owner: -
--



--
-- Data for Name: edge; Type: TABLE DATA; Schema: bunqueue; Owner: -
--

INSERT INTO bunqueue.edge OVERRIDING SYSTEM VALUE VALUES
	('00000000-0012-79a1-a000-6410cf6a659e', '00000000-0010-7885-a000-6171e8e5216a', 2, true, 'fail', 'unmet'),
	('00000000-0012-79a1-a000-6410cf6a659e', '00000000-0011-7b48-a000-62b2fb97d435', 3, true, 'fail', 'unmet'),
	('00000000-0012-79a1-a000-6410cf6a659e', '00000000-000f-7fcb-a000-d04c40212ef7', 1, true, 'fail', 'met'),
	('00000000-0016-7d9b-a000-8a71e61a441c', '00000000-0015-712e-a000-0c8bbad640fb', 6, true, 'fail', 'skipped'),
	('00000000-0016-7d9b-a000-8a71e61a441c', '00000000-0014-7194-a000-88de4f65d4d9', 5, true, 'continue', 'failed_child'),
	('00000000-0016-7d9b-a000-8a71e61a441c', '00000000-0013-7259-a000-f432e6f4590b', 4, true, 'fail', 'met'),
	('00000000-001a-750f-a000-24456f25e2a2', '00000000-0019-75a9-a000-211819c78df4', 9, true, 'fail', 'unmet'),
	('00000000-001a-750f-a000-24456f25e2a2', '00000000-0018-78f4-a000-ff3178de5857', 8, true, 'ignore', 'ignored'),
	('00000000-001a-750f-a000-24456f25e2a2', '00000000-0017-7548-a000-7ce1af19922a', 7, true, 'fail', 'met'),
	('00000000-001e-7715-a000-45a17a1d5006', '00000000-001d-78d7-a000-2310f77383c1', 12, true, 'fail', 'unmet'),
	('00000000-001e-7715-a000-45a17a1d5006', '00000000-001c-7345-a000-8a74e9bb17bc', 11, true, 'remove', 'unlinked'),
	('00000000-001e-7715-a000-45a17a1d5006', '00000000-001b-7a3f-a000-2c9b9c6316b9', 10, true, 'fail', 'met'),
	('00000000-0022-7ea7-a000-e9d48c778ea6', '00000000-0020-70ff-a000-18e042af9fc3', 14, true, 'wait', 'unmet'),
	('00000000-0022-7ea7-a000-e9d48c778ea6', '00000000-0021-7eb2-a000-083ece164dba', 15, true, 'fail', 'unmet'),
	('00000000-0022-7ea7-a000-e9d48c778ea6', '00000000-001f-7857-a000-76e9dd84f39e', 13, true, 'fail', 'met'),
	('00000000-0024-7d71-a000-037db83e90ec', '00000000-0023-717e-a000-0aa303983ca8', 16, false, 'fail', 'unmet'),
	('00000000-0025-7b5d-a000-32b166194cb1', '00000000-0023-717e-a000-0aa303983ca8', 17, false, 'wait', 'unmet'),
	('00000000-0026-7c8f-a000-8e3dd3290a4c', '00000000-0023-717e-a000-0aa303983ca8', 18, false, 'ignore', 'unmet'),
	('00000000-0028-79ca-a000-5499004ae545', '00000000-0027-7a01-a000-16beab0c1681', 19, false, 'fail', 'unmet'),
	('00000000-0029-7d3f-a000-bf477e5b1e7f', '00000000-0028-79ca-a000-5499004ae545', 20, false, 'fail', 'unmet'),
	('00000000-0031-7247-a000-a833f7b0b7d2', '00000000-002f-738c-a000-19629148624f', 21, true, 'fail', 'unmet'),
	('00000000-0031-7247-a000-a833f7b0b7d2', '00000000-0030-7cda-a000-80563d15eef7', 22, true, 'fail', 'unmet'),
	('00010000-0002-7cd6-a000-13e3d8f16adf', '00010000-000b-763c-a000-a828d5f4b3b2', 24, true, 'ignore', 'unmet'),
	('00010000-0002-7cd6-a000-13e3d8f16adf', '00010000-000a-7e4b-a000-06ce0741c7a8', 23, true, 'ignore', 'met'),
	('00010000-0003-7102-a000-7c4dc386bbc4', '00010000-000c-79b8-a000-10e76ec9d286', 25, true, 'ignore', 'met'),
	('00010000-0019-7f81-a000-30c437730edf', '00010000-001a-7b9d-a000-179e6c0fd4f5', 26, true, 'ignore', 'unmet'),
	('00030000-0007-7d72-a000-10df076ce2ef', '00030000-0008-7c6a-a000-538777330bdb', 27, true, 'ignore', 'met'),
	('00030000-0014-7de1-a000-1cc9ea959c21', '00030000-0011-7bb2-a000-edb2035b7399', 28, false, 'fail', 'unmet'),
	('00040000-001b-78f6-a000-d0554ef8aa38', '00040000-001a-7922-a000-76651e27a1c0', 32, true, 'fail', 'unmet'),
	('00040000-001c-7ae9-a000-7ba9d0eda82f', '00040000-0019-78a6-a000-a63e24ede6a4', 33, true, 'fail', 'unmet'),
	('00040000-001c-7ae9-a000-7ba9d0eda82f', '00040000-001b-78f6-a000-d0554ef8aa38', 34, true, 'fail', 'unmet'),
	('00040000-001f-7301-a000-850ca38fd547', '00040000-001e-7923-a000-a73694e3bf91', 35, true, 'fail', 'unmet'),
	('00040000-0020-718f-a000-135d5f557203', '00040000-001f-7301-a000-850ca38fd547', 37, true, 'fail', 'unmet'),
	('00040000-0023-79e7-a000-769b0f4205b4', '00040000-0022-7907-a000-a70c1012f037', 38, true, 'fail', 'unmet'),
	('00040000-0027-7773-a000-1af1506bf2ef', '00040000-0026-7c6f-a000-87716d76b07e', 41, true, 'fail', 'unmet'),
	('00040000-0028-7ec6-a000-6a7895e761d1', '00040000-0027-7773-a000-1af1506bf2ef', 43, true, 'wait', 'unmet'),
	('00040000-002b-72e0-a000-5319cb5c7427', '00040000-002a-73f9-a000-8e274cbd87ad', 44, true, 'fail', 'unmet'),
	('00040000-002c-7c7a-a000-2ea2b2f14c94', '00040000-002b-72e0-a000-5319cb5c7427', 46, true, 'fail', 'unmet'),
	('00040000-002f-77eb-a000-ff2086734721', '00040000-002e-74cd-a000-d205930d6eaf', 47, true, 'fail', 'unmet'),
	('00040000-0018-76b4-a000-cb244a23d596', '00040000-0015-7389-a000-8d19f9ebdacc', 30, true, 'fail', 'met'),
	('00040000-0017-7221-a000-7beadbc496cb', '00040000-0016-78e8-a000-19730becd7b0', 29, true, 'fail', 'met'),
	('00040000-0018-76b4-a000-cb244a23d596', '00040000-0017-7221-a000-7beadbc496cb', 31, true, 'fail', 'met'),
	('00040000-0020-718f-a000-135d5f557203', '00040000-001d-71a6-a000-1dbe2e44158b', 36, true, 'fail', 'met'),
	('00040000-0024-77f1-a000-505234b9b5df', '00040000-0021-7b64-a000-ce428c38fb29', 39, true, 'ignore', 'met'),
	('00040000-0024-77f1-a000-505234b9b5df', '00040000-0023-79e7-a000-769b0f4205b4', 40, true, 'ignore', 'ignored'),
	('00040000-0028-7ec6-a000-6a7895e761d1', '00040000-0025-7881-a000-ed16ae2eb154', 42, true, 'wait', 'met'),
	('00040000-002c-7c7a-a000-2ea2b2f14c94', '00040000-0029-75c9-a000-0a957403e430', 45, true, 'fail', 'met'),
	('00040000-0030-757e-a000-e05ce00902c7', '00040000-002f-77eb-a000-ff2086734721', 49, true, 'fail', 'unmet'),
	('00040000-0037-7eee-a000-acbe26e87555', '00040000-0036-7579-a000-0f82c1d3fcff', 53, true, 'fail', 'unmet'),
	('00040000-0038-76bf-a000-46c67d2caf82', '00040000-0037-7eee-a000-acbe26e87555', 55, true, 'fail', 'unmet'),
	('00040000-0030-757e-a000-e05ce00902c7', '00040000-002d-714f-a000-47333e7d1bfb', 48, true, 'fail', 'met'),
	('00040000-0034-7830-a000-e07b1e398f10', '00040000-0031-772e-a000-6cc3babced20', 51, true, 'fail', 'met'),
	('00040000-0033-712b-a000-d4acfaecbd38', '00040000-0032-79be-a000-4bcf49b64a08', 50, true, 'fail', 'met'),
	('00040000-0034-7830-a000-e07b1e398f10', '00040000-0033-712b-a000-d4acfaecbd38', 52, true, 'fail', 'met'),
	('00040000-0038-76bf-a000-46c67d2caf82', '00040000-0035-72a3-a000-af4d6b0a18e8', 54, true, 'fail', 'met'),
	('00040000-003a-713d-a000-eef8ab1031d0', '00040000-0039-7f64-a000-6e1f0a097c97', 56, true, 'fail', 'met'),
	('00040000-003c-7d17-a000-f9ace01f5057', '00040000-003b-78ed-a000-e0d7c3baea9e', 57, false, 'fail', 'met'),
	('00040000-003f-77f2-a000-614498289fcd', '00040000-003e-759a-a000-54a7b1fee08f', 58, true, 'fail', 'unmet'),
	('00040000-0040-7cc0-a000-11cd9474031b', '00040000-003d-7571-a000-24245051c1cc', 59, true, 'fail', 'unmet'),
	('00040000-0040-7cc0-a000-11cd9474031b', '00040000-003f-77f2-a000-614498289fcd', 60, true, 'fail', 'unmet'),
	('00040000-0043-7451-a000-abd8f1d69ed6', '00040000-0042-717f-a000-5e83d70820fe', 61, true, 'fail', 'unmet'),
	('00040000-0044-7b27-a000-1594795e8229', '00040000-0041-7119-a000-a72d74c9df6a', 62, true, 'fail', 'unmet'),
	('00040000-0044-7b27-a000-1594795e8229', '00040000-0043-7451-a000-abd8f1d69ed6', 63, true, 'fail', 'unmet'),
	('00040000-0047-74f4-a000-26dcb394fb36', '00040000-0046-7bb2-a000-d4200f88080b', 64, true, 'fail', 'unmet'),
	('00040000-0048-793f-a000-448ba5aa3c81', '00040000-0045-710a-a000-3d6baa05e11a', 65, true, 'fail', 'unmet'),
	('00040000-0048-793f-a000-448ba5aa3c81', '00040000-0047-74f4-a000-26dcb394fb36', 66, true, 'fail', 'unmet'),
	('00040000-004a-7721-a000-5837d269a9a5', '00040000-0049-7ae6-a000-58f3fe3b890b', 67, true, 'fail', 'unmet'),
	('00040000-004b-7b77-a000-4eb548db40af', '00040000-004a-7721-a000-5837d269a9a5', 68, true, 'fail', 'unmet'),
	('00040000-004b-7b77-a000-4eb548db40af', '00040000-0049-7ae6-a000-58f3fe3b890b', 69, false, 'fail', 'unmet'),
	('00040000-004d-758d-a000-5563ab2cd31e', '00040000-004c-7e31-a000-512862c33a4f', 70, true, 'fail', 'unmet'),
	('00050000-0009-7efb-a000-6fbf8de4ab47', '00050000-0007-79ac-a000-d8ace5f6db1d', 72, true, 'fail', 'met'),
	('00050000-0002-7446-a000-2ebf5f915ef0', '00050000-000c-72b5-a000-ebaa61076dc3', 74, true, 'ignore', 'unmet'),
	('00050000-000c-72b5-a000-ebaa61076dc3', '00050000-000b-7ba6-a000-ace60a78250f', 76, true, 'fail', 'unmet'),
	('00050000-0009-7efb-a000-6fbf8de4ab47', '00050000-0008-7558-a000-298e14b044d7', 73, true, 'fail', 'met'),
	('00050000-000f-76c2-a000-ea41b99de255', '00050000-000e-7f38-a000-682573b7a490', 79, true, 'fail', 'unmet'),
	('00050000-000c-72b5-a000-ebaa61076dc3', '00050000-000a-7b33-a000-9a479ddcc6f8', 75, true, 'fail', 'met'),
	('00050000-0004-7ad3-a000-8835ddd6ff55', '00050000-0012-721e-a000-6a461c670ea9', 80, true, 'ignore', 'unmet'),
	('00050000-0012-721e-a000-6a461c670ea9', '00050000-0011-70d2-a000-43a13cee5e2c', 82, true, 'fail', 'unmet'),
	('00050000-0001-79cf-a000-bac67687a66e', '00050000-0009-7efb-a000-6fbf8de4ab47', 71, true, 'ignore', 'met'),
	('00050000-000f-76c2-a000-ea41b99de255', '00050000-000d-7f23-a000-b2ccb4174a67', 78, true, 'fail', 'met'),
	('00050000-0003-72fa-a000-7320237751aa', '00050000-000f-76c2-a000-ea41b99de255', 77, true, 'ignore', 'ignored'),
	('00050000-0012-721e-a000-6a461c670ea9', '00050000-0010-72b1-a000-e188283b73a6', 81, true, 'fail', 'met'),
	('00050000-0015-7103-a000-63c5972651da', '00050000-0013-7df2-a000-965b819ad93b', 84, true, 'fail', 'met'),
	('00050000-0015-7103-a000-63c5972651da', '00050000-0014-7fdb-a000-119aec801bdf', 85, true, 'fail', 'met'),
	('00050000-0006-776b-a000-674580b65386', '00050000-0016-7b03-a000-da70c632976a', 86, true, 'ignore', 'met'),
	('00050000-0017-7ca2-a000-2e4c6237dbe6', '00050000-0016-7b03-a000-da70c632976a', 88, false, 'fail', 'met'),
	('00050000-0005-7569-a000-c80301a5ba50', '00050000-0015-7103-a000-63c5972651da', 83, true, 'ignore', 'met'),
	('00050000-0006-776b-a000-674580b65386', '00050000-0017-7ca2-a000-2e4c6237dbe6', 87, true, 'ignore', 'met'),
	('00050000-0018-7e32-a000-3bb2bf00188d', '00050000-001b-7396-a000-bcb8ac9abb0c', 89, true, 'ignore', 'unmet'),
	('00050000-001b-7396-a000-bcb8ac9abb0c', '00050000-0019-7eb4-a000-0a9b1a070205', 90, true, 'fail', 'unmet'),
	('00050000-001b-7396-a000-bcb8ac9abb0c', '00050000-001a-7347-a000-84424a8aa593', 91, true, 'fail', 'unmet');


--
-- Data for Name: event; Type: TABLE DATA; Schema: bunqueue; Owner: -
--

INSERT INTO bunqueue.event VALUES
	(34340866, 'queue_created', 'waiting', NULL, 1893457800000, NULL, NULL, 1),
	(34603010, 'pushed', 'waiting', '00000000-0032-78b0-a000-163ccd9d2b7d', 1893457800000, '{"state": "waiting"}', NULL, 2),
	(34865154, 'active', 'waiting', '00000000-0032-78b0-a000-163ccd9d2b7d', 1893457800000, NULL, NULL, 3),
	(35127298, 'failed', 'waiting', '00000000-0032-78b0-a000-163ccd9d2b7d', 1893457800000, '{"error": "the first of five", "attempt": 1, "terminal": false, "retry_at_ms": 1893461400000}', NULL, 4),
	(35389442, 'pushed', 'waiting', '00000000-0033-7175-a000-9edc72ae2244', 1893457800000, '{"state": "waiting"}', NULL, 5),
	(35389443, 'pushed', 'waiting', '00000000-0034-7fe4-a000-3c49149818d1', 1893457800000, '{"state": "waiting"}', NULL, 6),
	(35389444, 'pushed', 'waiting', '00000000-0035-7e00-a000-5b8651ef1922', 1893457800000, '{"state": "waiting"}', NULL, 7),
	(35389445, 'pushed', 'waiting', '00000000-0036-7ff7-a000-b118820865d6', 1893457800000, '{"state": "waiting"}', NULL, 8),
	(35389446, 'pushed', 'waiting', '00000000-0037-77d4-a000-1e60eece328b', 1893457800000, '{"state": "waiting"}', NULL, 9),
	(35389447, 'pushed', 'waiting', '00000000-0038-74d2-a000-b9de1beb3711', 1893457800000, '{"state": "waiting"}', NULL, 10),
	(35389448, 'pushed', 'waiting', '00000000-0039-74a8-a000-4eb08d1fd9b7', 1893457800000, '{"state": "waiting"}', NULL, 11),
	(35389449, 'pushed', 'waiting', '00000000-003a-71ff-a000-3984b4e1357d', 1893457800000, '{"state": "waiting"}', NULL, 12),
	(35389450, 'pushed', 'waiting', '00000000-003b-7552-a000-f2338c25166a', 1893457800000, '{"state": "waiting"}', NULL, 13),
	(35389451, 'pushed', 'waiting', '00000000-003c-7ec1-a000-88efd080e66e', 1893457800000, '{"state": "waiting"}', NULL, 14),
	(35389452, 'pushed', 'waiting', '00000000-003d-7340-a000-50958a5006c1', 1893457800000, '{"state": "waiting"}', NULL, 15),
	(35389453, 'pushed', 'waiting', '00000000-003e-7cca-a000-7414f6be1f72', 1893457800000, '{"state": "waiting"}', NULL, 16),
	(35389454, 'pushed', 'waiting', '00000000-003f-78c1-a000-745a9a6a5f92', 1893457800000, '{"state": "waiting"}', NULL, 17),
	(35389455, 'pushed', 'waiting', '00000000-0040-749a-a000-3e80966e1277', 1893457800000, '{"state": "waiting"}', NULL, 18),
	(35389456, 'pushed', 'waiting', '00000000-0041-7177-a000-533671eacd05', 1893457800000, '{"state": "waiting"}', NULL, 19),
	(35389457, 'pushed', 'waiting', '00000000-0042-7cc4-a000-578298a6416d', 1893457800000, '{"state": "waiting"}', NULL, 20),
	(35389458, 'pushed', 'waiting', '00000000-0043-7512-a000-9fb76288e1a5', 1893457800000, '{"state": "waiting"}', NULL, 21),
	(35389459, 'pushed', 'waiting', '00000000-0044-73df-a000-abc0935ddd72', 1893457800000, '{"state": "waiting"}', NULL, 22),
	(35389460, 'pushed', 'waiting', '00000000-0045-72f1-a000-20554a5308cc', 1893457800000, '{"state": "waiting"}', NULL, 23),
	(35389461, 'pushed', 'waiting', '00000000-0046-7d24-a000-bace307bf326', 1893457800000, '{"state": "waiting"}', NULL, 24),
	(35389462, 'pushed', 'waiting', '00000000-0047-7087-a000-0e152fcd81b5', 1893457800000, '{"state": "waiting"}', NULL, 25),
	(35389463, 'pushed', 'waiting', '00000000-0048-7fb3-a000-675b9cdeb3e6', 1893457800000, '{"state": "waiting"}', NULL, 26),
	(35389464, 'pushed', 'waiting', '00000000-0049-7429-a000-30b3a81ad477', 1893457800000, '{"state": "waiting"}', NULL, 27),
	(35389465, 'pushed', 'waiting', '00000000-004a-711a-a000-f92379fdef7c', 1893457800000, '{"state": "waiting"}', NULL, 28),
	(35389466, 'pushed', 'waiting', '00000000-004b-7adc-a000-0da716febaa0', 1893457800000, '{"state": "waiting"}', NULL, 29),
	(35389467, 'pushed', 'waiting', '00000000-004c-7215-a000-663ac1f254b8', 1893457800000, '{"state": "waiting"}', NULL, 30),
	(35389468, 'pushed', 'waiting', '00000000-004d-7264-a000-8ee3e07405eb', 1893457800000, '{"state": "waiting"}', NULL, 31),
	(35389469, 'pushed', 'waiting', '00000000-004e-709e-a000-469eec62b2c8', 1893457800000, '{"state": "waiting"}', NULL, 32),
	(35389470, 'pushed', 'waiting', '00000000-004f-7148-a000-b275d7ab7928', 1893457800000, '{"state": "waiting"}', NULL, 33),
	(35389471, 'pushed', 'waiting', '00000000-0050-7b30-a000-6d1ae5eeac76', 1893457800000, '{"state": "waiting"}', NULL, 34),
	(35389472, 'pushed', 'waiting', '00000000-0051-7d45-a000-0fe4ec4f217b', 1893457800000, '{"state": "waiting"}', NULL, 35),
	(35389473, 'pushed', 'waiting', '00000000-0052-7aef-a000-9c008a64c1b9', 1893457800000, '{"state": "waiting"}', NULL, 36),
	(35389474, 'pushed', 'waiting', '00000000-0053-7d67-a000-e55f642bfa42', 1893457800000, '{"state": "waiting"}', NULL, 37),
	(35389475, 'pushed', 'waiting', '00000000-0054-7864-a000-a7a5b48d73f1', 1893457800000, '{"state": "waiting"}', NULL, 38),
	(35389476, 'pushed', 'waiting', '00000000-0055-7859-a000-4092468ff53d', 1893457800000, '{"state": "waiting"}', NULL, 39),
	(35389477, 'pushed', 'waiting', '00000000-0056-73c4-a000-9d76cfc6e625', 1893457800000, '{"state": "waiting"}', NULL, 40),
	(35389478, 'pushed', 'waiting', '00000000-0057-7371-a000-76e8d977e993', 1893457800000, '{"state": "waiting"}', NULL, 41),
	(35389479, 'pushed', 'waiting', '00000000-0058-7adf-a000-2080e5214606', 1893457800000, '{"state": "waiting"}', NULL, 42),
	(35389480, 'pushed', 'waiting', '00000000-0059-7d34-a000-474996fd35d0', 1893457800000, '{"state": "waiting"}', NULL, 43),
	(35389481, 'pushed', 'waiting', '00000000-005a-76b5-a000-f524f323ca74', 1893457800000, '{"state": "waiting"}', NULL, 44),
	(35389482, 'pushed', 'waiting', '00000000-005b-7467-a000-43749466e472', 1893457800000, '{"state": "waiting"}', NULL, 45),
	(35389483, 'pushed', 'waiting', '00000000-005c-77e1-a000-ea9c73581a81', 1893457800000, '{"state": "waiting"}', NULL, 46),
	(35389484, 'pushed', 'waiting', '00000000-005d-7a42-a000-5799a905d750', 1893457800000, '{"state": "waiting"}', NULL, 47),
	(35389485, 'pushed', 'waiting', '00000000-005e-7b34-a000-1facff0ac0f1', 1893457800000, '{"state": "waiting"}', NULL, 48),
	(35389486, 'pushed', 'waiting', '00000000-005f-7fb8-a000-2860eabca8d0', 1893457800000, '{"state": "waiting"}', NULL, 49),
	(35389487, 'pushed', 'waiting', '00000000-0060-75b7-a000-c709cb175a5a', 1893457800000, '{"state": "waiting"}', NULL, 50),
	(35389488, 'pushed', 'waiting', '00000000-0061-7530-a000-6f3f15166570', 1893457800000, '{"state": "waiting"}', NULL, 51),
	(35389489, 'pushed', 'waiting', '00000000-0062-71d8-a000-78f99cdf5a86', 1893457800000, '{"state": "waiting"}', NULL, 52),
	(35389490, 'pushed', 'waiting', '00000000-0063-7964-a000-a8707c879b74', 1893457800000, '{"state": "waiting"}', NULL, 53),
	(35389491, 'pushed', 'waiting', '00000000-0064-755d-a000-4493a1515607', 1893457800000, '{"state": "waiting"}', NULL, 54),
	(35389492, 'pushed', 'waiting', '00000000-0065-730b-a000-cab0d8570102', 1893457800000, '{"state": "waiting"}', NULL, 55),
	(35389493, 'pushed', 'waiting', '00000000-0066-7042-a000-64653e37952d', 1893457800000, '{"state": "waiting"}', NULL, 56),
	(35389494, 'pushed', 'waiting', '00000000-0067-7456-a000-2be7bb42e0b2', 1893457800000, '{"state": "waiting"}', NULL, 57),
	(35389495, 'pushed', 'waiting', '00000000-0068-7b49-a000-0b601dfc8352', 1893457800000, '{"state": "waiting"}', NULL, 58),
	(35389496, 'pushed', 'waiting', '00000000-0069-75f3-a000-f56338701a14', 1893457800000, '{"state": "waiting"}', NULL, 59),
	(35389497, 'pushed', 'waiting', '00000000-006a-72ba-a000-4b18cb69ca38', 1893457800000, '{"state": "waiting"}', NULL, 60),
	(35389498, 'pushed', 'waiting', '00000000-006b-76d1-a000-6ee1552116dd', 1893457800000, '{"state": "waiting"}', NULL, 61),
	(35389499, 'pushed', 'waiting', '00000000-006c-70fe-a000-bd84d0dfae43', 1893457800000, '{"state": "waiting"}', NULL, 62),
	(35389500, 'pushed', 'waiting', '00000000-006d-7c87-a000-a74619c16a0d', 1893457800000, '{"state": "waiting"}', NULL, 63),
	(35389501, 'pushed', 'waiting', '00000000-006e-7daf-a000-66c52577bffa', 1893457800000, '{"state": "waiting"}', NULL, 64),
	(35389502, 'pushed', 'waiting', '00000000-006f-7380-a000-18b4b29a8b06', 1893457800000, '{"state": "waiting"}', NULL, 65),
	(35389503, 'pushed', 'waiting', '00000000-0070-7d12-a000-ecbc0b9475b1', 1893457800000, '{"state": "waiting"}', NULL, 66),
	(35389504, 'pushed', 'waiting', '00000000-0071-7a25-a000-b59f92e8e269', 1893457800000, '{"state": "waiting"}', NULL, 67),
	(35389505, 'pushed', 'waiting', '00000000-0072-7efb-a000-fc19e8f6cf32', 1893457800000, '{"state": "waiting"}', NULL, 68),
	(35389506, 'pushed', 'waiting', '00000000-0073-79a2-a000-7d8588c132ad', 1893457800000, '{"state": "waiting"}', NULL, 69),
	(35389507, 'pushed', 'waiting', '00000000-0074-712f-a000-175fae3b16ec', 1893457800000, '{"state": "waiting"}', NULL, 70),
	(35389508, 'pushed', 'waiting', '00000000-0075-71fd-a000-b8b306d599e8', 1893457800000, '{"state": "waiting"}', NULL, 71),
	(35389509, 'pushed', 'waiting', '00000000-0076-7304-a000-2e32a28f5ab0', 1893457800000, '{"state": "waiting"}', NULL, 72),
	(35389510, 'pushed', 'waiting', '00000000-0077-7d48-a000-08659b38fe80', 1893457800000, '{"state": "waiting"}', NULL, 73),
	(35389511, 'pushed', 'waiting', '00000000-0078-71ea-a000-45cd9371a71f', 1893457800000, '{"state": "waiting"}', NULL, 74),
	(35651586, 'pushed', 'waiting', '00000000-0079-7176-a000-ea1b64264cd5', 1893457800000, '{"state": "prioritized"}', NULL, 75),
	(35913730, 'pushed', 'waiting', '00000000-007a-7d57-a000-6d415ec17dbe', 1893457800000, '{"state": "waiting"}', NULL, 76),
	(36175874, 'pushed', 'waiting', '00000000-007b-71db-a000-5333fb0323a1', 1893457800000, '{"state": "waiting"}', NULL, 77),
	(36438018, 'pushed', 'waiting', '00000000-007c-79b0-a000-25240950fd13', 1893457800000, '{"state": "waiting"}', NULL, 78),
	(36700162, 'pushed', 'waiting', '00000000-007d-731d-a000-0b660589f877', 1893457800000, '{"state": "delayed"}', NULL, 79),
	(36962306, 'pushed', 'waiting', '00000000-007e-7f87-a000-f43ff6062541', 1893457800000, '{"state": "delayed"}', NULL, 80),
	(37224450, 'pushed', 'waiting', '00000000-007f-7b7d-a000-64672f5a522a', 1893457800000, '{"state": "waiting"}', NULL, 81),
	(37486594, 'pushed', 'waiting', '00000000-0080-77aa-a000-f0e81fb797fa', 1893457800000, '{"state": "waiting"}', NULL, 82),
	(37748738, 'pushed', 'waiting', '00000000-0081-7ba2-a000-6d8535e8579a', 1893457800000, '{"state": "waiting"}', NULL, 83),
	(38010882, 'pushed', 'waiting', '00000000-0082-70fa-a000-3426ccfdba9b', 1893457800000, '{"state": "waiting"}', NULL, 84),
	(38273026, 'pushed', 'waiting', '00000000-0083-7ade-a000-9b2befdd35f8', 1893457800000, '{"state": "waiting"}', NULL, 85),
	(38535170, 'pushed', 'waiting', '00000000-0084-78b5-a000-303105d51433', 1893457800000, '{"state": "waiting"}', NULL, 86),
	(38797314, 'pushed', 'waiting', '00000000-0085-79ed-a000-fa3d6cf55b15', 1893457800000, '{"state": "waiting"}', NULL, 87),
	(39059458, 'pushed', 'waiting', '00000000-0086-7d5f-a000-db7619fbeb1d', 1893457800000, '{"state": "waiting"}', NULL, 88),
	(39190530, 'queue_created', 'polls', NULL, 1893457800000, NULL, NULL, 1),
	(39452674, 'pushed', 'polls', '00000000-0087-711e-a000-bcd4428a1c22', 1893457800000, '{"state": "waiting"}', NULL, 2),
	(39714818, 'pushed', 'polls', '00000000-0088-7126-a000-cbc838884479', 1893457800000, '{"state": "waiting"}', NULL, 3),
	(39845890, 'queue_created', 'planned', NULL, 1893457800000, NULL, NULL, 1),
	(40632322, 'cron_fired', 'planned', '00000000-0089-74d1-a000-25e7a59cec98', 1893457800000, '{"scheduler": "every", "planned_at_ms": 1893457800000}', NULL, 2),
	(40632323, 'pushed', 'planned', '00000000-0089-74d1-a000-25e7a59cec98', 1893457800000, '{"state": "waiting"}', NULL, 3),
	(40894466, 'queue_created', 'settings', NULL, 1893457860000, NULL, NULL, 1),
	(41025538, 'paused', 'settings', NULL, 1893457860000, NULL, NULL, 2),
	(41680898, 'queue_created', 'running', NULL, 1893457860000, NULL, NULL, 1),
	(41943042, 'pushed', 'running', '00000000-008a-76fa-a000-231e59acdd98', 1893457860000, '{"state": "waiting"}', NULL, 2),
	(42205186, 'active', 'running', '00000000-008a-76fa-a000-231e59acdd98', 1893457860000, NULL, NULL, 3),
	(42336258, 'worker_left', 'done', NULL, 1893457860000, '{"reason": "closed", "subject": "harness:1"}', NULL, 24),
	(42467330, 'worker_left', 'letters', NULL, 1893457860000, '{"reason": "closed", "subject": "harness:2"}', NULL, 37),
	(42598402, 'worker_left', 'children', NULL, 1893457860000, '{"reason": "closed", "subject": "harness:3"}', NULL, 23),
	(42729474, 'queue_created', 'steps', NULL, 1893457920000, NULL, NULL, 1),
	(42860546, 'worker_joined', 'steps', NULL, 1893457920000, '{"subject": "harness:1@5adda3a6bf43"}', NULL, 2),
	(43122690, 'pushed', 'steps', '00010000-0001-791b-a000-75842265b1f5', 1893457920000, '{"state": "waiting"}', NULL, 3),
	(43384834, 'pushed', 'steps', '00010000-0002-7cd6-a000-13e3d8f16adf', 1893457920000, '{"state": "waiting"}', NULL, 4),
	(43646978, 'pushed', 'steps', '00010000-0003-7102-a000-7c4dc386bbc4', 1893457920000, '{"state": "waiting"}', NULL, 5),
	(43909122, 'pushed', 'steps', '00010000-0004-71e2-a000-feb8414c343c', 1893457920000, '{"state": "waiting"}', NULL, 6),
	(44171266, 'pushed', 'steps', '00010000-0005-7c2c-a000-e6f47ed4d57b', 1893457920000, '{"state": "waiting"}', NULL, 7),
	(44433410, 'pushed', 'steps', '00010000-0006-778e-a000-51067311d8a3', 1893457920000, '{"state": "waiting"}', NULL, 8),
	(44695554, 'pushed', 'steps', '00010000-0007-7612-a000-e769a6cecc1b', 1893457920000, '{"state": "waiting"}', NULL, 9),
	(44957698, 'pushed', 'steps', '00010000-0008-735b-a000-f992c9e9c616', 1893457920000, '{"state": "waiting"}', NULL, 10),
	(45219842, 'pushed', 'steps', '00010000-0009-77ce-a000-42c818072e8c', 1893457920000, '{"state": "waiting"}', NULL, 11),
	(45481986, 'stalled', 'running', '00000000-008a-76fa-a000-231e59acdd98', 1893457920000, '{"error": "the lock of somebody expired: no heartbeat for 30 s"}', NULL, 4),
	(45481987, 'failed', 'running', '00000000-008a-76fa-a000-231e59acdd98', 1893457920000, '{"error": "the lock of somebody expired: no heartbeat for 30 s", "attempt": 1, "terminal": false, "retry_at_ms": 1893457980000}', NULL, 5),
	(45744130, 'active', 'steps', '00010000-0001-791b-a000-75842265b1f5', 1893457920000, NULL, NULL, 12),
	(46006274, 'released', 'steps', '00010000-0001-791b-a000-75842265b1f5', 1893457920000, NULL, NULL, 13),
	(46268418, 'active', 'steps', '00010000-0002-7cd6-a000-13e3d8f16adf', 1893457920000, NULL, NULL, 14),
	(46530562, 'pushed', 'steps', '00010000-000a-7e4b-a000-06ce0741c7a8', 1893457920000, '{"state": "waiting"}', NULL, 15),
	(46792706, 'pushed', 'steps', '00010000-000b-763c-a000-a828d5f4b3b2', 1893457920000, '{"state": "delayed"}', NULL, 16),
	(47054850, 'released', 'steps', '00010000-0002-7cd6-a000-13e3d8f16adf', 1893457920000, NULL, NULL, 17),
	(47316994, 'active', 'steps', '00010000-0003-7102-a000-7c4dc386bbc4', 1893457920000, NULL, NULL, 18),
	(47579138, 'pushed', 'steps', '00010000-000c-79b8-a000-10e76ec9d286', 1893457920000, '{"state": "waiting"}', NULL, 19),
	(47841282, 'released', 'steps', '00010000-0003-7102-a000-7c4dc386bbc4', 1893457920000, NULL, NULL, 20),
	(48103426, 'active', 'steps', '00010000-0004-71e2-a000-feb8414c343c', 1893457920000, NULL, NULL, 21),
	(48365570, 'released', 'steps', '00010000-0004-71e2-a000-feb8414c343c', 1893457920000, NULL, NULL, 22),
	(48627714, 'active', 'steps', '00010000-0005-7c2c-a000-e6f47ed4d57b', 1893457920000, NULL, NULL, 23),
	(48889858, 'failed', 'steps', '00010000-0005-7c2c-a000-e6f47ed4d57b', 1893457920000, '{"error": "StepFailedError: step ''ship'' failed: no courier", "reason": "unrecoverable", "attempt": 1, "terminal": true}', NULL, 24),
	(48889859, 'dlq_added', 'steps', '00010000-0005-7c2c-a000-e6f47ed4d57b', 1893457920000, '{"reason": "unrecoverable"}', NULL, 25),
	(49152002, 'active', 'steps', '00010000-0006-778e-a000-51067311d8a3', 1893457920000, NULL, NULL, 26),
	(49414146, 'released', 'steps', '00010000-0006-778e-a000-51067311d8a3', 1893457920000, NULL, NULL, 27),
	(49676290, 'active', 'steps', '00010000-0007-7612-a000-e769a6cecc1b', 1893457920000, NULL, NULL, 28),
	(49938434, 'released', 'steps', '00010000-0007-7612-a000-e769a6cecc1b', 1893457920000, NULL, NULL, 29),
	(50200578, 'active', 'steps', '00010000-0008-735b-a000-f992c9e9c616', 1893457920000, NULL, NULL, 30),
	(50462722, 'completed', 'steps', '00010000-0008-735b-a000-f992c9e9c616', 1893457920000, NULL, '\x205b226c697374222c5b227475706c65222c226265666f7265222c5b226461746574696d65222c22323033302d30312d30315430303a30303a3030222c302c305d5d2c226e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f988020225d', 31),
	(50724866, 'active', 'steps', '00010000-0009-77ce-a000-42c818072e8c', 1893457920000, NULL, NULL, 32),
	(50987010, 'released', 'steps', '00010000-0009-77ce-a000-42c818072e8c', 1893457920000, NULL, NULL, 33),
	(51249154, 'active', 'steps', '00010000-000a-7e4b-a000-06ce0741c7a8', 1893457920000, NULL, NULL, 34),
	(51511298, 'completed', 'steps', '00010000-000a-7e4b-a000-06ce0741c7a8', 1893457920000, NULL, '\x226c6162656c206561726c7922', 35),
	(51773442, 'active', 'steps', '00010000-000c-79b8-a000-10e76ec9d286', 1893457920000, NULL, NULL, 36),
	(52166658, 'completed', 'steps', '00010000-000c-79b8-a000-10e76ec9d286', 1893457920000, NULL, '\x226c6162656c206f66206120636f726f7574696e6522', 37),
	(52166659, 'unblocked', 'steps', '00010000-0003-7102-a000-7c4dc386bbc4', 1893457920000, '{"state": "waiting"}', NULL, 38),
	(52428802, 'active', 'steps', '00010000-0003-7102-a000-7c4dc386bbc4', 1893457920000, NULL, NULL, 39),
	(52690946, 'released', 'steps', '00010000-0003-7102-a000-7c4dc386bbc4', 1893457920000, NULL, NULL, 40),
	(52953090, 'active', 'steps', '00010000-0003-7102-a000-7c4dc386bbc4', 1893457921000, NULL, NULL, 41),
	(53215234, 'released', 'steps', '00010000-0003-7102-a000-7c4dc386bbc4', 1893457921000, NULL, NULL, 42),
	(53346306, 'worker_left', 'steps', NULL, 1893457922000, '{"reason": "closed", "subject": "harness:1@5adda3a6bf43"}', NULL, 43),
	(53608450, 'promoted', 'steps', '00010000-0009-77ce-a000-42c818072e8c', 1893457922000, NULL, NULL, 44),
	(53870594, 'pushed', 'steps', '00010000-000d-7c46-a000-4715c324c985', 1893457922000, '{"state": "waiting"}', NULL, 45),
	(54001666, 'queue_created', 'models', NULL, 1893457922000, NULL, NULL, 1),
	(54132738, 'worker_joined', 'models', NULL, 1893457922000, '{"subject": "harness:2@5adda3a6bf43"}', NULL, 2),
	(54394882, 'pushed', 'models', '00010000-000e-7b22-a000-21a5008a05a6', 1893457922000, '{"state": "waiting"}', NULL, 3),
	(54657026, 'pushed', 'models', '00010000-000f-7442-a000-e3d47204e52d', 1893457922000, '{"state": "waiting"}', NULL, 4),
	(54919170, 'pushed', 'models', '00010000-0010-7cd4-a000-47e3b8b6d8fe', 1893457922000, '{"state": "waiting"}', NULL, 5),
	(55181314, 'pushed', 'models', '00010000-0011-7975-a000-5d4c3a902931', 1893457922000, '{"state": "waiting"}', NULL, 6),
	(55443458, 'pushed', 'models', '00010000-0012-71a2-a000-b8f1f1fd42a2', 1893457922000, '{"state": "waiting"}', NULL, 7),
	(55705602, 'pushed', 'models', '00010000-0013-7514-a000-3119e6c3f339', 1893457922000, '{"state": "waiting"}', NULL, 8),
	(55967746, 'pushed', 'models', '00010000-0014-705b-a000-6e6e07d4bedc', 1893457922000, '{"state": "waiting"}', NULL, 9),
	(56229890, 'pushed', 'models', '00010000-0015-7a64-a000-8a7d06839eb9', 1893457922000, '{"state": "waiting"}', NULL, 10),
	(56492034, 'pushed', 'models', '00010000-0016-7025-a000-b4138a9a021e', 1893457922000, '{"state": "waiting"}', NULL, 11),
	(56754178, 'pushed', 'models', '00010000-0017-7e19-a000-88adf06c144a', 1893457922000, '{"state": "waiting"}', NULL, 12),
	(57016322, 'pushed', 'models', '00010000-0018-7afb-a000-d67f619699cf', 1893457922000, '{"state": "waiting"}', NULL, 13),
	(57278466, 'pushed', 'models', '00010000-0019-7f81-a000-30c437730edf', 1893457922000, '{"state": "waiting"}', NULL, 14),
	(57540610, 'active', 'models', '00010000-000e-7b22-a000-21a5008a05a6', 1893457922000, NULL, NULL, 15),
	(57802754, 'completed', 'models', '00010000-000e-7b22-a000-21a5008a05a6', 1893457922000, NULL, '\x205b226d6f64656c222c226d6f64656c735f626336363366312e4f72646572222c227b5c2269645c223a5c2230303030303030302d303030302d303030302d303030302d3030303030303030303030375c222c5c22706c616365645f61745c223a5c22323032392d31322d33315432333a35393a30312e3030303030352b30323a30305c222c5c226c696e65735c223a5b7b5c22736b755c223a5c226e61c3af766520f09f98805c222c5c2270726963655c223a5c22312e31305c222c5c227175616e746974795c223a317d2c7b5c22736b755c223a5c22625c222c5c2270726963655c223a5c2232305c222c5c227175616e746974795c223a337d5d2c5c227374617475735c223a5c22706169645c222c5c2264656c697665725f6f6e5c223a6e756c6c2c5c226c6162656c735c223a7b7d7d222c7b22223a5b226c697374222c2264656c697665725f6f6e222c226c6162656c73225d2c222e6c696e65735b305d223a5b226c697374222c227175616e74697479225d7d5d', 16),
	(58064898, 'active', 'models', '00010000-000f-7442-a000-e3d47204e52d', 1893457922000, NULL, NULL, 17),
	(58327042, 'completed', 'models', '00010000-000f-7442-a000-e3d47204e52d', 1893457922000, NULL, '\x205b226d6f64656c222c226d6f64656c735f626336363366312e437573746f6d6572222c227b5c2266756c6c4e616d655c223a5c224164615c222c5c22686f6d65506167655c223a5c2268747470733a2f2f6578616d706c652e636f6d2f6164615c227d222c7b7d5d', 18),
	(58589186, 'active', 'models', '00010000-0010-7cd4-a000-47e3b8b6d8fe', 1893457922000, NULL, NULL, 19),
	(58851330, 'completed', 'models', '00010000-0010-7cd4-a000-47e3b8b6d8fe', 1893457922000, NULL, '\x205b226d6f64656c222c226d6f64656c735f626336363366312e52656e616d6564222c227b5c22757365725f69645c223a337d222c7b7d5d', 20),
	(59113474, 'active', 'models', '00010000-0011-7975-a000-5d4c3a902931', 1893457922000, NULL, NULL, 21),
	(59375618, 'completed', 'models', '00010000-0011-7975-a000-5d4c3a902931', 1893457922000, NULL, '\x205b226d6f64656c222c226d6f64656c735f626336363366312e5061796d656e74222c227b5c226d6574686f645c223a7b5c226b696e645c223a5c227472616e736665725c222c5c2277697468696e5c223a5c225032445c227d7d222c7b222e6d6574686f64223a5b226c697374222c226b696e64225d7d5d', 22),
	(59637762, 'active', 'models', '00010000-0012-71a2-a000-b8f1f1fd42a2', 1893457922000, NULL, NULL, 23),
	(59899906, 'completed', 'models', '00010000-0012-71a2-a000-b8f1f1fd42a2', 1893457922000, NULL, '\x205b226d6f64656c222c226d6f64656c735f626336363366312e4576656e74222c227b5c22747970655c223a5c22636c69636b5c222c5c22626f64795c223a5c22746578745c222c5c22706f736974696f6e5c223a5b312e352c322e305d2c5c22736f757263655c223a7b5c226964735c223a5b315d7d7d222c7b7d5d', 24),
	(60162050, 'active', 'models', '00010000-0013-7514-a000-3119e6c3f339', 1893457922000, NULL, NULL, 25),
	(60424194, 'completed', 'models', '00010000-0013-7514-a000-3119e6c3f339', 1893457922000, NULL, '\x205b226d6f64656c222c226d6f64656c735f626336363366312e43617465676f7279222c227b5c226e616d655c223a5c22616c6c5c222c5c226368696c6472656e5c223a5b7b5c226e616d655c223a5c22626f6f6b735c222c5c226368696c6472656e5c223a5b5d7d5d7d222c7b222e6368696c6472656e5b305d223a5b226c697374222c226368696c6472656e225d7d5d', 26),
	(60686338, 'active', 'models', '00010000-0014-705b-a000-6e6e07d4bedc', 1893457922000, NULL, NULL, 27),
	(60948482, 'completed', 'models', '00010000-0014-705b-a000-6e6e07d4bedc', 1893457922000, NULL, '\x205b226d6f64656c222c226d6f64656c735f626336363366312e506167655b4c696e655d222c227b5c226974656d735c223a5b7b5c22736b755c223a5c226e61c3af766520f09f98805c222c5c2270726963655c223a5c22312e31305c222c5c227175616e746974795c223a317d2c7b5c22736b755c223a5c22625c222c5c2270726963655c223a5c2232305c222c5c227175616e746974795c223a337d5d7d222c7b222e6974656d735b305d223a5b226c697374222c227175616e74697479225d7d5d', 28),
	(61210626, 'active', 'models', '00010000-0015-7a64-a000-8a7d06839eb9', 1893457922000, NULL, NULL, 29),
	(61472770, 'completed', 'models', '00010000-0015-7a64-a000-8a7d06839eb9', 1893457922000, NULL, '\x205b226d6f64656c222c226d6f64656c735f626336363366312e496473222c225b312c325d222c7b7d5d', 30),
	(61734914, 'active', 'models', '00010000-0016-7025-a000-b4138a9a021e', 1893457922000, NULL, NULL, 31),
	(61997058, 'completed', 'models', '00010000-0016-7025-a000-b4138a9a021e', 1893457922000, NULL, '\x205b226c697374222c5b226d6f64656c222c226d6f64656c735f626336363366312e4c696e65222c227b5c22736b755c223a5c226e61c3af766520f09f98805c222c5c2270726963655c223a5c22312e31305c222c5c227175616e746974795c223a317d222c7b22223a5b226c697374222c227175616e74697479225d7d5d2c5b226d6f64656c222c226d6f64656c735f626336363366312e4c696e65222c227b5c22736b755c223a5c22625c222c5c2270726963655c223a5c2232305c222c5c227175616e746974795c223a337d222c7b7d5d5d', 32),
	(62259202, 'active', 'models', '00010000-0017-7e19-a000-88adf06c144a', 1893457922000, NULL, NULL, 33),
	(62521346, 'released', 'models', '00010000-0017-7e19-a000-88adf06c144a', 1893457922000, NULL, NULL, 34),
	(62783490, 'active', 'models', '00010000-0018-7afb-a000-d67f619699cf', 1893457922000, NULL, NULL, 35),
	(63045634, 'released', 'models', '00010000-0018-7afb-a000-d67f619699cf', 1893457922000, NULL, NULL, 36),
	(63307778, 'active', 'models', '00010000-0019-7f81-a000-30c437730edf', 1893457922000, NULL, NULL, 37),
	(63569922, 'pushed', 'models', '00010000-001a-7b9d-a000-179e6c0fd4f5', 1893457922000, '{"state": "delayed"}', NULL, 38),
	(63832066, 'released', 'models', '00010000-0019-7f81-a000-30c437730edf', 1893457922000, NULL, NULL, 39),
	(66191362, 'worker_left', 'models', NULL, 1893457922000, '{"reason": "closed", "subject": "harness:2@5adda3a6bf43"}', NULL, 40),
	(66453506, 'pushed', 'models', '00010000-001b-7871-a000-2b8b076f3787', 1893457922000, '{"state": "waiting"}', NULL, 41),
	(66715650, 'pushed', 'models', '00010000-001c-7c38-a000-1e8838c0c8fd', 1893457922000, '{"state": "waiting"}', NULL, 42),
	(66977794, 'pushed', 'models', '00010000-001d-7f06-a000-d3fe701966a0', 1893457922000, '{"state": "waiting"}', NULL, 43),
	(67239938, 'pushed', 'models', '00010000-001e-78d8-a000-83487eed8d14', 1893457922000, '{"state": "waiting"}', NULL, 44),
	(67502082, 'pushed', 'models', '00010000-001f-7587-a000-fd283bab6c39', 1893457922000, '{"state": "waiting"}', NULL, 45),
	(67764226, 'pushed', 'models', '00010000-0020-7ad4-a000-5f233b1a11df', 1893457922000, '{"state": "waiting"}', NULL, 46),
	(68026370, 'pushed', 'models', '00010000-0021-7c2c-a000-d789380208a9', 1893457922000, '{"state": "waiting"}', NULL, 47),
	(68288514, 'pushed', 'models', '00010000-0022-7f3c-a000-64af75a89294', 1893457922000, '{"state": "waiting"}', NULL, 48),
	(68550658, 'pushed', 'models', '00010000-0023-7ed2-a000-f89d4a2f20aa', 1893457922000, '{"state": "waiting"}', NULL, 49),
	(68812802, 'pushed', 'models', '00010000-0024-76a8-a000-ac4b05805975', 1893457922000, '{"state": "waiting"}', NULL, 50),
	(69074946, 'queue_created', 'exports', NULL, 1893457980000, NULL, NULL, 1),
	(69074947, 'pushed', 'exports', '00020000-0001-797b-a000-75093ceb3ffd', 1893457980000, '{"state": "waiting"}', NULL, 2),
	(69337090, 'pushed', 'exports', '00020000-0002-7216-a000-36368b529b4a', 1893457980000, '{"state": "waiting"}', NULL, 3),
	(69599234, 'pushed', 'exports', '00020000-0003-7ea7-a000-b5bf5eb561a4', 1893457980000, '{"state": "waiting"}', NULL, 4),
	(69861378, 'active', 'exports', '00020000-0001-797b-a000-75093ceb3ffd', 1893457980000, NULL, NULL, 5),
	(70123522, 'active', 'exports', '00020000-0002-7216-a000-36368b529b4a', 1893457980000, NULL, NULL, 6),
	(70516738, 'failed', 'exports', '00020000-0001-797b-a000-75093ceb3ffd', 1893457980000, '{"error": "no space", "reason": "max_attempts_exceeded", "attempt": 1, "terminal": true}', NULL, 7),
	(70516739, 'pushed', 'exports', '01b8dae3-ea60-7c6e-80f0-c1766fc15191', 1893457980000, '{"state": "prioritized"}', NULL, 8),
	(70516740, 'dlq_added', 'exports', '00020000-0001-797b-a000-75093ceb3ffd', 1893457980000, '{"reason": "max_attempts_exceeded"}', NULL, 9),
	(70909954, 'failed', 'exports', '00020000-0002-7216-a000-36368b529b4a', 1893457980000, '{"error": "no space", "reason": "max_attempts_exceeded", "attempt": 1, "terminal": true}', NULL, 10),
	(70909955, 'pushed', 'exports', '01b8dae3-ea60-7f37-a843-2243ba184dee', 1893457980000, '{"state": "prioritized"}', NULL, 11),
	(70909956, 'dlq_added', 'exports', '00020000-0002-7216-a000-36368b529b4a', 1893457980000, '{"reason": "max_attempts_exceeded"}', NULL, 12),
	(71303170, 'cancelled', 'exports', '00020000-0003-7ea7-a000-b5bf5eb561a4', 1893457980000, '{"error": "cancelled before it finished"}', NULL, 13),
	(71303171, 'failed', 'exports', '00020000-0003-7ea7-a000-b5bf5eb561a4', 1893457980000, '{"error": "cancelled before it finished", "reason": "cancelled", "attempt": 0, "terminal": true}', NULL, 14),
	(71303172, 'pushed', 'exports', '01b8dae3-ea60-720d-8f23-4ceb0724a8d5', 1893457980000, '{"state": "prioritized"}', NULL, 15),
	(71303173, 'dlq_added', 'exports', '00020000-0003-7ea7-a000-b5bf5eb561a4', 1893457980000, '{"reason": "cancelled"}', NULL, 16),
	(71565314, 'queue_created', 'texts', NULL, 1893457980000, NULL, NULL, 1),
	(71565315, 'pushed', 'texts', '00020000-0004-7795-a000-b9299a9a80fd', 1893457980000, '{"state": "waiting"}', NULL, 2),
	(71827458, 'active', 'texts', '00020000-0004-7795-a000-b9299a9a80fd', 1893457980000, NULL, NULL, 3),
	(72089602, 'completed', 'texts', '00020000-0004-7795-a000-b9299a9a80fd', 1893457980000, NULL, '\x226e61c3af766522', 4),
	(72089603, 'empty', 'texts', NULL, 1893457980000, NULL, NULL, 5),
	(72351746, 'pushed', 'texts', '00020000-0005-794b-a000-2b8fa02f34a6', 1893457980000, '{"state": "waiting"}', NULL, 6),
	(72613890, 'active', 'texts', '00020000-0005-794b-a000-2b8fa02f34a6', 1893457980000, NULL, NULL, 7),
	(72876034, 'completed', 'texts', '00020000-0005-794b-a000-2b8fa02f34a6', 1893457980000, NULL, '\x226e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f98802022', 8),
	(72876035, 'empty', 'texts', NULL, 1893457980000, NULL, NULL, 9),
	(73138178, 'pushed', 'texts', '00020000-0006-79b0-a000-892310c67fd9', 1893457980000, '{"state": "waiting"}', NULL, 10),
	(73400322, 'active', 'texts', '00020000-0006-79b0-a000-892310c67fd9', 1893457980000, NULL, NULL, 11),
	(73662466, 'completed', 'texts', '00020000-0006-79b0-a000-892310c67fd9', 1893457980000, NULL, '\x226e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f98802022', 12),
	(73662467, 'empty', 'texts', NULL, 1893457980000, NULL, NULL, 13),
	(73793538, 'queue_created', 'statistics', NULL, 1893458040000, NULL, NULL, 1),
	(73924610, 'worker_joined', 'statistics', NULL, 1893458040000, '{"subject": "harness:1@5adda3a6bf43"}', NULL, 2),
	(74186754, 'pushed', 'statistics', '00030000-0001-7416-a000-4d839f767c45', 1893458040000, '{"state": "waiting"}', NULL, 3),
	(74448898, 'pushed', 'statistics', '00030000-0002-75bc-a000-8fbbbde5c099', 1893458040000, '{"state": "waiting"}', NULL, 4),
	(74711042, 'pushed', 'statistics', '00030000-0003-7b0c-a000-11fdcb91ce37', 1893458040000, '{"state": "waiting"}', NULL, 5),
	(74973186, 'pushed', 'statistics', '00030000-0004-7d76-a000-d433f1446bea', 1893458040000, '{"state": "waiting"}', NULL, 6),
	(75235330, 'pushed', 'statistics', '00030000-0005-7a6e-a000-b8c9bd69fe29', 1893458040000, '{"state": "waiting"}', NULL, 7),
	(75497474, 'pushed', 'statistics', '00030000-0006-787b-a000-0b12ec1d7da0', 1893458040000, '{"state": "waiting"}', NULL, 8),
	(75759618, 'pushed', 'statistics', '00030000-0007-7d72-a000-10df076ce2ef', 1893458040000, '{"state": "waiting"}', NULL, 9),
	(76021762, 'active', 'statistics', '00030000-0001-7416-a000-4d839f767c45', 1893458040000, NULL, NULL, 10),
	(76283906, 'completed', 'statistics', '00030000-0001-7416-a000-4d839f767c45', 1893458040000, NULL, '\x205b2264696374222c323033302c322c2232303330222c312c2d312c5b2264696374222c302c5b227475706c65225d5d2c313138303539313632303731373431313330333432342c6e756c6c5d', 11),
	(76546050, 'active', 'statistics', '00030000-0002-75bc-a000-8fbbbde5c099', 1893458040000, NULL, NULL, 12),
	(76808194, 'completed', 'statistics', '00030000-0002-75bc-a000-8fbbbde5c099', 1893458040000, NULL, '\x205b22666c6f6174222c226e616e225d', 13),
	(77070338, 'active', 'statistics', '00030000-0003-7b0c-a000-11fdcb91ce37', 1893458040000, NULL, NULL, 14),
	(77332482, 'completed', 'statistics', '00030000-0003-7b0c-a000-11fdcb91ce37', 1893458040000, NULL, '\x205b22666c6f6174222c22696e66225d', 15),
	(77594626, 'active', 'statistics', '00030000-0004-7d76-a000-d433f1446bea', 1893458040000, NULL, NULL, 16),
	(77856770, 'completed', 'statistics', '00030000-0004-7d76-a000-d433f1446bea', 1893458040000, NULL, '\x205b22666c6f6174222c222d696e66225d', 17),
	(78118914, 'active', 'statistics', '00030000-0005-7a6e-a000-b8c9bd69fe29', 1893458040000, NULL, NULL, 18),
	(78381058, 'completed', 'statistics', '00030000-0005-7a6e-a000-b8c9bd69fe29', 1893458040000, NULL, '\x207b22726f7773223a5b226c697374222c5b2264696374222c372c5b22666c6f6174222c226e616e225d5d5d2c2272616e6765223a5b227475706c65222c5b22666c6f6174222c222d696e66225d2c5b22666c6f6174222c22696e66225d5d2c22736574223a5b22736574222c5b22666c6f6174222c22696e66225d5d7d', 19),
	(78643202, 'active', 'statistics', '00030000-0006-787b-a000-0b12ec1d7da0', 1893458040000, NULL, NULL, 20),
	(78905346, 'completed', 'statistics', '00030000-0006-787b-a000-0b12ec1d7da0', 1893458040000, NULL, '\x205b2264696374222c312c226e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f988020222c322c5b22666c6f6174222c226e616e225d5d', 21),
	(79167490, 'active', 'statistics', '00030000-0007-7d72-a000-10df076ce2ef', 1893458040000, NULL, NULL, 22),
	(79429634, 'pushed', 'statistics', '00030000-0008-7c6a-a000-538777330bdb', 1893458040000, '{"state": "waiting"}', NULL, 23),
	(79691778, 'released', 'statistics', '00030000-0007-7d72-a000-10df076ce2ef', 1893458040000, NULL, NULL, 24),
	(79953922, 'active', 'statistics', '00030000-0008-7c6a-a000-538777330bdb', 1893458040000, NULL, NULL, 25),
	(80347138, 'completed', 'statistics', '00030000-0008-7c6a-a000-538777330bdb', 1893458040000, NULL, '\x207b22726f7773223a5b226c697374222c5b2264696374222c372c5b22666c6f6174222c226e616e225d5d5d2c2272616e6765223a5b227475706c65222c5b22666c6f6174222c222d696e66225d2c5b22666c6f6174222c22696e66225d5d2c22736574223a5b22736574222c5b22666c6f6174222c22696e66225d5d7d', 26),
	(80347139, 'unblocked', 'statistics', '00030000-0007-7d72-a000-10df076ce2ef', 1893458040000, '{"state": "waiting"}', NULL, 27),
	(80609282, 'active', 'statistics', '00030000-0007-7d72-a000-10df076ce2ef', 1893458040000, NULL, NULL, 28),
	(80871426, 'released', 'statistics', '00030000-0007-7d72-a000-10df076ce2ef', 1893458040000, NULL, NULL, 29),
	(83623938, 'worker_left', 'statistics', NULL, 1893458040000, '{"reason": "closed", "subject": "harness:1@5adda3a6bf43"}', NULL, 30),
	(83755010, 'queue_created', 'payments', NULL, 1893458040000, NULL, NULL, 1),
	(83886082, 'worker_joined', 'payments', NULL, 1893458040000, '{"subject": "harness:2@5adda3a6bf43"}', NULL, 2),
	(84148226, 'pushed', 'payments', '00030000-0009-73fc-a000-1ea3f17fd374', 1893458040000, '{"state": "waiting"}', NULL, 3),
	(84410370, 'pushed', 'payments', '00030000-000a-70d4-a000-6413a6233255', 1893458040000, '{"state": "waiting"}', NULL, 4),
	(84672514, 'cancelled', 'payments', '00030000-000a-70d4-a000-6413a6233255', 1893458040000, '{"error": "cancelled before it finished"}', NULL, 5),
	(84672515, 'failed', 'payments', '00030000-000a-70d4-a000-6413a6233255', 1893458040000, '{"error": "cancelled before it finished", "reason": "cancelled", "attempt": 0, "terminal": true}', NULL, 6),
	(84672516, 'dlq_added', 'payments', '00030000-000a-70d4-a000-6413a6233255', 1893458040000, '{"reason": "cancelled"}', NULL, 7),
	(84934658, 'pushed', 'payments', '00030000-000b-7282-a000-7688e6a16a3b', 1893458040000, '{"state": "waiting"}', NULL, 8),
	(85196802, 'pushed', 'payments', '00030000-000c-75f2-a000-dd971cfb10f6', 1893458040000, '{"state": "waiting"}', NULL, 9),
	(85458946, 'pushed', 'payments', '00030000-000d-7de5-a000-27107814e8a2', 1893458040000, '{"state": "waiting"}', NULL, 10),
	(85721090, 'active', 'payments', '00030000-0009-73fc-a000-1ea3f17fd374', 1893458040000, NULL, NULL, 11),
	(85983234, 'completed', 'payments', '00030000-0009-73fc-a000-1ea3f17fd374', 1893458040000, NULL, '\x227061696422', 12),
	(86245378, 'active', 'payments', '00030000-000b-7282-a000-7688e6a16a3b', 1893458040000, NULL, NULL, 13),
	(86507522, 'failed', 'payments', '00030000-000b-7282-a000-7688e6a16a3b', 1893458040000, '{"error": "ConnectionError: the bank did not answer", "reason": "max_attempts_exceeded", "attempt": 1, "terminal": true}', NULL, 14),
	(86507523, 'dlq_added', 'payments', '00030000-000b-7282-a000-7688e6a16a3b', 1893458040000, '{"reason": "max_attempts_exceeded"}', NULL, 15),
	(86769666, 'active', 'payments', '00030000-000c-75f2-a000-dd971cfb10f6', 1893458040000, NULL, NULL, 16),
	(87031810, 'failed', 'payments', '00030000-000c-75f2-a000-dd971cfb10f6', 1893458040000, '{"error": "ConnectionError: the bank did not answer", "reason": "max_attempts_exceeded", "attempt": 1, "terminal": true}', NULL, 17),
	(87031811, 'dlq_added', 'payments', '00030000-000c-75f2-a000-dd971cfb10f6', 1893458040000, '{"reason": "max_attempts_exceeded"}', NULL, 18),
	(87293954, 'active', 'payments', '00030000-000d-7de5-a000-27107814e8a2', 1893458040000, NULL, NULL, 19),
	(87556098, 'failed', 'payments', '00030000-000d-7de5-a000-27107814e8a2', 1893458040000, '{"error": "ConnectionError: the bank did not answer", "reason": "max_attempts_exceeded", "attempt": 1, "terminal": true}', NULL, 20),
	(87556099, 'dlq_added', 'payments', '00030000-000d-7de5-a000-27107814e8a2', 1893458040000, '{"reason": "max_attempts_exceeded"}', NULL, 21),
	(87556100, 'empty', 'payments', NULL, 1893458040000, NULL, NULL, 22),
	(90570754, 'dlq_retried', 'payments', '00030000-000c-75f2-a000-dd971cfb10f6', 1893458040000, NULL, NULL, 23),
	(90832898, 'active', 'payments', '00030000-000c-75f2-a000-dd971cfb10f6', 1893458040000, NULL, NULL, 24),
	(91095042, 'failed', 'payments', '00030000-000c-75f2-a000-dd971cfb10f6', 1893458040000, '{"error": "ConnectionError: the bank did not answer", "reason": "max_attempts_exceeded", "attempt": 1, "terminal": true}', NULL, 25),
	(91095043, 'dlq_added', 'payments', '00030000-000c-75f2-a000-dd971cfb10f6', 1893458040000, '{"reason": "max_attempts_exceeded"}', NULL, 26),
	(91095044, 'empty', 'payments', NULL, 1893458040000, NULL, NULL, 27),
	(94109698, 'pushed', 'payments', '00030000-000e-7617-a000-959c3f1f65a8', 1893458040000, '{"state": "waiting"}', NULL, 28),
	(94371842, 'active', 'payments', '00030000-000e-7617-a000-959c3f1f65a8', 1893458040000, NULL, NULL, 29),
	(94502914, 'paused', 'payments', NULL, 1893458040000, NULL, NULL, 30),
	(94765058, 'released', 'payments', '00030000-000e-7617-a000-959c3f1f65a8', 1893458040000, NULL, NULL, 31),
	(97910786, 'dlq_retried', 'payments', '00030000-000d-7de5-a000-27107814e8a2', 1893458040000, NULL, NULL, 32),
	(98172930, 'pushed', 'payments', '00030000-000f-71a1-a000-afe88b33e968', 1893458040000, '{"state": "prioritized"}', NULL, 33),
	(98304002, 'resumed', 'payments', NULL, 1893458040000, NULL, NULL, 34),
	(98566146, 'active', 'payments', '00030000-000f-71a1-a000-afe88b33e968', 1893458040000, NULL, NULL, 35),
	(98828290, 'pushed', 'payments', '00030000-0010-73fd-a000-423592edcf45', 1893458040000, '{"state": "prioritized"}', NULL, 36),
	(99090434, 'active', 'payments', '00030000-0010-73fd-a000-423592edcf45', 1893458040000, NULL, NULL, 37),
	(99352578, 'pushed', 'payments', '00030000-0011-7bb2-a000-edb2035b7399', 1893458040000, '{"state": "waiting"}', NULL, 38),
	(99614722, 'pushed', 'payments', '00030000-0012-7687-a000-c966377b9aa2', 1893458040000, '{"state": "prioritized"}', NULL, 39),
	(99876866, 'pushed', 'payments', '00030000-0013-72e9-a000-c82b478c281d', 1893458040000, '{"state": "delayed"}', NULL, 40),
	(100139010, 'pushed', 'payments', '00030000-0014-7de1-a000-1cc9ea959c21', 1893458040000, '{"state": "waiting-children"}', NULL, 41),
	(100401154, 'queue_created', 'accounts', NULL, 1893458040000, NULL, NULL, 1),
	(100401155, 'pushed', 'accounts', '00040000-0001-7f2a-a000-74de52e6b438', 1893458040000, '{"state": "waiting"}', NULL, 2),
	(100663298, 'pushed', 'accounts', '00040000-0002-7651-a000-3270269e0d37', 1893458040000, '{"state": "waiting"}', NULL, 3),
	(100925442, 'pushed', 'accounts', '00040000-0003-70c5-a000-c7fda6a3a450', 1893458040000, '{"state": "waiting"}', NULL, 4),
	(101187586, 'pushed', 'accounts', '00040000-0004-7d23-a000-f082128b2f33', 1893458040000, '{"state": "waiting"}', NULL, 5),
	(101449730, 'pushed', 'accounts', '00040000-0005-7181-a000-8e81892f902b', 1893458040000, '{"state": "waiting"}', NULL, 6),
	(101711874, 'pushed', 'accounts', '00040000-0006-7953-a000-19855d9dc9f8', 1893458040000, '{"state": "waiting"}', NULL, 7),
	(101974018, 'pushed', 'accounts', '00040000-0007-7e8e-a000-25d90ed90475', 1893458040000, '{"state": "waiting"}', NULL, 8),
	(102236162, 'pushed', 'accounts', '00040000-0008-736f-a000-675c81e74ef5', 1893458040000, '{"state": "waiting"}', NULL, 9),
	(102498306, 'pushed', 'accounts', '00040000-0009-7160-a000-0a35099950d8', 1893458040000, '{"state": "waiting"}', NULL, 10),
	(102760450, 'pushed', 'accounts', '00040000-000a-76b0-a000-d5496f03675a', 1893458040000, '{"state": "waiting"}', NULL, 11),
	(103022594, 'pushed', 'accounts', '00040000-000b-73d9-a000-c17211e20b8f', 1893458040000, '{"state": "waiting"}', NULL, 12),
	(103284738, 'pushed', 'accounts', '00040000-000c-78d1-a000-16ec1738f7d9', 1893458040000, '{"state": "waiting"}', NULL, 13),
	(103546882, 'pushed', 'accounts', '00040000-000d-70f2-a000-1ddb6cad4a26', 1893458040000, '{"state": "waiting"}', NULL, 14),
	(103809026, 'pushed', 'accounts', '00040000-000e-790c-a000-192cd3ac94af', 1893458040000, '{"state": "waiting"}', NULL, 15),
	(104071170, 'pushed', 'accounts', '00040000-000f-7f28-a000-c1051fb17c23', 1893458040000, '{"state": "waiting"}', NULL, 16),
	(104333314, 'pushed', 'accounts', '00040000-0010-7a17-a000-0b3339263059', 1893458040000, '{"state": "waiting"}', NULL, 17),
	(104595458, 'pushed', 'accounts', '00040000-0011-7953-a000-f48fa09f76b5', 1893458040000, '{"state": "waiting"}', NULL, 18),
	(104857602, 'pushed', 'accounts', '00040000-0012-70fd-a000-630ff29d0da9', 1893458040000, '{"state": "waiting"}', NULL, 19),
	(105119746, 'pushed', 'accounts', '00040000-0013-795e-a000-60af93bd04cf', 1893458040000, '{"state": "delayed"}', NULL, 20),
	(105381890, 'pushed', 'accounts', '00040000-0014-70cb-a000-1e29658cda14', 1893458040000, '{"state": "delayed"}', NULL, 21),
	(105512962, 'queue_created', 'downloads', NULL, 1893458040000, NULL, NULL, 1),
	(105644034, 'queue_created', 'media', NULL, 1893458040000, NULL, NULL, 1),
	(105775106, 'worker_joined', 'downloads', NULL, 1893458040000, '{"subject": "harness:1@5adda3a6bf43"}', NULL, 2),
	(106430466, 'pushed', 'downloads', '00040000-0015-7389-a000-8d19f9ebdacc', 1893458040000, '{"state": "waiting"}', NULL, 3),
	(106430467, 'pushed', 'downloads', '00040000-0016-78e8-a000-19730becd7b0', 1893458040000, '{"state": "waiting"}', NULL, 4),
	(106430468, 'pushed', 'media', '00040000-0017-7221-a000-7beadbc496cb', 1893458040000, '{"state": "waiting-children"}', NULL, 2),
	(106430469, 'pushed', 'media', '00040000-0018-76b4-a000-cb244a23d596', 1893458040000, '{"state": "waiting-children"}', NULL, 3),
	(107085826, 'pushed', 'downloads', '00040000-0019-78a6-a000-a63e24ede6a4', 1893458040000, '{"state": "waiting"}', NULL, 5),
	(107085827, 'pushed', 'downloads', '00040000-001a-7922-a000-76651e27a1c0', 1893458040000, '{"state": "waiting"}', NULL, 6),
	(107085828, 'pushed', 'media', '00040000-001b-78f6-a000-d0554ef8aa38', 1893458040000, '{"state": "waiting-children"}', NULL, 4),
	(107085829, 'pushed', 'media', '00040000-001c-7ae9-a000-7ba9d0eda82f', 1893458040000, '{"state": "waiting-children"}', NULL, 5),
	(107741186, 'cancelled', 'media', '00040000-001c-7ae9-a000-7ba9d0eda82f', 1893458040000, '{"error": "cancelled: not needed"}', NULL, 6),
	(107741187, 'failed', 'media', '00040000-001c-7ae9-a000-7ba9d0eda82f', 1893458040000, '{"error": "cancelled: not needed", "reason": "cancelled", "attempt": 0, "terminal": true}', NULL, 7),
	(107741188, 'dlq_added', 'media', '00040000-001c-7ae9-a000-7ba9d0eda82f', 1893458040000, '{"reason": "cancelled"}', NULL, 8),
	(107741189, 'cancelled', 'media', '00040000-001b-78f6-a000-d0554ef8aa38', 1893458040000, '{"error": "cancelled: not needed"}', NULL, 9),
	(107741190, 'failed', 'media', '00040000-001b-78f6-a000-d0554ef8aa38', 1893458040000, '{"error": "cancelled: not needed", "reason": "cancelled", "attempt": 0, "terminal": true}', NULL, 10),
	(107741191, 'dlq_added', 'media', '00040000-001b-78f6-a000-d0554ef8aa38', 1893458040000, '{"reason": "cancelled"}', NULL, 11),
	(107741192, 'cancelled', 'downloads', '00040000-001a-7922-a000-76651e27a1c0', 1893458040000, '{"error": "cancelled: not needed"}', NULL, 7),
	(107741193, 'failed', 'downloads', '00040000-001a-7922-a000-76651e27a1c0', 1893458040000, '{"error": "cancelled: not needed", "reason": "cancelled", "attempt": 0, "terminal": true}', NULL, 8),
	(107741194, 'dlq_added', 'downloads', '00040000-001a-7922-a000-76651e27a1c0', 1893458040000, '{"reason": "cancelled"}', NULL, 9),
	(107741195, 'cancelled', 'downloads', '00040000-0019-78a6-a000-a63e24ede6a4', 1893458040000, '{"error": "cancelled: not needed"}', NULL, 10),
	(107741196, 'failed', 'downloads', '00040000-0019-78a6-a000-a63e24ede6a4', 1893458040000, '{"error": "cancelled: not needed", "reason": "cancelled", "attempt": 0, "terminal": true}', NULL, 11),
	(107741197, 'dlq_added', 'downloads', '00040000-0019-78a6-a000-a63e24ede6a4', 1893458040000, '{"reason": "cancelled"}', NULL, 12),
	(108396546, 'pushed', 'downloads', '00040000-001d-71a6-a000-1dbe2e44158b', 1893458040000, '{"state": "waiting"}', NULL, 13),
	(108396547, 'pushed', 'downloads', '00040000-001e-7923-a000-a73694e3bf91', 1893458040000, '{"state": "waiting"}', NULL, 14),
	(108396548, 'pushed', 'media', '00040000-001f-7301-a000-850ca38fd547', 1893458040000, '{"state": "waiting-children"}', NULL, 12),
	(108396549, 'pushed', 'media', '00040000-0020-718f-a000-135d5f557203', 1893458040000, '{"state": "waiting-children"}', NULL, 13),
	(109051906, 'pushed', 'downloads', '00040000-0021-7b64-a000-ce428c38fb29', 1893458040000, '{"state": "waiting"}', NULL, 15),
	(109051907, 'pushed', 'downloads', '00040000-0022-7907-a000-a70c1012f037', 1893458040000, '{"state": "waiting"}', NULL, 16),
	(109051908, 'pushed', 'media', '00040000-0023-79e7-a000-769b0f4205b4', 1893458040000, '{"state": "waiting-children"}', NULL, 14),
	(109051909, 'pushed', 'media', '00040000-0024-77f1-a000-505234b9b5df', 1893458040000, '{"state": "waiting-children"}', NULL, 15),
	(109707266, 'pushed', 'downloads', '00040000-0025-7881-a000-ed16ae2eb154', 1893458040000, '{"state": "waiting"}', NULL, 17),
	(109707267, 'pushed', 'downloads', '00040000-0026-7c6f-a000-87716d76b07e', 1893458040000, '{"state": "waiting"}', NULL, 18),
	(109707268, 'pushed', 'media', '00040000-0027-7773-a000-1af1506bf2ef', 1893458040000, '{"state": "waiting-children"}', NULL, 16),
	(109707269, 'pushed', 'media', '00040000-0028-7ec6-a000-6a7895e761d1', 1893458040000, '{"state": "waiting-children"}', NULL, 17),
	(110362626, 'pushed', 'downloads', '00040000-0029-75c9-a000-0a957403e430', 1893458040000, '{"state": "waiting"}', NULL, 19),
	(110362627, 'pushed', 'downloads', '00040000-002a-73f9-a000-8e274cbd87ad', 1893458040000, '{"state": "waiting"}', NULL, 20),
	(110362628, 'pushed', 'media', '00040000-002b-72e0-a000-5319cb5c7427', 1893458040000, '{"state": "waiting-children"}', NULL, 18),
	(110362629, 'pushed', 'media', '00040000-002c-7c7a-a000-2ea2b2f14c94', 1893458040000, '{"state": "waiting-children"}', NULL, 19),
	(111017986, 'pushed', 'downloads', '00040000-002d-714f-a000-47333e7d1bfb', 1893458040000, '{"state": "waiting"}', NULL, 21),
	(111017987, 'pushed', 'downloads', '00040000-002e-74cd-a000-d205930d6eaf', 1893458040000, '{"state": "delayed"}', NULL, 22),
	(111017988, 'pushed', 'media', '00040000-002f-77eb-a000-ff2086734721', 1893458040000, '{"state": "waiting-children"}', NULL, 20),
	(111017989, 'pushed', 'media', '00040000-0030-757e-a000-e05ce00902c7', 1893458040000, '{"state": "waiting-children"}', NULL, 21),
	(111673346, 'pushed', 'downloads', '00040000-0031-772e-a000-6cc3babced20', 1893458040000, '{"state": "waiting"}', NULL, 23),
	(111673347, 'pushed', 'downloads', '00040000-0032-79be-a000-4bcf49b64a08', 1893458040000, '{"state": "waiting"}', NULL, 24),
	(111673348, 'pushed', 'media', '00040000-0033-712b-a000-d4acfaecbd38', 1893458040000, '{"state": "waiting-children"}', NULL, 22),
	(111673349, 'pushed', 'media', '00040000-0034-7830-a000-e07b1e398f10', 1893458040000, '{"state": "waiting-children"}', NULL, 23),
	(112328706, 'pushed', 'downloads', '00040000-0035-72a3-a000-af4d6b0a18e8', 1893458040000, '{"state": "waiting"}', NULL, 25),
	(112328707, 'pushed', 'downloads', '00040000-0036-7579-a000-0f82c1d3fcff', 1893458040000, '{"state": "waiting"}', NULL, 26),
	(112328708, 'pushed', 'media', '00040000-0037-7eee-a000-acbe26e87555', 1893458040000, '{"state": "waiting-children"}', NULL, 24),
	(112328709, 'pushed', 'media', '00040000-0038-76bf-a000-46c67d2caf82', 1893458040000, '{"state": "waiting-children"}', NULL, 25),
	(112721922, 'pushed', 'downloads', '00040000-0039-7f64-a000-6e1f0a097c97', 1893458040000, '{"state": "waiting"}', NULL, 27),
	(112721923, 'pushed', 'media', '00040000-003a-713d-a000-eef8ab1031d0', 1893458040000, '{"state": "waiting-children"}', NULL, 26),
	(112984066, 'pushed', 'downloads', '00040000-003b-78ed-a000-e0d7c3baea9e', 1893458040000, '{"state": "waiting"}', NULL, 28),
	(114294786, 'active', 'downloads', '00040000-0015-7389-a000-8d19f9ebdacc', 1893458040000, NULL, NULL, 29),
	(114556930, 'completed', 'downloads', '00040000-0015-7389-a000-8d19f9ebdacc', 1893458040000, NULL, '\x22434f4d504c45544544203122', 30),
	(114819074, 'active', 'downloads', '00040000-0016-78e8-a000-19730becd7b0', 1893458040000, NULL, NULL, 31),
	(115212290, 'completed', 'downloads', '00040000-0016-78e8-a000-19730becd7b0', 1893458040000, NULL, '\x22434f4d504c45544544203222', 32),
	(115212291, 'unblocked', 'media', '00040000-0017-7221-a000-7beadbc496cb', 1893458040000, '{"state": "waiting"}', NULL, 27),
	(115474434, 'active', 'media', '00040000-0017-7221-a000-7beadbc496cb', 1893458040000, NULL, NULL, 28),
	(115867650, 'completed', 'media', '00040000-0017-7221-a000-7beadbc496cb', 1893458040000, NULL, '\x22434f4d504c4554454420322e706e6722', 29),
	(115867651, 'unblocked', 'media', '00040000-0018-76b4-a000-cb244a23d596', 1893458040000, '{"state": "waiting"}', NULL, 30),
	(116129794, 'active', 'downloads', '00040000-001d-71a6-a000-1dbe2e44158b', 1893458040000, NULL, NULL, 33),
	(116391938, 'completed', 'downloads', '00040000-001d-71a6-a000-1dbe2e44158b', 1893458040000, NULL, '\x224641494c4544203122', 34),
	(116654082, 'active', 'media', '00040000-0018-76b4-a000-cb244a23d596', 1893458040000, NULL, NULL, 31),
	(116916226, 'completed', 'media', '00040000-0018-76b4-a000-cb244a23d596', 1893458040000, NULL, '\x225b5b27434f4d504c455445442031272c2027434f4d504c4554454420322e706e67275d2c207b7d5d22', 32),
	(117178370, 'active', 'downloads', '00040000-001e-7923-a000-a73694e3bf91', 1893458040000, NULL, NULL, 35),
	(117702658, 'failed', 'downloads', '00040000-001e-7923-a000-a73694e3bf91', 1893458040000, '{"error": "ConnectionError: the server did not answer", "reason": "max_attempts_exceeded", "attempt": 1, "terminal": true}', NULL, 36),
	(117702659, 'dlq_added', 'downloads', '00040000-001e-7923-a000-a73694e3bf91', 1893458040000, '{"reason": "max_attempts_exceeded"}', NULL, 37),
	(117702660, 'failed', 'media', '00040000-001f-7301-a000-850ca38fd547', 1893458040000, '{"error": "child 00040000-001e-7923-a000-a73694e3bf91 of queue ''downloads'' failed: ConnectionError: the server did not answer", "reason": "dependency_failed", "attempt": 0, "terminal": true}', NULL, 33),
	(117702661, 'dlq_added', 'media', '00040000-001f-7301-a000-850ca38fd547', 1893458040000, '{"reason": "dependency_failed"}', NULL, 34),
	(117702662, 'failed', 'media', '00040000-0020-718f-a000-135d5f557203', 1893458040000, '{"error": "child 00040000-001f-7301-a000-850ca38fd547 of queue ''media'' failed: child 00040000-001e-7923-a000-a73694e3bf91 of queue ''downloads'' failed: ConnectionError: the server did not answer", "reason": "dependency_failed", "attempt": 0, "terminal": true}', NULL, 35),
	(117702663, 'dlq_added', 'media', '00040000-0020-718f-a000-135d5f557203', 1893458040000, '{"reason": "dependency_failed"}', NULL, 36),
	(117964802, 'active', 'downloads', '00040000-0021-7b64-a000-ce428c38fb29', 1893458040000, NULL, NULL, 38),
	(118226946, 'completed', 'downloads', '00040000-0021-7b64-a000-ce428c38fb29', 1893458040000, NULL, '\x2249474e4f5245532041204641494c555245203122', 39),
	(118489090, 'active', 'downloads', '00040000-0022-7907-a000-a70c1012f037', 1893458040000, NULL, NULL, 40),
	(119013378, 'failed', 'downloads', '00040000-0022-7907-a000-a70c1012f037', 1893458040000, '{"error": "ConnectionError: the server did not answer", "reason": "max_attempts_exceeded", "attempt": 1, "terminal": true}', NULL, 41),
	(119013379, 'dlq_added', 'downloads', '00040000-0022-7907-a000-a70c1012f037', 1893458040000, '{"reason": "max_attempts_exceeded"}', NULL, 42),
	(119013380, 'failed', 'media', '00040000-0023-79e7-a000-769b0f4205b4', 1893458040000, '{"error": "child 00040000-0022-7907-a000-a70c1012f037 of queue ''downloads'' failed: ConnectionError: the server did not answer", "reason": "dependency_failed", "attempt": 0, "terminal": true}', NULL, 37),
	(119013381, 'dlq_added', 'media', '00040000-0023-79e7-a000-769b0f4205b4', 1893458040000, '{"reason": "dependency_failed"}', NULL, 38),
	(119013382, 'unblocked', 'media', '00040000-0024-77f1-a000-505234b9b5df', 1893458040000, '{"state": "delayed"}', NULL, 39),
	(119275522, 'active', 'downloads', '00040000-0025-7881-a000-ed16ae2eb154', 1893458040000, NULL, NULL, 43),
	(119537666, 'completed', 'downloads', '00040000-0025-7881-a000-ed16ae2eb154', 1893458040000, NULL, '\x22574149545320464f52204120524550414952203122', 44),
	(119799810, 'active', 'downloads', '00040000-0026-7c6f-a000-87716d76b07e', 1893458040000, NULL, NULL, 45),
	(120193026, 'failed', 'downloads', '00040000-0026-7c6f-a000-87716d76b07e', 1893458040000, '{"error": "ConnectionError: the server did not answer", "reason": "max_attempts_exceeded", "attempt": 1, "terminal": true}', NULL, 46),
	(120193027, 'dlq_added', 'downloads', '00040000-0026-7c6f-a000-87716d76b07e', 1893458040000, '{"reason": "max_attempts_exceeded"}', NULL, 47),
	(120193028, 'failed', 'media', '00040000-0027-7773-a000-1af1506bf2ef', 1893458040000, '{"error": "child 00040000-0026-7c6f-a000-87716d76b07e of queue ''downloads'' failed: ConnectionError: the server did not answer", "reason": "dependency_failed", "attempt": 0, "terminal": true}', NULL, 40),
	(120193029, 'dlq_added', 'media', '00040000-0027-7773-a000-1af1506bf2ef', 1893458040000, '{"reason": "dependency_failed"}', NULL, 41),
	(120455170, 'active', 'downloads', '00040000-0029-75c9-a000-0a957403e430', 1893458040000, NULL, NULL, 48),
	(120717314, 'completed', 'downloads', '00040000-0029-75c9-a000-0a957403e430', 1893458040000, NULL, '\x225245545259494e47203122', 49),
	(120979458, 'active', 'downloads', '00040000-002a-73f9-a000-8e274cbd87ad', 1893458040000, NULL, NULL, 50),
	(121241602, 'failed', 'downloads', '00040000-002a-73f9-a000-8e274cbd87ad', 1893458040000, '{"error": "ConnectionError: the server did not answer", "attempt": 1, "terminal": false, "retry_at_ms": 1893465450315}', NULL, 51),
	(121503746, 'active', 'downloads', '00040000-002d-714f-a000-47333e7d1bfb', 1893458040000, NULL, NULL, 52),
	(121765890, 'completed', 'downloads', '00040000-002d-714f-a000-47333e7d1bfb', 1893458040000, NULL, '\x2248414c4620444f4e45203122', 53),
	(122028034, 'active', 'downloads', '00040000-0031-772e-a000-6cc3babced20', 1893458040000, NULL, NULL, 54),
	(122290178, 'completed', 'downloads', '00040000-0031-772e-a000-6cc3babced20', 1893458040000, NULL, '\x2244454c41594544203122', 55),
	(122552322, 'active', 'downloads', '00040000-0032-79be-a000-4bcf49b64a08', 1893458040000, NULL, NULL, 56),
	(122945538, 'completed', 'downloads', '00040000-0032-79be-a000-4bcf49b64a08', 1893458040000, NULL, '\x226e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f98802022', 57),
	(122945539, 'unblocked', 'media', '00040000-0033-712b-a000-d4acfaecbd38', 1893458040000, '{"state": "waiting"}', NULL, 42),
	(123207682, 'active', 'media', '00040000-0033-712b-a000-d4acfaecbd38', 1893458040000, NULL, NULL, 43),
	(123600898, 'completed', 'media', '00040000-0033-712b-a000-d4acfaecbd38', 1893458040000, NULL, '\x226e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880202e706e6722', 44),
	(123600899, 'unblocked', 'media', '00040000-0034-7830-a000-e07b1e398f10', 1893458040000, '{"state": "delayed"}', NULL, 45),
	(123863042, 'active', 'downloads', '00040000-0035-72a3-a000-af4d6b0a18e8', 1893458040000, NULL, NULL, 58),
	(124125186, 'completed', 'downloads', '00040000-0035-72a3-a000-af4d6b0a18e8', 1893458040000, NULL, '\x225245504149524544203122', 59),
	(124387330, 'active', 'downloads', '00040000-0036-7579-a000-0f82c1d3fcff', 1893458040000, NULL, NULL, 60),
	(124911618, 'failed', 'downloads', '00040000-0036-7579-a000-0f82c1d3fcff', 1893458040000, '{"error": "ConnectionError: the server did not answer", "reason": "max_attempts_exceeded", "attempt": 1, "terminal": true}', NULL, 61),
	(124911619, 'dlq_added', 'downloads', '00040000-0036-7579-a000-0f82c1d3fcff', 1893458040000, '{"reason": "max_attempts_exceeded"}', NULL, 62),
	(124911620, 'failed', 'media', '00040000-0037-7eee-a000-acbe26e87555', 1893458040000, '{"error": "child 00040000-0036-7579-a000-0f82c1d3fcff of queue ''downloads'' failed: ConnectionError: the server did not answer", "reason": "dependency_failed", "attempt": 0, "terminal": true}', NULL, 46),
	(124911621, 'dlq_added', 'media', '00040000-0037-7eee-a000-acbe26e87555', 1893458040000, '{"reason": "dependency_failed"}', NULL, 47),
	(124911622, 'failed', 'media', '00040000-0038-76bf-a000-46c67d2caf82', 1893458040000, '{"error": "child 00040000-0037-7eee-a000-acbe26e87555 of queue ''media'' failed: child 00040000-0036-7579-a000-0f82c1d3fcff of queue ''downloads'' failed: ConnectionError: the server did not answer", "reason": "dependency_failed", "attempt": 0, "terminal": true}', NULL, 48),
	(124911623, 'dlq_added', 'media', '00040000-0038-76bf-a000-46c67d2caf82', 1893458040000, '{"reason": "dependency_failed"}', NULL, 49),
	(125173762, 'active', 'downloads', '00040000-0039-7f64-a000-6e1f0a097c97', 1893458040000, NULL, NULL, 63),
	(125566978, 'completed', 'downloads', '00040000-0039-7f64-a000-6e1f0a097c97', 1893458040000, NULL, '\x2244454c4554454422', 64),
	(125566979, 'unblocked', 'media', '00040000-003a-713d-a000-eef8ab1031d0', 1893458040000, '{"state": "delayed"}', NULL, 50),
	(125829122, 'active', 'downloads', '00040000-003b-78ed-a000-e0d7c3baea9e', 1893458040000, NULL, NULL, 65),
	(126091266, 'completed', 'downloads', '00040000-003b-78ed-a000-e0d7c3baea9e', 1893458040000, NULL, '\x224558495354494e4722', 66),
	(129499138, 'pushed', 'media', '00040000-003c-7d17-a000-f9ace01f5057', 1893458040000, '{"state": "delayed"}', NULL, 51),
	(130285570, 'dlq_retried', 'downloads', '00040000-0036-7579-a000-0f82c1d3fcff', 1893458040000, NULL, NULL, 67),
	(130285571, 'dlq_retried', 'media', '00040000-0037-7eee-a000-acbe26e87555', 1893458040000, NULL, NULL, 52),
	(130285572, 'dlq_retried', 'media', '00040000-0038-76bf-a000-46c67d2caf82', 1893458040000, NULL, NULL, 53),
	(130940930, 'pushed', 'downloads', '00040000-003d-7571-a000-24245051c1cc', 1893458040000, '{"state": "waiting"}', NULL, 68),
	(130940931, 'pushed', 'downloads', '00040000-003e-759a-a000-54a7b1fee08f', 1893458040000, '{"state": "prioritized"}', NULL, 69),
	(130940932, 'pushed', 'media', '00040000-003f-77f2-a000-614498289fcd', 1893458040000, '{"state": "waiting-children"}', NULL, 54),
	(130940933, 'pushed', 'media', '00040000-0040-7cc0-a000-11cd9474031b', 1893458040000, '{"state": "waiting-children"}', NULL, 55),
	(131203074, 'active', 'downloads', '00040000-003e-759a-a000-54a7b1fee08f', 1893458040000, NULL, NULL, 70),
	(131858434, 'pushed', 'downloads', '00040000-0041-7119-a000-a72d74c9df6a', 1893458040000, '{"state": "waiting"}', NULL, 71),
	(131858435, 'pushed', 'downloads', '00040000-0042-717f-a000-5e83d70820fe', 1893458040000, '{"state": "waiting"}', NULL, 72),
	(131858436, 'pushed', 'media', '00040000-0043-7451-a000-abd8f1d69ed6', 1893458040000, '{"state": "waiting-children"}', NULL, 56),
	(131858437, 'pushed', 'media', '00040000-0044-7b27-a000-1594795e8229', 1893458040000, '{"state": "waiting-children"}', NULL, 57),
	(132513794, 'pushed', 'downloads', '00040000-0045-710a-a000-3d6baa05e11a', 1893458040000, '{"state": "waiting"}', NULL, 73),
	(132513795, 'pushed', 'downloads', '00040000-0046-7bb2-a000-d4200f88080b', 1893458040000, '{"state": "prioritized"}', NULL, 74),
	(132513796, 'pushed', 'media', '00040000-0047-74f4-a000-26dcb394fb36', 1893458040000, '{"state": "waiting-children"}', NULL, 58),
	(132513797, 'pushed', 'media', '00040000-0048-793f-a000-448ba5aa3c81', 1893458040000, '{"state": "waiting-children"}', NULL, 59),
	(133038082, 'pushed', 'downloads', '00040000-0049-7ae6-a000-58f3fe3b890b', 1893458040000, '{"state": "waiting"}', NULL, 75),
	(133038083, 'pushed', 'media', '00040000-004a-7721-a000-5837d269a9a5', 1893458040000, '{"state": "waiting-children"}', NULL, 60),
	(133038084, 'pushed', 'media', '00040000-004b-7b77-a000-4eb548db40af', 1893458040000, '{"state": "waiting-children"}', NULL, 61),
	(133431298, 'pushed', 'downloads', '00040000-004c-7e31-a000-512862c33a4f', 1893458040000, '{"state": "waiting"}', NULL, 76),
	(133431299, 'pushed', 'media', '00040000-004d-758d-a000-5563ab2cd31e', 1893458040000, '{"state": "waiting-children"}', NULL, 62),
	(133562370, 'queue_created', 'scans', NULL, 1893458040000, NULL, NULL, 1),
	(133693442, 'queue_created', 'books', NULL, 1893458040000, NULL, NULL, 1),
	(133955586, 'pushed', 'books', '00050000-0001-79cf-a000-bac67687a66e', 1893458040000, '{"state": "waiting"}', NULL, 2),
	(134217730, 'pushed', 'books', '00050000-0002-7446-a000-2ebf5f915ef0', 1893458040000, '{"state": "waiting"}', NULL, 3),
	(134479874, 'pushed', 'books', '00050000-0003-72fa-a000-7320237751aa', 1893458040000, '{"state": "waiting"}', NULL, 4),
	(134742018, 'pushed', 'books', '00050000-0004-7ad3-a000-8835ddd6ff55', 1893458040000, '{"state": "waiting"}', NULL, 5),
	(135004162, 'pushed', 'books', '00050000-0005-7569-a000-c80301a5ba50', 1893458040000, '{"state": "waiting"}', NULL, 6),
	(135266306, 'pushed', 'books', '00050000-0006-776b-a000-674580b65386', 1893458040000, '{"state": "waiting"}', NULL, 7),
	(135528450, 'active', 'books', '00050000-0001-79cf-a000-bac67687a66e', 1893458040000, NULL, NULL, 8),
	(135921666, 'pushed', 'scans', '00050000-0007-79ac-a000-d8ace5f6db1d', 1893458040000, '{"state": "waiting"}', NULL, 2),
	(135921667, 'pushed', 'scans', '00050000-0008-7558-a000-298e14b044d7', 1893458040000, '{"state": "waiting"}', NULL, 3),
	(135921668, 'pushed', 'scans', '00050000-0009-7efb-a000-6fbf8de4ab47', 1893458040000, '{"state": "waiting-children"}', NULL, 4),
	(136183810, 'released', 'books', '00050000-0001-79cf-a000-bac67687a66e', 1893458040000, NULL, NULL, 9),
	(136445954, 'active', 'scans', '00050000-0007-79ac-a000-d8ace5f6db1d', 1893458040000, NULL, NULL, 5),
	(136708098, 'completed', 'scans', '00050000-0007-79ac-a000-d8ace5f6db1d', 1893458040000, NULL, '\x22434f4d504c45544544203122', 6),
	(136970242, 'active', 'books', '00050000-0002-7446-a000-2ebf5f915ef0', 1893458040000, NULL, NULL, 10),
	(137494530, 'pushed', 'scans', '00050000-000a-7b33-a000-9a479ddcc6f8', 1893458040000, '{"state": "waiting"}', NULL, 7),
	(137494531, 'pushed', 'scans', '00050000-000b-7ba6-a000-ace60a78250f', 1893458040000, '{"state": "delayed"}', NULL, 8),
	(137494532, 'pushed', 'scans', '00050000-000c-72b5-a000-ebaa61076dc3', 1893458040000, '{"state": "waiting-children"}', NULL, 9),
	(137756674, 'released', 'books', '00050000-0002-7446-a000-2ebf5f915ef0', 1893458040000, NULL, NULL, 11),
	(138018818, 'active', 'scans', '00050000-0008-7558-a000-298e14b044d7', 1893458040000, NULL, NULL, 10),
	(138412034, 'completed', 'scans', '00050000-0008-7558-a000-298e14b044d7', 1893458040000, NULL, '\x22434f4d504c45544544203222', 11),
	(138412035, 'unblocked', 'scans', '00050000-0009-7efb-a000-6fbf8de4ab47', 1893458040000, '{"state": "waiting"}', NULL, 12),
	(138674178, 'active', 'books', '00050000-0003-72fa-a000-7320237751aa', 1893458040000, NULL, NULL, 12),
	(139067394, 'pushed', 'scans', '00050000-000d-7f23-a000-b2ccb4174a67', 1893458040000, '{"state": "waiting"}', NULL, 13),
	(139067395, 'pushed', 'scans', '00050000-000e-7f38-a000-682573b7a490', 1893458040000, '{"state": "waiting"}', NULL, 14),
	(139067396, 'pushed', 'scans', '00050000-000f-76c2-a000-ea41b99de255', 1893458040000, '{"state": "waiting-children"}', NULL, 15),
	(139329538, 'released', 'books', '00050000-0003-72fa-a000-7320237751aa', 1893458040000, NULL, NULL, 13),
	(139591682, 'active', 'scans', '00050000-000a-7b33-a000-9a479ddcc6f8', 1893458040000, NULL, NULL, 16),
	(139853826, 'completed', 'scans', '00050000-000a-7b33-a000-9a479ddcc6f8', 1893458040000, NULL, '\x2248414c4620444f4e45203122', 17),
	(140115970, 'active', 'books', '00050000-0004-7ad3-a000-8835ddd6ff55', 1893458040000, NULL, NULL, 14),
	(140640258, 'pushed', 'scans', '00050000-0010-72b1-a000-e188283b73a6', 1893458040000, '{"state": "waiting"}', NULL, 18),
	(140640259, 'pushed', 'scans', '00050000-0011-70d2-a000-43a13cee5e2c', 1893458040000, '{"state": "delayed"}', NULL, 19),
	(140640260, 'pushed', 'scans', '00050000-0012-721e-a000-6a461c670ea9', 1893458040000, '{"state": "waiting-children"}', NULL, 20),
	(140902402, 'released', 'books', '00050000-0004-7ad3-a000-8835ddd6ff55', 1893458040000, NULL, NULL, 15),
	(141164546, 'active', 'scans', '00050000-0009-7efb-a000-6fbf8de4ab47', 1893458040000, NULL, NULL, 21),
	(141557762, 'completed', 'scans', '00050000-0009-7efb-a000-6fbf8de4ab47', 1893458040000, NULL, '\x22434f4d504c455445442031202b20434f4d504c45544544203222', 22),
	(141557763, 'unblocked', 'books', '00050000-0001-79cf-a000-bac67687a66e', 1893458040000, '{"state": "waiting"}', NULL, 16),
	(141819906, 'active', 'books', '00050000-0005-7569-a000-c80301a5ba50', 1893458040000, NULL, NULL, 17),
	(142213122, 'pushed', 'scans', '00050000-0013-7df2-a000-965b819ad93b', 1893458040000, '{"state": "waiting"}', NULL, 23),
	(142213123, 'pushed', 'scans', '00050000-0014-7fdb-a000-119aec801bdf', 1893458040000, '{"state": "waiting"}', NULL, 24),
	(142213124, 'pushed', 'scans', '00050000-0015-7103-a000-63c5972651da', 1893458040000, '{"state": "waiting-children"}', NULL, 25),
	(142475266, 'released', 'books', '00050000-0005-7569-a000-c80301a5ba50', 1893458040000, NULL, NULL, 18),
	(142737410, 'active', 'scans', '00050000-000d-7f23-a000-b2ccb4174a67', 1893458040000, NULL, NULL, 26),
	(142999554, 'completed', 'scans', '00050000-000d-7f23-a000-b2ccb4174a67', 1893458040000, NULL, '\x224641494c4544203122', 27),
	(143261698, 'active', 'books', '00050000-0006-776b-a000-674580b65386', 1893458040000, NULL, NULL, 19),
	(143523842, 'pushed', 'scans', '00050000-0016-7b03-a000-da70c632976a', 1893458040000, '{"state": "waiting"}', NULL, 28),
	(143785986, 'pushed', 'scans', '00050000-0017-7ca2-a000-2e4c6237dbe6', 1893458040000, '{"state": "waiting-children"}', NULL, 29),
	(144048130, 'released', 'books', '00050000-0006-776b-a000-674580b65386', 1893458040000, NULL, NULL, 20),
	(144310274, 'active', 'scans', '00050000-000e-7f38-a000-682573b7a490', 1893458040000, NULL, NULL, 30),
	(144834562, 'failed', 'scans', '00050000-000e-7f38-a000-682573b7a490', 1893458040000, '{"error": "OSError: the scanner is jammed", "reason": "max_attempts_exceeded", "attempt": 1, "terminal": true}', NULL, 31),
	(144834563, 'dlq_added', 'scans', '00050000-000e-7f38-a000-682573b7a490', 1893458040000, '{"reason": "max_attempts_exceeded"}', NULL, 32),
	(144834564, 'failed', 'scans', '00050000-000f-76c2-a000-ea41b99de255', 1893458040000, '{"error": "child 00050000-000e-7f38-a000-682573b7a490 of queue ''scans'' failed: OSError: the scanner is jammed", "reason": "dependency_failed", "attempt": 0, "terminal": true}', NULL, 33),
	(144834565, 'dlq_added', 'scans', '00050000-000f-76c2-a000-ea41b99de255', 1893458040000, '{"reason": "dependency_failed"}', NULL, 34),
	(144834566, 'unblocked', 'books', '00050000-0003-72fa-a000-7320237751aa', 1893458040000, '{"state": "waiting"}', NULL, 21),
	(145096706, 'active', 'books', '00050000-0001-79cf-a000-bac67687a66e', 1893458040000, NULL, NULL, 22),
	(145358850, 'completed', 'books', '00050000-0001-79cf-a000-bac67687a66e', 1893458040000, NULL, '\x22434f4d504c455445442031202b20434f4d504c45544544203222', 23),
	(145620994, 'active', 'scans', '00050000-0010-72b1-a000-e188283b73a6', 1893458040000, NULL, NULL, 35),
	(145883138, 'completed', 'scans', '00050000-0010-72b1-a000-e188283b73a6', 1893458040000, NULL, '\x2243414e43454c4c4544203122', 36),
	(146145282, 'active', 'books', '00050000-0003-72fa-a000-7320237751aa', 1893458040000, NULL, NULL, 24),
	(146407426, 'failed', 'books', '00050000-0003-72fa-a000-7320237751aa', 1893458040000, '{"error": "StepFailedError: step ''all'' failed: child 00050000-000e-7f38-a000-682573b7a490 of queue ''scans'' failed: OSError: the scanner is jammed", "reason": "unrecoverable", "attempt": 1, "terminal": true}', NULL, 25),
	(146407427, 'dlq_added', 'books', '00050000-0003-72fa-a000-7320237751aa', 1893458040000, '{"reason": "unrecoverable"}', NULL, 26),
	(146669570, 'active', 'scans', '00050000-0013-7df2-a000-965b819ad93b', 1893458040000, NULL, NULL, 37),
	(146931714, 'completed', 'scans', '00050000-0013-7df2-a000-965b819ad93b', 1893458040000, NULL, '\x22534c454550494e47203122', 38),
	(147193858, 'active', 'scans', '00050000-0014-7fdb-a000-119aec801bdf', 1893458040000, NULL, NULL, 39),
	(147587074, 'completed', 'scans', '00050000-0014-7fdb-a000-119aec801bdf', 1893458040000, NULL, '\x22534c454550494e47203222', 40),
	(147587075, 'unblocked', 'scans', '00050000-0015-7103-a000-63c5972651da', 1893458040000, '{"state": "waiting"}', NULL, 41),
	(147849218, 'active', 'scans', '00050000-0016-7b03-a000-da70c632976a', 1893458040000, NULL, NULL, 42),
	(148242434, 'completed', 'scans', '00050000-0016-7b03-a000-da70c632976a', 1893458040000, NULL, '\x2253484152454420494e50555422', 43),
	(148242435, 'unblocked', 'scans', '00050000-0017-7ca2-a000-2e4c6237dbe6', 1893458040000, '{"state": "waiting"}', NULL, 44),
	(148504578, 'active', 'scans', '00050000-0015-7103-a000-63c5972651da', 1893458040000, NULL, NULL, 45),
	(148897794, 'completed', 'scans', '00050000-0015-7103-a000-63c5972651da', 1893458040000, NULL, '\x22534c454550494e472031202b20534c454550494e47203222', 46),
	(148897795, 'unblocked', 'books', '00050000-0005-7569-a000-c80301a5ba50', 1893458040000, '{"state": "waiting"}', NULL, 27),
	(149159938, 'active', 'books', '00050000-0005-7569-a000-c80301a5ba50', 1893458040000, NULL, NULL, 28),
	(149422082, 'released', 'books', '00050000-0005-7569-a000-c80301a5ba50', 1893458040000, NULL, NULL, 29),
	(149684226, 'active', 'scans', '00050000-0017-7ca2-a000-2e4c6237dbe6', 1893458040000, NULL, NULL, 47),
	(149946370, 'completed', 'scans', '00050000-0017-7ca2-a000-2e4c6237dbe6', 1893458040000, NULL, '\x2253484152454420494e505554202b206561726c7922', 48),
	(153878530, 'cancelled', 'books', '00050000-0004-7ad3-a000-8835ddd6ff55', 1893458040000, '{"error": "cancelled: not needed"}', NULL, 30),
	(153878531, 'failed', 'books', '00050000-0004-7ad3-a000-8835ddd6ff55', 1893458040000, '{"error": "cancelled: not needed", "reason": "cancelled", "attempt": 0, "terminal": true}', NULL, 31),
	(153878532, 'dlq_added', 'books', '00050000-0004-7ad3-a000-8835ddd6ff55', 1893458040000, '{"reason": "cancelled"}', NULL, 32),
	(153878533, 'cancelled', 'scans', '00050000-0012-721e-a000-6a461c670ea9', 1893458040000, '{"error": "cancelled: not needed"}', NULL, 49),
	(153878534, 'failed', 'scans', '00050000-0012-721e-a000-6a461c670ea9', 1893458040000, '{"error": "cancelled: not needed", "reason": "cancelled", "attempt": 0, "terminal": true}', NULL, 50),
	(153878535, 'dlq_added', 'scans', '00050000-0012-721e-a000-6a461c670ea9', 1893458040000, '{"reason": "cancelled"}', NULL, 51),
	(153878536, 'cancelled', 'scans', '00050000-0011-70d2-a000-43a13cee5e2c', 1893458040000, '{"error": "cancelled: not needed"}', NULL, 52),
	(153878537, 'failed', 'scans', '00050000-0011-70d2-a000-43a13cee5e2c', 1893458040000, '{"error": "cancelled: not needed", "reason": "cancelled", "attempt": 0, "terminal": true}', NULL, 53),
	(153878538, 'dlq_added', 'scans', '00050000-0011-70d2-a000-43a13cee5e2c', 1893458040000, '{"reason": "cancelled"}', NULL, 54),
	(154140674, 'pushed', 'books', '00050000-0018-7e32-a000-3bb2bf00188d', 1893458040000, '{"state": "waiting"}', NULL, 33),
	(154402818, 'active', 'books', '00050000-0018-7e32-a000-3bb2bf00188d', 1893458040000, NULL, NULL, 34),
	(154796034, 'pushed', 'scans', '00050000-0019-7eb4-a000-0a9b1a070205', 1893458040000, '{"state": "waiting"}', NULL, 55),
	(154796035, 'pushed', 'scans', '00050000-001a-7347-a000-84424a8aa593', 1893458040000, '{"state": "waiting"}', NULL, 56),
	(154796036, 'pushed', 'scans', '00050000-001b-7396-a000-bcb8ac9abb0c', 1893458040000, '{"state": "waiting-children"}', NULL, 57);


--
-- Data for Name: interest; Type: TABLE DATA; Schema: bunqueue; Owner: -
--

INSERT INTO bunqueue.interest VALUES
	('failed', 'nobody', '01a2c651-74ef-7607-98c8-a505555ace68'),
	('active', '', '25ddf8a5c240fe5acea4173dd9480dac'),
	('cancelled', '', '25ddf8a5c240fe5acea4173dd9480dac'),
	('cleaned', '', '25ddf8a5c240fe5acea4173dd9480dac'),
	('completed', '', '25ddf8a5c240fe5acea4173dd9480dac'),
	('cron_fired', '', '25ddf8a5c240fe5acea4173dd9480dac'),
	('cron_missed', '', '25ddf8a5c240fe5acea4173dd9480dac'),
	('cron_skipped', '', '25ddf8a5c240fe5acea4173dd9480dac'),
	('dlq_added', '', '25ddf8a5c240fe5acea4173dd9480dac'),
	('dlq_retried', '', '25ddf8a5c240fe5acea4173dd9480dac'),
	('dlq_skipped', '', '25ddf8a5c240fe5acea4173dd9480dac'),
	('drained', '', '25ddf8a5c240fe5acea4173dd9480dac'),
	('duplicated', '', '25ddf8a5c240fe5acea4173dd9480dac'),
	('empty', '', '25ddf8a5c240fe5acea4173dd9480dac'),
	('failed', '', '25ddf8a5c240fe5acea4173dd9480dac'),
	('health', '', '25ddf8a5c240fe5acea4173dd9480dac'),
	('obliterated', '', '25ddf8a5c240fe5acea4173dd9480dac'),
	('paused', '', '25ddf8a5c240fe5acea4173dd9480dac'),
	('progress', '', '25ddf8a5c240fe5acea4173dd9480dac'),
	('promoted', '', '25ddf8a5c240fe5acea4173dd9480dac'),
	('pushed', '', '25ddf8a5c240fe5acea4173dd9480dac'),
	('queue_created', '', '25ddf8a5c240fe5acea4173dd9480dac'),
	('released', '', '25ddf8a5c240fe5acea4173dd9480dac'),
	('removed', '', '25ddf8a5c240fe5acea4173dd9480dac'),
	('resumed', '', '25ddf8a5c240fe5acea4173dd9480dac'),
	('retried', '', '25ddf8a5c240fe5acea4173dd9480dac'),
	('stalled', '', '25ddf8a5c240fe5acea4173dd9480dac'),
	('unblocked', '', '25ddf8a5c240fe5acea4173dd9480dac'),
	('worker_joined', '', '25ddf8a5c240fe5acea4173dd9480dac'),
	('worker_left', '', '25ddf8a5c240fe5acea4173dd9480dac'),
	('active', '', '83892e97a21278f5f54768b995b45291'),
	('cancelled', '', '83892e97a21278f5f54768b995b45291'),
	('cleaned', '', '83892e97a21278f5f54768b995b45291'),
	('completed', '', '83892e97a21278f5f54768b995b45291'),
	('cron_fired', '', '83892e97a21278f5f54768b995b45291'),
	('cron_missed', '', '83892e97a21278f5f54768b995b45291'),
	('cron_skipped', '', '83892e97a21278f5f54768b995b45291'),
	('dlq_added', '', '83892e97a21278f5f54768b995b45291'),
	('dlq_retried', '', '83892e97a21278f5f54768b995b45291'),
	('dlq_skipped', '', '83892e97a21278f5f54768b995b45291'),
	('drained', '', '83892e97a21278f5f54768b995b45291'),
	('duplicated', '', '83892e97a21278f5f54768b995b45291'),
	('empty', '', '83892e97a21278f5f54768b995b45291'),
	('failed', '', '83892e97a21278f5f54768b995b45291'),
	('health', '', '83892e97a21278f5f54768b995b45291'),
	('obliterated', '', '83892e97a21278f5f54768b995b45291'),
	('paused', '', '83892e97a21278f5f54768b995b45291'),
	('progress', '', '83892e97a21278f5f54768b995b45291'),
	('promoted', '', '83892e97a21278f5f54768b995b45291'),
	('pushed', '', '83892e97a21278f5f54768b995b45291'),
	('queue_created', '', '83892e97a21278f5f54768b995b45291'),
	('released', '', '83892e97a21278f5f54768b995b45291'),
	('removed', '', '83892e97a21278f5f54768b995b45291'),
	('resumed', '', '83892e97a21278f5f54768b995b45291'),
	('retried', '', '83892e97a21278f5f54768b995b45291'),
	('stalled', '', '83892e97a21278f5f54768b995b45291'),
	('unblocked', '', '83892e97a21278f5f54768b995b45291'),
	('worker_joined', '', '83892e97a21278f5f54768b995b45291'),
	('worker_left', '', '83892e97a21278f5f54768b995b45291'),
	('active', '', '4f49c719db0c8ce6fc1c1e2f80de21f8'),
	('cancelled', '', '4f49c719db0c8ce6fc1c1e2f80de21f8'),
	('cleaned', '', '4f49c719db0c8ce6fc1c1e2f80de21f8'),
	('completed', '', '4f49c719db0c8ce6fc1c1e2f80de21f8'),
	('cron_fired', '', '4f49c719db0c8ce6fc1c1e2f80de21f8'),
	('cron_missed', '', '4f49c719db0c8ce6fc1c1e2f80de21f8'),
	('cron_skipped', '', '4f49c719db0c8ce6fc1c1e2f80de21f8'),
	('dlq_added', '', '4f49c719db0c8ce6fc1c1e2f80de21f8'),
	('dlq_retried', '', '4f49c719db0c8ce6fc1c1e2f80de21f8'),
	('dlq_skipped', '', '4f49c719db0c8ce6fc1c1e2f80de21f8'),
	('drained', '', '4f49c719db0c8ce6fc1c1e2f80de21f8'),
	('duplicated', '', '4f49c719db0c8ce6fc1c1e2f80de21f8'),
	('empty', '', '4f49c719db0c8ce6fc1c1e2f80de21f8'),
	('failed', '', '4f49c719db0c8ce6fc1c1e2f80de21f8'),
	('health', '', '4f49c719db0c8ce6fc1c1e2f80de21f8'),
	('obliterated', '', '4f49c719db0c8ce6fc1c1e2f80de21f8'),
	('paused', '', '4f49c719db0c8ce6fc1c1e2f80de21f8'),
	('progress', '', '4f49c719db0c8ce6fc1c1e2f80de21f8'),
	('promoted', '', '4f49c719db0c8ce6fc1c1e2f80de21f8'),
	('pushed', '', '4f49c719db0c8ce6fc1c1e2f80de21f8'),
	('queue_created', '', '4f49c719db0c8ce6fc1c1e2f80de21f8'),
	('released', '', '4f49c719db0c8ce6fc1c1e2f80de21f8'),
	('removed', '', '4f49c719db0c8ce6fc1c1e2f80de21f8'),
	('resumed', '', '4f49c719db0c8ce6fc1c1e2f80de21f8'),
	('retried', '', '4f49c719db0c8ce6fc1c1e2f80de21f8'),
	('stalled', '', '4f49c719db0c8ce6fc1c1e2f80de21f8'),
	('unblocked', '', '4f49c719db0c8ce6fc1c1e2f80de21f8'),
	('worker_joined', '', '4f49c719db0c8ce6fc1c1e2f80de21f8'),
	('worker_left', '', '4f49c719db0c8ce6fc1c1e2f80de21f8');


--
-- Data for Name: job; Type: TABLE DATA; Schema: bunqueue; Owner: -
--

INSERT INTO bunqueue.job VALUES
	('00000000-0001-7629-a000-f6fbd82c07cd', 'done', 'completed', 0, 1, 1893456000000, 262146, 1893456000000, 2097153, 1893456000000, 1893456000000, 1893456000000, NULL, 0, 20, false, false, false, false, false, NULL, NULL, 'short', '{}', NULL, '{"tags": ["a", "b"], "message": "half-way", "progress": 50}', 't0-1.w1', 'worker-1', 30000, 1893456000000, true, NULL, NULL, 1893456000000, NULL, '\x7b22746f223a22616461406578616d706c652e636f6d227d', '\x7b22746f223a22616461406578616d706c652e636f6d227d'),
	('00000000-0002-7e3e-a000-7068c2094cac', 'done', 'completed', 0, 1, 1893456000000, 524289, 1893456000000, 2752513, 1893456000000, 1893456000000, 1893456000000, 1893542400000, 0, 20, false, false, false, false, true, NULL, NULL, 'long', '{"remove_on_complete": [10, 86400000]}', NULL, '{"message": "half-way", "progress": 50}', 't0-2.w1', 'worker-1', 30000, 1893456000000, true, NULL, NULL, 1893456000000, NULL, '\x226e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f98802022', '\x226e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f98802022'),
	('00000000-0007-7d47-a000-13d6c8a70639', 'letters', 'failed', 0, 1, 1893456000000, 5767169, 1893456000000, 7864321, 1893456000000, 1893456000000, 1893456000000, 1896048000000, 1, 20, false, false, false, false, false, NULL, NULL, 'at once', '{}', NULL, '{"letter": [1893456000000, 1896048000000, null, 0], "stalls": 0, "failure": ["unrecoverable", "UnrecoverableError: no such address", ["  File \"/tmp/release-0.9/tests/released/0.1/released_0965dc8.py\", line 192, in fail", "    raise bq.UnrecoverableError(\"no such address\")", "UnrecoverableError: no such address"]], "attempts": [[1, 1893456000000, 1893456000000, "unrecoverable", "UnrecoverableError: no such address", "bunqueue_py.errors.UnrecoverableError", "worker-2"]], "timeline": [["waiting", 1893456000000], ["active", 1893456000000], ["failed", 1893456000000]]}', 't0-7.w1', 'worker-2', 30000, 1893456000000, true, NULL, NULL, NULL, '[["t0-7.w1", false, "lock_lost"]]', '\x6e756c6c', NULL),
	('00000000-0003-70a5-a000-d2f36baa9455', 'done', 'completed', 7, -13, 1893456000000, 786434, 1893456000000, 4849665, 1893456000000, 1893456000000, 1893456000000, NULL, 0, 20, false, false, false, false, false, 'g', 'finished', 'none', '{"durable": true}', NULL, '{"group": "g", "message": "half-way", "progress": 50}', 't0-5.w1', 'worker-1', 30000, 1893456000000, true, NULL, NULL, 1893456000000, NULL, '\x6e756c6c', NULL),
	('00000000-0009-75ba-a000-91fa7a024204', 'letters', 'failed', 0, 1, 1893456060000, 6291458, 1893456000000, 6553601, 1893456000000, 1893456060000, NULL, 1896048000000, 0, 20, false, false, false, false, false, NULL, NULL, 'unwanted', '{}', NULL, '{"letter": [1893456000000, 1896048000000, null, 0], "failure": ["discarded", "discarded while it was pending", []], "timeline": [["delayed", 1893456000000], ["failed", 1893456000000]]}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x6e756c6c', NULL),
	('00000000-0008-7f7c-a000-1bd84da5e709', 'letters', 'failed', 0, 1, 1893456000000, 6029313, 1893456010000, 8519681, 1893456000000, 1893456000000, 1893456000000, 1896048010000, 1, 20, false, false, false, false, false, NULL, NULL, 'late', '{"attempts": 1, "timeout_ms": 10000}', NULL, '{"letter": [1893456010000, 1896048010000, null, 0], "stalls": 0, "failure": ["timeout", "ran longer than its timeout of 10 s", []], "attempts": [[1, 1893456000000, 1893456010000, "timeout", "ran longer than its timeout of 10 s", null, "worker-2"]], "timeline": [["waiting", 1893456000000], ["active", 1893456000000], ["failed", 1893456010000]]}', 't0-8.w1', 'worker-2', 30000, 1893456010000, true, NULL, NULL, NULL, '[["t0-8.w1", false, "timeout"]]', '\x6e756c6c', NULL),
	('00000000-000a-7e44-a000-3df79558867f', 'letters', 'failed', 0, 1, 1893456000000, 6815745, 1893456020000, 9043969, 1893456000000, 1893456000000, 1893456020000, 1896048020000, 1, 20, false, false, false, false, true, NULL, NULL, 'kept', '{"attempts": 1, "remove_on_fail": [2, null]}', NULL, '{"letter": [1893456020000, 1896048020000, null, 0], "stalls": 0, "failure": ["max_attempts_exceeded", "ValueError: failure 1 \\udc80", ["  File \"/tmp/release-0.9/tests/released/0.1/released_0965dc8.py\", line 195, in fail", "    raise ValueError(f\"failure {job.attempt} \\udc80\")", "ValueError: failure 1 \\udc80"]], "attempts": [[1, 1893456020000, 1893456020000, "unknown", "ValueError: failure 1 \\udc80", "ValueError", "worker-2"]], "timeline": [["waiting", 1893456000000], ["active", 1893456020000], ["failed", 1893456020000]]}', 't0-9.w1', 'worker-2', 30000, 1893456020000, true, NULL, NULL, NULL, '[["t0-9.w1", false, "lock_lost"]]', '\x6e756c6c', NULL),
	('00000000-0016-7d9b-a000-8a71e61a441c', 'parents', 'waiting', 0, 1, 1893456420000, 18350081, 1893456420000, 18350081, 1893456420000, 1893456420000, NULL, NULL, 0, 20, false, true, false, false, false, NULL, NULL, 'continue_parent', '{}', NULL, '{"links": [null, 0, []], "timeline": 1893456420000}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x6e756c6c', NULL),
	('00000000-0019-75a9-a000-211819c78df4', 'late', 'waiting', 0, 1, 1893456420000, 20316162, 1893456420000, 20316162, 1893456420000, 1893456420000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'late', '{}', NULL, '{"links": ["00000000-001a-750f-a000-24456f25e2a2", 0, []]}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x2269676e6f72655f646570656e64656e637922', NULL),
	('00000000-001a-750f-a000-24456f25e2a2', 'parents', 'waiting-children', 0, 1, 1893456420000, 20447234, 1893456420000, 20447234, 1893456420000, 1893456420000, NULL, NULL, 0, 20, false, true, false, false, false, NULL, NULL, 'ignore_dependency', '{}', NULL, '{"links": [null, 0, []], "timeline": -1}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x6e756c6c', NULL),
	('00000000-0018-78f4-a000-ff3178de5857', 'broken', 'failed', 0, 1, 1893456420000, 20185090, 1893456420000, 20971521, 1893456420000, 1893456420000, 1893456420000, 1894061220000, 1, 20, false, false, false, false, false, NULL, NULL, 'bad', '{"attempts": 1}', NULL, '{"links": ["00000000-001a-750f-a000-24456f25e2a2", 2, []], "letter": [1893456420000, 1894061220000, null, 0], "stalls": 0, "failure": ["max_attempts_exceeded", "torn", []], "attempts": [[1, 1893456420000, 1893456420000, "unknown", "torn", null, null]], "timeline": [["waiting", 1893456420000], ["active", 1893456420000], ["failed", 1893456420000]]}', 't0-19.1', NULL, 30000, 1893456420000, true, NULL, NULL, NULL, '[["t0-19.1", false, "lock_lost"]]', '\x6e756c6c', NULL),
	('00000000-0017-7548-a000-7ce1af19922a', 'children', 'completed', 0, 1, 1893456420000, 20054018, 1893456420000, 21495809, 1893456420000, 1893456420000, 1893456420000, NULL, 0, 20, false, false, false, false, false, NULL, NULL, 'good', '{}', NULL, '{"links": ["00000000-001a-750f-a000-24456f25e2a2", 0, []]}', 't0-20.w1', 'worker-3', 30000, 1893456420000, true, NULL, NULL, NULL, NULL, '\x2269676e6f72655f646570656e64656e637922', '\x2269676e6f72655f646570656e64656e637922'),
	('00000000-001d-78d7-a000-2310f77383c1', 'late', 'waiting', 0, 1, 1893456420000, 22937602, 1893456420000, 22937602, 1893456420000, 1893456420000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'late', '{}', NULL, '{"links": ["00000000-001e-7715-a000-45a17a1d5006", 0, []]}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x2272656d6f76655f646570656e64656e637922', NULL),
	('00000000-001e-7715-a000-45a17a1d5006', 'parents', 'waiting-children', 0, 1, 1893456420000, 23068674, 1893456420000, 23068674, 1893456420000, 1893456420000, NULL, NULL, 0, 20, false, true, false, false, false, NULL, NULL, 'remove_dependency', '{}', NULL, '{"links": [null, 0, []], "timeline": -1}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x6e756c6c', NULL),
	('00000000-001b-7a3f-a000-2c9b9c6316b9', 'children', 'completed', 0, 1, 1893456420000, 22675458, 1893456420000, 24117249, 1893456420000, 1893456420000, 1893456420000, NULL, 0, 20, false, false, false, false, false, NULL, NULL, 'good', '{}', NULL, '{"links": ["00000000-001e-7715-a000-45a17a1d5006", 0, []]}', 't0-22.w1', 'worker-3', 30000, 1893456420000, true, NULL, NULL, NULL, NULL, '\x2272656d6f76655f646570656e64656e637922', '\x2272656d6f76655f646570656e64656e637922'),
	('00000000-0031-7247-a000-a833f7b0b7d2', 'reports', 'waiting-children', 0, 1, 1893456420000, 34078722, 1893456420000, 34078722, 1893456420000, 1893456420000, NULL, NULL, 0, 20, false, true, false, false, false, NULL, NULL, 'report', '{"backoff": ["fixed", 5000, 3153600000000, 0.0], "attempts": 2}', NULL, '{"links": [null, 0, []], "timeline": -1}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x7b2279656172223a323033307d', NULL),
	('00000000-0065-730b-a000-cab0d8570102', 'waiting', 'waiting', 0, 1, 1893457800000, 35258420, 1893457800000, 35258420, 1893457800000, 1893457800000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'bulk', '{}', NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x3530', NULL),
	('00000000-0066-7042-a000-64653e37952d', 'waiting', 'waiting', 0, 1, 1893457800000, 35258421, 1893457800000, 35258421, 1893457800000, 1893457800000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'bulk', '{}', NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x3531', NULL),
	('00000000-0067-7456-a000-2be7bb42e0b2', 'waiting', 'waiting', 0, 1, 1893457800000, 35258422, 1893457800000, 35258422, 1893457800000, 1893457800000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'bulk', '{}', NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x3532', NULL),
	('00000000-0006-7eb1-a000-167b67a9c378', 'letters', 'failed', 0, 1, 1893456120000, 9568257, 1893456120000, 10092545, 1893456000000, 1893456120000, 1893456120000, 1896048120000, 3, 20, false, false, false, false, false, NULL, NULL, 'three times', '{"backoff": ["fixed", 60000, 3153600000000, 0.0], "stack_trace_limit": 3}', NULL, '{"letter": [1893456120000, 1896048120000, null, 0], "stalls": 0, "failure": ["max_attempts_exceeded", "ValueError: failure 3 \\udc80", ["  File \"/tmp/release-0.9/tests/released/0.1/released_0965dc8.py\", line 195, in fail", "    raise ValueError(f\"failure {job.attempt} \\udc80\")", "ValueError: failure 3 \\udc80"]], "attempts": [[1, 1893456000000, 1893456000000, "unknown", "ValueError: failure 1 \\udc80", "ValueError", "worker-2"], [2, 1893456060000, 1893456060000, "unknown", "ValueError: failure 2 \\udc80", "ValueError", "worker-2"], [3, 1893456120000, 1893456120000, "unknown", "ValueError: failure 3 \\udc80", "ValueError", "worker-2"]], "timeline": [["waiting", 1893456000000], ["active", 1893456000000], ["retrying", 1893456000000], ["active", 1893456060000], ["retrying", 1893456060000], ["active", 1893456120000], ["failed", 1893456120000]]}', 't0-11.w1', 'worker-2', 30000, 1893456120000, true, 1893456060000, NULL, NULL, '[["t0-6.w1", false, "lock_lost"], ["t0-10.w1", false, "lock_lost"], ["t0-11.w1", false, "lock_lost"]]', '\x226e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f98802022', NULL),
	('00000000-000b-723a-a000-771181332876', 'letters', 'failed', 0, 1, 1893456300000, 11403265, 1893456300000, 11927553, 1893456300000, 1893456300000, 1893456300000, 1896048300000, 1, 20, false, false, false, false, false, NULL, NULL, 'retried', '{"attempts": 1}', NULL, '{"letter": [1893456300000, 1896048300000, null, 0], "stalls": 0, "failure": ["max_attempts_exceeded", "ValueError: failure 1 \\udc80", ["  File \"/tmp/release-0.9/tests/released/0.1/released_0965dc8.py\", line 195, in fail", "    raise ValueError(f\"failure {job.attempt} \\udc80\")", "ValueError: failure 1 \\udc80"]], "retried": 1893456300000, "retries": 1, "attempts": [[1, 1893456300000, 1893456300000, "unknown", "ValueError: failure 1 \\udc80", "ValueError", "worker-2"], [1, 1893456300000, 1893456300000, "unknown", "ValueError: failure 1 \\udc80", "ValueError", "worker-2"]], "timeline": [["waiting", 1893456300000], ["active", 1893456300000], ["failed", 1893456300000], ["retried", 1893456300000], ["active", 1893456300000], ["failed", 1893456300000]]}', 't0-13.w1', 'worker-2', 30000, 1893456300000, true, NULL, NULL, NULL, '[["t0-12.w1", false, "lock_lost"], ["t0-13.w1", false, "lock_lost"]]', '\x6e756c6c', NULL),
	('00000000-000e-7cca-a000-5a5a9e4d6e3c', 'lost', 'waiting', 0, 1, 1893456300000, 13369345, 1893456300000, 13369345, 1893456300000, 1893456300000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'paused', '{}', NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x6e756c6c', NULL),
	('00000000-000c-723c-a000-661248268673', 'lost', 'failed', 0, 1, 1893456300000, 12582913, 1893456335000, 13762561, 1893456300000, 1893456300000, 1893456300000, 1894061135000, 1, 20, false, false, false, false, false, NULL, NULL, 'stalled', '{"attempts": 1}', NULL, '{"letter": [1893456335000, 1894061135000, null, 0], "stalls": 1, "failure": ["stalled", "no heartbeat for 35 s", []], "attempts": [[1, 1893456300000, 1893456335000, "stalled", "no heartbeat for 35 s", null, null]], "timeline": [["waiting", 1893456300000], ["active", 1893456300000], ["failed", 1893456335000]]}', 't0-14.1', NULL, NULL, 1893456300000, true, NULL, 1893456335000, NULL, '[["t0-14.1", false, "stalled"]]', '\x6e756c6c', NULL),
	('00000000-000d-7184-a000-6d42c17c6279', 'lost', 'failed', 0, 1, 1893456300000, 13107202, 1893456360000, 14024705, 1893456300000, 1893456300000, NULL, 1894061160000, 0, 20, false, false, false, false, false, NULL, NULL, 'expired', '{"ttl_ms": 60000}', NULL, '{"letter": [1893456360000, 1894061160000, null, 0], "failure": ["ttl_expired", "not started within its ttl of 60 s", []], "timeline": [["waiting", 1893456300000], ["failed", 1893456360000]]}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x6e756c6c', NULL),
	('00000000-0011-7b48-a000-62b2fb97d435', 'late', 'waiting', 0, 1, 1893456420000, 14811138, 1893456420000, 14811138, 1893456420000, 1893456420000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'late', '{}', NULL, '{"links": ["00000000-0012-79a1-a000-6410cf6a659e", 0, []]}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x226661696c5f706172656e7422', NULL),
	('00000000-0010-7885-a000-6171e8e5216a', 'broken', 'failed', 0, 1, 1893456420000, 14680066, 1893456420000, 15466497, 1893456420000, 1893456420000, 1893456420000, 1894061220000, 1, 20, false, false, false, false, false, NULL, NULL, 'bad', '{"attempts": 1}', NULL, '{"links": ["00000000-0012-79a1-a000-6410cf6a659e", 0, []], "letter": [1893456420000, 1894061220000, null, 0], "stalls": 0, "failure": ["max_attempts_exceeded", "torn", []], "attempts": [[1, 1893456420000, 1893456420000, "unknown", "torn", null, null]], "timeline": [["waiting", 1893456420000], ["active", 1893456420000], ["failed", 1893456420000]]}', 't0-15.1', NULL, 30000, 1893456420000, true, NULL, NULL, NULL, '[["t0-15.1", false, "lock_lost"]]', '\x6e756c6c', NULL),
	('00000000-0012-79a1-a000-6410cf6a659e', 'parents', 'failed', 0, 1, 1893456420000, 14942210, 1893456420000, 15597569, 1893456420000, 1893456420000, NULL, 1894061220000, 0, 20, false, true, false, false, false, NULL, NULL, 'fail_parent', '{}', NULL, '{"links": [null, 0, []], "letter": [1893456420000, 1894061220000, null, 0], "failure": ["dependency_failed", "child 00000000-0010-7885-a000-6171e8e5216a of queue ''broken'' failed: torn", []], "timeline": [["waiting-children", 1893456420000], ["failed", 1893456420000]]}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x6e756c6c', NULL),
	('00000000-000f-7fcb-a000-d04c40212ef7', 'children', 'completed', 0, 1, 1893456420000, 14548994, 1893456420000, 16121857, 1893456420000, 1893456420000, 1893456420000, NULL, 0, 20, false, false, false, false, false, NULL, NULL, 'good', '{}', NULL, '{"links": ["00000000-0012-79a1-a000-6410cf6a659e", 0, []]}', 't0-16.w1', 'worker-3', 30000, 1893456420000, true, NULL, NULL, NULL, NULL, '\x226661696c5f706172656e7422', '\x226661696c5f706172656e7422'),
	('00000000-0015-712e-a000-0c8bbad640fb', 'late', 'waiting', 0, 1, 1893456420000, 17563650, 1893456420000, 17563650, 1893456420000, 1893456420000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'late', '{}', NULL, '{"links": ["00000000-0016-7d9b-a000-8a71e61a441c", 0, []]}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x22636f6e74696e75655f706172656e7422', NULL),
	('00000000-0014-7194-a000-88de4f65d4d9', 'broken', 'failed', 0, 1, 1893456420000, 17432578, 1893456420000, 18219009, 1893456420000, 1893456420000, 1893456420000, 1894061220000, 1, 20, false, false, false, false, false, NULL, NULL, 'bad', '{"attempts": 1}', NULL, '{"links": ["00000000-0016-7d9b-a000-8a71e61a441c", 1, []], "letter": [1893456420000, 1894061220000, null, 0], "stalls": 0, "failure": ["max_attempts_exceeded", "torn", []], "attempts": [[1, 1893456420000, 1893456420000, "unknown", "torn", null, null]], "timeline": [["waiting", 1893456420000], ["active", 1893456420000], ["failed", 1893456420000]]}', 't0-17.1', NULL, 30000, 1893456420000, true, NULL, NULL, NULL, '[["t0-17.1", false, "lock_lost"]]', '\x6e756c6c', NULL),
	('00000000-0013-7259-a000-f432e6f4590b', 'children', 'completed', 0, 1, 1893456420000, 17301506, 1893456420000, 18874369, 1893456420000, 1893456420000, 1893456420000, NULL, 0, 20, false, false, false, false, false, NULL, NULL, 'good', '{}', NULL, '{"links": ["00000000-0016-7d9b-a000-8a71e61a441c", 0, []]}', 't0-18.w1', 'worker-3', 30000, 1893456420000, true, NULL, NULL, NULL, NULL, '\x22636f6e74696e75655f706172656e7422', '\x22636f6e74696e75655f706172656e7422'),
	('00000000-001c-7345-a000-8a74e9bb17bc', 'broken', 'failed', 0, 1, 1893456420000, 22806530, 1893456420000, 23592961, 1893456420000, 1893456420000, 1893456420000, 1894061220000, 1, 20, false, false, false, false, false, NULL, NULL, 'bad', '{"attempts": 1}', NULL, '{"links": ["00000000-001e-7715-a000-45a17a1d5006", 3, []], "letter": [1893456420000, 1894061220000, null, 0], "stalls": 0, "failure": ["max_attempts_exceeded", "torn", []], "attempts": [[1, 1893456420000, 1893456420000, "unknown", "torn", null, null]], "timeline": [["waiting", 1893456420000], ["active", 1893456420000], ["failed", 1893456420000]]}', 't0-21.1', NULL, 30000, 1893456420000, true, NULL, NULL, NULL, '[["t0-21.1", false, "lock_lost"]]', '\x6e756c6c', NULL),
	('00000000-0021-7eb2-a000-083ece164dba', 'late', 'waiting', 0, 1, 1893456420000, 25559042, 1893456420000, 25559042, 1893456420000, 1893456420000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'late', '{}', NULL, '{"links": ["00000000-0022-7ea7-a000-e9d48c778ea6", 0, []]}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x227761697422', NULL),
	('00000000-0022-7ea7-a000-e9d48c778ea6', 'parents', 'waiting-children', 0, 1, 1893456420000, 25690114, 1893456420000, 25690114, 1893456420000, 1893456420000, NULL, NULL, 0, 20, false, true, false, false, false, NULL, NULL, 'wait', '{}', NULL, '{"links": [null, 0, []], "timeline": -1}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x6e756c6c', NULL),
	('00000000-0020-70ff-a000-18e042af9fc3', 'broken', 'failed', 0, 1, 1893456420000, 25427970, 1893456420000, 26214401, 1893456420000, 1893456420000, 1893456420000, 1894061220000, 1, 20, false, false, false, false, false, NULL, NULL, 'bad', '{"attempts": 1}', NULL, '{"links": ["00000000-0022-7ea7-a000-e9d48c778ea6", 4, []], "letter": [1893456420000, 1894061220000, null, 0], "stalls": 0, "failure": ["max_attempts_exceeded", "torn", []], "attempts": [[1, 1893456420000, 1893456420000, "unknown", "torn", null, null]], "timeline": [["waiting", 1893456420000], ["active", 1893456420000], ["failed", 1893456420000]]}', 't0-23.1', NULL, 30000, 1893456420000, true, NULL, NULL, NULL, '[["t0-23.1", false, "lock_lost"]]', '\x6e756c6c', NULL),
	('00000000-001f-7857-a000-76e9dd84f39e', 'children', 'completed', 0, 1, 1893456420000, 25296898, 1893456420000, 26738689, 1893456420000, 1893456420000, 1893456420000, NULL, 0, 20, false, false, false, false, false, NULL, NULL, 'good', '{}', NULL, '{"links": ["00000000-0022-7ea7-a000-e9d48c778ea6", 0, []]}', 't0-24.w1', 'worker-3', 30000, 1893456420000, true, NULL, NULL, NULL, NULL, '\x227761697422', '\x227761697422'),
	('00000000-0023-717e-a000-0aa303983ca8', 'late', 'waiting', 0, 1, 1893456420000, 27918337, 1893456420000, 27918337, 1893456420000, 1893456420000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'first', '{}', NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x31', NULL),
	('00000000-0024-7d71-a000-037db83e90ec', 'late', 'waiting-children', 0, 1, 1893456420000, 28180482, 1893456420000, 28180482, 1893456420000, 1893456420000, NULL, NULL, 0, 20, false, true, false, false, false, NULL, NULL, 'or fail', '{}', NULL, '{"links": [null, 0, []], "timeline": -1}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x6e756c6c', NULL),
	('00000000-0025-7b5d-a000-32b166194cb1', 'late', 'waiting-children', 0, 1, 1893456420000, 28442626, 1893456420000, 28442626, 1893456420000, 1893456420000, NULL, NULL, 0, 20, false, true, false, false, false, NULL, NULL, 'or wait', '{}', NULL, '{"links": [null, 0, []], "timeline": -1}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x6e756c6c', NULL),
	('00000000-0026-7c8f-a000-8e3dd3290a4c', 'late', 'waiting-children', 0, 1, 1893456420000, 28704770, 1893456420000, 28704770, 1893456420000, 1893456420000, NULL, NULL, 0, 20, false, true, false, false, false, NULL, NULL, 'or ignore', '{}', NULL, '{"links": [null, 0, []], "timeline": -1}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x6e756c6c', NULL),
	('00000000-0027-7a01-a000-16beab0c1681', 'late', 'waiting', 0, 1, 1893456420000, 28966914, 1893456420000, 28966914, 1893456420000, 1893456420000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'link 0', '{}', NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x30', NULL),
	('00000000-0028-79ca-a000-5499004ae545', 'late', 'waiting-children', 0, 1, 1893456420000, 29097986, 1893456420000, 29097986, 1893456420000, 1893456420000, NULL, NULL, 0, 20, false, true, false, false, false, NULL, NULL, 'link 1', '{}', NULL, '{"links": [null, 0, []], "timeline": -1}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x31', NULL),
	('00000000-0029-7d3f-a000-bf477e5b1e7f', 'late', 'waiting-children', 0, 1, 1893456420000, 29229058, 1893456420000, 29229058, 1893456420000, 1893456420000, NULL, NULL, 0, 20, false, true, false, false, false, NULL, NULL, 'link 2', '{}', NULL, '{"links": [null, 0, []], "timeline": -1}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x32', NULL),
	('00000000-002a-7554-a000-8582de1b372a', 'emails', 'completed', 0, 1, 1893456420000, 30408705, 1893456420000, 30932993, 1893456420000, 1893456420000, 1893456420000, NULL, 0, 20, false, false, false, false, false, NULL, NULL, 'send', '{"backoff": ["fixed", 5000, 3153600000000, 0.0], "attempts": 2}', NULL, '{}', 't0-25.w1', 'worker-4', 30000, 1893456420000, true, NULL, NULL, NULL, NULL, '\x7b22746f223a22616461227d', '\x2248656c6c6f2c2061646122'),
	('00000000-002b-7baf-a000-38973e70f16a', 'emails', 'waiting', 0, 1, 1893456420000, 32899073, 1893456420000, 32899073, 1893456420000, 1893456420000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'send', '{"backoff": ["fixed", 5000, 3153600000000, 0.0], "attempts": 2}', NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x7b22746f223a22626f62222c227375626a656374223a22416761696e227d', NULL),
	('00000000-002c-7b42-a000-1eae534097ca', 'emails', 'prioritized', 5, -9, 1893456420000, 33161218, 1893456420000, 33161218, 1893456420000, 1893456420000, NULL, NULL, 0, 20, false, false, false, false, false, NULL, 'urgent', 'send', '{"backoff": ["fixed", 5000, 3153600000000, 0.0], "attempts": 2}', NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x7b22746f223a22657665227d', NULL),
	('00000000-002d-7101-a000-fbccded733e8', 'emails', 'delayed', 0, 1, 1893463620000, 33423362, 1893456420000, 33423362, 1893456420000, 1893463620000, NULL, NULL, 0, 20, false, false, false, false, false, NULL, NULL, 'send', '{"backoff": ["fixed", 5000, 3153600000000, 0.0], "attempts": 2}', NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x7b22746f223a226379227d', NULL),
	('00000000-002e-7eac-a000-1c1430e9c5cc', 'reports', 'delayed', 0, 1, 1893488400000, 33685506, 1893456420000, 33685506, 1893456420000, 1893488400000, NULL, NULL, 0, 20, false, false, false, false, false, NULL, NULL, 'report', '{"backoff": ["fixed", 5000, 3153600000000, 0.0], "attempts": 2}', NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x207b2279656172223a323032392c22726567696f6e223a5b227475706c65222c226e6f727468222c315d7d', NULL),
	('00000000-002f-738c-a000-19629148624f', 'emails', 'waiting', 0, 1, 1893456420000, 33947650, 1893456420000, 33947650, 1893456420000, 1893456420000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'send', '{"backoff": ["fixed", 5000, 3153600000000, 0.0], "attempts": 2}', NULL, '{"links": ["00000000-0031-7247-a000-a833f7b0b7d2", 0, []]}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x7b22746f223a2261227d', NULL),
	('00000000-0030-7cda-a000-80563d15eef7', 'emails', 'waiting', 0, 1, 1893456420000, 33947651, 1893456420000, 33947651, 1893456420000, 1893456420000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'send', '{"backoff": ["fixed", 5000, 3153600000000, 0.0], "attempts": 2}', NULL, '{"links": ["00000000-0031-7247-a000-a833f7b0b7d2", 0, []]}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x7b22746f223a2262227d', NULL),
	('00000000-005a-76b5-a000-f524f323ca74', 'waiting', 'waiting', 0, 1, 1893457800000, 35258409, 1893457800000, 35258409, 1893457800000, 1893457800000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'bulk', '{}', NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x3339', NULL),
	('00000000-005b-7467-a000-43749466e472', 'waiting', 'waiting', 0, 1, 1893457800000, 35258410, 1893457800000, 35258410, 1893457800000, 1893457800000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'bulk', '{}', NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x3430', NULL),
	('00000000-005c-77e1-a000-ea9c73581a81', 'waiting', 'waiting', 0, 1, 1893457800000, 35258411, 1893457800000, 35258411, 1893457800000, 1893457800000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'bulk', '{}', NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x3431', NULL),
	('00000000-005d-7a42-a000-5799a905d750', 'waiting', 'waiting', 0, 1, 1893457800000, 35258412, 1893457800000, 35258412, 1893457800000, 1893457800000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'bulk', '{}', NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x3432', NULL),
	('00000000-005e-7b34-a000-1facff0ac0f1', 'waiting', 'waiting', 0, 1, 1893457800000, 35258413, 1893457800000, 35258413, 1893457800000, 1893457800000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'bulk', '{}', NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x3433', NULL),
	('00000000-005f-7fb8-a000-2860eabca8d0', 'waiting', 'waiting', 0, 1, 1893457800000, 35258414, 1893457800000, 35258414, 1893457800000, 1893457800000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'bulk', '{}', NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x3434', NULL),
	('00000000-0060-75b7-a000-c709cb175a5a', 'waiting', 'waiting', 0, 1, 1893457800000, 35258415, 1893457800000, 35258415, 1893457800000, 1893457800000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'bulk', '{}', NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x3435', NULL),
	('00000000-0061-7530-a000-6f3f15166570', 'waiting', 'waiting', 0, 1, 1893457800000, 35258416, 1893457800000, 35258416, 1893457800000, 1893457800000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'bulk', '{}', NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x3436', NULL),
	('00000000-0062-71d8-a000-78f99cdf5a86', 'waiting', 'waiting', 0, 1, 1893457800000, 35258417, 1893457800000, 35258417, 1893457800000, 1893457800000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'bulk', '{}', NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x3437', NULL),
	('00000000-0063-7964-a000-a8707c879b74', 'waiting', 'waiting', 0, 1, 1893457800000, 35258418, 1893457800000, 35258418, 1893457800000, 1893457800000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'bulk', '{}', NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x3438', NULL),
	('00000000-0064-755d-a000-4493a1515607', 'waiting', 'waiting', 0, 1, 1893457800000, 35258419, 1893457800000, 35258419, 1893457800000, 1893457800000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'bulk', '{}', NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x3439', NULL),
	('00000000-0032-78b0-a000-163ccd9d2b7d', 'waiting', 'delayed', 0, 1, 1893461400000, 34996225, 1893457800000, 34996225, 1893457800000, 1893461400000, 1893457800000, NULL, 1, 20, false, false, false, false, false, NULL, NULL, 'again', '{"backoff": ["exponential", 9000000, 3600000, 0.0], "attempts": 5}', NULL, '{"stalls": 0, "failure": ["unknown", "the first of five", []], "attempts": [[1, 1893457800000, 1893457800000, "unknown", "the first of five", null, null]], "timeline": [["waiting", 1893457800000], ["active", 1893457800000], ["retrying", 1893457800000]]}', 't0-26.1', NULL, 30000, 1893457800000, true, NULL, NULL, NULL, '[["t0-26.1", false, "lock_lost"]]', '\x3134', NULL),
	('00000000-0033-7175-a000-9edc72ae2244', 'waiting', 'waiting', 0, 1, 1893457800000, 35258370, 1893457800000, 35258370, 1893457800000, 1893457800000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'bulk', '{}', NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x30', NULL),
	('00000000-0034-7fe4-a000-3c49149818d1', 'waiting', 'waiting', 0, 1, 1893457800000, 35258371, 1893457800000, 35258371, 1893457800000, 1893457800000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'bulk', '{}', NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x31', NULL),
	('00000000-0035-7e00-a000-5b8651ef1922', 'waiting', 'waiting', 0, 1, 1893457800000, 35258372, 1893457800000, 35258372, 1893457800000, 1893457800000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'bulk', '{}', NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x32', NULL),
	('00000000-0036-7ff7-a000-b118820865d6', 'waiting', 'waiting', 0, 1, 1893457800000, 35258373, 1893457800000, 35258373, 1893457800000, 1893457800000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'bulk', '{}', NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x33', NULL),
	('00000000-0037-77d4-a000-1e60eece328b', 'waiting', 'waiting', 0, 1, 1893457800000, 35258374, 1893457800000, 35258374, 1893457800000, 1893457800000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'bulk', '{}', NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x34', NULL),
	('00000000-0038-74d2-a000-b9de1beb3711', 'waiting', 'waiting', 0, 1, 1893457800000, 35258375, 1893457800000, 35258375, 1893457800000, 1893457800000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'bulk', '{}', NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x35', NULL),
	('00000000-0039-74a8-a000-4eb08d1fd9b7', 'waiting', 'waiting', 0, 1, 1893457800000, 35258376, 1893457800000, 35258376, 1893457800000, 1893457800000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'bulk', '{}', NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x36', NULL),
	('00000000-003a-71ff-a000-3984b4e1357d', 'waiting', 'waiting', 0, 1, 1893457800000, 35258377, 1893457800000, 35258377, 1893457800000, 1893457800000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'bulk', '{}', NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x37', NULL),
	('00000000-003b-7552-a000-f2338c25166a', 'waiting', 'waiting', 0, 1, 1893457800000, 35258378, 1893457800000, 35258378, 1893457800000, 1893457800000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'bulk', '{}', NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x38', NULL),
	('00000000-003c-7ec1-a000-88efd080e66e', 'waiting', 'waiting', 0, 1, 1893457800000, 35258379, 1893457800000, 35258379, 1893457800000, 1893457800000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'bulk', '{}', NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x39', NULL),
	('00000000-003d-7340-a000-50958a5006c1', 'waiting', 'waiting', 0, 1, 1893457800000, 35258380, 1893457800000, 35258380, 1893457800000, 1893457800000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'bulk', '{}', NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x3130', NULL),
	('00000000-003e-7cca-a000-7414f6be1f72', 'waiting', 'waiting', 0, 1, 1893457800000, 35258381, 1893457800000, 35258381, 1893457800000, 1893457800000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'bulk', '{}', NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x3131', NULL),
	('00000000-003f-78c1-a000-745a9a6a5f92', 'waiting', 'waiting', 0, 1, 1893457800000, 35258382, 1893457800000, 35258382, 1893457800000, 1893457800000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'bulk', '{}', NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x3132', NULL),
	('00000000-0040-749a-a000-3e80966e1277', 'waiting', 'waiting', 0, 1, 1893457800000, 35258383, 1893457800000, 35258383, 1893457800000, 1893457800000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'bulk', '{}', NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x3133', NULL),
	('00000000-0041-7177-a000-533671eacd05', 'waiting', 'waiting', 0, 1, 1893457800000, 35258384, 1893457800000, 35258384, 1893457800000, 1893457800000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'bulk', '{}', NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x3134', NULL),
	('00000000-0042-7cc4-a000-578298a6416d', 'waiting', 'waiting', 0, 1, 1893457800000, 35258385, 1893457800000, 35258385, 1893457800000, 1893457800000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'bulk', '{}', NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x3135', NULL),
	('00000000-0043-7512-a000-9fb76288e1a5', 'waiting', 'waiting', 0, 1, 1893457800000, 35258386, 1893457800000, 35258386, 1893457800000, 1893457800000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'bulk', '{}', NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x3136', NULL),
	('00000000-0044-73df-a000-abc0935ddd72', 'waiting', 'waiting', 0, 1, 1893457800000, 35258387, 1893457800000, 35258387, 1893457800000, 1893457800000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'bulk', '{}', NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x3137', NULL),
	('00000000-0045-72f1-a000-20554a5308cc', 'waiting', 'waiting', 0, 1, 1893457800000, 35258388, 1893457800000, 35258388, 1893457800000, 1893457800000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'bulk', '{}', NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x3138', NULL),
	('00000000-0046-7d24-a000-bace307bf326', 'waiting', 'waiting', 0, 1, 1893457800000, 35258389, 1893457800000, 35258389, 1893457800000, 1893457800000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'bulk', '{}', NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x3139', NULL),
	('00000000-0047-7087-a000-0e152fcd81b5', 'waiting', 'waiting', 0, 1, 1893457800000, 35258390, 1893457800000, 35258390, 1893457800000, 1893457800000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'bulk', '{}', NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x3230', NULL),
	('00000000-0048-7fb3-a000-675b9cdeb3e6', 'waiting', 'waiting', 0, 1, 1893457800000, 35258391, 1893457800000, 35258391, 1893457800000, 1893457800000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'bulk', '{}', NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x3231', NULL),
	('00000000-0049-7429-a000-30b3a81ad477', 'waiting', 'waiting', 0, 1, 1893457800000, 35258392, 1893457800000, 35258392, 1893457800000, 1893457800000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'bulk', '{}', NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x3232', NULL),
	('00000000-004a-711a-a000-f92379fdef7c', 'waiting', 'waiting', 0, 1, 1893457800000, 35258393, 1893457800000, 35258393, 1893457800000, 1893457800000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'bulk', '{}', NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x3233', NULL),
	('00000000-004b-7adc-a000-0da716febaa0', 'waiting', 'waiting', 0, 1, 1893457800000, 35258394, 1893457800000, 35258394, 1893457800000, 1893457800000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'bulk', '{}', NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x3234', NULL),
	('00000000-004c-7215-a000-663ac1f254b8', 'waiting', 'waiting', 0, 1, 1893457800000, 35258395, 1893457800000, 35258395, 1893457800000, 1893457800000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'bulk', '{}', NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x3235', NULL),
	('00000000-004d-7264-a000-8ee3e07405eb', 'waiting', 'waiting', 0, 1, 1893457800000, 35258396, 1893457800000, 35258396, 1893457800000, 1893457800000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'bulk', '{}', NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x3236', NULL),
	('00000000-004e-709e-a000-469eec62b2c8', 'waiting', 'waiting', 0, 1, 1893457800000, 35258397, 1893457800000, 35258397, 1893457800000, 1893457800000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'bulk', '{}', NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x3237', NULL),
	('00000000-004f-7148-a000-b275d7ab7928', 'waiting', 'waiting', 0, 1, 1893457800000, 35258398, 1893457800000, 35258398, 1893457800000, 1893457800000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'bulk', '{}', NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x3238', NULL),
	('00000000-0050-7b30-a000-6d1ae5eeac76', 'waiting', 'waiting', 0, 1, 1893457800000, 35258399, 1893457800000, 35258399, 1893457800000, 1893457800000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'bulk', '{}', NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x3239', NULL),
	('00000000-0051-7d45-a000-0fe4ec4f217b', 'waiting', 'waiting', 0, 1, 1893457800000, 35258400, 1893457800000, 35258400, 1893457800000, 1893457800000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'bulk', '{}', NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x3330', NULL),
	('00000000-0052-7aef-a000-9c008a64c1b9', 'waiting', 'waiting', 0, 1, 1893457800000, 35258401, 1893457800000, 35258401, 1893457800000, 1893457800000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'bulk', '{}', NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x3331', NULL),
	('00000000-0053-7d67-a000-e55f642bfa42', 'waiting', 'waiting', 0, 1, 1893457800000, 35258402, 1893457800000, 35258402, 1893457800000, 1893457800000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'bulk', '{}', NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x3332', NULL),
	('00000000-0054-7864-a000-a7a5b48d73f1', 'waiting', 'waiting', 0, 1, 1893457800000, 35258403, 1893457800000, 35258403, 1893457800000, 1893457800000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'bulk', '{}', NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x3333', NULL),
	('00000000-0055-7859-a000-4092468ff53d', 'waiting', 'waiting', 0, 1, 1893457800000, 35258404, 1893457800000, 35258404, 1893457800000, 1893457800000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'bulk', '{}', NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x3334', NULL),
	('00000000-0056-73c4-a000-9d76cfc6e625', 'waiting', 'waiting', 0, 1, 1893457800000, 35258405, 1893457800000, 35258405, 1893457800000, 1893457800000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'bulk', '{}', NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x3335', NULL),
	('00000000-0057-7371-a000-76e8d977e993', 'waiting', 'waiting', 0, 1, 1893457800000, 35258406, 1893457800000, 35258406, 1893457800000, 1893457800000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'bulk', '{}', NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x3336', NULL),
	('00000000-0058-7adf-a000-2080e5214606', 'waiting', 'waiting', 0, 1, 1893457800000, 35258407, 1893457800000, 35258407, 1893457800000, 1893457800000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'bulk', '{}', NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x3337', NULL),
	('00000000-0059-7d34-a000-474996fd35d0', 'waiting', 'waiting', 0, 1, 1893457800000, 35258408, 1893457800000, 35258408, 1893457800000, 1893457800000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'bulk', '{}', NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x3338', NULL),
	('00000000-0068-7b49-a000-0b601dfc8352', 'waiting', 'waiting', 0, 1, 1893457800000, 35258423, 1893457800000, 35258423, 1893457800000, 1893457800000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'bulk', '{}', NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x3533', NULL),
	('00000000-0069-75f3-a000-f56338701a14', 'waiting', 'waiting', 0, 1, 1893457800000, 35258424, 1893457800000, 35258424, 1893457800000, 1893457800000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'bulk', '{}', NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x3534', NULL),
	('00000000-006a-72ba-a000-4b18cb69ca38', 'waiting', 'waiting', 0, 1, 1893457800000, 35258425, 1893457800000, 35258425, 1893457800000, 1893457800000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'bulk', '{}', NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x3535', NULL),
	('00000000-006b-76d1-a000-6ee1552116dd', 'waiting', 'waiting', 0, 1, 1893457800000, 35258426, 1893457800000, 35258426, 1893457800000, 1893457800000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'bulk', '{}', NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x3536', NULL),
	('00000000-006c-70fe-a000-bd84d0dfae43', 'waiting', 'waiting', 0, 1, 1893457800000, 35258427, 1893457800000, 35258427, 1893457800000, 1893457800000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'bulk', '{}', NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x3537', NULL),
	('00000000-006d-7c87-a000-a74619c16a0d', 'waiting', 'waiting', 0, 1, 1893457800000, 35258428, 1893457800000, 35258428, 1893457800000, 1893457800000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'bulk', '{}', NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x3538', NULL),
	('00000000-006e-7daf-a000-66c52577bffa', 'waiting', 'waiting', 0, 1, 1893457800000, 35258429, 1893457800000, 35258429, 1893457800000, 1893457800000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'bulk', '{}', NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x3539', NULL),
	('00000000-006f-7380-a000-18b4b29a8b06', 'waiting', 'waiting', 0, 1, 1893457800000, 35258430, 1893457800000, 35258430, 1893457800000, 1893457800000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'bulk', '{}', NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x3630', NULL),
	('00000000-0070-7d12-a000-ecbc0b9475b1', 'waiting', 'waiting', 0, 1, 1893457800000, 35258431, 1893457800000, 35258431, 1893457800000, 1893457800000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'bulk', '{}', NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x3631', NULL),
	('00000000-0071-7a25-a000-b59f92e8e269', 'waiting', 'waiting', 0, 1, 1893457800000, 35258432, 1893457800000, 35258432, 1893457800000, 1893457800000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'bulk', '{}', NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x3632', NULL),
	('00000000-0072-7efb-a000-fc19e8f6cf32', 'waiting', 'waiting', 0, 1, 1893457800000, 35258433, 1893457800000, 35258433, 1893457800000, 1893457800000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'bulk', '{}', NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x3633', NULL),
	('00000000-0073-79a2-a000-7d8588c132ad', 'waiting', 'waiting', 0, 1, 1893457800000, 35258434, 1893457800000, 35258434, 1893457800000, 1893457800000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'bulk', '{}', NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x3634', NULL),
	('00000000-0074-712f-a000-175fae3b16ec', 'waiting', 'waiting', 0, 1, 1893457800000, 35258435, 1893457800000, 35258435, 1893457800000, 1893457800000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'bulk', '{}', NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x3635', NULL),
	('00000000-0075-71fd-a000-b8b306d599e8', 'waiting', 'waiting', 0, 1, 1893457800000, 35258436, 1893457800000, 35258436, 1893457800000, 1893457800000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'bulk', '{}', NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x3636', NULL),
	('00000000-0076-7304-a000-2e32a28f5ab0', 'waiting', 'waiting', 0, 1, 1893457800000, 35258437, 1893457800000, 35258437, 1893457800000, 1893457800000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'bulk', '{}', NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x3637', NULL),
	('00000000-0077-7d48-a000-08659b38fe80', 'waiting', 'waiting', 0, 1, 1893457800000, 35258438, 1893457800000, 35258438, 1893457800000, 1893457800000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'bulk', '{}', NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x3638', NULL),
	('00000000-0078-71ea-a000-45cd9371a71f', 'waiting', 'waiting', 0, 1, 1893457800000, 35258439, 1893457800000, 35258439, 1893457800000, 1893457800000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'bulk', '{}', NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x3639', NULL),
	('00000000-0079-7176-a000-ea1b64264cd5', 'waiting', 'prioritized', 1000000, -1999999, 1893457800000, 35520513, 1893457800000, 35520513, 1893457800000, 1893457800000, NULL, NULL, 0, 20, false, false, false, false, false, NULL, NULL, 'urgent', '{}', NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x31', NULL),
	('00000000-007a-7d57-a000-6d415ec17dbe', 'waiting', 'waiting', -3, 7, 1893457800000, 35782657, 1893457800000, 35782657, 1893457800000, 1893457800000, NULL, NULL, 0, 20, false, false, false, false, false, NULL, NULL, 'last', '{}', NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x32', NULL),
	('00000000-007b-71db-a000-5333fb0323a1', 'waiting', 'waiting', 0, 0, -36044802, 36044802, 1893457800000, 36044802, 1893457800000, 1893457800000, NULL, NULL, 0, 20, false, false, false, false, false, NULL, NULL, 'lifo', '{"lifo": true}', NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x33', NULL),
	('00000000-007c-79b0-a000-25240950fd13', 'waiting', 'waiting', 0, 1, 1893457800000, 36306945, 1893457800000, 36306945, 1893457800000, 1893457800000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'long', '{}', NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x226e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f98802022', NULL),
	('00000000-007d-731d-a000-0b660589f877', 'waiting', 'delayed', 0, 1, 1893465000000, 36569090, 1893457800000, 36569090, 1893457800000, 1893465000000, NULL, NULL, 0, 20, false, false, false, false, false, NULL, NULL, 'delayed', '{}', NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x34', NULL),
	('00000000-007e-7f87-a000-f43ff6062541', 'waiting', 'delayed', 0, 1, 1893628800000, 36831234, 1893457800000, 36831234, 1893457800000, 1893628800000, NULL, NULL, 0, 20, false, false, false, false, false, NULL, NULL, 'at a moment', '{}', NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x35', NULL),
	('00000000-007f-7b7d-a000-64672f5a522a', 'waiting', 'waiting', 0, 1, 1893457800000, 37093378, 1893457800000, 37093378, 1893457800000, 1893457800000, NULL, 1893544200000, 0, 20, true, false, false, false, false, NULL, NULL, 'short-lived', '{"ttl_ms": 86400000}', NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x36', NULL),
	('00000000-0080-77aa-a000-f0e81fb797fa', 'waiting', 'waiting', 0, 1, 1893457800000, 37355522, 1893457800000, 37355522, 1893457800000, 1893457800000, NULL, 1893459000000, 0, 20, true, false, false, false, false, NULL, NULL, 'soon too old', '{"ttl_ms": 1200000}', NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x37', NULL),
	('00000000-0081-7ba2-a000-6d8535e8579a', 'waiting', 'waiting', 0, 1, 1893457800000, 37617666, 1893457800000, 37617666, 1893457800000, 1893457800000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, 'nightly', 'one name', '{"durable": true}', NULL, '{"tags": ["t"]}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x38', NULL),
	('00000000-0082-70fa-a000-3426ccfdba9b', 'waiting', 'waiting', 0, 1, 1893457800000, 37879810, 1893457800000, 37879810, 1893457800000, 1893457800000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'one key', '{}', '["k", 86400000, 1, false, null]', '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x39', NULL),
	('00000000-0083-7ade-a000-9b2befdd35f8', 'waiting', 'waiting', 0, 1, 1893457800000, 38141954, 1893457800000, 38141954, 1893457800000, 1893457800000, NULL, NULL, 0, 20, false, false, false, false, false, 'g', NULL, 'one group', '{}', NULL, '{"group": "g"}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x3130', NULL),
	('00000000-0084-78b5-a000-303105d51433', 'waiting', 'waiting', 0, 1, 1893457800000, 38404097, 1893457800000, 38404097, 1893457800000, 1893457800000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'own rule', '{"backoff": ["custom", "released_0965dc8:wait_longer"], "attempts": 2}', NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x3131', NULL),
	('00000000-0085-79ed-a000-fa3d6cf55b15', 'waiting', 'waiting', 0, 1, 1893457800000, 38666241, 1893457800000, 38666241, 1893457800000, 1893457800000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'hangs', '{"backoff": ["fixed", 50000, 3153600000000, 0.0], "timeout_ms": 60000, "stall_timeout_ms": 600000, "stack_trace_limit": 0}', NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x3132', NULL),
	('00000000-0086-7d5f-a000-db7619fbeb1d', 'waiting', 'waiting', 0, 1, 1893457800000, 38928385, 1893457800000, 38928385, 1893457800000, 1893457800000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'not kept', '{"remove_on_fail": true, "remove_on_complete": true}', NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x3133', NULL),
	('00000000-0087-711e-a000-bcd4428a1c22', 'polls', 'waiting', 0, 1, 1893457800000, 39321601, 1893457800000, 39321601, 1893457800000, 1893457800000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'poll', '{"repeat": [[600000], 3, 1893456000000, null, 1, 1893457800000]}', NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x7b2266656564223a377d', NULL),
	('00000000-0088-7126-a000-cbc838884479', 'polls', 'waiting', 0, 1, 1893457800000, 39583745, 1893457800000, 39583745, 1893457800000, 1893457800000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'cron', '{"repeat": [["0 * * * *", "Europe/Rome"], 2, null, null, 1, 1893457800000]}', NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x6e756c6c', NULL),
	('00000000-0089-74d1-a000-25e7a59cec98', 'planned', 'waiting', 0, 1, 1893457800000, 40370178, 1893457800000, 40370178, 1893457800000, 1893457800000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'sync', '{"attempts": 5}', NULL, '{"tags": ["s"]}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x7b2266756c6c223a66616c73657d', NULL),
	('00010000-0001-791b-a000-75842265b1f5', 'steps', 'delayed', 0, 1, 1893475920000, 45875201, 1893457920000, 45875201, 1893457920000, 1893475920000, 1893457920000, NULL, 0, 20, false, false, false, false, false, NULL, 'sleeps', 'sleeps', '{"attempts": 1}', NULL, '{"steps": [0, ["sleep", "in transit"], []], "timeline": [["waiting", 1893457920000], ["active", 1893457920000], ["released", 1893457920000]], "step_totals": [2, 58]}', 't1-4294967297.w1', 'worker-1', 30000, 1893457920000, true, NULL, NULL, NULL, '[["t1-4294967297.w1", false, "lock_lost"]]', '\x7b7d', NULL),
	('00010000-000b-763c-a000-a828d5f4b3b2', 'steps', 'delayed', 0, 1, 1893472320000, 46661634, 1893457920000, 46661634, 1893457920000, 1893472320000, NULL, NULL, 0, 20, false, false, false, false, false, NULL, NULL, 'label', '{"attempts": 1}', NULL, '{"links": ["00010000-0002-7cd6-a000-13e3d8f16adf", 2, []]}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x7b2274657874223a226c617465227d', NULL),
	('00010000-0002-7cd6-a000-13e3d8f16adf', 'steps', 'waiting-children', 0, 1, 1893457920000, 43253762, 1893457920000, 46923777, 1893457920000, 1893457920000, 1893457920000, NULL, 0, 20, false, true, false, false, false, NULL, 'has_children', 'has_children', '{"attempts": 1}', NULL, '{"links": [null, 0, []], "steps": [0, null, []], "timeline": [["waiting", 1893457920000], ["active", 1893457920000], ["waiting-children", 1893457920000]], "step_totals": [2, 72]}', 't1-4294967298.w1', 'worker-1', 30000, 1893457920000, true, NULL, NULL, NULL, '[["t1-4294967298.w1", false, "lock_lost"]]', '\x7b7d', NULL),
	('00010000-0005-7c2c-a000-e6f47ed4d57b', 'steps', 'failed', 0, 1, 1893457920000, 44040194, 1893457920000, 48758785, 1893457920000, 1893457920000, 1893457920000, 1894062720000, 1, 20, false, false, false, false, false, NULL, 'fails', 'fails', '{"attempts": 1}', NULL, '{"steps": [0, null, [["run", "ship"]]], "letter": [1893457920000, 1894062720000, null, 0], "stalls": 0, "failure": ["unrecoverable", "StepFailedError: step ''ship'' failed: no courier", ["  File \"/tmp/release-0.9/tests/released/0.3/released_bc663f1.py\", line 109, in ship", "    raise bq.UnrecoverableError(\"no courier\")", "bunqueue_py.errors.UnrecoverableError: no courier", "", "The above exception was the direct cause of the following exception:", "", "Traceback (most recent call last):", "  File \"/tmp/release-0.9/tests/released/0.3/released_bc663f1.py\", line 112, in fails", "    return [steps.run(\"before\", act, \"before\"), steps.run(\"ship\", ship)]", "StepFailedError: step ''ship'' failed: no courier"]], "attempts": [[1, 1893457920000, 1893457920000, "unrecoverable", "StepFailedError: step ''ship'' failed: no courier", "bunqueue_py.errors.StepFailedError", "worker-1"]], "timeline": [["waiting", 1893457920000], ["active", 1893457920000], ["failed", 1893457920000]], "step_totals": [2, 76]}', 't1-4294967301.w1', 'worker-1', 30000, 1893457920000, true, NULL, NULL, NULL, '[["t1-4294967301.w1", false, "lock_lost"]]', '\x7b7d', NULL),
	('00010000-0004-71e2-a000-feb8414c343c', 'steps', 'delayed', 0, 1, 1893465120000, 48234497, 1893457920000, 48234497, 1893457920000, 1893465120000, 1893457920000, NULL, 0, 20, false, false, false, false, false, NULL, 'loops', 'loops', '{"attempts": 1}', NULL, '{"steps": [0, null, []], "timeline": [["waiting", 1893457920000], ["active", 1893457920000], ["released", 1893457920000]], "step_totals": [1, 1]}', 't1-4294967300.w1', 'worker-1', 30000, 1893457920000, true, NULL, NULL, NULL, '[["t1-4294967300.w1", false, "lock_lost"]]', '\x7b7d', NULL),
	('00010000-0006-778e-a000-51067311d8a3', 'steps', 'delayed', 0, 1, 1893717120000, 49283073, 1893457920000, 49283073, 1893457920000, 1893717120000, 1893457920000, NULL, 0, 20, false, false, false, false, false, NULL, 'is signalled', 'waits', '{"attempts": 1}', NULL, '{"steps": [0, ["signal", "approval"], []], "timeline": [["waiting", 1893457920000], ["active", 1893457920000], ["released", 1893457920000]], "step_totals": [2, 58]}', 't1-4294967302.w1', 'worker-1', 30000, 1893457920000, true, NULL, NULL, NULL, '[["t1-4294967302.w1", false, "lock_lost"]]', '\x7b22686f757273223a37327d', NULL),
	('00010000-0007-7612-a000-e769a6cecc1b', 'steps', 'delayed', 0, 1, 1893468720000, 49807361, 1893457920000, 49807361, 1893457920000, 1893468720000, 1893457920000, NULL, 0, 20, false, false, false, false, false, NULL, 'times out', 'waits', '{"attempts": 1}', NULL, '{"steps": [0, ["signal", "approval"], []], "timeline": [["waiting", 1893457920000], ["active", 1893457920000], ["released", 1893457920000]], "step_totals": [2, 58]}', 't1-4294967303.w1', 'worker-1', 30000, 1893457920000, true, NULL, NULL, NULL, '[["t1-4294967303.w1", false, "lock_lost"]]', '\x7b22686f757273223a337d', NULL),
	('00010000-0008-735b-a000-f992c9e9c616', 'steps', 'completed', 0, 1, 1893457920000, 44826626, 1893457920000, 50331649, 1893457920000, 1893457920000, 1893457920000, NULL, 0, 20, false, false, false, false, false, NULL, 'has completed', 'waits', '{"attempts": 1}', NULL, '{"steps": [0, null, []], "step_totals": [2, 4380]}', 't1-4294967304.w1', 'worker-1', 30000, 1893457920000, true, NULL, NULL, NULL, NULL, '\x7b22686f757273223a37327d', '\x205b226c697374222c5b227475706c65222c226265666f7265222c5b226461746574696d65222c22323033302d30312d30315430303a30303a3030222c302c305d5d2c226e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f988020225d'),
	('00000000-008a-76fa-a000-231e59acdd98', 'running', 'waiting', 0, 1, 1893457980000, 45350913, 1893457980000, 45350913, 1893457860000, 1893457980000, 1893457860000, NULL, 1, 20, false, false, false, false, false, NULL, NULL, 'held', '{"backoff": ["fixed", 60000, 3153600000000, 0.0], "attempts": 2}', NULL, '{"stalls": 1, "failure": ["stalled", "the lock of somebody expired: no heartbeat for 30 s", []], "attempts": [[1, 1893457860000, 1893457920000, "stalled", "the lock of somebody expired: no heartbeat for 30 s", null, "somebody"]], "timeline": [["waiting", 1893457860000], ["active", 1893457860000], ["retrying", 1893457920000]]}', 't0-27.1', 'somebody', 30000, 1893457860000, true, NULL, NULL, NULL, '[["t0-27.1", true, "stalled"]]', '\x6e756c6c', NULL),
	('00010000-000a-7e4b-a000-06ce0741c7a8', 'steps', 'completed', 0, 1, 1893457920000, 46399490, 1893457920000, 51380225, 1893457920000, 1893457920000, 1893457920000, NULL, 0, 20, false, false, false, false, false, NULL, NULL, 'label', '{"attempts": 1}', NULL, '{"links": ["00010000-0002-7cd6-a000-13e3d8f16adf", 2, []]}', 't1-4294967306.w1', 'worker-1', 30000, 1893457920000, true, NULL, NULL, NULL, NULL, '\x7b2274657874223a226561726c79227d', '\x226c6162656c206561726c7922'),
	('00010000-000c-79b8-a000-10e76ec9d286', 'steps', 'completed', 0, 1, 1893457920000, 47448066, 1893457920000, 51904513, 1893457920000, 1893457920000, 1893457920000, NULL, 0, 20, false, false, false, false, false, NULL, NULL, 'label', '{"attempts": 1}', NULL, '{"links": ["00010000-0003-7102-a000-7c4dc386bbc4", 2, []]}', 't1-4294967307.w1', 'worker-1', 30000, 1893457920000, true, NULL, NULL, NULL, NULL, '\x7b2274657874223a226f66206120636f726f7574696e65227d', '\x226c6162656c206f66206120636f726f7574696e6522'),
	('00040000-0006-7953-a000-19855d9dc9f8', 'accounts', 'waiting', 0, 1, 1893458040000, 101580802, 1893458040000, 101580802, 1893458040000, 1893458040000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'invoice', '{}', '["invoice:98ee1f926989df28b3147328be87b272", null, 0, false, null]', '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x7b226b696e64223a22656e756d222c2263616c6c6572223a22777269746572227d', NULL),
	('00040000-0007-7e8e-a000-25d90ed90475', 'accounts', 'waiting', 0, 1, 1893458040000, 101842946, 1893458040000, 101842946, 1893458040000, 1893458040000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'invoice', '{}', '["invoice:63600c0e52a86c51cabcb5d62cebe7f7", null, 0, false, null]', '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x7b226b696e64223a226e6f6e65222c2263616c6c6572223a22777269746572227d', NULL),
	('00040000-0008-736f-a000-675c81e74ef5', 'accounts', 'waiting', 0, 1, 1893458040000, 102105090, 1893458040000, 102105090, 1893458040000, 1893458040000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'invoice', '{}', '["invoice:6d0ecbf41d84f9175e66cc07c1f67d13", null, 0, false, null]', '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x7b226b696e64223a22656d707479222c2263616c6c6572223a22777269746572227d', NULL),
	('00040000-0009-7160-a000-0a35099950d8', 'accounts', 'waiting', 0, 1, 1893458040000, 102367234, 1893458040000, 102367234, 1893458040000, 1893458040000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'invoice', '{}', '["invoice:f071e16ffe93812095339c697cedc6d2", null, 0, false, null]', '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x7b226b696e64223a226c6f6e676572207468616e2061206b6579222c2263616c6c6572223a22777269746572227d', NULL),
	('00040000-000a-76b0-a000-d5496f03675a', 'accounts', 'waiting', 0, 1, 1893458040000, 102629378, 1893458040000, 102629378, 1893458040000, 1893458040000, NULL, NULL, 0, 20, false, false, false, false, false, 'naïve, "quoted": 😀', NULL, 'notify', '{}', NULL, '{"group": "naïve, \"quoted\": 😀"}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x7b226b696e64223a2274657874222c2263616c6c6572223a22777269746572227d', NULL),
	('00010000-0003-7102-a000-7c4dc386bbc4', 'steps', 'delayed', 0, 1, 1893717121000, 53084161, 1893457921000, 53084161, 1893457920000, 1893717121000, 1893457921000, NULL, 0, 20, false, true, false, false, false, NULL, 'does_all', 'does_all', '{"attempts": 1}', NULL, '{"links": [null, 0, []], "steps": [0, ["signal", "approval"], []], "timeline": [["waiting", 1893457920000], ["active", 1893457920000], ["waiting-children", 1893457920000], ["unblocked", 1893457920000], ["active", 1893457920000], ["released", 1893457920000], ["active", 1893457921000], ["released", 1893457921000]], "step_totals": [4, 58]}', 't1-4294967309.w1', 'worker-1', 30000, 1893457921000, true, 1893457920000, NULL, NULL, '[["t1-4294967299.w1", false, "lock_lost"], ["t1-4294967308.w1", false, "lock_lost"], ["t1-4294967309.w1", false, "lock_lost"]]', '\x7b7d', NULL),
	('00010000-0009-77ce-a000-42c818072e8c', 'steps', 'waiting', 0, 1, 1893457922000, 53477377, 1893457922000, 53477377, 1893457920000, 1893457922000, 1893457920000, NULL, 0, 20, false, false, false, false, false, NULL, 'was signalled', 'waits', '{"attempts": 1}', NULL, '{"steps": [0, ["signal", "approval"], []], "timeline": [["waiting", 1893457920000], ["active", 1893457920000], ["released", 1893457920000], ["promoted", 1893457922000]], "step_totals": [2, 58]}', 't1-4294967305.w1', 'worker-1', 30000, 1893457920000, true, NULL, NULL, NULL, '[["t1-4294967305.w1", false, "lock_lost"]]', '\x7b22686f757273223a37327d', NULL),
	('00010000-000e-7b22-a000-21a5008a05a6', 'models', 'completed', 0, 1, 1893457922000, 54263809, 1893457922000, 57671681, 1893457922000, 1893457922000, 1893457922000, NULL, 0, 20, false, false, false, false, false, NULL, NULL, 'echo', '{"attempts": 1}', NULL, '{}', 't1-4294967310.w1', 'worker-2', 30000, 1893457922000, true, NULL, NULL, NULL, NULL, '\x207b226e616d65223a226e6573746564222c226d6f64656c223a5b226d6f64656c222c226d6f64656c735f626336363366312e4f72646572222c227b5c2269645c223a5c2230303030303030302d303030302d303030302d303030302d3030303030303030303030375c222c5c22706c616365645f61745c223a5c22323032392d31322d33315432333a35393a30312e3030303030352b30323a30305c222c5c226c696e65735c223a5b7b5c22736b755c223a5c226e61c3af766520f09f98805c222c5c2270726963655c223a5c22312e31305c222c5c227175616e746974795c223a317d2c7b5c22736b755c223a5c22625c222c5c2270726963655c223a5c2232305c222c5c227175616e746974795c223a337d5d2c5c227374617475735c223a5c22706169645c222c5c2264656c697665725f6f6e5c223a6e756c6c2c5c226c6162656c735c223a7b7d7d222c7b22223a5b226c697374222c2264656c697665725f6f6e222c226c6162656c73225d2c222e6c696e65735b305d223a5b226c697374222c227175616e74697479225d7d5d7d', '\x205b226d6f64656c222c226d6f64656c735f626336363366312e4f72646572222c227b5c2269645c223a5c2230303030303030302d303030302d303030302d303030302d3030303030303030303030375c222c5c22706c616365645f61745c223a5c22323032392d31322d33315432333a35393a30312e3030303030352b30323a30305c222c5c226c696e65735c223a5b7b5c22736b755c223a5c226e61c3af766520f09f98805c222c5c2270726963655c223a5c22312e31305c222c5c227175616e746974795c223a317d2c7b5c22736b755c223a5c22625c222c5c2270726963655c223a5c2232305c222c5c227175616e746974795c223a337d5d2c5c227374617475735c223a5c22706169645c222c5c2264656c697665725f6f6e5c223a6e756c6c2c5c226c6162656c735c223a7b7d7d222c7b22223a5b226c697374222c2264656c697665725f6f6e222c226c6162656c73225d2c222e6c696e65735b305d223a5b226c697374222c227175616e74697479225d7d5d'),
	('00010000-000d-7c46-a000-4715c324c985', 'steps', 'waiting', 0, 1, 1893457922000, 53739522, 1893457922000, 53739522, 1893457922000, 1893457922000, NULL, NULL, 0, 20, false, false, false, false, false, NULL, 'has not started', 'waits', '{"attempts": 1}', NULL, '{"step_totals": [1, 23]}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x7b22686f757273223a37327d', NULL),
	('00010000-000f-7442-a000-e3d47204e52d', 'models', 'completed', 0, 1, 1893457922000, 54525953, 1893457922000, 58195969, 1893457922000, 1893457922000, 1893457922000, NULL, 0, 20, false, false, false, false, false, NULL, NULL, 'echo', '{"attempts": 1}', NULL, '{}', 't1-4294967311.w1', 'worker-2', 30000, 1893457922000, true, NULL, NULL, NULL, NULL, '\x207b226e616d65223a22616c6961736573222c226d6f64656c223a5b226d6f64656c222c226d6f64656c735f626336363366312e437573746f6d6572222c227b5c2266756c6c4e616d655c223a5c224164615c222c5c22686f6d65506167655c223a5c2268747470733a2f2f6578616d706c652e636f6d2f6164615c227d222c7b7d5d7d', '\x205b226d6f64656c222c226d6f64656c735f626336363366312e437573746f6d6572222c227b5c2266756c6c4e616d655c223a5c224164615c222c5c22686f6d65506167655c223a5c2268747470733a2f2f6578616d706c652e636f6d2f6164615c227d222c7b7d5d'),
	('00010000-0010-7cd4-a000-47e3b8b6d8fe', 'models', 'completed', 0, 1, 1893457922000, 54788097, 1893457922000, 58720257, 1893457922000, 1893457922000, 1893457922000, NULL, 0, 20, false, false, false, false, false, NULL, NULL, 'echo', '{"attempts": 1}', NULL, '{}', 't1-4294967312.w1', 'worker-2', 30000, 1893457922000, true, NULL, NULL, NULL, NULL, '\x207b226e616d65223a226f757470757420616c696173222c226d6f64656c223a5b226d6f64656c222c226d6f64656c735f626336363366312e52656e616d6564222c227b5c22757365725f69645c223a337d222c7b7d5d7d', '\x205b226d6f64656c222c226d6f64656c735f626336363366312e52656e616d6564222c227b5c22757365725f69645c223a337d222c7b7d5d'),
	('00010000-0011-7975-a000-5d4c3a902931', 'models', 'completed', 0, 1, 1893457922000, 55050241, 1893457922000, 59244545, 1893457922000, 1893457922000, 1893457922000, NULL, 0, 20, false, false, false, false, false, NULL, NULL, 'echo', '{"attempts": 1}', NULL, '{}', 't1-4294967313.w1', 'worker-2', 30000, 1893457922000, true, NULL, NULL, NULL, NULL, '\x207b226e616d65223a22756e696f6e222c226d6f64656c223a5b226d6f64656c222c226d6f64656c735f626336363366312e5061796d656e74222c227b5c226d6574686f645c223a7b5c226b696e645c223a5c227472616e736665725c222c5c2277697468696e5c223a5c225032445c227d7d222c7b222e6d6574686f64223a5b226c697374222c226b696e64225d7d5d7d', '\x205b226d6f64656c222c226d6f64656c735f626336363366312e5061796d656e74222c227b5c226d6574686f645c223a7b5c226b696e645c223a5c227472616e736665725c222c5c2277697468696e5c223a5c225032445c227d7d222c7b222e6d6574686f64223a5b226c697374222c226b696e64225d7d5d'),
	('00010000-0012-71a2-a000-b8f1f1fd42a2', 'models', 'completed', 0, 1, 1893457922000, 55312385, 1893457922000, 59768833, 1893457922000, 1893457922000, 1893457922000, NULL, 0, 20, false, false, false, false, false, NULL, NULL, 'echo', '{"attempts": 1}', NULL, '{}', 't1-4294967314.w1', 'worker-2', 30000, 1893457922000, true, NULL, NULL, NULL, NULL, '\x207b226e616d65223a226578747261206669656c6473222c226d6f64656c223a5b226d6f64656c222c226d6f64656c735f626336363366312e4576656e74222c227b5c22747970655c223a5c22636c69636b5c222c5c22626f64795c223a5c22746578745c222c5c22706f736974696f6e5c223a5b312e352c322e305d2c5c22736f757263655c223a7b5c226964735c223a5b315d7d7d222c7b7d5d7d', '\x205b226d6f64656c222c226d6f64656c735f626336363366312e4576656e74222c227b5c22747970655c223a5c22636c69636b5c222c5c22626f64795c223a5c22746578745c222c5c22706f736974696f6e5c223a5b312e352c322e305d2c5c22736f757263655c223a7b5c226964735c223a5b315d7d7d222c7b7d5d'),
	('00010000-0013-7514-a000-3119e6c3f339', 'models', 'completed', 0, 1, 1893457922000, 55574529, 1893457922000, 60293121, 1893457922000, 1893457922000, 1893457922000, NULL, 0, 20, false, false, false, false, false, NULL, NULL, 'echo', '{"attempts": 1}', NULL, '{}', 't1-4294967315.w1', 'worker-2', 30000, 1893457922000, true, NULL, NULL, NULL, NULL, '\x207b226e616d65223a22726563757273697665222c226d6f64656c223a5b226d6f64656c222c226d6f64656c735f626336363366312e43617465676f7279222c227b5c226e616d655c223a5c22616c6c5c222c5c226368696c6472656e5c223a5b7b5c226e616d655c223a5c22626f6f6b735c222c5c226368696c6472656e5c223a5b5d7d5d7d222c7b222e6368696c6472656e5b305d223a5b226c697374222c226368696c6472656e225d7d5d7d', '\x205b226d6f64656c222c226d6f64656c735f626336363366312e43617465676f7279222c227b5c226e616d655c223a5c22616c6c5c222c5c226368696c6472656e5c223a5b7b5c226e616d655c223a5c22626f6f6b735c222c5c226368696c6472656e5c223a5b5d7d5d7d222c7b222e6368696c6472656e5b305d223a5b226c697374222c226368696c6472656e225d7d5d'),
	('00010000-0014-705b-a000-6e6e07d4bedc', 'models', 'completed', 0, 1, 1893457922000, 55836673, 1893457922000, 60817409, 1893457922000, 1893457922000, 1893457922000, NULL, 0, 20, false, false, false, false, false, NULL, NULL, 'echo', '{"attempts": 1}', NULL, '{}', 't1-4294967316.w1', 'worker-2', 30000, 1893457922000, true, NULL, NULL, NULL, NULL, '\x207b226e616d65223a2267656e65726963222c226d6f64656c223a5b226d6f64656c222c226d6f64656c735f626336363366312e506167655b4c696e655d222c227b5c226974656d735c223a5b7b5c22736b755c223a5c226e61c3af766520f09f98805c222c5c2270726963655c223a5c22312e31305c222c5c227175616e746974795c223a317d2c7b5c22736b755c223a5c22625c222c5c2270726963655c223a5c2232305c222c5c227175616e746974795c223a337d5d7d222c7b222e6974656d735b305d223a5b226c697374222c227175616e74697479225d7d5d7d', '\x205b226d6f64656c222c226d6f64656c735f626336363366312e506167655b4c696e655d222c227b5c226974656d735c223a5b7b5c22736b755c223a5c226e61c3af766520f09f98805c222c5c2270726963655c223a5c22312e31305c222c5c227175616e746974795c223a317d2c7b5c22736b755c223a5c22625c222c5c2270726963655c223a5c2232305c222c5c227175616e746974795c223a337d5d7d222c7b222e6974656d735b305d223a5b226c697374222c227175616e74697479225d7d5d'),
	('00010000-0015-7a64-a000-8a7d06839eb9', 'models', 'completed', 0, 1, 1893457922000, 56098817, 1893457922000, 61341697, 1893457922000, 1893457922000, 1893457922000, NULL, 0, 20, false, false, false, false, false, NULL, NULL, 'echo', '{"attempts": 1}', NULL, '{}', 't1-4294967317.w1', 'worker-2', 30000, 1893457922000, true, NULL, NULL, NULL, NULL, '\x207b226e616d65223a22726f6f74222c226d6f64656c223a5b226d6f64656c222c226d6f64656c735f626336363366312e496473222c225b312c325d222c7b7d5d7d', '\x205b226d6f64656c222c226d6f64656c735f626336363366312e496473222c225b312c325d222c7b7d5d'),
	('00010000-0016-7025-a000-b4138a9a021e', 'models', 'completed', 0, 1, 1893457922000, 56360961, 1893457922000, 61865985, 1893457922000, 1893457922000, 1893457922000, NULL, 0, 20, false, false, false, false, false, NULL, NULL, 'echo', '{"attempts": 1}', NULL, '{}', 't1-4294967318.w1', 'worker-2', 30000, 1893457922000, true, NULL, NULL, NULL, NULL, '\x207b226e616d65223a226c697374222c226d6f64656c223a5b226c697374222c5b226d6f64656c222c226d6f64656c735f626336363366312e4c696e65222c227b5c22736b755c223a5c226e61c3af766520f09f98805c222c5c2270726963655c223a5c22312e31305c222c5c227175616e746974795c223a317d222c7b22223a5b226c697374222c227175616e74697479225d7d5d2c5b226d6f64656c222c226d6f64656c735f626336363366312e4c696e65222c227b5c22736b755c223a5c22625c222c5c2270726963655c223a5c2232305c222c5c227175616e746974795c223a337d222c7b7d5d5d7d', '\x205b226c697374222c5b226d6f64656c222c226d6f64656c735f626336363366312e4c696e65222c227b5c22736b755c223a5c226e61c3af766520f09f98805c222c5c2270726963655c223a5c22312e31305c222c5c227175616e746974795c223a317d222c7b22223a5b226c697374222c227175616e74697479225d7d5d2c5b226d6f64656c222c226d6f64656c735f626336363366312e4c696e65222c227b5c22736b755c223a5c22625c222c5c2270726963655c223a5c2232305c222c5c227175616e746974795c223a337d222c7b7d5d5d'),
	('00010000-0017-7e19-a000-88adf06c144a', 'models', 'delayed', 0, 1, 1893475922000, 62390273, 1893457922000, 62390273, 1893457922000, 1893475922000, 1893457922000, NULL, 0, 20, false, false, false, false, false, NULL, 'model time', 'fulfil', '{"attempts": 1}', NULL, '{"steps": [0, ["sleep", "in transit"], []], "timeline": [["waiting", 1893457922000], ["active", 1893457922000], ["released", 1893457922000]], "step_totals": [2, 121]}', 't1-4294967319.w1', 'worker-2', 30000, 1893457922000, true, NULL, NULL, NULL, '[["t1-4294967319.w1", false, "lock_lost"]]', '\x207b226f72646572223a5b226d6f64656c222c226d6f64656c735f626336363366312e4f72646572222c227b5c2269645c223a5c2230303030303030302d303030302d303030302d303030302d3030303030303030303030375c222c5c22706c616365645f61745c223a5c22323032392d31322d33315432333a35393a30312e3030303030352b30323a30305c222c5c226c696e65735c223a5b7b5c22736b755c223a5c226e61c3af766520f09f98805c222c5c2270726963655c223a5c22312e31305c222c5c227175616e746974795c223a317d2c7b5c22736b755c223a5c22625c222c5c2270726963655c223a5c2232305c222c5c227175616e746974795c223a337d5d2c5c227374617475735c223a5c22706169645c222c5c2264656c697665725f6f6e5c223a6e756c6c2c5c226c6162656c735c223a7b7d7d222c7b22223a5b226c697374222c2264656c697665725f6f6e222c226c6162656c73225d2c222e6c696e65735b305d223a5b226c697374222c227175616e74697479225d7d5d2c2277616974735f666f72223a2274696d65227d', NULL),
	('00010000-0018-7afb-a000-d67f619699cf', 'models', 'delayed', 0, 1, 1893717122000, 62914561, 1893457922000, 62914561, 1893457922000, 1893717122000, 1893457922000, NULL, 0, 20, false, false, false, false, false, NULL, 'model signal', 'fulfil', '{"attempts": 1}', NULL, '{"steps": [0, ["signal", "approval"], []], "timeline": [["waiting", 1893457922000], ["active", 1893457922000], ["released", 1893457922000]], "step_totals": [2, 121]}', 't1-4294967320.w1', 'worker-2', 30000, 1893457922000, true, NULL, NULL, NULL, '[["t1-4294967320.w1", false, "lock_lost"]]', '\x207b226f72646572223a5b226d6f64656c222c226d6f64656c735f626336363366312e4f72646572222c227b5c2269645c223a5c2230303030303030302d303030302d303030302d303030302d3030303030303030303030375c222c5c22706c616365645f61745c223a5c22323032392d31322d33315432333a35393a30312e3030303030352b30323a30305c222c5c226c696e65735c223a5b7b5c22736b755c223a5c226e61c3af766520f09f98805c222c5c2270726963655c223a5c22312e31305c222c5c227175616e746974795c223a317d2c7b5c22736b755c223a5c22625c222c5c2270726963655c223a5c2232305c222c5c227175616e746974795c223a337d5d2c5c227374617475735c223a5c22706169645c222c5c2264656c697665725f6f6e5c223a6e756c6c2c5c226c6162656c735c223a7b7d7d222c7b22223a5b226c697374222c2264656c697665725f6f6e222c226c6162656c73225d2c222e6c696e65735b305d223a5b226c697374222c227175616e74697479225d7d5d2c2277616974735f666f72223a227369676e616c227d', NULL),
	('00010000-0019-7f81-a000-30c437730edf', 'models', 'waiting-children', 0, 1, 1893457922000, 57147394, 1893457922000, 63700993, 1893457922000, 1893457922000, 1893457922000, NULL, 0, 20, false, true, false, false, false, NULL, 'model child', 'fulfil', '{"attempts": 1}', NULL, '{"links": [null, 0, []], "steps": [0, null, []], "timeline": [["waiting", 1893457922000], ["active", 1893457922000], ["waiting-children", 1893457922000]], "step_totals": [2, 157]}', 't1-4294967321.w1', 'worker-2', 30000, 1893457922000, true, NULL, NULL, NULL, '[["t1-4294967321.w1", false, "lock_lost"]]', '\x207b226f72646572223a5b226d6f64656c222c226d6f64656c735f626336363366312e4f72646572222c227b5c2269645c223a5c2230303030303030302d303030302d303030302d303030302d3030303030303030303030375c222c5c22706c616365645f61745c223a5c22323032392d31322d33315432333a35393a30312e3030303030352b30323a30305c222c5c226c696e65735c223a5b7b5c22736b755c223a5c226e61c3af766520f09f98805c222c5c2270726963655c223a5c22312e31305c222c5c227175616e746974795c223a317d2c7b5c22736b755c223a5c22625c222c5c2270726963655c223a5c2232305c222c5c227175616e746974795c223a337d5d2c5c227374617475735c223a5c22706169645c222c5c2264656c697665725f6f6e5c223a6e756c6c2c5c226c6162656c735c223a7b7d7d222c7b22223a5b226c697374222c2264656c697665725f6f6e222c226c6162656c73225d2c222e6c696e65735b305d223a5b226c697374222c227175616e74697479225d7d5d2c2277616974735f666f72223a226368696c64227d', NULL),
	('00010000-001a-7b9d-a000-179e6c0fd4f5', 'models', 'delayed', 0, 1, 1893472322000, 63438850, 1893457922000, 63438850, 1893457922000, 1893472322000, NULL, NULL, 0, 20, false, false, false, false, false, NULL, NULL, 'echo', '{"attempts": 1}', NULL, '{"links": ["00010000-0019-7f81-a000-30c437730edf", 2, []]}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x207b226e616d65223a226e6573746564222c226d6f64656c223a5b226d6f64656c222c226d6f64656c735f626336363366312e4f72646572222c227b5c2269645c223a5c2230303030303030302d303030302d303030302d303030302d3030303030303030303030375c222c5c22706c616365645f61745c223a5c22323032392d31322d33315432333a35393a30312e3030303030352b30323a30305c222c5c226c696e65735c223a5b7b5c22736b755c223a5c226e61c3af766520f09f98805c222c5c2270726963655c223a5c22312e31305c222c5c227175616e746974795c223a317d2c7b5c22736b755c223a5c22625c222c5c2270726963655c223a5c2232305c222c5c227175616e746974795c223a337d5d2c5c227374617475735c223a5c22706169645c222c5c2264656c697665725f6f6e5c223a6e756c6c2c5c226c6162656c735c223a7b7d7d222c7b22223a5b226c697374222c2264656c697665725f6f6e222c226c6162656c73225d2c222e6c696e65735b305d223a5b226c697374222c227175616e74697479225d7d5d7d', NULL),
	('00010000-001b-7871-a000-2b8b076f3787', 'models', 'waiting', 0, 1, 1893457922000, 66322433, 1893457922000, 66322433, 1893457922000, 1893457922000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'echo', '{"attempts": 1}', NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x207b226e616d65223a226e6573746564222c226d6f64656c223a5b226d6f64656c222c226d6f64656c735f626336363366312e4f72646572222c227b5c2269645c223a5c2230303030303030302d303030302d303030302d303030302d3030303030303030303030375c222c5c22706c616365645f61745c223a5c22323032392d31322d33315432333a35393a30312e3030303030352b30323a30305c222c5c226c696e65735c223a5b7b5c22736b755c223a5c226e61c3af766520f09f98805c222c5c2270726963655c223a5c22312e31305c222c5c227175616e746974795c223a317d2c7b5c22736b755c223a5c22625c222c5c2270726963655c223a5c2232305c222c5c227175616e746974795c223a337d5d2c5c227374617475735c223a5c22706169645c222c5c2264656c697665725f6f6e5c223a6e756c6c2c5c226c6162656c735c223a7b7d7d222c7b22223a5b226c697374222c2264656c697665725f6f6e222c226c6162656c73225d2c222e6c696e65735b305d223a5b226c697374222c227175616e74697479225d7d5d7d', NULL),
	('00010000-001c-7c38-a000-1e8838c0c8fd', 'models', 'waiting', 0, 1, 1893457922000, 66584577, 1893457922000, 66584577, 1893457922000, 1893457922000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'echo', '{"attempts": 1}', NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x207b226e616d65223a22616c6961736573222c226d6f64656c223a5b226d6f64656c222c226d6f64656c735f626336363366312e437573746f6d6572222c227b5c2266756c6c4e616d655c223a5c224164615c222c5c22686f6d65506167655c223a5c2268747470733a2f2f6578616d706c652e636f6d2f6164615c227d222c7b7d5d7d', NULL),
	('00010000-001d-7f06-a000-d3fe701966a0', 'models', 'waiting', 0, 1, 1893457922000, 66846721, 1893457922000, 66846721, 1893457922000, 1893457922000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'echo', '{"attempts": 1}', NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x207b226e616d65223a226f757470757420616c696173222c226d6f64656c223a5b226d6f64656c222c226d6f64656c735f626336363366312e52656e616d6564222c227b5c22757365725f69645c223a337d222c7b7d5d7d', NULL),
	('00010000-001e-78d8-a000-83487eed8d14', 'models', 'waiting', 0, 1, 1893457922000, 67108865, 1893457922000, 67108865, 1893457922000, 1893457922000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'echo', '{"attempts": 1}', NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x207b226e616d65223a22756e696f6e222c226d6f64656c223a5b226d6f64656c222c226d6f64656c735f626336363366312e5061796d656e74222c227b5c226d6574686f645c223a7b5c226b696e645c223a5c227472616e736665725c222c5c2277697468696e5c223a5c225032445c227d7d222c7b222e6d6574686f64223a5b226c697374222c226b696e64225d7d5d7d', NULL),
	('00010000-001f-7587-a000-fd283bab6c39', 'models', 'waiting', 0, 1, 1893457922000, 67371009, 1893457922000, 67371009, 1893457922000, 1893457922000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'echo', '{"attempts": 1}', NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x207b226e616d65223a226578747261206669656c6473222c226d6f64656c223a5b226d6f64656c222c226d6f64656c735f626336363366312e4576656e74222c227b5c22747970655c223a5c22636c69636b5c222c5c22626f64795c223a5c22746578745c222c5c22706f736974696f6e5c223a5b312e352c322e305d2c5c22736f757263655c223a7b5c226964735c223a5b315d7d7d222c7b7d5d7d', NULL),
	('00010000-0020-7ad4-a000-5f233b1a11df', 'models', 'waiting', 0, 1, 1893457922000, 67633153, 1893457922000, 67633153, 1893457922000, 1893457922000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'echo', '{"attempts": 1}', NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x207b226e616d65223a22726563757273697665222c226d6f64656c223a5b226d6f64656c222c226d6f64656c735f626336363366312e43617465676f7279222c227b5c226e616d655c223a5c22616c6c5c222c5c226368696c6472656e5c223a5b7b5c226e616d655c223a5c22626f6f6b735c222c5c226368696c6472656e5c223a5b5d7d5d7d222c7b222e6368696c6472656e5b305d223a5b226c697374222c226368696c6472656e225d7d5d7d', NULL),
	('00010000-0021-7c2c-a000-d789380208a9', 'models', 'waiting', 0, 1, 1893457922000, 67895297, 1893457922000, 67895297, 1893457922000, 1893457922000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'echo', '{"attempts": 1}', NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x207b226e616d65223a2267656e65726963222c226d6f64656c223a5b226d6f64656c222c226d6f64656c735f626336363366312e506167655b4c696e655d222c227b5c226974656d735c223a5b7b5c22736b755c223a5c226e61c3af766520f09f98805c222c5c2270726963655c223a5c22312e31305c222c5c227175616e746974795c223a317d2c7b5c22736b755c223a5c22625c222c5c2270726963655c223a5c2232305c222c5c227175616e746974795c223a337d5d7d222c7b222e6974656d735b305d223a5b226c697374222c227175616e74697479225d7d5d7d', NULL),
	('00010000-0022-7f3c-a000-64af75a89294', 'models', 'waiting', 0, 1, 1893457922000, 68157441, 1893457922000, 68157441, 1893457922000, 1893457922000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'echo', '{"attempts": 1}', NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x207b226e616d65223a22726f6f74222c226d6f64656c223a5b226d6f64656c222c226d6f64656c735f626336363366312e496473222c225b312c325d222c7b7d5d7d', NULL),
	('00010000-0023-7ed2-a000-f89d4a2f20aa', 'models', 'waiting', 0, 1, 1893457922000, 68419585, 1893457922000, 68419585, 1893457922000, 1893457922000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'echo', '{"attempts": 1}', NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x207b226e616d65223a226c697374222c226d6f64656c223a5b226c697374222c5b226d6f64656c222c226d6f64656c735f626336363366312e4c696e65222c227b5c22736b755c223a5c226e61c3af766520f09f98805c222c5c2270726963655c223a5c22312e31305c222c5c227175616e746974795c223a317d222c7b22223a5b226c697374222c227175616e74697479225d7d5d2c5b226d6f64656c222c226d6f64656c735f626336363366312e4c696e65222c227b5c22736b755c223a5c22625c222c5c2270726963655c223a5c2232305c222c5c227175616e746974795c223a337d222c7b7d5d5d7d', NULL),
	('00010000-0024-76a8-a000-ac4b05805975', 'models', 'waiting', 0, 1, 1893457922000, 68681729, 1893457922000, 68681729, 1893457922000, 1893457922000, NULL, NULL, 0, 20, false, false, false, false, false, NULL, NULL, 'fulfil', '{"attempts": 1}', NULL, '{"step_totals": [1, 121]}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x207b226f72646572223a5b226d6f64656c222c226d6f64656c735f626336363366312e4f72646572222c227b5c2269645c223a5c2230303030303030302d303030302d303030302d303030302d3030303030303030303030375c222c5c22706c616365645f61745c223a5c22323032392d31322d33315432333a35393a30312e3030303030352b30323a30305c222c5c226c696e65735c223a5b7b5c22736b755c223a5c226e61c3af766520f09f98805c222c5c2270726963655c223a5c22312e31305c222c5c227175616e746974795c223a317d2c7b5c22736b755c223a5c22625c222c5c2270726963655c223a5c2232305c222c5c227175616e746974795c223a337d5d2c5c227374617475735c223a5c22706169645c222c5c2264656c697665725f6f6e5c223a6e756c6c2c5c226c6162656c735c223a7b7d7d222c7b22223a5b226c697374222c2264656c697665725f6f6e222c226c6162656c73225d2c222e6c696e65735b305d223a5b226c697374222c227175616e74697479225d7d5d2c2277616974735f666f72223a227369676e616c227d', NULL),
	('00020000-0001-797b-a000-75093ceb3ffd', 'exports', 'failed', 0, 1, 1893457980000, 68943874, 1893457980000, 70254593, 1893457980000, 1893457980000, 1893457980000, 1894062780000, 1, 20, false, false, false, false, false, NULL, 'short', 'export', '{"attempts": 1}', NULL, '{"tags": ["bunqueue:on_failure"], "letter": [1893457980000, 1894062780000, null, 0], "stalls": 0, "failure": ["max_attempts_exceeded", "no space", []], "attempts": [[1, 1893457980000, 1893457980000, "unknown", "no space", null, "somebody"]], "timeline": [["waiting", 1893457980000], ["active", 1893457980000], ["failed", 1893457980000]]}', 't3-8589934593.1', 'somebody', 30000, 1893457980000, true, NULL, NULL, NULL, '[["t3-8589934593.1", false, "lock_lost"]]', '\x7b2274657874223a226e61c3af7665227d', NULL),
	('01b8dae3-ea60-7c6e-80f0-c1766fc15191', 'exports', 'prioritized', 1000000, -1999999, 1893457980000, 70385666, 1893457980000, 70385666, 1893457980000, 1893457980000, NULL, NULL, 0, 20, false, false, false, false, false, NULL, NULL, 'export.on_failure', '{"remove_on_complete": true}', NULL, '{"tags": [], "failed_job": "[\"00020000-0001-797b-a000-75093ceb3ffd\", \"exports\", 0, 4, 0, 1893457980000, 1893457980000, 1893457980000, 1893457980000, 1, \"export\", \"{\\\"attempts\\\": 1}\", \"short\", null, {\"tags\": [\"bunqueue:on_failure\"], \"letter\": [1893457980000, 1894062780000, null, 0], \"stalls\": 0, \"failure\": [\"max_attempts_exceeded\", \"no space\", []], \"attempts\": [[1, 1893457980000, 1893457980000, \"unknown\", \"no space\", null, \"somebody\"]], \"timeline\": [[\"waiting\", 1893457980000], [\"active\", 1893457980000], [\"failed\", 1893457980000]]}, -1]"}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x7b2274657874223a226e61c3af7665227d', NULL),
	('00020000-0002-7216-a000-36368b529b4a', 'exports', 'failed', 0, 1, 1893457980000, 69206018, 1893457980000, 70647809, 1893457980000, 1893457980000, 1893457980000, 1894062780000, 1, 20, false, false, false, false, false, NULL, 'long', 'export', '{"attempts": 1}', NULL, '{"tags": ["bunqueue:on_failure"], "letter": [1893457980000, 1894062780000, null, 0], "stalls": 0, "failure": ["max_attempts_exceeded", "no space", []], "attempts": [[1, 1893457980000, 1893457980000, "unknown", "no space", null, "somebody"]], "timeline": [["waiting", 1893457980000], ["active", 1893457980000], ["failed", 1893457980000]]}', 't3-8589934594.1', 'somebody', 30000, 1893457980000, true, NULL, NULL, NULL, '[["t3-8589934594.1", false, "lock_lost"]]', '\x7b2274657874223a226e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f988020227d', NULL),
	('00020000-0003-7ea7-a000-b5bf5eb561a4', 'exports', 'failed', 0, 1, 1893457980000, 69468162, 1893457980000, 71041025, 1893457980000, 1893457980000, NULL, 1894062780000, 0, 20, false, false, false, false, false, NULL, 'longer', 'export', '{"attempts": 1}', NULL, '{"tags": ["bunqueue:on_failure"], "letter": [1893457980000, 1894062780000, null, 0], "failure": ["cancelled", "cancelled before it finished", []], "timeline": [["waiting", 1893457980000], ["failed", 1893457980000]]}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x7b2274657874223a226e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f988020227d', NULL),
	('00040000-000b-73d9-a000-c17211e20b8f', 'accounts', 'waiting', 0, 1, 1893458040000, 102891522, 1893458040000, 102891522, 1893458040000, 1893458040000, NULL, NULL, 0, 20, false, false, false, false, false, '7', NULL, 'notify', '{}', NULL, '{"group": "7"}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x7b226b696e64223a22696e7465676572222c2263616c6c6572223a22777269746572227d', NULL),
	('00030000-0009-73fc-a000-1ea3f17fd374', 'payments', 'completed', 0, 1, 1893458040000, 84017154, 1893458040000, 85852161, 1893458040000, 1893458040000, 1893458040000, NULL, 0, 20, false, false, false, false, false, NULL, 'completed', 'pay', '{"durable": true, "attempts": 1}', NULL, '{"steps": [0, null, []], "step_totals": [1, 20]}', 't5-12884901898.w1', 'worker-2', 30000, 1893458040000, true, NULL, NULL, NULL, NULL, '\x7b226f7574636f6d65223a2272657475726e73227d', '\x227061696422'),
	('00030000-000b-7282-a000-7688e6a16a3b', 'payments', 'failed', 0, 1, 1893458040000, 84803586, 1893458040000, 86376449, 1893458040000, 1893458040000, 1893458040000, 1894062840000, 1, 20, false, false, false, false, false, NULL, 'failed', 'pay', '{"durable": true, "attempts": 1}', NULL, '{"steps": [0, null, []], "letter": [1893458040000, 1894062840000, null, 0], "stalls": 0, "failure": ["max_attempts_exceeded", "ConnectionError: the bank did not answer", ["  File \"/tmp/release-0.9/tests/released/0.7/released_0_7.py\", line 107, in pay", "    raise ConnectionError(\"the bank did not answer\")", "ConnectionError: the bank did not answer"]], "attempts": [[1, 1893458040000, 1893458040000, "unknown", "ConnectionError: the bank did not answer", "ConnectionError", "worker-2"]], "timeline": [["waiting", 1893458040000], ["active", 1893458040000], ["failed", 1893458040000]], "step_totals": [1, 20]}', 't5-12884901899.w1', 'worker-2', 30000, 1893458040000, true, NULL, NULL, NULL, '[["t5-12884901899.w1", false, "lock_lost"]]', '\x7b226f7574636f6d65223a22726169736573227d', NULL),
	('00040000-000c-78d1-a000-16ec1738f7d9', 'accounts', 'waiting', 0, 1, 1893458040000, 103153666, 1893458040000, 103153666, 1893458040000, 1893458040000, NULL, NULL, 0, 20, false, false, false, false, false, '2030-01-02', NULL, 'notify', '{}', NULL, '{"group": "2030-01-02"}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x7b226b696e64223a2264617465222c2263616c6c6572223a22777269746572227d', NULL),
	('01b8dae3-ea60-7f37-a843-2243ba184dee', 'exports', 'prioritized', 1000000, -1999999, 1893457980000, 70778882, 1893457980000, 70778882, 1893457980000, 1893457980000, NULL, NULL, 0, 20, false, false, false, false, false, NULL, NULL, 'export.on_failure', '{"remove_on_complete": true}', NULL, '{"tags": [], "failed_job": "[\"00020000-0002-7216-a000-36368b529b4a\", \"exports\", 0, 4, 0, 1893457980000, 1893457980000, 1893457980000, 1893457980000, 1, \"export\", \"{\\\"attempts\\\": 1}\", \"long\", null, {\"tags\": [\"bunqueue:on_failure\"], \"letter\": [1893457980000, 1894062780000, null, 0], \"stalls\": 0, \"failure\": [\"max_attempts_exceeded\", \"no space\", []], \"attempts\": [[1, 1893457980000, 1893457980000, \"unknown\", \"no space\", null, \"somebody\"]], \"timeline\": [[\"waiting\", 1893457980000], [\"active\", 1893457980000], [\"failed\", 1893457980000]]}, -1]"}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x7b2274657874223a226e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f988020227d', NULL),
	('01b8dae3-ea60-720d-8f23-4ceb0724a8d5', 'exports', 'prioritized', 1000000, -1999999, 1893457980000, 71172098, 1893457980000, 71172098, 1893457980000, 1893457980000, NULL, NULL, 0, 20, false, false, false, false, false, NULL, NULL, 'export.on_failure', '{"remove_on_complete": true}', NULL, '{"tags": [], "failed_job": "[\"00020000-0003-7ea7-a000-b5bf5eb561a4\", \"exports\", 0, 4, 0, 1893457980000, 1893457980000, 1893457980000, null, 0, \"export\", \"{\\\"attempts\\\": 1}\", \"longer\", null, {\"tags\": [\"bunqueue:on_failure\"], \"letter\": [1893457980000, 1894062780000, null, 0], \"failure\": [\"cancelled\", \"cancelled before it finished\", []], \"timeline\": [[\"waiting\", 1893457980000], [\"failed\", 1893457980000]]}, -1]", "free_start": true}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x7b2274657874223a226e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f988020227d', NULL),
	('00020000-0004-7795-a000-b9299a9a80fd', 'texts', 'completed', 0, 1, 1893457980000, 71434241, 1893457980000, 71958529, 1893457980000, 1893457980000, 1893457980000, NULL, 0, 20, false, false, false, false, false, NULL, NULL, 'short', '{}', NULL, '{}', 't3-8589934595.1', 'somebody', 30000, 1893457980000, true, NULL, NULL, NULL, NULL, '\x226e61c3af766522', '\x226e61c3af766522'),
	('00020000-0005-794b-a000-2b8fa02f34a6', 'texts', 'completed', 0, 1, 1893457980000, 72220673, 1893457980000, 72744961, 1893457980000, 1893457980000, 1893457980000, NULL, 0, 20, false, false, false, false, false, NULL, NULL, 'long', '{}', NULL, '{}', 't3-8589934596.1', 'somebody', 30000, 1893457980000, true, NULL, NULL, NULL, NULL, '\x226e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f98802022', '\x226e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f98802022'),
	('00020000-0006-79b0-a000-892310c67fd9', 'texts', 'completed', 0, 1, 1893457980000, 73007105, 1893457980000, 73531393, 1893457980000, 1893457980000, 1893457980000, NULL, 0, 20, false, false, false, false, false, NULL, NULL, 'longer', '{}', NULL, '{}', 't3-8589934597.1', 'somebody', 30000, 1893457980000, true, NULL, NULL, NULL, NULL, '\x226e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f98802022', '\x226e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f98802022'),
	('00030000-0001-7416-a000-4d839f767c45', 'statistics', 'completed', 0, 1, 1893458040000, 74055682, 1893458040000, 76152833, 1893458040000, 1893458040000, 1893458040000, NULL, 0, 20, false, false, false, false, false, NULL, 'integer keys', 'report', '{"attempts": 1}', NULL, '{}', 't5-12884901889.w1', 'worker-1', 30000, 1893458040000, true, NULL, NULL, NULL, NULL, '\x7b226e616d65223a22696e7465676572206b657973227d', '\x205b2264696374222c323033302c322c2232303330222c312c2d312c5b2264696374222c302c5b227475706c65225d5d2c313138303539313632303731373431313330333432342c6e756c6c5d'),
	('00030000-0002-75bc-a000-8fbbbde5c099', 'statistics', 'completed', 0, 1, 1893458040000, 74317826, 1893458040000, 76677121, 1893458040000, 1893458040000, 1893458040000, NULL, 0, 20, false, false, false, false, false, NULL, 'nan', 'report', '{"attempts": 1}', NULL, '{}', 't5-12884901890.w1', 'worker-1', 30000, 1893458040000, true, NULL, NULL, NULL, NULL, '\x7b226e616d65223a226e616e227d', '\x205b22666c6f6174222c226e616e225d'),
	('00030000-0003-7b0c-a000-11fdcb91ce37', 'statistics', 'completed', 0, 1, 1893458040000, 74579970, 1893458040000, 77201409, 1893458040000, 1893458040000, 1893458040000, NULL, 0, 20, false, false, false, false, false, NULL, 'infinity', 'report', '{"attempts": 1}', NULL, '{}', 't5-12884901891.w1', 'worker-1', 30000, 1893458040000, true, NULL, NULL, NULL, NULL, '\x7b226e616d65223a22696e66696e697479227d', '\x205b22666c6f6174222c22696e66225d'),
	('00030000-0004-7d76-a000-d433f1446bea', 'statistics', 'completed', 0, 1, 1893458040000, 74842114, 1893458040000, 77725697, 1893458040000, 1893458040000, 1893458040000, NULL, 0, 20, false, false, false, false, false, NULL, 'negative infinity', 'report', '{"attempts": 1}', NULL, '{}', 't5-12884901892.w1', 'worker-1', 30000, 1893458040000, true, NULL, NULL, NULL, NULL, '\x7b226e616d65223a226e6567617469766520696e66696e697479227d', '\x205b22666c6f6174222c222d696e66225d'),
	('00030000-0005-7a6e-a000-b8c9bd69fe29', 'statistics', 'completed', 0, 1, 1893458040000, 75104258, 1893458040000, 78249985, 1893458040000, 1893458040000, 1893458040000, NULL, 0, 20, false, false, false, false, false, NULL, 'nested', 'report', '{"attempts": 1}', NULL, '{}', 't5-12884901893.w1', 'worker-1', 30000, 1893458040000, true, NULL, NULL, NULL, NULL, '\x7b226e616d65223a226e6573746564227d', '\x207b22726f7773223a5b226c697374222c5b2264696374222c372c5b22666c6f6174222c226e616e225d5d5d2c2272616e6765223a5b227475706c65222c5b22666c6f6174222c222d696e66225d2c5b22666c6f6174222c22696e66225d5d2c22736574223a5b22736574222c5b22666c6f6174222c22696e66225d5d7d'),
	('00030000-0006-787b-a000-0b12ec1d7da0', 'statistics', 'completed', 0, 1, 1893458040000, 75366402, 1893458040000, 78774273, 1893458040000, 1893458040000, 1893458040000, NULL, 0, 20, false, false, false, false, false, NULL, 'long', 'report', '{"attempts": 1}', NULL, '{}', 't5-12884901894.w1', 'worker-1', 30000, 1893458040000, true, NULL, NULL, NULL, NULL, '\x7b226e616d65223a226c6f6e67227d', '\x205b2264696374222c312c226e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f988020222c322c5b22666c6f6174222c226e616e225d5d'),
	('00030000-0008-7c6a-a000-538777330bdb', 'statistics', 'completed', 0, 1, 1893458040000, 79298562, 1893458040000, 80084993, 1893458040000, 1893458040000, 1893458040000, NULL, 0, 20, false, false, false, false, false, NULL, NULL, 'report', '{"attempts": 1}', NULL, '{"links": ["00030000-0007-7d72-a000-10df076ce2ef", 2, []]}', 't5-12884901896.w1', 'worker-1', 30000, 1893458040000, true, NULL, NULL, NULL, NULL, '\x7b226e616d65223a226e6573746564227d', '\x207b22726f7773223a5b226c697374222c5b2264696374222c372c5b22666c6f6174222c226e616e225d5d5d2c2272616e6765223a5b227475706c65222c5b22666c6f6174222c222d696e66225d2c5b22666c6f6174222c22696e66225d5d2c22736574223a5b22736574222c5b22666c6f6174222c22696e66225d5d7d'),
	('00030000-0007-7d72-a000-10df076ce2ef', 'statistics', 'delayed', 0, 1, 1893476040000, 80740353, 1893458040000, 80740353, 1893458040000, 1893476040000, 1893458040000, NULL, 0, 20, false, true, false, false, false, NULL, 'in steps', 'report_in_steps', '{"attempts": 1}', NULL, '{"links": [null, 0, []], "steps": [0, ["sleep", "overnight"], []], "timeline": [["waiting", 1893458040000], ["active", 1893458040000], ["waiting-children", 1893458040000], ["unblocked", 1893458040000], ["active", 1893458040000], ["released", 1893458040000]], "step_totals": [9, 4766]}', 't5-12884901897.w1', 'worker-1', 30000, 1893458040000, true, 1893458040000, NULL, NULL, '[["t5-12884901895.w1", false, "lock_lost"], ["t5-12884901897.w1", false, "lock_lost"]]', '\x7b7d', NULL),
	('00030000-000a-70d4-a000-6413a6233255', 'payments', 'failed', 0, 1, 1893458040000, 84279298, 1893458040000, 84541441, 1893458040000, 1893458040000, NULL, 1894062840000, 0, 20, false, false, false, false, false, NULL, 'cancelled', 'pay', '{"durable": true, "attempts": 1}', NULL, '{"letter": [1893458040000, 1894062840000, null, 0], "failure": ["cancelled", "cancelled before it finished", []], "timeline": [["waiting", 1893458040000], ["failed", 1893458040000]]}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x7b226f7574636f6d65223a2272657475726e73227d', NULL),
	('00030000-000d-7de5-a000-27107814e8a2', 'payments', 'waiting', 0, 1, 1893458040000, 97779713, 1893458040000, 97779713, 1893458040000, 1893458040000, NULL, NULL, 0, 20, false, false, false, false, false, NULL, 'retried', 'pay', '{"durable": true, "attempts": 1}', NULL, '{"steps": [0, null, []], "retried": 1893458040000, "retries": 1, "attempts": [[1, 1893458040000, 1893458040000, "unknown", "ConnectionError: the bank did not answer", "ConnectionError", "worker-2"]], "timeline": [["waiting", 1893458040000], ["active", 1893458040000], ["failed", 1893458040000], ["retried", 1893458040000]], "step_totals": [1, 20]}', 't5-12884901901.w1', 'worker-2', 30000, 1893458040000, true, NULL, NULL, NULL, '[["t5-12884901901.w1", false, "lock_lost"]]', '\x7b226f7574636f6d65223a22726169736573227d', NULL),
	('00030000-000c-75f2-a000-dd971cfb10f6', 'payments', 'failed', 0, 1, 1893458040000, 90439681, 1893458040000, 90963969, 1893458040000, 1893458040000, 1893458040000, 1894062840000, 1, 20, false, false, false, false, false, NULL, 'failed twice', 'pay', '{"durable": true, "attempts": 1}', NULL, '{"steps": [0, null, []], "letter": [1893458040000, 1894062840000, null, 0], "stalls": 0, "failure": ["max_attempts_exceeded", "ConnectionError: the bank did not answer", ["  File \"/tmp/release-0.9/tests/released/0.7/released_0_7.py\", line 107, in pay", "    raise ConnectionError(\"the bank did not answer\")", "ConnectionError: the bank did not answer"]], "retried": 1893458040000, "retries": 1, "attempts": [[1, 1893458040000, 1893458040000, "unknown", "ConnectionError: the bank did not answer", "ConnectionError", "worker-2"], [1, 1893458040000, 1893458040000, "unknown", "ConnectionError: the bank did not answer", "ConnectionError", "worker-2"]], "timeline": [["waiting", 1893458040000], ["active", 1893458040000], ["failed", 1893458040000], ["retried", 1893458040000], ["active", 1893458040000], ["failed", 1893458040000]], "step_totals": [2, 40]}', 't5-12884901902.w1', 'worker-2', 30000, 1893458040000, true, NULL, NULL, NULL, '[["t5-12884901900.w1", false, "lock_lost"], ["t5-12884901902.w1", false, "lock_lost"]]', '\x7b226f7574636f6d65223a22726169736573227d', NULL),
	('00030000-000e-7617-a000-959c3f1f65a8', 'payments', 'waiting', 0, 1, 1893458040000, 93978626, 1893458040000, 94633985, 1893458040000, 1893458040000, 1893458040000, NULL, 0, 20, false, false, false, false, false, NULL, 'requeued after its start', 'pay', '{"durable": true, "attempts": 1}', NULL, '{"steps": [0, null, []], "timeline": [["waiting", 1893458040000], ["active", 1893458040000], ["released", 1893458040000]], "step_totals": [1, 20]}', 't5-12884901903.w1', 'worker-2', 30000, 1893458040000, true, NULL, NULL, NULL, '[["t5-12884901903.w1", false, "lock_lost"]]', '\x7b226f7574636f6d65223a226973207265717565756564227d', NULL),
	('00030000-000f-71a1-a000-afe88b33e968', 'payments', 'active', 9, -17, 1893458040000, 98041858, 1893458040000, 98435074, 1893458040000, 1893458040000, 1893458040000, 1893458070000, 0, 20, false, false, false, false, false, NULL, 'active after its start', 'pay', '{"durable": true, "attempts": 1}', NULL, '{"steps": [0, null, []], "step_totals": [1, 20]}', 't5-12884901904.w1', 'worker-2', 30000, 1893458040000, true, NULL, NULL, NULL, NULL, '\x7b226f7574636f6d65223a226973206b696c6c6564227d', NULL),
	('00030000-0010-73fd-a000-423592edcf45', 'payments', 'active', 9, -17, 1893458040000, 98697218, 1893458040000, 98959362, 1893458040000, 1893458040000, 1893458040000, 1893458070000, 0, 20, false, false, false, false, false, NULL, 'active before its start', 'pay', '{"durable": true, "attempts": 1}', NULL, '{}', 't5-12884901905.1', 'somebody', 30000, 1893458040000, true, NULL, NULL, NULL, NULL, '\x7b226f7574636f6d65223a2272657475726e73227d', NULL),
	('00030000-0011-7bb2-a000-edb2035b7399', 'payments', 'waiting', 0, 1, 1893458040000, 99221506, 1893458040000, 99221506, 1893458040000, 1893458040000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, 'waiting', 'pay', '{"durable": true, "attempts": 1}', NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x7b226f7574636f6d65223a2272657475726e73227d', NULL),
	('00030000-0012-7687-a000-c966377b9aa2', 'payments', 'prioritized', 5, -9, 1893458040000, 99483650, 1893458040000, 99483650, 1893458040000, 1893458040000, NULL, NULL, 0, 20, false, false, false, false, false, NULL, 'prioritized', 'pay', '{"durable": true, "attempts": 1}', NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x7b226f7574636f6d65223a2272657475726e73227d', NULL),
	('00030000-0013-72e9-a000-c82b478c281d', 'payments', 'delayed', 0, 1, 1893465240000, 99745794, 1893458040000, 99745794, 1893458040000, 1893465240000, NULL, NULL, 0, 20, false, false, false, false, false, NULL, 'delayed', 'pay', '{"durable": true, "attempts": 1}', NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x7b226f7574636f6d65223a2272657475726e73227d', NULL),
	('00030000-0014-7de1-a000-1cc9ea959c21', 'payments', 'waiting-children', 0, 1, 1893458040000, 100007938, 1893458040000, 100007938, 1893458040000, 1893458040000, NULL, NULL, 0, 20, false, true, false, false, false, NULL, 'waiting for another job', 'pay', '{"durable": true, "attempts": 1}', NULL, '{"links": [null, 0, []], "timeline": -1}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x7b226f7574636f6d65223a2272657475726e73227d', NULL),
	('00040000-0001-7f2a-a000-74de52e6b438', 'accounts', 'waiting', 0, 1, 1893458040000, 100270082, 1893458040000, 100270082, 1893458040000, 1893458040000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'invoice', '{}', '["invoice:76f218b222805c782227f45d52c3bb63", null, 0, false, null]', '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x7b226b696e64223a2274657874222c2263616c6c6572223a22777269746572227d', NULL),
	('00040000-0002-7651-a000-3270269e0d37', 'accounts', 'waiting', 0, 1, 1893458040000, 100532226, 1893458040000, 100532226, 1893458040000, 1893458040000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'invoice', '{}', '["invoice:c481b32645f0002537aaed6f19067e50", null, 0, false, null]', '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x7b226b696e64223a22696e7465676572222c2263616c6c6572223a22777269746572227d', NULL),
	('00040000-0003-70c5-a000-c7fda6a3a450', 'accounts', 'waiting', 0, 1, 1893458040000, 100794370, 1893458040000, 100794370, 1893458040000, 1893458040000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'invoice', '{}', '["invoice:2faf4f8435bd5e56d67916bb980e75b5", null, 0, false, null]', '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x7b226b696e64223a2264617465222c2263616c6c6572223a22777269746572227d', NULL),
	('00040000-0004-7d23-a000-f082128b2f33', 'accounts', 'waiting', 0, 1, 1893458040000, 101056514, 1893458040000, 101056514, 1893458040000, 1893458040000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'invoice', '{}', '["invoice:841309494d7201a867f965d2d19fd0f6", null, 0, false, null]', '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x7b226b696e64223a2275756964222c2263616c6c6572223a22777269746572227d', NULL),
	('00040000-0005-7181-a000-8e81892f902b', 'accounts', 'waiting', 0, 1, 1893458040000, 101318658, 1893458040000, 101318658, 1893458040000, 1893458040000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'invoice', '{}', '["invoice:88a4a64d46ef9d8687d2264b874723c3", null, 0, false, null]', '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x7b226b696e64223a2270617468222c2263616c6c6572223a22777269746572227d', NULL),
	('00040000-000d-70f2-a000-1ddb6cad4a26', 'accounts', 'waiting', 0, 1, 1893458040000, 103415810, 1893458040000, 103415810, 1893458040000, 1893458040000, NULL, NULL, 0, 20, false, false, false, false, false, '00000000-0000-0000-0000-000000000007', NULL, 'notify', '{}', NULL, '{"group": "00000000-0000-0000-0000-000000000007"}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x7b226b696e64223a2275756964222c2263616c6c6572223a22777269746572227d', NULL),
	('00040000-000e-790c-a000-192cd3ac94af', 'accounts', 'waiting', 0, 1, 1893458040000, 103677954, 1893458040000, 103677954, 1893458040000, 1893458040000, NULL, NULL, 0, 20, false, false, false, false, false, 'reports/7.pdf', NULL, 'notify', '{}', NULL, '{"group": "reports/7.pdf"}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x7b226b696e64223a2270617468222c2263616c6c6572223a22777269746572227d', NULL),
	('00040000-000f-7f28-a000-c1051fb17c23', 'accounts', 'waiting', 0, 1, 1893458040000, 103940098, 1893458040000, 103940098, 1893458040000, 1893458040000, NULL, NULL, 0, 20, false, false, false, false, false, 'free', NULL, 'notify', '{}', NULL, '{"group": "free"}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x7b226b696e64223a22656e756d222c2263616c6c6572223a22777269746572227d', NULL),
	('00040000-0010-7a17-a000-0b3339263059', 'accounts', 'waiting', 0, 1, 1893458040000, 104202242, 1893458040000, 104202242, 1893458040000, 1893458040000, NULL, NULL, 0, 20, false, false, false, false, false, 'None', NULL, 'notify', '{}', NULL, '{"group": "None"}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x7b226b696e64223a226e6f6e65222c2263616c6c6572223a22777269746572227d', NULL),
	('00040000-0011-7953-a000-f48fa09f76b5', 'accounts', 'waiting', 0, 1, 1893458040000, 104464386, 1893458040000, 104464386, 1893458040000, 1893458040000, NULL, NULL, 0, 20, false, false, false, false, false, '2030:1', NULL, 'close_month', '{}', '["close_month:96188b7a4c25d59281b3ed4c622c3733", null, 0, false, null]', '{"group": "2030:1"}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x7b2279656172223a323033302c2263616c6c6572223a22777269746572227d', NULL),
	('00040000-0012-70fd-a000-630ff29d0da9', 'accounts', 'waiting', 0, 1, 1893458040000, 104726530, 1893458040000, 104726530, 1893458040000, 1893458040000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'rebuild', '{}', '["rebuild:e615b16032cbec57a822192cb75be6aa", null, 0, false, null]', '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x7b2263616c6c6572223a22777269746572227d', NULL),
	('00040000-0013-795e-a000-60af93bd04cf', 'accounts', 'delayed', 0, 1, 1893465240000, 104988674, 1893458040000, 104988674, 1893458040000, 1893465240000, NULL, NULL, 0, 20, false, false, false, false, false, '7', NULL, 'index', '{}', '["index:3052a9377d4793089555dc6aad15c41d", null, 2, false, null]', '{"group": "7"}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x7b226163636f756e74223a372c2263616c6c6572223a22777269746572227d', NULL),
	('00040000-0014-70cb-a000-1e29658cda14', 'accounts', 'delayed', 0, 1, 1893458045000, 105250818, 1893458040000, 105250818, 1893458040000, 1893458045000, NULL, NULL, 0, 20, false, false, false, false, false, NULL, NULL, 'sync', '{}', '["sync:13b7617c5cbe74034dbfc27962a72631:aa8", null, 2, false, null]', '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x7b226163636f756e74223a372c2263616c6c6572223a22777269746572227d', NULL),
	('00040000-001c-7ae9-a000-7ba9d0eda82f', 'media', 'failed', 0, 1, 1893458040000, 106954754, 1893458040000, 107216897, 1893458040000, 1893458040000, NULL, 1894062840000, 0, 20, false, true, false, false, false, NULL, 'cancelled', 'publish', '{"attempts": 1}', NULL, '{"links": [null, 0, []], "letter": [1893458040000, 1894062840000, null, 0], "failure": ["cancelled", "cancelled: not needed", []], "timeline": [["waiting-children", 1893458040000], ["failed", 1893458040000]]}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x207b2274657874223a5b2264617461636c617373222c2262756e71756575655f70792e74797065732e526573756c744f66222c226a6f625f6964222c2230303034303030302d303031392d373861362d613030302d613633653234656465366134225d2c22696d616765223a5b2264617461636c617373222c2262756e71756575655f70792e74797065732e526573756c744f66222c226a6f625f6964222c2230303034303030302d303031622d373866362d613030302d643035353465663861613338225d7d', NULL),
	('00040000-001b-78f6-a000-d0554ef8aa38', 'media', 'failed', 0, 1, 1893458040000, 106823682, 1893458040000, 107347969, 1893458040000, 1893458040000, NULL, 1894062840000, 0, 20, false, true, false, false, false, NULL, NULL, 'convert', '{"attempts": 1}', NULL, '{"links": ["00040000-001c-7ae9-a000-7ba9d0eda82f", 0, []], "letter": [1893458040000, 1894062840000, null, 0], "failure": ["cancelled", "cancelled: not needed", []], "timeline": [["waiting-children", 1893458040000], ["failed", 1893458040000]]}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x207b2266696c65223a5b2264617461636c617373222c2262756e71756575655f70792e74797065732e526573756c744f66222c226a6f625f6964222c2230303034303030302d303031612d373932322d613030302d373636353165323761316330225d2c22746f223a22706e67227d', NULL),
	('00040000-001a-7922-a000-76651e27a1c0', 'downloads', 'failed', 0, 1, 1893458040000, 106692610, 1893458040000, 107479041, 1893458040000, 1893458040000, NULL, 1894062840000, 0, 20, false, false, false, false, false, NULL, NULL, 'download', '{"attempts": 1}', NULL, '{"links": ["00040000-001b-78f6-a000-d0554ef8aa38", 0, []], "letter": [1893458040000, 1894062840000, null, 0], "failure": ["cancelled", "cancelled: not needed", []], "timeline": [["waiting", 1893458040000], ["failed", 1893458040000]]}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x7b226e616d65223a2263616e63656c6c65642032222c226f7574636f6d65223a2272657475726e73227d', NULL),
	('00040000-0019-78a6-a000-a63e24ede6a4', 'downloads', 'failed', 0, 1, 1893458040000, 106561538, 1893458040000, 107610113, 1893458040000, 1893458040000, NULL, 1894062840000, 0, 20, false, false, false, false, false, NULL, NULL, 'download', '{"attempts": 1}', NULL, '{"links": ["00040000-001c-7ae9-a000-7ba9d0eda82f", 0, []], "letter": [1893458040000, 1894062840000, null, 0], "failure": ["cancelled", "cancelled: not needed", []], "timeline": [["waiting", 1893458040000], ["failed", 1893458040000]]}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x7b226e616d65223a2263616e63656c6c65642031227d', NULL),
	('00040000-001d-71a6-a000-1dbe2e44158b', 'downloads', 'completed', 0, 1, 1893458040000, 107872258, 1893458040000, 116260865, 1893458040000, 1893458040000, 1893458040000, NULL, 0, 20, false, false, false, false, false, NULL, NULL, 'download', '{"attempts": 1}', NULL, '{"links": ["00040000-0020-718f-a000-135d5f557203", 0, []]}', 't7-17179869188.w1', 'worker-1', 30000, 1893458040000, true, NULL, NULL, NULL, NULL, '\x7b226e616d65223a226661696c65642031227d', '\x224641494c4544203122'),
	('00040000-0018-76b4-a000-cb244a23d596', 'media', 'completed', 0, 1, 1893458040000, 115736577, 1893458040000, 116785153, 1893458040000, 1893458040000, 1893458040000, NULL, 0, 20, false, true, false, false, false, NULL, 'completed', 'publish', '{"attempts": 1}', NULL, '{"links": [null, 0, []], "timeline": 1893458040000}', 't7-17179869189.w1', 'worker-2', 30000, 1893458040000, true, NULL, NULL, NULL, NULL, '\x207b2274657874223a5b2264617461636c617373222c2262756e71756575655f70792e74797065732e526573756c744f66222c226a6f625f6964222c2230303034303030302d303031352d373338392d613030302d386431396639656264616363225d2c22696d616765223a5b2264617461636c617373222c2262756e71756575655f70792e74797065732e526573756c744f66222c226a6f625f6964222c2230303034303030302d303031372d373232312d613030302d376265616462633439366362225d7d', '\x225b5b27434f4d504c455445442031272c2027434f4d504c4554454420322e706e67275d2c207b7d5d22'),
	('00040000-001f-7301-a000-850ca38fd547', 'media', 'failed', 0, 1, 1893458040000, 108134402, 1893458040000, 117440513, 1893458040000, 1893458040000, NULL, 1894062840000, 0, 20, false, true, false, false, false, NULL, NULL, 'convert', '{"attempts": 1}', NULL, '{"links": ["00040000-0020-718f-a000-135d5f557203", 0, []], "letter": [1893458040000, 1894062840000, null, 0], "failure": ["dependency_failed", "child 00040000-001e-7923-a000-a73694e3bf91 of queue ''downloads'' failed: ConnectionError: the server did not answer", []], "timeline": [["waiting-children", 1893458040000], ["failed", 1893458040000]]}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x207b2266696c65223a5b2264617461636c617373222c2262756e71756575655f70792e74797065732e526573756c744f66222c226a6f625f6964222c2230303034303030302d303031652d373932332d613030302d613733363934653362663931225d2c22746f223a22706e67227d', NULL),
	('00040000-0021-7b64-a000-ce428c38fb29', 'downloads', 'completed', 0, 1, 1893458040000, 108527618, 1893458040000, 118095873, 1893458040000, 1893458040000, 1893458040000, NULL, 0, 20, false, false, false, false, false, NULL, NULL, 'download', '{"attempts": 1}', NULL, '{"links": ["00040000-0024-77f1-a000-505234b9b5df", 2, []]}', 't7-17179869191.w1', 'worker-1', 30000, 1893458040000, true, NULL, NULL, NULL, NULL, '\x7b226e616d65223a2269676e6f7265732061206661696c7572652031227d', '\x2249474e4f5245532041204641494c555245203122'),
	('00040000-0028-7ec6-a000-6a7895e761d1', 'media', 'waiting-children', 0, 1, 1893458040000, 109576194, 1893458040000, 109576194, 1893458040000, 1893458040000, NULL, NULL, 0, 20, false, true, false, false, false, NULL, 'waits for a repair', 'publish', '{"attempts": 1}', NULL, '{"links": [null, 0, []], "timeline": -1}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x207b2274657874223a5b2264617461636c617373222c2262756e71756575655f70792e74797065732e526573756c744f66222c226a6f625f6964222c2230303034303030302d303032352d373838312d613030302d656431366165326562313534225d2c22696d616765223a5b2264617461636c617373222c2262756e71756575655f70792e74797065732e526573756c744f66222c226a6f625f6964222c2230303034303030302d303032372d373737332d613030302d316166313530366266326566225d7d', NULL),
	('00040000-002b-72e0-a000-5319cb5c7427', 'media', 'waiting-children', 0, 1, 1893458040000, 110100482, 1893458040000, 110100482, 1893458040000, 1893458040000, NULL, NULL, 0, 20, false, true, false, false, false, NULL, NULL, 'convert', '{"attempts": 1}', NULL, '{"links": ["00040000-002c-7c7a-a000-2ea2b2f14c94", 0, []], "timeline": -1}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x207b2266696c65223a5b2264617461636c617373222c2262756e71756575655f70792e74797065732e526573756c744f66222c226a6f625f6964222c2230303034303030302d303032612d373366392d613030302d386532373463626438376164225d2c22746f223a22706e67227d', NULL),
	('00040000-002c-7c7a-a000-2ea2b2f14c94', 'media', 'waiting-children', 0, 1, 1893458040000, 110231554, 1893458040000, 110231554, 1893458040000, 1893458040000, NULL, NULL, 0, 20, false, true, false, false, false, NULL, 'retrying', 'publish', '{"attempts": 1}', NULL, '{"links": [null, 0, []], "timeline": -1}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x207b2274657874223a5b2264617461636c617373222c2262756e71756575655f70792e74797065732e526573756c744f66222c226a6f625f6964222c2230303034303030302d303032392d373563392d613030302d306139353734303365343330225d2c22696d616765223a5b2264617461636c617373222c2262756e71756575655f70792e74797065732e526573756c744f66222c226a6f625f6964222c2230303034303030302d303032622d373265302d613030302d353331396362356337343237225d7d', NULL),
	('00040000-002e-74cd-a000-d205930d6eaf', 'downloads', 'delayed', 0, 1, 1893465240000, 110624770, 1893458040000, 110624770, 1893458040000, 1893465240000, NULL, NULL, 0, 20, false, false, false, false, false, NULL, NULL, 'download', '{"attempts": 1}', NULL, '{"links": ["00040000-002f-77eb-a000-ff2086734721", 0, []]}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x7b226e616d65223a2268616c6620646f6e652032222c226f7574636f6d65223a2272657475726e73227d', NULL),
	('00040000-002f-77eb-a000-ff2086734721', 'media', 'waiting-children', 0, 1, 1893458040000, 110755842, 1893458040000, 110755842, 1893458040000, 1893458040000, NULL, NULL, 0, 20, false, true, false, false, false, NULL, NULL, 'convert', '{"attempts": 1}', NULL, '{"links": ["00040000-0030-757e-a000-e05ce00902c7", 0, []], "timeline": -1}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x207b2266696c65223a5b2264617461636c617373222c2262756e71756575655f70792e74797065732e526573756c744f66222c226a6f625f6964222c2230303034303030302d303032652d373463642d613030302d643230353933306436656166225d2c22746f223a22706e67227d', NULL),
	('00040000-0030-757e-a000-e05ce00902c7', 'media', 'waiting-children', 0, 1, 1893458040000, 110886914, 1893458040000, 110886914, 1893458040000, 1893458040000, NULL, NULL, 0, 20, false, true, false, false, false, NULL, 'half done', 'publish', '{"attempts": 1}', NULL, '{"links": [null, 0, []], "timeline": -1}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x207b2274657874223a5b2264617461636c617373222c2262756e71756575655f70792e74797065732e526573756c744f66222c226a6f625f6964222c2230303034303030302d303032642d373134662d613030302d343733333365376431626662225d2c22696d616765223a5b2264617461636c617373222c2262756e71756575655f70792e74797065732e526573756c744f66222c226a6f625f6964222c2230303034303030302d303032662d373765622d613030302d666632303836373334373231225d7d', NULL),
	('00040000-0025-7881-a000-ed16ae2eb154', 'downloads', 'completed', 0, 1, 1893458040000, 109182978, 1893458040000, 119406593, 1893458040000, 1893458040000, 1893458040000, NULL, 0, 20, false, false, false, false, false, NULL, NULL, 'download', '{"attempts": 1}', NULL, '{"links": ["00040000-0028-7ec6-a000-6a7895e761d1", 4, []]}', 't7-17179869193.w1', 'worker-1', 30000, 1893458040000, true, NULL, NULL, NULL, NULL, '\x7b226e616d65223a22776169747320666f722061207265706169722031227d', '\x22574149545320464f52204120524550414952203122'),
	('00040000-0026-7c6f-a000-87716d76b07e', 'downloads', 'failed', 0, 1, 1893458040000, 109314050, 1893458040000, 119930881, 1893458040000, 1893458040000, 1893458040000, 1894062840000, 1, 20, false, false, false, false, false, NULL, NULL, 'download', '{"attempts": 1}', NULL, '{"links": ["00040000-0027-7773-a000-1af1506bf2ef", 0, []], "letter": [1893458040000, 1894062840000, null, 0], "stalls": 0, "failure": ["max_attempts_exceeded", "ConnectionError: the server did not answer", ["  File \"/tmp/release-0.9/tests/released/0.8/released_0_8.py\", line 55, in download", "    raise ConnectionError(\"the server did not answer\")", "ConnectionError: the server did not answer"]], "attempts": [[1, 1893458040000, 1893458040000, "unknown", "ConnectionError: the server did not answer", "ConnectionError", "worker-1"]], "timeline": [["waiting", 1893458040000], ["active", 1893458040000], ["failed", 1893458040000]]}', 't7-17179869194.w1', 'worker-1', 30000, 1893458040000, true, NULL, NULL, NULL, '[["t7-17179869194.w1", false, "lock_lost"]]', '\x7b226e616d65223a22776169747320666f722061207265706169722032222c226f7574636f6d65223a22726169736573227d', NULL),
	('00040000-0029-75c9-a000-0a957403e430', 'downloads', 'completed', 0, 1, 1893458040000, 109838338, 1893458040000, 120586241, 1893458040000, 1893458040000, 1893458040000, NULL, 0, 20, false, false, false, false, false, NULL, NULL, 'download', '{"attempts": 1}', NULL, '{"links": ["00040000-002c-7c7a-a000-2ea2b2f14c94", 0, []]}', 't7-17179869195.w1', 'worker-1', 30000, 1893458040000, true, NULL, NULL, NULL, NULL, '\x7b226e616d65223a227265747279696e672031227d', '\x225245545259494e47203122'),
	('00040000-002d-714f-a000-47333e7d1bfb', 'downloads', 'completed', 0, 1, 1893458040000, 110493698, 1893458040000, 121634817, 1893458040000, 1893458040000, 1893458040000, NULL, 0, 20, false, false, false, false, false, NULL, NULL, 'download', '{"attempts": 1}', NULL, '{"links": ["00040000-0030-757e-a000-e05ce00902c7", 0, []]}', 't7-17179869197.w1', 'worker-1', 30000, 1893458040000, true, NULL, NULL, NULL, NULL, '\x7b226e616d65223a2268616c6620646f6e652031227d', '\x2248414c4620444f4e45203122'),
	('00040000-0031-772e-a000-6cc3babced20', 'downloads', 'completed', 0, 1, 1893458040000, 111149058, 1893458040000, 122159105, 1893458040000, 1893458040000, 1893458040000, NULL, 0, 20, false, false, false, false, false, NULL, NULL, 'download', '{"attempts": 1}', NULL, '{"links": ["00040000-0034-7830-a000-e07b1e398f10", 0, []]}', 't7-17179869198.w1', 'worker-1', 30000, 1893458040000, true, NULL, NULL, NULL, NULL, '\x7b226e616d65223a2264656c617965642031227d', '\x2244454c41594544203122'),
	('00040000-0032-79be-a000-4bcf49b64a08', 'downloads', 'completed', 0, 1, 1893458040000, 111280130, 1893458040000, 122683393, 1893458040000, 1893458040000, 1893458040000, NULL, 0, 20, false, false, false, false, false, NULL, NULL, 'download', '{"attempts": 1}', NULL, '{"links": ["00040000-0033-712b-a000-d4acfaecbd38", 0, []]}', 't7-17179869199.w1', 'worker-1', 30000, 1893458040000, true, NULL, NULL, NULL, NULL, '\x7b226e616d65223a2264656c617965642032222c226f7574636f6d65223a226973206c6f6e67227d', '\x226e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f98802022'),
	('00040000-0033-712b-a000-d4acfaecbd38', 'media', 'completed', 0, 1, 1893458040000, 122814465, 1893458040000, 123338753, 1893458040000, 1893458040000, 1893458040000, NULL, 0, 20, false, true, false, false, false, NULL, NULL, 'convert', '{"attempts": 1}', NULL, '{"links": ["00040000-0034-7830-a000-e07b1e398f10", 0, []], "timeline": 1893458040000}', 't7-17179869200.w1', 'worker-2', 30000, 1893458040000, true, NULL, NULL, NULL, NULL, '\x207b2266696c65223a5b2264617461636c617373222c2262756e71756575655f70792e74797065732e526573756c744f66222c226a6f625f6964222c2230303034303030302d303033322d373962652d613030302d346263663439623634613038225d2c22746f223a22706e67227d', '\x226e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880202e706e6722'),
	('00040000-0035-72a3-a000-af4d6b0a18e8', 'downloads', 'completed', 0, 1, 1893458040000, 111804418, 1893458040000, 123994113, 1893458040000, 1893458040000, 1893458040000, NULL, 0, 20, false, false, false, false, false, NULL, NULL, 'download', '{"attempts": 1}', NULL, '{"links": ["00040000-0038-76bf-a000-46c67d2caf82", 0, []]}', 't7-17179869201.w1', 'worker-1', 30000, 1893458040000, true, NULL, NULL, NULL, NULL, '\x7b226e616d65223a2272657061697265642031227d', '\x225245504149524544203122'),
	('00040000-0015-7389-a000-8d19f9ebdacc', 'downloads', 'completed', 0, 1, 1893458040000, 105906178, 1893458040000, 114425857, 1893458040000, 1893458040000, 1893458040000, NULL, 0, 20, false, false, false, false, false, NULL, NULL, 'download', '{"attempts": 1}', NULL, '{"links": ["00040000-0018-76b4-a000-cb244a23d596", 0, []]}', 't7-17179869185.w1', 'worker-1', 30000, 1893458040000, true, NULL, NULL, NULL, NULL, '\x7b226e616d65223a22636f6d706c657465642031227d', '\x22434f4d504c45544544203122'),
	('00040000-0016-78e8-a000-19730becd7b0', 'downloads', 'completed', 0, 1, 1893458040000, 106037250, 1893458040000, 114950145, 1893458040000, 1893458040000, 1893458040000, NULL, 0, 20, false, false, false, false, false, NULL, NULL, 'download', '{"attempts": 1}', NULL, '{"links": ["00040000-0017-7221-a000-7beadbc496cb", 0, []]}', 't7-17179869186.w1', 'worker-1', 30000, 1893458040000, true, NULL, NULL, NULL, NULL, '\x7b226e616d65223a22636f6d706c657465642032222c226f7574636f6d65223a2272657475726e73227d', '\x22434f4d504c45544544203222'),
	('00040000-0017-7221-a000-7beadbc496cb', 'media', 'completed', 0, 1, 1893458040000, 115081217, 1893458040000, 115605505, 1893458040000, 1893458040000, 1893458040000, NULL, 0, 20, false, true, false, false, false, NULL, NULL, 'convert', '{"attempts": 1}', NULL, '{"links": ["00040000-0018-76b4-a000-cb244a23d596", 0, []], "timeline": 1893458040000}', 't7-17179869187.w1', 'worker-2', 30000, 1893458040000, true, NULL, NULL, NULL, NULL, '\x207b2266696c65223a5b2264617461636c617373222c2262756e71756575655f70792e74797065732e526573756c744f66222c226a6f625f6964222c2230303034303030302d303031362d373865382d613030302d313937333062656364376230225d2c22746f223a22706e67227d', '\x22434f4d504c4554454420322e706e6722'),
	('00040000-001e-7923-a000-a73694e3bf91', 'downloads', 'failed', 0, 1, 1893458040000, 108003330, 1893458040000, 117309441, 1893458040000, 1893458040000, 1893458040000, 1894062840000, 1, 20, false, false, false, false, false, NULL, NULL, 'download', '{"attempts": 1}', NULL, '{"links": ["00040000-001f-7301-a000-850ca38fd547", 0, []], "letter": [1893458040000, 1894062840000, null, 0], "stalls": 0, "failure": ["max_attempts_exceeded", "ConnectionError: the server did not answer", ["  File \"/tmp/release-0.9/tests/released/0.8/released_0_8.py\", line 55, in download", "    raise ConnectionError(\"the server did not answer\")", "ConnectionError: the server did not answer"]], "attempts": [[1, 1893458040000, 1893458040000, "unknown", "ConnectionError: the server did not answer", "ConnectionError", "worker-1"]], "timeline": [["waiting", 1893458040000], ["active", 1893458040000], ["failed", 1893458040000]]}', 't7-17179869190.w1', 'worker-1', 30000, 1893458040000, true, NULL, NULL, NULL, '[["t7-17179869190.w1", false, "lock_lost"]]', '\x7b226e616d65223a226661696c65642032222c226f7574636f6d65223a22726169736573227d', NULL),
	('00040000-0020-718f-a000-135d5f557203', 'media', 'failed', 0, 1, 1893458040000, 108265474, 1893458040000, 117571585, 1893458040000, 1893458040000, NULL, 1894062840000, 0, 20, false, true, false, false, false, NULL, 'failed', 'publish', '{"attempts": 1}', NULL, '{"links": [null, 0, []], "letter": [1893458040000, 1894062840000, null, 0], "failure": ["dependency_failed", "child 00040000-001f-7301-a000-850ca38fd547 of queue ''media'' failed: child 00040000-001e-7923-a000-a73694e3bf91 of queue ''downloads'' failed: ConnectionError: the server did not answer", []], "timeline": [["waiting-children", 1893458040000], ["failed", 1893458040000]]}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x207b2274657874223a5b2264617461636c617373222c2262756e71756575655f70792e74797065732e526573756c744f66222c226a6f625f6964222c2230303034303030302d303031642d373161362d613030302d316462653265343431353862225d2c22696d616765223a5b2264617461636c617373222c2262756e71756575655f70792e74797065732e526573756c744f66222c226a6f625f6964222c2230303034303030302d303031662d373330312d613030302d383530636133386664353437225d7d', NULL),
	('00040000-003a-713d-a000-eef8ab1031d0', 'media', 'delayed', 0, 1, 1893465240000, 125435905, 1893458040000, 125435905, 1893458040000, 1893465240000, NULL, NULL, 0, 20, false, true, false, false, false, NULL, 'deleted input', 'publish', '{"attempts": 1}', NULL, '{"links": [null, 0, []], "timeline": 1893458040000}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x207b2274657874223a5b2264617461636c617373222c2262756e71756575655f70792e74797065732e526573756c744f66222c226a6f625f6964222c2230303034303030302d303033392d376636342d613030302d366531663061303937633937225d7d', NULL),
	('00040000-003b-78ed-a000-e0d7c3baea9e', 'downloads', 'completed', 0, 1, 1893458040000, 112852993, 1893458040000, 125960193, 1893458040000, 1893458040000, 1893458040000, NULL, 0, 20, false, false, false, false, false, NULL, NULL, 'download', '{"attempts": 1}', NULL, '{}', 't7-17179869204.w1', 'worker-1', 30000, 1893458040000, true, NULL, NULL, NULL, NULL, '\x7b226e616d65223a226578697374696e67227d', '\x224558495354494e4722'),
	('00040000-0037-7eee-a000-acbe26e87555', 'media', 'waiting-children', 0, 1, 1893458040000, 129761281, 1893458040000, 129892353, 1893458040000, 1893458040000, NULL, NULL, 0, 20, false, true, false, false, false, NULL, NULL, 'convert', '{"attempts": 1}', NULL, '{"links": ["00040000-0038-76bf-a000-46c67d2caf82", 0, []], "retried": 1893458040000, "retries": 1, "timeline": [["waiting-children", 1893458040000], ["failed", 1893458040000], ["retried", 1893458040000], ["waiting-children", 1893458040000]]}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x207b2266696c65223a5b2264617461636c617373222c2262756e71756575655f70792e74797065732e526573756c744f66222c226a6f625f6964222c2230303034303030302d303033362d373537392d613030302d306638326331643366636666225d2c22746f223a22706e67227d', NULL),
	('00040000-0038-76bf-a000-46c67d2caf82', 'media', 'waiting-children', 0, 1, 1893458040000, 130023425, 1893458040000, 130154497, 1893458040000, 1893458040000, NULL, NULL, 0, 20, false, true, false, false, false, NULL, 'repaired', 'publish', '{"attempts": 1}', NULL, '{"links": [null, 0, []], "retried": 1893458040000, "retries": 1, "timeline": [["waiting-children", 1893458040000], ["failed", 1893458040000], ["retried", 1893458040000], ["waiting-children", 1893458040000]]}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x207b2274657874223a5b2264617461636c617373222c2262756e71756575655f70792e74797065732e526573756c744f66222c226a6f625f6964222c2230303034303030302d303033352d373261332d613030302d616634643662306131386538225d2c22696d616765223a5b2264617461636c617373222c2262756e71756575655f70792e74797065732e526573756c744f66222c226a6f625f6964222c2230303034303030302d303033372d376565652d613030302d616362653236653837353535225d7d', NULL),
	('00040000-0040-7cc0-a000-11cd9474031b', 'media', 'waiting-children', 0, 1, 1893458040000, 130809858, 1893458040000, 130809858, 1893458040000, 1893458040000, NULL, NULL, 0, 20, false, true, false, false, false, NULL, 'active', 'publish', '{"attempts": 1}', NULL, '{"links": [null, 0, []], "timeline": -1}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x207b2274657874223a5b2264617461636c617373222c2262756e71756575655f70792e74797065732e526573756c744f66222c226a6f625f6964222c2230303034303030302d303033642d373537312d613030302d323432343530353163316363225d2c22696d616765223a5b2264617461636c617373222c2262756e71756575655f70792e74797065732e526573756c744f66222c226a6f625f6964222c2230303034303030302d303033662d373766322d613030302d363134343938323839666364225d7d', NULL),
	('00040000-0041-7119-a000-a72d74c9df6a', 'downloads', 'waiting', 0, 1, 1893458040000, 131334146, 1893458040000, 131334146, 1893458040000, 1893458040000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'download', '{"attempts": 1}', NULL, '{"links": ["00040000-0044-7b27-a000-1594795e8229", 0, []]}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x7b226e616d65223a2277616974696e672031227d', NULL),
	('00040000-0022-7907-a000-a70c1012f037', 'downloads', 'failed', 0, 1, 1893458040000, 108658690, 1893458040000, 118620161, 1893458040000, 1893458040000, 1893458040000, 1894062840000, 1, 20, false, false, false, false, false, NULL, NULL, 'download', '{"attempts": 1}', NULL, '{"links": ["00040000-0023-79e7-a000-769b0f4205b4", 0, []], "letter": [1893458040000, 1894062840000, null, 0], "stalls": 0, "failure": ["max_attempts_exceeded", "ConnectionError: the server did not answer", ["  File \"/tmp/release-0.9/tests/released/0.8/released_0_8.py\", line 55, in download", "    raise ConnectionError(\"the server did not answer\")", "ConnectionError: the server did not answer"]], "attempts": [[1, 1893458040000, 1893458040000, "unknown", "ConnectionError: the server did not answer", "ConnectionError", "worker-1"]], "timeline": [["waiting", 1893458040000], ["active", 1893458040000], ["failed", 1893458040000]]}', 't7-17179869192.w1', 'worker-1', 30000, 1893458040000, true, NULL, NULL, NULL, '[["t7-17179869192.w1", false, "lock_lost"]]', '\x7b226e616d65223a2269676e6f7265732061206661696c7572652032222c226f7574636f6d65223a22726169736573227d', NULL),
	('00040000-0023-79e7-a000-769b0f4205b4', 'media', 'failed', 0, 1, 1893458040000, 108789762, 1893458040000, 118751233, 1893458040000, 1893458040000, NULL, 1894062840000, 0, 20, false, true, false, false, false, NULL, NULL, 'convert', '{"attempts": 1}', NULL, '{"links": ["00040000-0024-77f1-a000-505234b9b5df", 2, []], "letter": [1893458040000, 1894062840000, null, 0], "failure": ["dependency_failed", "child 00040000-0022-7907-a000-a70c1012f037 of queue ''downloads'' failed: ConnectionError: the server did not answer", []], "timeline": [["waiting-children", 1893458040000], ["failed", 1893458040000]]}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x207b2266696c65223a5b2264617461636c617373222c2262756e71756575655f70792e74797065732e526573756c744f66222c226a6f625f6964222c2230303034303030302d303032322d373930372d613030302d613730633130313266303337225d2c22746f223a22706e67227d', NULL),
	('00040000-0024-77f1-a000-505234b9b5df', 'media', 'delayed', 0, 1, 1893465240000, 118882305, 1893458040000, 118882305, 1893458040000, 1893465240000, NULL, NULL, 0, 20, false, true, false, false, false, NULL, 'ignores a failure', 'publish', '{"attempts": 1}', NULL, '{"links": [null, 0, []], "timeline": 1893458040000}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x207b2274657874223a5b2264617461636c617373222c2262756e71756575655f70792e74797065732e526573756c744f66222c226a6f625f6964222c2230303034303030302d303032312d376236342d613030302d636534323863333866623239225d2c22696d616765223a5b2264617461636c617373222c2262756e71756575655f70792e74797065732e526573756c744f66222c226a6f625f6964222c2230303034303030302d303032332d373965372d613030302d373639623066343230356234225d7d', NULL),
	('00040000-0027-7773-a000-1af1506bf2ef', 'media', 'failed', 0, 1, 1893458040000, 109445122, 1893458040000, 120061953, 1893458040000, 1893458040000, NULL, 1894062840000, 0, 20, false, true, false, false, false, NULL, NULL, 'convert', '{"attempts": 1}', NULL, '{"links": ["00040000-0028-7ec6-a000-6a7895e761d1", 4, []], "letter": [1893458040000, 1894062840000, null, 0], "failure": ["dependency_failed", "child 00040000-0026-7c6f-a000-87716d76b07e of queue ''downloads'' failed: ConnectionError: the server did not answer", []], "timeline": [["waiting-children", 1893458040000], ["failed", 1893458040000]]}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x207b2266696c65223a5b2264617461636c617373222c2262756e71756575655f70792e74797065732e526573756c744f66222c226a6f625f6964222c2230303034303030302d303032362d376336662d613030302d383737313664373662303765225d2c22746f223a22706e67227d', NULL),
	('00040000-002a-73f9-a000-8e274cbd87ad', 'downloads', 'delayed', 0, 1, 1893465450315, 121110529, 1893458040000, 121110529, 1893458040000, 1893465450315, 1893458040000, NULL, 1, 20, false, false, false, false, false, NULL, NULL, 'download', '{"backoff": ["fixed", 7200000, 3153600000000, 0.2], "attempts": 2}', NULL, '{"links": ["00040000-002b-72e0-a000-5319cb5c7427", 0, []], "stalls": 0, "failure": ["unknown", "ConnectionError: the server did not answer", ["  File \"/tmp/release-0.9/tests/released/0.8/released_0_8.py\", line 55, in download", "    raise ConnectionError(\"the server did not answer\")", "ConnectionError: the server did not answer"]], "attempts": [[1, 1893458040000, 1893458040000, "unknown", "ConnectionError: the server did not answer", "ConnectionError", "worker-1"]], "timeline": [["waiting", 1893458040000], ["active", 1893458040000], ["retrying", 1893458040000]]}', 't7-17179869196.w1', 'worker-1', 30000, 1893458040000, true, NULL, NULL, NULL, '[["t7-17179869196.w1", false, "lock_lost"]]', '\x7b226e616d65223a227265747279696e672032222c226f7574636f6d65223a22726169736573227d', NULL),
	('00040000-0034-7830-a000-e07b1e398f10', 'media', 'delayed', 0, 1, 1893465240000, 123469825, 1893458040000, 123469825, 1893458040000, 1893465240000, NULL, NULL, 0, 20, false, true, false, false, false, NULL, 'delayed', 'publish', '{"attempts": 1}', NULL, '{"links": [null, 0, []], "timeline": 1893458040000}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x207b2274657874223a5b2264617461636c617373222c2262756e71756575655f70792e74797065732e526573756c744f66222c226a6f625f6964222c2230303034303030302d303033312d373732652d613030302d366363336261626365643230225d2c22696d616765223a5b2264617461636c617373222c2262756e71756575655f70792e74797065732e526573756c744f66222c226a6f625f6964222c2230303034303030302d303033332d373132622d613030302d643461636661656362643338225d7d', NULL),
	('00040000-003c-7d17-a000-f9ace01f5057', 'media', 'delayed', 0, 1, 1893465240000, 129368066, 1893458040000, 129368066, 1893458040000, 1893465240000, NULL, NULL, 0, 20, false, true, false, false, false, NULL, 'existing input', 'publish', '{"attempts": 1}', NULL, '{"links": [null, 0, []]}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x207b2274657874223a5b2264617461636c617373222c2262756e71756575655f70792e74797065732e526573756c744f66222c226a6f625f6964222c2230303034303030302d303033622d373865642d613030302d653064376333626165613965225d7d', NULL),
	('00040000-0036-7579-a000-0f82c1d3fcff', 'downloads', 'waiting', 0, 1, 1893458040000, 129630209, 1893458040000, 129630209, 1893458040000, 1893458040000, NULL, NULL, 0, 20, false, false, false, false, false, NULL, NULL, 'download', '{"attempts": 1}', NULL, '{"links": ["00040000-0037-7eee-a000-acbe26e87555", 0, []], "retried": 1893458040000, "retries": 1, "attempts": [[1, 1893458040000, 1893458040000, "unknown", "ConnectionError: the server did not answer", "ConnectionError", "worker-1"]], "timeline": [["waiting", 1893458040000], ["active", 1893458040000], ["failed", 1893458040000], ["retried", 1893458040000]]}', 't7-17179869202.w1', 'worker-1', 30000, 1893458040000, true, NULL, NULL, NULL, '[["t7-17179869202.w1", false, "lock_lost"]]', '\x7b226e616d65223a2272657061697265642032222c226f7574636f6d65223a22726169736573227d', NULL),
	('00040000-003d-7571-a000-24245051c1cc', 'downloads', 'waiting', 0, 1, 1893458040000, 130416642, 1893458040000, 130416642, 1893458040000, 1893458040000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'download', '{"attempts": 1}', NULL, '{"links": ["00040000-0040-7cc0-a000-11cd9474031b", 0, []]}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x7b226e616d65223a226163746976652031227d', NULL),
	('00040000-003f-77f2-a000-614498289fcd', 'media', 'waiting-children', 0, 1, 1893458040000, 130678786, 1893458040000, 130678786, 1893458040000, 1893458040000, NULL, NULL, 0, 20, false, true, false, false, false, NULL, NULL, 'convert', '{"attempts": 1}', NULL, '{"links": ["00040000-0040-7cc0-a000-11cd9474031b", 0, []], "timeline": -1}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x207b2266696c65223a5b2264617461636c617373222c2262756e71756575655f70792e74797065732e526573756c744f66222c226a6f625f6964222c2230303034303030302d303033652d373539612d613030302d353461376231666565303866225d2c22746f223a22706e67227d', NULL),
	('00040000-003e-759a-a000-54a7b1fee08f', 'downloads', 'active', 9, -17, 1893458040000, 130547714, 1893458040000, 131072002, 1893458040000, 1893458040000, 1893458040000, 1893458070000, 0, 20, false, false, false, false, false, NULL, NULL, 'download', '{"backoff": ["fixed", 1000, 3153600000000, 0.0], "attempts": 2}', NULL, '{"links": ["00040000-003f-77f2-a000-614498289fcd", 0, []]}', 't7-17179869205.w1', 'worker-1', 30000, 1893458040000, true, NULL, NULL, NULL, NULL, '\x7b226e616d65223a226163746976652032222c226f7574636f6d65223a226973206b696c6c6564227d', NULL),
	('00040000-0042-717f-a000-5e83d70820fe', 'downloads', 'waiting', 0, 1, 1893458040000, 131465218, 1893458040000, 131465218, 1893458040000, 1893458040000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'download', '{"attempts": 1}', NULL, '{"links": ["00040000-0043-7451-a000-abd8f1d69ed6", 0, []]}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x7b226e616d65223a2277616974696e672032222c226f7574636f6d65223a2272657475726e73227d', NULL),
	('00040000-0043-7451-a000-abd8f1d69ed6', 'media', 'waiting-children', 0, 1, 1893458040000, 131596290, 1893458040000, 131596290, 1893458040000, 1893458040000, NULL, NULL, 0, 20, false, true, false, false, false, NULL, NULL, 'convert', '{"attempts": 1}', NULL, '{"links": ["00040000-0044-7b27-a000-1594795e8229", 0, []], "timeline": -1}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x207b2266696c65223a5b2264617461636c617373222c2262756e71756575655f70792e74797065732e526573756c744f66222c226a6f625f6964222c2230303034303030302d303034322d373137662d613030302d356538336437303832306665225d2c22746f223a22706e67227d', NULL),
	('00040000-0044-7b27-a000-1594795e8229', 'media', 'waiting-children', 0, 1, 1893458040000, 131727362, 1893458040000, 131727362, 1893458040000, 1893458040000, NULL, NULL, 0, 20, false, true, false, false, false, NULL, 'waiting', 'publish', '{"attempts": 1}', NULL, '{"links": [null, 0, []], "timeline": -1}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x207b2274657874223a5b2264617461636c617373222c2262756e71756575655f70792e74797065732e526573756c744f66222c226a6f625f6964222c2230303034303030302d303034312d373131392d613030302d613732643734633964663661225d2c22696d616765223a5b2264617461636c617373222c2262756e71756575655f70792e74797065732e526573756c744f66222c226a6f625f6964222c2230303034303030302d303034332d373435312d613030302d616264386631643639656436225d7d', NULL),
	('00040000-0045-710a-a000-3d6baa05e11a', 'downloads', 'waiting', 0, 1, 1893458040000, 131989506, 1893458040000, 131989506, 1893458040000, 1893458040000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'download', '{"attempts": 1}', NULL, '{"links": ["00040000-0048-793f-a000-448ba5aa3c81", 0, []]}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x7b226e616d65223a227072696f726974697a65642031227d', NULL),
	('00040000-0046-7bb2-a000-d4200f88080b', 'downloads', 'prioritized', 5, -9, 1893458040000, 132120578, 1893458040000, 132120578, 1893458040000, 1893458040000, NULL, NULL, 0, 20, false, false, false, false, false, NULL, NULL, 'download', '{"attempts": 1}', NULL, '{"links": ["00040000-0047-74f4-a000-26dcb394fb36", 0, []]}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x7b226e616d65223a227072696f726974697a65642032222c226f7574636f6d65223a2272657475726e73227d', NULL),
	('00040000-0047-74f4-a000-26dcb394fb36', 'media', 'waiting-children', 0, 1, 1893458040000, 132251650, 1893458040000, 132251650, 1893458040000, 1893458040000, NULL, NULL, 0, 20, false, true, false, false, false, NULL, NULL, 'convert', '{"attempts": 1}', NULL, '{"links": ["00040000-0048-793f-a000-448ba5aa3c81", 0, []], "timeline": -1}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x207b2266696c65223a5b2264617461636c617373222c2262756e71756575655f70792e74797065732e526573756c744f66222c226a6f625f6964222c2230303034303030302d303034362d376262322d613030302d643432303066383830383062225d2c22746f223a22706e67227d', NULL),
	('00040000-0048-793f-a000-448ba5aa3c81', 'media', 'waiting-children', 0, 1, 1893458040000, 132382722, 1893458040000, 132382722, 1893458040000, 1893458040000, NULL, NULL, 0, 20, false, true, false, false, false, NULL, 'prioritized', 'publish', '{"attempts": 1}', NULL, '{"links": [null, 0, []], "timeline": -1}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x207b2274657874223a5b2264617461636c617373222c2262756e71756575655f70792e74797065732e526573756c744f66222c226a6f625f6964222c2230303034303030302d303034352d373130612d613030302d336436626161303565313161225d2c22696d616765223a5b2264617461636c617373222c2262756e71756575655f70792e74797065732e526573756c744f66222c226a6f625f6964222c2230303034303030302d303034372d373466342d613030302d323664636233393466623336225d7d', NULL),
	('00040000-0049-7ae6-a000-58f3fe3b890b', 'downloads', 'waiting', 0, 1, 1893458040000, 132644866, 1893458040000, 132644866, 1893458040000, 1893458040000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'download', '{"attempts": 1}', NULL, '{"links": ["00040000-004a-7721-a000-5837d269a9a5", 0, []]}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x7b226e616d65223a22736861726564227d', NULL),
	('00040000-004a-7721-a000-5837d269a9a5', 'media', 'waiting-children', 0, 1, 1893458040000, 132775938, 1893458040000, 132775938, 1893458040000, 1893458040000, NULL, NULL, 0, 20, false, true, false, false, false, NULL, NULL, 'convert', '{"attempts": 1}', NULL, '{"links": ["00040000-004b-7b77-a000-4eb548db40af", 0, []], "timeline": -1}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x207b2266696c65223a5b2264617461636c617373222c2262756e71756575655f70792e74797065732e526573756c744f66222c226a6f625f6964222c2230303034303030302d303034392d376165362d613030302d353866336665336238393062225d2c22746f223a22706e67227d', NULL),
	('00040000-004b-7b77-a000-4eb548db40af', 'media', 'waiting-children', 0, 1, 1893458040000, 132907010, 1893458040000, 132907010, 1893458040000, 1893458040000, NULL, NULL, 0, 20, false, true, false, false, false, NULL, 'containers', 'publish', '{"attempts": 1}', NULL, '{"links": [null, 0, []], "timeline": -1}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x207b2274657874223a5b226c697374222c5b2264617461636c617373222c2262756e71756575655f70792e74797065732e526573756c744f66222c226a6f625f6964222c2230303034303030302d303034612d373732312d613030302d353833376432363961396135225d2c315d2c22696d616765223a5b227475706c65222c322c5b2264617461636c617373222c2262756e71756575655f70792e74797065732e526573756c744f66222c226a6f625f6964222c2230303034303030302d303034392d376165362d613030302d353866336665336238393062225d5d2c2262795f6e616d65223a7b2261223a5b2264617461636c617373222c2262756e71756575655f70792e74797065732e526573756c744f66222c226a6f625f6964222c2230303034303030302d303034612d373732312d613030302d353833376432363961396135225d7d2c226f6e65223a5b2264617461636c617373222c2262756e71756575655f70792e74797065732e526573756c744f66222c226a6f625f6964222c2230303034303030302d303034612d373732312d613030302d353833376432363961396135225d7d', NULL),
	('00040000-004c-7e31-a000-512862c33a4f', 'downloads', 'waiting', 0, 1, 1893458040000, 133169154, 1893458040000, 133169154, 1893458040000, 1893458040000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'download', '{"attempts": 1}', NULL, '{"links": ["00040000-004d-758d-a000-5563ab2cd31e", 0, []]}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x7b226e616d65223a22756e75736564227d', NULL),
	('00040000-004d-758d-a000-5563ab2cd31e', 'media', 'waiting-children', 0, 1, 1893458040000, 133300226, 1893458040000, 133300226, 1893458040000, 1893458040000, NULL, NULL, 0, 20, false, true, false, false, false, NULL, 'no result', 'publish', '{"attempts": 1}', NULL, '{"links": [null, 0, []], "timeline": -1}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x7b7d', NULL),
	('00050000-0007-79ac-a000-d8ace5f6db1d', 'scans', 'completed', 0, 1, 1893458040000, 135659522, 1893458040000, 136577025, 1893458040000, 1893458040000, 1893458040000, NULL, 0, 20, false, false, false, false, false, NULL, NULL, 'scan', '{"attempts": 1}', NULL, '{"links": ["00050000-0009-7efb-a000-6fbf8de4ab47", 0, []]}', 't9-21474836482.w1', 'worker-1', 30000, 1893458040000, true, NULL, NULL, NULL, NULL, '\x7b2270616765223a22636f6d706c657465642031227d', '\x22434f4d504c45544544203122'),
	('00050000-0002-7446-a000-2ebf5f915ef0', 'books', 'waiting-children', 0, 1, 1893458040000, 134086658, 1893458040000, 137625601, 1893458040000, 1893458040000, 1893458040000, NULL, 0, 20, false, true, false, false, false, NULL, 'half done', 'digitize', '{"attempts": 1}', NULL, '{"links": [null, 0, []], "steps": [0, null, []], "timeline": [["waiting", 1893458040000], ["active", 1893458040000], ["waiting-children", 1893458040000]], "step_totals": [2, 65]}', 't9-21474836483.w1', 'worker-2', 30000, 1893458040000, true, NULL, NULL, NULL, '[["t9-21474836483.w1", false, "lock_lost"]]', '\x7b22626f6f6b223a2268616c6620646f6e65227d', NULL),
	('00050000-0008-7558-a000-298e14b044d7', 'scans', 'completed', 0, 1, 1893458040000, 135659523, 1893458040000, 138149889, 1893458040000, 1893458040000, 1893458040000, NULL, 0, 20, false, false, false, false, false, NULL, NULL, 'scan', '{"attempts": 1}', NULL, '{"links": ["00050000-0009-7efb-a000-6fbf8de4ab47", 0, []]}', 't9-21474836484.w1', 'worker-1', 30000, 1893458040000, true, NULL, NULL, NULL, NULL, '\x7b2270616765223a22636f6d706c657465642032222c226661696c73223a66616c73657d', '\x22434f4d504c45544544203222'),
	('00050000-000b-7ba6-a000-ace60a78250f', 'scans', 'delayed', 0, 1, 1893465240000, 137232386, 1893458040000, 137232386, 1893458040000, 1893465240000, NULL, NULL, 0, 20, false, false, false, false, false, NULL, NULL, 'scan', '{"attempts": 1}', NULL, '{"links": ["00050000-000c-72b5-a000-ebaa61076dc3", 0, []]}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x7b2270616765223a2268616c6620646f6e652032222c226661696c73223a66616c73657d', NULL),
	('00050000-000c-72b5-a000-ebaa61076dc3', 'scans', 'waiting-children', 0, 1, 1893458040000, 137363458, 1893458040000, 137363458, 1893458040000, 1893458040000, NULL, NULL, 0, 20, false, true, false, false, false, NULL, NULL, 'bind', '{"attempts": 1}', NULL, '{"links": ["00050000-0002-7446-a000-2ebf5f915ef0", 2, []], "timeline": -1}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x207b227061676573223a5b226c697374222c5b2264617461636c617373222c2262756e71756575655f70792e74797065732e526573756c744f66222c226a6f625f6964222c2230303035303030302d303030612d376233332d613030302d396134373964646363366638225d2c5b2264617461636c617373222c2262756e71756575655f70792e74797065732e526573756c744f66222c226a6f625f6964222c2230303035303030302d303030622d376261362d613030302d616365363061373832353066225d5d7d', NULL),
	('00050000-000a-7b33-a000-9a479ddcc6f8', 'scans', 'completed', 0, 1, 1893458040000, 137101314, 1893458040000, 139722753, 1893458040000, 1893458040000, 1893458040000, NULL, 0, 20, false, false, false, false, false, NULL, NULL, 'scan', '{"attempts": 1}', NULL, '{"links": ["00050000-000c-72b5-a000-ebaa61076dc3", 0, []]}', 't9-21474836486.w1', 'worker-1', 30000, 1893458040000, true, NULL, NULL, NULL, NULL, '\x7b2270616765223a2268616c6620646f6e652031227d', '\x2248414c4620444f4e45203122'),
	('00050000-0009-7efb-a000-6fbf8de4ab47', 'scans', 'completed', 0, 1, 1893458040000, 138280961, 1893458040000, 141295617, 1893458040000, 1893458040000, 1893458040000, NULL, 0, 20, false, true, false, false, false, NULL, NULL, 'bind', '{"attempts": 1}', NULL, '{"links": ["00050000-0001-79cf-a000-bac67687a66e", 2, []], "timeline": 1893458040000}', 't9-21474836488.w1', 'worker-1', 30000, 1893458040000, true, NULL, NULL, NULL, NULL, '\x207b227061676573223a5b226c697374222c5b2264617461636c617373222c2262756e71756575655f70792e74797065732e526573756c744f66222c226a6f625f6964222c2230303035303030302d303030372d373961632d613030302d643861636535663664623164225d2c5b2264617461636c617373222c2262756e71756575655f70792e74797065732e526573756c744f66222c226a6f625f6964222c2230303035303030302d303030382d373535382d613030302d323938653134623034346437225d5d7d', '\x22434f4d504c455445442031202b20434f4d504c45544544203222'),
	('00050000-000d-7f23-a000-b2ccb4174a67', 'scans', 'completed', 0, 1, 1893458040000, 138805250, 1893458040000, 142868481, 1893458040000, 1893458040000, 1893458040000, NULL, 0, 20, false, false, false, false, false, NULL, NULL, 'scan', '{"attempts": 1}', NULL, '{"links": ["00050000-000f-76c2-a000-ea41b99de255", 0, []]}', 't9-21474836490.w1', 'worker-1', 30000, 1893458040000, true, NULL, NULL, NULL, NULL, '\x7b2270616765223a226661696c65642031227d', '\x224641494c4544203122'),
	('00050000-000f-76c2-a000-ea41b99de255', 'scans', 'failed', 0, 1, 1893458040000, 138936322, 1893458040000, 144572417, 1893458040000, 1893458040000, NULL, 1894062840000, 0, 20, false, true, false, false, false, NULL, NULL, 'bind', '{"attempts": 1}', NULL, '{"links": ["00050000-0003-72fa-a000-7320237751aa", 2, []], "letter": [1893458040000, 1894062840000, null, 0], "failure": ["dependency_failed", "child 00050000-000e-7f38-a000-682573b7a490 of queue ''scans'' failed: OSError: the scanner is jammed", []], "timeline": [["waiting-children", 1893458040000], ["failed", 1893458040000]]}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x207b227061676573223a5b226c697374222c5b2264617461636c617373222c2262756e71756575655f70792e74797065732e526573756c744f66222c226a6f625f6964222c2230303035303030302d303030642d376632332d613030302d623263636234313734613637225d2c5b2264617461636c617373222c2262756e71756575655f70792e74797065732e526573756c744f66222c226a6f625f6964222c2230303035303030302d303030652d376633382d613030302d363832353733623761343930225d5d7d', NULL),
	('00050000-0010-72b1-a000-e188283b73a6', 'scans', 'completed', 0, 1, 1893458040000, 140247042, 1893458040000, 145752065, 1893458040000, 1893458040000, 1893458040000, NULL, 0, 20, false, false, false, false, false, NULL, NULL, 'scan', '{"attempts": 1}', NULL, '{"links": ["00050000-0012-721e-a000-6a461c670ea9", 0, []]}', 't9-21474836494.w1', 'worker-1', 30000, 1893458040000, true, NULL, NULL, NULL, NULL, '\x7b2270616765223a2263616e63656c6c65642031227d', '\x2243414e43454c4c4544203122'),
	('00050000-0013-7df2-a000-965b819ad93b', 'scans', 'completed', 0, 1, 1893458040000, 141950978, 1893458040000, 146800641, 1893458040000, 1893458040000, 1893458040000, NULL, 0, 20, false, false, false, false, false, NULL, NULL, 'scan', '{"attempts": 1}', NULL, '{"links": ["00050000-0015-7103-a000-63c5972651da", 0, []]}', 't9-21474836496.w1', 'worker-1', 30000, 1893458040000, true, NULL, NULL, NULL, NULL, '\x7b2270616765223a22736c656570696e672031227d', '\x22534c454550494e47203122'),
	('00050000-0014-7fdb-a000-119aec801bdf', 'scans', 'completed', 0, 1, 1893458040000, 141950979, 1893458040000, 147324929, 1893458040000, 1893458040000, 1893458040000, NULL, 0, 20, false, false, false, false, false, NULL, NULL, 'scan', '{"attempts": 1}', NULL, '{"links": ["00050000-0015-7103-a000-63c5972651da", 0, []]}', 't9-21474836497.w1', 'worker-1', 30000, 1893458040000, true, NULL, NULL, NULL, NULL, '\x7b2270616765223a22736c656570696e672032222c226661696c73223a66616c73657d', '\x22534c454550494e47203222'),
	('00050000-0016-7b03-a000-da70c632976a', 'scans', 'completed', 0, 1, 1893458040000, 143392770, 1893458040000, 147980289, 1893458040000, 1893458040000, 1893458040000, NULL, 0, 20, false, false, false, false, false, NULL, NULL, 'scan', '{"attempts": 1}', NULL, '{"links": ["00050000-0006-776b-a000-674580b65386", 2, []]}', 't9-21474836498.w1', 'worker-1', 30000, 1893458040000, true, NULL, NULL, NULL, NULL, '\x7b2270616765223a2273686172656420696e707574227d', '\x2253484152454420494e50555422'),
	('00050000-0015-7103-a000-63c5972651da', 'scans', 'completed', 0, 1, 1893458040000, 147456001, 1893458040000, 148635649, 1893458040000, 1893458040000, 1893458040000, NULL, 0, 20, false, true, false, false, false, NULL, NULL, 'bind', '{"attempts": 1}', NULL, '{"links": ["00050000-0005-7569-a000-c80301a5ba50", 2, []], "timeline": 1893458040000}', 't9-21474836499.w1', 'worker-1', 30000, 1893458040000, true, NULL, NULL, NULL, NULL, '\x207b227061676573223a5b226c697374222c5b2264617461636c617373222c2262756e71756575655f70792e74797065732e526573756c744f66222c226a6f625f6964222c2230303035303030302d303031332d376466322d613030302d393635623831396164393362225d2c5b2264617461636c617373222c2262756e71756575655f70792e74797065732e526573756c744f66222c226a6f625f6964222c2230303035303030302d303031342d376664622d613030302d313139616563383031626466225d5d7d', '\x22534c454550494e472031202b20534c454550494e47203222'),
	('00050000-0004-7ad3-a000-8835ddd6ff55', 'books', 'failed', 0, 1, 1893458040000, 134610946, 1893458040000, 153485313, 1893458040000, 1893458040000, 1893458040000, 1894062840000, 0, 20, false, true, false, false, false, NULL, 'cancelled', 'digitize', '{"attempts": 1}', NULL, '{"links": [null, 0, []], "steps": [0, null, []], "letter": [1893458040000, 1894062840000, null, 0], "failure": ["cancelled", "cancelled: not needed", []], "timeline": [["waiting", 1893458040000], ["active", 1893458040000], ["waiting-children", 1893458040000], ["failed", 1893458040000]], "step_totals": [2, 65]}', 't9-21474836487.w1', 'worker-2', 30000, 1893458040000, true, NULL, NULL, NULL, '[["t9-21474836487.w1", false, "lock_lost"]]', '\x7b22626f6f6b223a2263616e63656c6c6564227d', NULL),
	('00050000-0017-7ca2-a000-2e4c6237dbe6', 'scans', 'completed', 0, 1, 1893458040000, 148111361, 1893458040000, 149815297, 1893458040000, 1893458040000, 1893458040000, NULL, 0, 20, false, true, false, false, false, NULL, NULL, 'bind', '{"attempts": 1}', NULL, '{"links": ["00050000-0006-776b-a000-674580b65386", 2, []], "timeline": 1893458040000}', 't9-21474836501.w1', 'worker-1', 30000, 1893458040000, true, NULL, NULL, NULL, NULL, '\x207b227061676573223a5b226c697374222c5b2264617461636c617373222c2262756e71756575655f70792e74797065732e526573756c744f66222c226a6f625f6964222c2230303035303030302d303031362d376230332d613030302d646137306336333239373661225d2c226561726c79225d7d', '\x2253484152454420494e505554202b206561726c7922'),
	('00050000-001b-7396-a000-bcb8ac9abb0c', 'scans', 'waiting-children', 0, 1, 1893458040000, 154664962, 1893458040000, 154664962, 1893458040000, 1893458040000, NULL, NULL, 0, 20, false, true, false, false, false, NULL, NULL, 'bind', '{"attempts": 1}', NULL, '{"links": ["00050000-0018-7e32-a000-3bb2bf00188d", 2, []], "timeline": -1}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x207b227061676573223a5b226c697374222c5b2264617461636c617373222c2262756e71756575655f70792e74797065732e526573756c744f66222c226a6f625f6964222c2230303035303030302d303031392d376562342d613030302d306139623161303730323035225d2c5b2264617461636c617373222c2262756e71756575655f70792e74797065732e526573756c744f66222c226a6f625f6964222c2230303035303030302d303031612d373334372d613030302d383434323461386161353933225d5d7d', NULL),
	('00050000-0006-776b-a000-674580b65386', 'books', 'delayed', 0, 1, 1893465240000, 143917057, 1893458040000, 143917057, 1893458040000, 1893465240000, 1893458040000, NULL, 0, 20, false, true, false, false, false, NULL, 'shared input', 'print_editions', '{"attempts": 1}', NULL, '{"links": [null, 0, []], "steps": [0, ["sleep", "sell"], []], "timeline": [["waiting", 1893458040000], ["active", 1893458040000], ["released", 1893458040000]], "step_totals": [3, 72]}', 't9-21474836491.w1', 'worker-2', 30000, 1893458040000, true, NULL, NULL, NULL, '[["t9-21474836491.w1", false, "lock_lost"]]', '\x7b22626f6f6b223a2273686172656420696e707574227d', NULL),
	('00050000-000e-7f38-a000-682573b7a490', 'scans', 'failed', 0, 1, 1893458040000, 138805251, 1893458040000, 144441345, 1893458040000, 1893458040000, 1893458040000, 1894062840000, 1, 20, false, false, false, false, false, NULL, NULL, 'scan', '{"attempts": 1}', NULL, '{"links": ["00050000-000f-76c2-a000-ea41b99de255", 0, []], "letter": [1893458040000, 1894062840000, null, 0], "stalls": 0, "failure": ["max_attempts_exceeded", "OSError: the scanner is jammed", ["  File \"/tmp/release-0.9/tests/released/0.9/released_0_9.py\", line 62, in scan", "    raise OSError(\"the scanner is jammed\")", "OSError: the scanner is jammed"]], "attempts": [[1, 1893458040000, 1893458040000, "unknown", "OSError: the scanner is jammed", "OSError", "worker-1"]], "timeline": [["waiting", 1893458040000], ["active", 1893458040000], ["failed", 1893458040000]]}', 't9-21474836492.w1', 'worker-1', 30000, 1893458040000, true, NULL, NULL, NULL, '[["t9-21474836492.w1", false, "lock_lost"]]', '\x7b2270616765223a226661696c65642032222c226661696c73223a747275657d', NULL),
	('00050000-0001-79cf-a000-bac67687a66e', 'books', 'completed', 0, 1, 1893458040000, 141426689, 1893458040000, 145227777, 1893458040000, 1893458040000, 1893458040000, NULL, 0, 20, false, true, false, false, false, NULL, 'completed', 'digitize', '{"attempts": 1}', NULL, '{"links": [null, 0, []], "steps": [0, null, []], "timeline": [["waiting", 1893458040000], ["active", 1893458040000], ["waiting-children", 1893458040000], ["unblocked", 1893458040000], ["active", 1893458040000], ["completed", 1893458040000]], "step_totals": [3, 92]}', 't9-21474836493.w1', 'worker-2', 30000, 1893458040000, true, 1893458040000, NULL, NULL, '[["t9-21474836481.w1", false, "lock_lost"]]', '\x7b22626f6f6b223a22636f6d706c65746564227d', '\x22434f4d504c455445442031202b20434f4d504c45544544203222'),
	('00050000-0003-72fa-a000-7320237751aa', 'books', 'failed', 0, 1, 1893458040000, 144703489, 1893458040000, 146276353, 1893458040000, 1893458040000, 1893458040000, 1894062840000, 1, 20, false, true, false, false, false, NULL, 'failed', 'digitize', '{"attempts": 1}', NULL, '{"links": [null, 0, []], "steps": [0, null, [["result", "all"]]], "letter": [1893458040000, 1894062840000, null, 0], "stalls": 0, "failure": ["unrecoverable", "StepFailedError: step ''all'' failed: child 00050000-000e-7f38-a000-682573b7a490 of queue ''scans'' failed: OSError: the scanner is jammed", ["  File \"/tmp/release-0.9/tests/released/0.9/released_0_9.py\", line 82, in digitize", "    bound = started.result()", "            ^^^^^^^^^^^^^^^^", "  File \"/tmp/release-0.9/bunqueue_py/steps/waiting.py\", line 125, in result", "    return call.value()  # type: ignore[no-any-return]", "           ^^^^^^^^^^^^", "  File \"/tmp/release-0.9/bunqueue_py/steps/tracking.py\", line 504, in value", "    raise error from self._cause", "StepFailedError: step ''all'' failed: child 00050000-000e-7f38-a000-682573b7a490 of queue ''scans'' failed: OSError: the scanner is jammed"]], "attempts": [[1, 1893458040000, 1893458040000, "unrecoverable", "StepFailedError: step ''all'' failed: child 00050000-000e-7f38-a000-682573b7a490 of queue ''scans'' failed: OSError: the scanner is jammed", "bunqueue_py.errors.StepFailedError", "worker-2"]], "timeline": [["waiting", 1893458040000], ["active", 1893458040000], ["waiting-children", 1893458040000], ["unblocked", 1893458040000], ["active", 1893458040000], ["failed", 1893458040000]], "step_totals": [3, 165]}', 't9-21474836495.w1', 'worker-2', 30000, 1893458040000, true, 1893458040000, NULL, NULL, '[["t9-21474836485.w1", false, "lock_lost"], ["t9-21474836495.w1", false, "lock_lost"]]', '\x7b22626f6f6b223a226661696c6564227d', NULL),
	('00050000-0005-7569-a000-c80301a5ba50', 'books', 'delayed', 0, 1, 1893465240000, 149291009, 1893458040000, 149291009, 1893458040000, 1893465240000, 1893458040000, NULL, 0, 20, false, true, false, false, false, NULL, 'sleeping', 'digitize', '{"attempts": 1}', NULL, '{"links": [null, 0, []], "steps": [0, ["sleep", "dry"], []], "timeline": [["waiting", 1893458040000], ["active", 1893458040000], ["waiting-children", 1893458040000], ["unblocked", 1893458040000], ["active", 1893458040000], ["released", 1893458040000]], "step_totals": [4, 88]}', 't9-21474836500.w1', 'worker-2', 30000, 1893458040000, true, 1893458040000, NULL, NULL, '[["t9-21474836489.w1", false, "lock_lost"], ["t9-21474836500.w1", false, "lock_lost"]]', '\x7b22626f6f6b223a22736c656570696e67227d', NULL),
	('00050000-0012-721e-a000-6a461c670ea9', 'scans', 'failed', 0, 1, 1893458040000, 140509186, 1893458040000, 153616385, 1893458040000, 1893458040000, NULL, 1894062840000, 0, 20, false, true, false, false, false, NULL, NULL, 'bind', '{"attempts": 1}', NULL, '{"links": ["00050000-0004-7ad3-a000-8835ddd6ff55", 2, []], "letter": [1893458040000, 1894062840000, null, 0], "failure": ["cancelled", "cancelled: not needed", []], "timeline": [["waiting-children", 1893458040000], ["failed", 1893458040000]]}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x207b227061676573223a5b226c697374222c5b2264617461636c617373222c2262756e71756575655f70792e74797065732e526573756c744f66222c226a6f625f6964222c2230303035303030302d303031302d373262312d613030302d653138383238336237336136225d2c5b2264617461636c617373222c2262756e71756575655f70792e74797065732e526573756c744f66222c226a6f625f6964222c2230303035303030302d303031312d373064322d613030302d343361313363656535653263225d5d7d', NULL),
	('00050000-0011-70d2-a000-43a13cee5e2c', 'scans', 'failed', 0, 1, 1893465240000, 140378114, 1893458040000, 153747457, 1893458040000, 1893465240000, NULL, 1894062840000, 0, 20, false, false, false, false, false, NULL, NULL, 'scan', '{"attempts": 1}', NULL, '{"links": ["00050000-0012-721e-a000-6a461c670ea9", 0, []], "letter": [1893458040000, 1894062840000, null, 0], "failure": ["cancelled", "cancelled: not needed", []], "timeline": [["delayed", 1893458040000], ["failed", 1893458040000]]}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x7b2270616765223a2263616e63656c6c65642032222c226661696c73223a66616c73657d', NULL),
	('00050000-0018-7e32-a000-3bb2bf00188d', 'books', 'active', 0, 1, 1893458040000, 154009602, 1893458040000, 154271746, 1893458040000, 1893458040000, 1893458040000, 1893458070000, 0, 20, false, true, false, false, false, NULL, 'active', 'digitize', '{"backoff": ["fixed", 1000, 3153600000000, 0.0], "attempts": 2}', NULL, '{"links": [null, 0, []], "steps": [0, null, []], "step_totals": [2, 59]}', 't9-21474836502.w1', 'worker-2', 30000, 1893458040000, true, NULL, NULL, NULL, NULL, '\x7b22626f6f6b223a22616374697665227d', NULL),
	('00050000-0019-7eb4-a000-0a9b1a070205', 'scans', 'waiting', 0, 1, 1893458040000, 154533890, 1893458040000, 154533890, 1893458040000, 1893458040000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'scan', '{"attempts": 1}', NULL, '{"links": ["00050000-001b-7396-a000-bcb8ac9abb0c", 0, []]}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x7b2270616765223a226163746976652031227d', NULL),
	('00050000-001a-7347-a000-84424a8aa593', 'scans', 'waiting', 0, 1, 1893458040000, 154533891, 1893458040000, 154533891, 1893458040000, 1893458040000, NULL, NULL, 0, 20, true, false, false, false, false, NULL, NULL, 'scan', '{"attempts": 1}', NULL, '{"links": ["00050000-001b-7396-a000-bcb8ac9abb0c", 0, []]}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x7b2270616765223a226163746976652032222c226661696c73223a66616c73657d', NULL);


--
-- Data for Name: lane; Type: TABLE DATA; Schema: bunqueue; Owner: -
--

INSERT INTO bunqueue.lane VALUES
	('waiting', 'g', 40763393, NULL, false, NULL, NULL, NULL, NULL, NULL, 0),
	('settings', '', NULL, NULL, false, 3, 100, 60000, 1893544260000, 1893465060000, 0),
	('settings', 'bounded', NULL, NULL, false, 2, 5, 1000, NULL, NULL, 0),
	('settings', 'paused', NULL, NULL, true, NULL, NULL, NULL, NULL, NULL, 0),
	('settings', 'cooling', NULL, NULL, false, NULL, NULL, NULL, NULL, 1893544260000, 0),
	('accounts', 'naïve, "quoted": 😀', 113115137, NULL, false, NULL, NULL, NULL, NULL, NULL, 0),
	('accounts', '7', 113246209, NULL, false, NULL, NULL, NULL, NULL, NULL, 0),
	('accounts', '2030-01-02', 113377281, NULL, false, NULL, NULL, NULL, NULL, NULL, 0),
	('accounts', '00000000-0000-0000-0000-000000000007', 113508353, NULL, false, NULL, NULL, NULL, NULL, NULL, 0),
	('accounts', 'reports/7.pdf', 113639425, NULL, false, NULL, NULL, NULL, NULL, NULL, 0),
	('accounts', 'free', 113770497, NULL, false, NULL, NULL, NULL, NULL, NULL, 0),
	('accounts', 'None', 113901569, NULL, false, NULL, NULL, NULL, NULL, NULL, 0),
	('accounts', '2030:1', 114032641, NULL, false, NULL, NULL, NULL, NULL, NULL, 0);


--
-- Data for Name: lane_change; Type: TABLE DATA; Schema: bunqueue; Owner: -
--



--
-- Data for Name: lane_start; Type: TABLE DATA; Schema: bunqueue; Owner: -
--



--
-- Data for Name: leader; Type: TABLE DATA; Schema: bunqueue; Owner: -
--

INSERT INTO bunqueue.leader VALUES
	(NULL, 0);


--
-- Data for Name: left_key; Type: TABLE DATA; Schema: bunqueue; Owner: -
--



--
-- Data for Name: log_line; Type: TABLE DATA; Schema: bunqueue; Owner: -
--

INSERT INTO bunqueue.log_line VALUES
	('00000000-0001-7629-a000-f6fbd82c07cd', 0, 'info', 1893456000000, 'begun'),
	('00000000-0001-7629-a000-f6fbd82c07cd', 1, 'warning', 1893456000000, 'is this all?'),
	('00000000-0002-7e3e-a000-7068c2094cac', 0, 'info', 1893456000000, 'begun'),
	('00000000-0002-7e3e-a000-7068c2094cac', 1, 'warning', 1893456000000, 'is this all?'),
	('00000000-0003-70a5-a000-d2f36baa9455', 0, 'info', 1893456000000, 'begun'),
	('00000000-0003-70a5-a000-d2f36baa9455', 1, 'warning', 1893456000000, 'is this all?'),
	('00000000-0006-7eb1-a000-167b67a9c378', 0, 'info', 1893456000000, 'attempt 1'),
	('00000000-0007-7d47-a000-13d6c8a70639', 0, 'info', 1893456000000, 'attempt 1'),
	('00000000-0008-7f7c-a000-1bd84da5e709', 0, 'info', 1893456000000, 'attempt 1'),
	('00000000-000a-7e44-a000-3df79558867f', 0, 'info', 1893456020000, 'attempt 1'),
	('00000000-0006-7eb1-a000-167b67a9c378', 1, 'info', 1893456060000, 'attempt 2'),
	('00000000-0006-7eb1-a000-167b67a9c378', 2, 'info', 1893456120000, 'attempt 3'),
	('00000000-000b-723a-a000-771181332876', 0, 'info', 1893456300000, 'attempt 1'),
	('00000000-000b-723a-a000-771181332876', 1, 'info', 1893456300000, 'attempt 1');


--
-- Data for Name: loss; Type: TABLE DATA; Schema: bunqueue; Owner: -
--



--
-- Data for Name: minute_count; Type: TABLE DATA; Schema: bunqueue; Owner: -
--

INSERT INTO bunqueue.minute_count VALUES
	('done', 1893456000000, 5, 0),
	('letters', 1893456000000, 0, 4),
	('letters', 1893456120000, 0, 1),
	('letters', 1893456300000, 0, 2),
	('lost', 1893456300000, 0, 1),
	('lost', 1893456360000, 0, 1),
	('emails', 1893456420000, 1, 0),
	('parents', 1893456420000, 0, 1),
	('children', 1893456420000, 5, 0),
	('broken', 1893456420000, 0, 5),
	('models', 1893457920000, 9, 0),
	('exports', 1893457980000, 0, 3),
	('steps', 1893457920000, 3, 1),
	('texts', 1893457980000, 3, 0);


--
-- Data for Name: moved_queue; Type: TABLE DATA; Schema: bunqueue; Owner: -
--



--
-- Data for Name: new_event; Type: TABLE DATA; Schema: bunqueue; Owner: -
--



--
-- Data for Name: outcome; Type: TABLE DATA; Schema: bunqueue; Owner: -
--

INSERT INTO bunqueue.outcome OVERRIDING SYSTEM VALUE VALUES
	('00000000-0004-7f72-a000-8b4f42485e3a', 'done', 1, 1893456000000, NULL, NULL),
	('00000000-0005-77c6-a000-5c1e82e2e662', 'done', 2, 1893456000000, NULL, NULL),
	('00040000-0039-7f64-a000-6e1f0a097c97', 'downloads', 3, 1893458040000, NULL, '\x2244454c4554454422');


--
-- Data for Name: queue; Type: TABLE DATA; Schema: bunqueue; Owner: -
--

INSERT INTO bunqueue.queue OVERRIDING SYSTEM VALUE VALUES
	('running', 30, NULL, false, NULL, NULL, NULL, NULL, 5, 1, 0, 0),
	('steps', 31, NULL, false, NULL, NULL, NULL, NULL, 45, 13, 3, 1),
	('exports', 34, NULL, false, NULL, NULL, NULL, NULL, 16, 6, 0, 3),
	('models', 33, NULL, false, NULL, NULL, NULL, NULL, 50, 23, 9, 0),
	('texts', 35, NULL, false, NULL, NULL, NULL, NULL, 13, 3, 3, 0),
	('lost', 6, 1893456300000, false, NULL, NULL, NULL, NULL, 11, 3, 0, 2),
	('books', 46, NULL, false, NULL, NULL, NULL, NULL, 34, 0, 0, 0),
	('planned', 25, NULL, false, NULL, NULL, NULL, NULL, 3, 1, 0, 0),
	('polls', 24, NULL, false, NULL, NULL, NULL, NULL, 3, 2, 0, 0),
	('waiting', 23, NULL, false, NULL, NULL, NULL, NULL, 88, 85, 0, 0),
	('scans', 45, NULL, false, NULL, NULL, NULL, 1893458040000, 57, 0, 0, 0),
	('payments', 41, NULL, false, NULL, NULL, NULL, NULL, 41, 0, 0, 0),
	('done', 1, NULL, false, NULL, NULL, NULL, NULL, 24, 5, 5, 0),
	('letters', 2, NULL, false, NULL, NULL, '{"auto_retry": false, "max_age_ms": 2592000000, "max_entries": 100, "max_retries": 3, "retry_interval_ms": 3600000}', NULL, 37, 6, 0, 7),
	('children', 10, NULL, false, NULL, NULL, NULL, NULL, 23, 5, 5, 0),
	('accounts', 42, NULL, false, NULL, NULL, NULL, NULL, 21, 0, 0, 0),
	('upkeep', 16, NULL, false, NULL, NULL, NULL, NULL, 3, 0, 0, 0),
	('statistics', 36, NULL, false, NULL, NULL, NULL, NULL, 30, 0, 0, 0),
	('broken', 11, NULL, false, NULL, NULL, NULL, NULL, 26, 5, 0, 5),
	('emails', 14, NULL, false, NULL, NULL, NULL, NULL, 12, 6, 1, 0),
	('late', 12, NULL, false, NULL, NULL, NULL, NULL, 13, 12, 0, 0),
	('parents', 13, NULL, false, NULL, NULL, NULL, NULL, 10, 5, 0, 1),
	('reports', 15, NULL, false, NULL, NULL, NULL, NULL, 5, 2, 0, 0),
	('settings', 29, 1893457860000, true, NULL, '{"enabled": true, "grace_ms": 1000, "max_stalls": 0, "interval_ms": 60000}', '{"auto_retry": true, "max_age_ms": null, "max_entries": 10, "max_retries": 3, "retry_interval_ms": 60000}', NULL, 2, 0, 0, 0),
	('media', 44, NULL, false, NULL, NULL, NULL, NULL, 62, 0, 0, 0),
	('downloads', 43, NULL, false, NULL, NULL, NULL, NULL, 76, 0, 0, 0);


--
-- Data for Name: receipt; Type: TABLE DATA; Schema: bunqueue; Owner: -
--

INSERT INTO bunqueue.receipt VALUES
	(1893457800000, '9592e6856a403838-83', '1893457800000'),
	(1893457800000, '9592e6856a403838-84', '[null, true]'),
	(1893457800000, '9592e6856a403838-85', '[1893457800000, []]'),
	(1893457800000, '9592e6856a403838-86', '1893457800000'),
	(1893457800000, '9592e6856a403838-87', '1893457800000'),
	(1893457800000, '9592e6856a403838-88', '[1893457800000, []]'),
	(1893457800000, '9592e6856a403838-89', '1893457800000'),
	(1893457800000, '9592e6856a403838-90', '[1893457800000, []]'),
	(1893457800000, '9592e6856a403838-91', '[1893457800000, []]'),
	(1893457800000, '9592e6856a403838-92', '[1893457800000, []]'),
	(1893458040000, 'ad1d87fd9204acd2-46', NULL),
	(1893458040000, 'ad1d87fd9204acd2-47', 'true'),
	(1893458040000, 'ad1d87fd9204acd2-48', 'true'),
	(1893458040000, 'ad1d87fd9204acd2-49', 'true'),
	(1893458040000, 'ad1d87fd9204acd2-50', 'true'),
	(1893458040000, 'ad1d87fd9204acd2-51', NULL),
	(1893458040000, 'ad1d87fd9204acd2-52', '[null, false]'),
	(1893458040000, 'ad1d87fd9204acd2-53', '{}'),
	(1893458040000, 'ad1d87fd9204acd2-54', '{}'),
	(1893458040000, 'ad1d87fd9204acd2-55', '{}'),
	(1893458040000, 'ad1d87fd9204acd2-56', 'true'),
	(1893458040000, 'ad1d87fd9204acd2-57', '{}'),
	(1893458040000, 'ad1d87fd9204acd2-58', NULL),
	(1893458040000, 'ad1d87fd9204acd2-59', 'true'),
	(1893458040000, 'ad1d87fd9204acd2-60', 'true'),
	(1893458040000, 'ad1d87fd9204acd2-61', 'true'),
	(1893458040000, 'ad1d87fd9204acd2-62', 'true'),
	(1893458040000, 'ad1d87fd9204acd2-63', NULL),
	(1893458040000, 'ad1d87fd9204acd2-64', 'true'),
	(1893458040000, 'ad1d87fd9204acd2-65', 'true'),
	(1893458040000, 'ad1d87fd9204acd2-66', '{}'),
	(1893458040000, 'ad1d87fd9204acd2-67', '3'),
	(1893458040000, 'ad1d87fd9204acd2-68', '[1893458040000, []]'),
	(1893458040000, 'ad1d87fd9204acd2-69', NULL),
	(1893458040000, 'ad1d87fd9204acd2-70', NULL),
	(1893458040000, 'ad1d87fd9204acd2-71', '[1893458040000, []]'),
	(1893458040000, 'ad1d87fd9204acd2-72', NULL),
	(1893457800000, '9592e6856a403838-93', '[1893457800000, []]'),
	(1893457800000, '9592e6856a403838-94', '[1893457800000, []]'),
	(1893457800000, '9592e6856a403838-95', '[1893457800000, []]'),
	(1893457800000, '9592e6856a403838-96', '[1893457800000, []]'),
	(1893457800000, '9592e6856a403838-97', '1893457800000'),
	(1893457800000, '9592e6856a403838-98', '1893457800000'),
	(1893457800000, '9592e6856a403838-99', '1893457800000'),
	(1893457800000, '9592e6856a403838-100', '1893457800000'),
	(1893457800000, '9592e6856a403838-101', '1893457800000'),
	(1893457800000, '9592e6856a403838-102', 'true'),
	(1893457800000, '9592e6856a403838-103', 'true'),
	(1893457800000, '9592e6856a403838-104', 'true'),
	(1893457860000, '9592e6856a403838-105', '""'),
	(1893457860000, '9592e6856a403838-106', '""'),
	(1893457860000, '9592e6856a403838-107', '""'),
	(1893457860000, '9592e6856a403838-108', '""'),
	(1893457860000, '9592e6856a403838-109', '""'),
	(1893457860000, '9592e6856a403838-110', '""'),
	(1893457860000, '9592e6856a403838-111', '""'),
	(1893457860000, '9592e6856a403838-112', '""'),
	(1893457860000, '9592e6856a403838-113', '""'),
	(1893457860000, '9592e6856a403838-114', '""'),
	(1893457860000, '9592e6856a403838-115', '1893457860000'),
	(1893457860000, '9592e6856a403838-116', '""'),
	(1893457860000, 'c04ad5573387bddf-1', NULL),
	(1893457860000, 'c04ad5573387bddf-2', '""'),
	(1893457920000, '9c1b92838b871431-1', '[1893457920000, []]'),
	(1893457920000, '9c1b92838b871431-2', '[1893457920000, []]'),
	(1893457920000, '9c1b92838b871431-3', '[1893457920000, []]'),
	(1893457920000, '9c1b92838b871431-4', '[1893457920000, []]'),
	(1893457920000, '9c1b92838b871431-5', '[1893457920000, []]'),
	(1893457920000, '9c1b92838b871431-6', '[1893457920000, []]'),
	(1893457920000, '9c1b92838b871431-7', '[1893457920000, []]'),
	(1893457920000, '9c1b92838b871431-8', '[1893457920000, []]'),
	(1893457920000, '9c1b92838b871431-9', 'true'),
	(1893457920000, '9c1b92838b871431-10', '[1893457920000, []]'),
	(1893457920000, '9c1b92838b871431-11', NULL),
	(1893457920000, '9c1b92838b871431-12', NULL),
	(1893457920000, '9c1b92838b871431-13', 'true'),
	(1893457920000, '9c1b92838b871431-14', NULL),
	(1893457920000, '9c1b92838b871431-15', '[1893457920000, []]'),
	(1893457920000, '9c1b92838b871431-16', '[1893457920000, []]'),
	(1893457920000, '9c1b92838b871431-17', 'true'),
	(1893457920000, '9c1b92838b871431-18', NULL),
	(1893457920000, '9c1b92838b871431-19', '[1893457920000, []]'),
	(1893457920000, '9c1b92838b871431-20', 'true'),
	(1893457920000, '9c1b92838b871431-21', NULL),
	(1893457920000, '9c1b92838b871431-22', NULL),
	(1893457920000, '9c1b92838b871431-23', NULL),
	(1893457920000, '9c1b92838b871431-24', 'true'),
	(1893457920000, '9c1b92838b871431-25', NULL),
	(1893457920000, '9c1b92838b871431-26', NULL),
	(1893457920000, '9c1b92838b871431-27', NULL),
	(1893457920000, '9c1b92838b871431-28', '[null, false]'),
	(1893457920000, '9c1b92838b871431-29', NULL),
	(1893457920000, '9c1b92838b871431-30', NULL),
	(1893457920000, '9c1b92838b871431-31', 'true'),
	(1893457920000, '9c1b92838b871431-32', NULL),
	(1893457920000, '9c1b92838b871431-33', NULL),
	(1893457920000, '9c1b92838b871431-34', 'true'),
	(1893457920000, '9c1b92838b871431-35', NULL),
	(1893457920000, '9c1b92838b871431-36', NULL),
	(1893457920000, '9c1b92838b871431-37', '{}'),
	(1893457920000, '9c1b92838b871431-38', NULL),
	(1893457920000, '9c1b92838b871431-39', NULL),
	(1893457920000, '9c1b92838b871431-40', 'true'),
	(1893457920000, '9c1b92838b871431-41', '{}'),
	(1893457920000, '9c1b92838b871431-42', '{}'),
	(1893457920000, '9c1b92838b871431-43', NULL),
	(1893457920000, '9c1b92838b871431-44', 'true'),
	(1893457920000, '9c1b92838b871431-45', 'true'),
	(1893457920000, '9c1b92838b871431-46', 'true'),
	(1893457920000, '9c1b92838b871431-47', 'true'),
	(1893457920000, '9c1b92838b871431-48', NULL),
	(1893457920000, '9c1b92838b871431-49', 'true'),
	(1893457921000, '9c1b92838b871431-50', NULL),
	(1893457921000, '9c1b92838b871431-51', NULL),
	(1893457921000, '9c1b92838b871431-52', 'true'),
	(1893457922000, '9c1b92838b871431-53', 'true'),
	(1893457922000, '9c1b92838b871431-54', '[1893457922000, []]'),
	(1893457922000, '9c1b92838b871431-55', 'true'),
	(1893457922000, '9c1b92838b871431-56', '1893457922000'),
	(1893457922000, '9c1b92838b871431-57', '1893457922000'),
	(1893457922000, '9c1b92838b871431-58', '1893457922000'),
	(1893457922000, '9c1b92838b871431-59', '1893457922000'),
	(1893457922000, '9c1b92838b871431-60', '1893457922000'),
	(1893457922000, '9c1b92838b871431-61', '1893457922000'),
	(1893457922000, '9c1b92838b871431-62', '1893457922000'),
	(1893457922000, '9c1b92838b871431-63', '1893457922000'),
	(1893457922000, '9c1b92838b871431-64', '1893457922000'),
	(1893457922000, '9c1b92838b871431-65', '[1893457922000, []]'),
	(1893457922000, '9c1b92838b871431-66', '[1893457922000, []]'),
	(1893457922000, '9c1b92838b871431-67', '[1893457922000, []]'),
	(1893457922000, '9c1b92838b871431-68', '{}'),
	(1893457922000, '9c1b92838b871431-69', '{}'),
	(1893457922000, '9c1b92838b871431-70', '{}'),
	(1893457922000, '9c1b92838b871431-71', '{}'),
	(1893457922000, '9c1b92838b871431-72', '{}'),
	(1893457922000, '9c1b92838b871431-73', '{}'),
	(1893457922000, '9c1b92838b871431-74', '{}'),
	(1893457922000, '9c1b92838b871431-75', '{}'),
	(1893457922000, '9c1b92838b871431-76', '{}'),
	(1893457922000, '9c1b92838b871431-77', NULL),
	(1893457922000, '9c1b92838b871431-78', NULL),
	(1893457922000, '9c1b92838b871431-79', 'true'),
	(1893457922000, '9c1b92838b871431-80', NULL),
	(1893457922000, '9c1b92838b871431-81', NULL),
	(1893457922000, '9c1b92838b871431-82', 'true'),
	(1893457922000, '9c1b92838b871431-83', NULL),
	(1893457922000, '9c1b92838b871431-84', NULL),
	(1893457922000, '9c1b92838b871431-85', '[1893457922000, []]'),
	(1893457922000, '9c1b92838b871431-86', 'true'),
	(1893457922000, '9c1b92838b871431-87', '1893457922000'),
	(1893457922000, '9c1b92838b871431-88', '1893457922000'),
	(1893457922000, '9c1b92838b871431-89', '1893457922000'),
	(1893457922000, '9c1b92838b871431-90', '1893457922000'),
	(1893457922000, '9c1b92838b871431-91', '1893457922000'),
	(1893457922000, '9c1b92838b871431-92', '1893457922000'),
	(1893457922000, '9c1b92838b871431-93', '1893457922000'),
	(1893457922000, '9c1b92838b871431-94', '1893457922000'),
	(1893457922000, '9c1b92838b871431-95', '1893457922000'),
	(1893457922000, '9c1b92838b871431-96', '1893457922000'),
	(1893457922000, '9c1b92838b871431-97', 'true'),
	(1893457922000, '9c1b92838b871431-98', '""'),
	(1893457980000, '921762b58b3204db-1', '[1893457980000, []]'),
	(1893457980000, '921762b58b3204db-2', '[1893457980000, []]'),
	(1893457980000, '921762b58b3204db-3', '[1893457980000, []]'),
	(1893457980000, '921762b58b3204db-4', '[null, false]'),
	(1893457980000, '921762b58b3204db-5', '[null, false]'),
	(1893457980000, '921762b58b3204db-6', 'true'),
	(1893457980000, '921762b58b3204db-7', '1893457980000'),
	(1893457980000, '921762b58b3204db-8', '{}'),
	(1893457980000, '921762b58b3204db-9', '1893457980000'),
	(1893457980000, '921762b58b3204db-10', '{}'),
	(1893457980000, '921762b58b3204db-11', '1893457980000'),
	(1893457980000, '921762b58b3204db-12', '{}'),
	(1893457980000, '921762b58b3204db-13', '""'),
	(1893458040000, 'a270c9a67d342574-1', '[1893458040000, []]'),
	(1893458040000, 'a270c9a67d342574-2', '[1893458040000, []]'),
	(1893458040000, 'a270c9a67d342574-3', '[1893458040000, []]'),
	(1893458040000, 'a270c9a67d342574-4', '[1893458040000, []]'),
	(1893458040000, 'a270c9a67d342574-5', '[1893458040000, []]'),
	(1893458040000, 'a270c9a67d342574-6', '[1893458040000, []]'),
	(1893458040000, 'a270c9a67d342574-7', '[1893458040000, []]'),
	(1893458040000, 'a270c9a67d342574-8', '{}'),
	(1893458040000, 'a270c9a67d342574-9', '{}'),
	(1893458040000, 'a270c9a67d342574-10', '{}'),
	(1893458040000, 'a270c9a67d342574-11', '{}'),
	(1893458040000, 'a270c9a67d342574-12', '{}'),
	(1893458040000, 'a270c9a67d342574-13', '{}'),
	(1893458040000, 'a270c9a67d342574-14', NULL),
	(1893458040000, 'a270c9a67d342574-15', NULL),
	(1893458040000, 'a270c9a67d342574-16', NULL),
	(1893458040000, 'a270c9a67d342574-17', NULL),
	(1893458040000, 'a270c9a67d342574-18', NULL),
	(1893458040000, 'a270c9a67d342574-19', NULL),
	(1893458040000, 'a270c9a67d342574-20', NULL),
	(1893458040000, 'a270c9a67d342574-21', '[1893458040000, []]'),
	(1893458040000, 'a270c9a67d342574-22', 'true'),
	(1893458040000, 'a270c9a67d342574-23', '{}'),
	(1893458040000, 'a270c9a67d342574-24', NULL),
	(1893458040000, 'a270c9a67d342574-25', 'true'),
	(1893458040000, 'a270c9a67d342574-26', 'true'),
	(1893458040000, 'a270c9a67d342574-27', 'true'),
	(1893458040000, 'a270c9a67d342574-28', 'true'),
	(1893458040000, 'a270c9a67d342574-29', NULL),
	(1893458040000, 'a270c9a67d342574-30', 'true'),
	(1893458040000, 'a270c9a67d342574-31', '[1893458040000, []]'),
	(1893458040000, 'a270c9a67d342574-32', '[1893458040000, []]'),
	(1893458040000, 'a270c9a67d342574-33', 'true'),
	(1893458040000, 'a270c9a67d342574-34', '[1893458040000, []]'),
	(1893458040000, 'a270c9a67d342574-35', '[1893458040000, []]'),
	(1893458040000, 'a270c9a67d342574-36', '[1893458040000, []]'),
	(1893458040000, 'a270c9a67d342574-37', NULL),
	(1893458040000, 'a270c9a67d342574-38', '{}'),
	(1893458040000, 'a270c9a67d342574-39', NULL),
	(1893458040000, 'a270c9a67d342574-40', '[null, false]'),
	(1893458040000, 'a270c9a67d342574-41', NULL),
	(1893458040000, 'a270c9a67d342574-42', '[null, false]'),
	(1893458040000, 'a270c9a67d342574-43', NULL),
	(1893458040000, 'a270c9a67d342574-44', '[null, false]'),
	(1893458040000, 'a270c9a67d342574-45', '""'),
	(1893458040000, 'a270c9a67d342574-46', NULL),
	(1893458040000, 'a270c9a67d342574-47', '[null, false]'),
	(1893458040000, 'a270c9a67d342574-48', '[1893458040000, []]'),
	(1893458040000, 'a270c9a67d342574-49', NULL),
	(1893458040000, 'a270c9a67d342574-50', '""'),
	(1893458040000, 'a270c9a67d342574-51', 'true'),
	(1893458040000, 'a270c9a67d342574-52', '{"00030000-000e-7617-a000-959c3f1f65a8": "lock_lost"}'),
	(1893458040000, 'a270c9a67d342574-53', '""'),
	(1893458040000, 'a270c9a67d342574-54', '[1893458040000, []]'),
	(1893458040000, 'a270c9a67d342574-55', '""'),
	(1893458040000, 'a270c9a67d342574-56', NULL),
	(1893458040000, 'a270c9a67d342574-57', '[1893458040000, []]'),
	(1893458040000, 'a270c9a67d342574-58', '[1893458040000, []]'),
	(1893458040000, 'a270c9a67d342574-59', '[1893458040000, []]'),
	(1893458040000, 'a270c9a67d342574-60', '[1893458040000, []]'),
	(1893458040000, 'a270c9a67d342574-61', '[1893458040000, [[0, {"id": "00030000-0014-7de1-a000-1cc9ea959c21", "data": "7b226f7574636f6d65223a2272657475726e73227d", "fields": "[\"payments\", \"waiting-children\", 0, 1893458040000, 1893458040000, 1893458040000, null, 0, \"pay\", \"{\\\"durable\\\": true, \\\"attempts\\\": 1}\", \"waiting for another job\", null, {\"links\": [null, 0, [[\"00030000-0011-7bb2-a000-edb2035b7399\", 0]]], \"timeline\": -1}, null]"}]]]'),
	(1893458040000, 'a270c9a67d342574-62', NULL),
	(1893458040000, '41f1d59485c7a75e-1', '[1893458040000, []]'),
	(1893458040000, '41f1d59485c7a75e-2', '[1893458040000, []]'),
	(1893458040000, '41f1d59485c7a75e-3', '[1893458040000, []]'),
	(1893458040000, '41f1d59485c7a75e-4', '[1893458040000, []]'),
	(1893458040000, '41f1d59485c7a75e-5', '[1893458040000, []]'),
	(1893458040000, '41f1d59485c7a75e-6', '[1893458040000, []]'),
	(1893458040000, '41f1d59485c7a75e-7', '[1893458040000, []]'),
	(1893458040000, '41f1d59485c7a75e-8', '[1893458040000, []]'),
	(1893458040000, '41f1d59485c7a75e-9', '[1893458040000, []]'),
	(1893458040000, '41f1d59485c7a75e-10', '[1893458040000, []]'),
	(1893458040000, '41f1d59485c7a75e-11', '[1893458040000, []]'),
	(1893458040000, '41f1d59485c7a75e-12', '[1893458040000, []]'),
	(1893458040000, '41f1d59485c7a75e-13', '[1893458040000, []]'),
	(1893458040000, '41f1d59485c7a75e-14', '[1893458040000, []]'),
	(1893458040000, '41f1d59485c7a75e-15', '[1893458040000, []]'),
	(1893458040000, '41f1d59485c7a75e-16', '[1893458040000, []]'),
	(1893458040000, '41f1d59485c7a75e-17', '[1893458040000, []]'),
	(1893458040000, '41f1d59485c7a75e-18', '[1893458040000, []]'),
	(1893458040000, '41f1d59485c7a75e-19', '[1893458040000, []]'),
	(1893458040000, '41f1d59485c7a75e-20', '[1893458040000, []]'),
	(1893458040000, '41f1d59485c7a75e-21', '[1893458040000, []]'),
	(1893458040000, '41f1d59485c7a75e-22', '[1893458040000, []]'),
	(1893458040000, '41f1d59485c7a75e-23', '4'),
	(1893458040000, '41f1d59485c7a75e-24', '[1893458040000, []]'),
	(1893458040000, '41f1d59485c7a75e-25', '[1893458040000, []]'),
	(1893458040000, '41f1d59485c7a75e-26', '[1893458040000, []]'),
	(1893458040000, '41f1d59485c7a75e-27', '[1893458040000, []]'),
	(1893458040000, '41f1d59485c7a75e-28', '[1893458040000, []]'),
	(1893458040000, '41f1d59485c7a75e-29', '[1893458040000, []]'),
	(1893458040000, '41f1d59485c7a75e-30', '[1893458040000, []]'),
	(1893458040000, '41f1d59485c7a75e-31', '[1893458040000, []]'),
	(1893458040000, '41f1d59485c7a75e-32', '1893458040000'),
	(1893458040000, '41f1d59485c7a75e-33', '{}'),
	(1893458040000, '41f1d59485c7a75e-34', '{}'),
	(1893458040000, '41f1d59485c7a75e-35', 'true'),
	(1893458040000, '41f1d59485c7a75e-36', '{}'),
	(1893458040000, '41f1d59485c7a75e-37', '{}'),
	(1893458040000, '41f1d59485c7a75e-38', 'true'),
	(1893458040000, '41f1d59485c7a75e-39', '{}'),
	(1893458040000, '41f1d59485c7a75e-40', '[null, false]'),
	(1893458040000, '41f1d59485c7a75e-41', '{}'),
	(1893458040000, '41f1d59485c7a75e-42', '[null, false]'),
	(1893458040000, '41f1d59485c7a75e-43', '{}'),
	(1893458040000, '41f1d59485c7a75e-44', '[null, false]'),
	(1893458040000, '41f1d59485c7a75e-45', '{}'),
	(1893458040000, '41f1d59485c7a75e-46', '[null, true]'),
	(1893458040000, '41f1d59485c7a75e-47', '{}'),
	(1893458040000, '41f1d59485c7a75e-48', '{}'),
	(1893458040000, '41f1d59485c7a75e-49', '{}'),
	(1893458040000, '41f1d59485c7a75e-50', 'true'),
	(1893458040000, '41f1d59485c7a75e-51', '{}'),
	(1893458040000, '41f1d59485c7a75e-52', '{}'),
	(1893458040000, '41f1d59485c7a75e-53', '[null, false]'),
	(1893458040000, '41f1d59485c7a75e-54', '{}'),
	(1893458040000, '41f1d59485c7a75e-55', '{}'),
	(1893458040000, '41f1d59485c7a75e-56', '[1893458040000, [[0, {"id": "00040000-003c-7d17-a000-f9ace01f5057", "data": "207b2274657874223a5b2264617461636c617373222c2262756e71756575655f70792e74797065732e526573756c744f66222c226a6f625f6964222c2230303034303030302d303033622d373865642d613030302d653064376333626165613965225d7d", "fields": "[\"media\", \"delayed\", 0, 1893465240000, 1893458040000, 1893458040000, null, 0, \"publish\", \"{\\\"attempts\\\": 1}\", \"existing input\", null, {\"links\": [null, 0, [[\"00040000-003b-78ed-a000-e0d7c3baea9e\", 1]]]}, null]"}]]]'),
	(1893458040000, '41f1d59485c7a75e-57', '3'),
	(1893458040000, '41f1d59485c7a75e-58', '[1893458040000, []]'),
	(1893458040000, '41f1d59485c7a75e-59', '[1893458040000, []]'),
	(1893458040000, '41f1d59485c7a75e-60', '[1893458040000, []]'),
	(1893458040000, '41f1d59485c7a75e-61', '[1893458040000, []]'),
	(1893458040000, '41f1d59485c7a75e-62', '[1893458040000, []]'),
	(1893458040000, '41f1d59485c7a75e-63', NULL),
	(1893458040000, 'ad1d87fd9204acd2-1', '[1893458040000, []]'),
	(1893458040000, 'ad1d87fd9204acd2-2', '[1893458040000, []]'),
	(1893458040000, 'ad1d87fd9204acd2-3', '[1893458040000, []]'),
	(1893458040000, 'ad1d87fd9204acd2-4', '[1893458040000, []]'),
	(1893458040000, 'ad1d87fd9204acd2-5', '[1893458040000, []]'),
	(1893458040000, 'ad1d87fd9204acd2-6', '[1893458040000, []]'),
	(1893458040000, 'ad1d87fd9204acd2-7', NULL),
	(1893458040000, 'ad1d87fd9204acd2-8', NULL),
	(1893458040000, 'ad1d87fd9204acd2-9', '[1893458040000, []]'),
	(1893458040000, 'ad1d87fd9204acd2-10', 'true'),
	(1893458040000, 'ad1d87fd9204acd2-11', '{}'),
	(1893458040000, 'ad1d87fd9204acd2-12', NULL),
	(1893458040000, 'ad1d87fd9204acd2-13', NULL),
	(1893458040000, 'ad1d87fd9204acd2-14', '[1893458040000, []]'),
	(1893458040000, 'ad1d87fd9204acd2-15', 'true'),
	(1893458040000, 'ad1d87fd9204acd2-16', '{}'),
	(1893458040000, 'ad1d87fd9204acd2-17', NULL),
	(1893458040000, 'ad1d87fd9204acd2-18', NULL),
	(1893458040000, 'ad1d87fd9204acd2-19', '[1893458040000, []]'),
	(1893458040000, 'ad1d87fd9204acd2-20', 'true'),
	(1893458040000, 'ad1d87fd9204acd2-21', '{}'),
	(1893458040000, 'ad1d87fd9204acd2-22', NULL),
	(1893458040000, 'ad1d87fd9204acd2-23', NULL),
	(1893458040000, 'ad1d87fd9204acd2-24', '[1893458040000, []]'),
	(1893458040000, 'ad1d87fd9204acd2-25', 'true'),
	(1893458040000, 'ad1d87fd9204acd2-26', 'true'),
	(1893458040000, 'ad1d87fd9204acd2-27', '{}'),
	(1893458040000, 'ad1d87fd9204acd2-28', NULL),
	(1893458040000, 'ad1d87fd9204acd2-29', NULL),
	(1893458040000, 'ad1d87fd9204acd2-30', '[1893458040000, []]'),
	(1893458040000, 'ad1d87fd9204acd2-31', 'true'),
	(1893458040000, 'ad1d87fd9204acd2-32', '{}'),
	(1893458040000, 'ad1d87fd9204acd2-33', NULL),
	(1893458040000, 'ad1d87fd9204acd2-34', '[1893458040000, []]'),
	(1893458040000, 'ad1d87fd9204acd2-35', '[1893458040000, [[0, {"id": "00050000-0017-7ca2-a000-2e4c6237dbe6", "data": "207b227061676573223a5b226c697374222c5b2264617461636c617373222c2262756e71756575655f70792e74797065732e526573756c744f66222c226a6f625f6964222c2230303035303030302d303031362d376230332d613030302d646137306336333239373661225d2c226561726c79225d7d", "fields": "[\"scans\", \"waiting-children\", 0, 1893458040000, 1893458040000, 1893458040000, null, 0, \"bind\", \"{\\\"attempts\\\": 1}\", null, null, {\"links\": [\"00050000-0006-776b-a000-674580b65386\", 2, [[\"00050000-0016-7b03-a000-da70c632976a\", 0]]], \"timeline\": -1}, null]"}]]]'),
	(1893458040000, 'ad1d87fd9204acd2-36', 'true'),
	(1893458040000, 'ad1d87fd9204acd2-37', '[null, false]'),
	(1893458040000, 'ad1d87fd9204acd2-38', NULL),
	(1893458040000, 'ad1d87fd9204acd2-39', 'true'),
	(1893458040000, 'ad1d87fd9204acd2-40', 'true'),
	(1893458040000, 'ad1d87fd9204acd2-41', 'true'),
	(1893458040000, 'ad1d87fd9204acd2-42', 'true'),
	(1893458040000, 'ad1d87fd9204acd2-43', NULL),
	(1893458040000, 'ad1d87fd9204acd2-44', '{}'),
	(1893458040000, 'ad1d87fd9204acd2-45', '{}');


--
-- Data for Name: schedule; Type: TABLE DATA; Schema: bunqueue; Owner: -
--

INSERT INTO bunqueue.schedule VALUES
	('upkeep', 'code:clean_up', 29884417, '{"timing":["30 2 * * *","Europe/Rome"],"limit":null,"immediately":false,"catch_up":false,"skip_if_no_worker":false,"prevent_overlap":true,"name":"clean_up","data":"e30=","options":{"attempts":2,"backoff":["fixed",5000,3153600000000,0.0],"tags":["released_0dd773a:tasks"]}}', '{"runs": 0, "job_id": null, "paused": false, "last_ms": null, "skipped": 0, "fired_ms": null, "resume_ms": null, "planned_ms": 1893461400000}', 1893461400000),
	('planned', 'cron', 40108033, '{"timing":["30 2 * * *","Europe/Rome"],"limit":null,"immediately":false,"catch_up":false,"skip_if_no_worker":false,"prevent_overlap":false,"name":"cron","data":"bnVsbA==","options":{}}', '{"runs": 0, "job_id": null, "paused": false, "last_ms": null, "skipped": 0, "fired_ms": null, "resume_ms": null, "planned_ms": 1893461400000}', 1893461400000),
	('planned', 'nobody', 40239105, '{"timing":[3600000],"limit":null,"immediately":false,"catch_up":false,"skip_if_no_worker":true,"prevent_overlap":true,"name":"nobody","data":"bnVsbA==","options":{}}', '{"runs": 0, "job_id": null, "paused": false, "last_ms": null, "skipped": 0, "fired_ms": null, "resume_ms": null, "planned_ms": 1893461400000}', 1893461400000),
	('planned', 'every', 40501249, '{"timing":[600000],"limit":10,"immediately":true,"catch_up":true,"skip_if_no_worker":false,"prevent_overlap":true,"name":"sync","data":"eyJmdWxsIjpmYWxzZX0=","options":{"attempts":5,"tags":["s"]}}', '{"runs": 1, "job_id": "00000000-0089-74d1-a000-25e7a59cec98", "paused": false, "last_ms": 1893457800000, "skipped": 0, "fired_ms": 1893457800000, "resume_ms": null, "planned_ms": 1893458400000}', 1893458400000);


--
-- Data for Name: scheduled_job; Type: TABLE DATA; Schema: bunqueue; Owner: -
--

INSERT INTO bunqueue.scheduled_job OVERRIDING SYSTEM VALUE VALUES
	('00000000-0089-74d1-a000-25e7a59cec98', 'planned', 'every', 1, 1893457800000, NULL);


--
-- Data for Name: session; Type: TABLE DATA; Schema: bunqueue; Owner: -
--

INSERT INTO bunqueue.session VALUES
	('83892e97a21278f5f54768b995b45291', 1893458040000, '{}', '[["active", ""], ["cancelled", ""], ["cleaned", ""], ["completed", ""], ["cron_fired", ""], ["cron_missed", ""], ["cron_skipped", ""], ["dlq_added", ""], ["dlq_retried", ""], ["dlq_skipped", ""], ["drained", ""], ["duplicated", ""], ["empty", ""], ["failed", ""], ["health", ""], ["obliterated", ""], ["paused", ""], ["progress", ""], ["promoted", ""], ["pushed", ""], ["queue_created", ""], ["released", ""], ["removed", ""], ["resumed", ""], ["retried", ""], ["stalled", ""], ["unblocked", ""], ["worker_joined", ""], ["worker_left", ""]]', 4),
	('25ddf8a5c240fe5acea4173dd9480dac', 1893458040000, '{}', '[["active", ""], ["cancelled", ""], ["cleaned", ""], ["completed", ""], ["cron_fired", ""], ["cron_missed", ""], ["cron_skipped", ""], ["dlq_added", ""], ["dlq_retried", ""], ["dlq_skipped", ""], ["drained", ""], ["duplicated", ""], ["empty", ""], ["failed", ""], ["health", ""], ["obliterated", ""], ["paused", ""], ["progress", ""], ["promoted", ""], ["pushed", ""], ["queue_created", ""], ["released", ""], ["removed", ""], ["resumed", ""], ["retried", ""], ["stalled", ""], ["unblocked", ""], ["worker_joined", ""], ["worker_left", ""]]', 5),
	('4f49c719db0c8ce6fc1c1e2f80de21f8', 1893458040000, '{}', '[["active", ""], ["cancelled", ""], ["cleaned", ""], ["completed", ""], ["cron_fired", ""], ["cron_missed", ""], ["cron_skipped", ""], ["dlq_added", ""], ["dlq_retried", ""], ["dlq_skipped", ""], ["drained", ""], ["duplicated", ""], ["empty", ""], ["failed", ""], ["health", ""], ["obliterated", ""], ["paused", ""], ["progress", ""], ["promoted", ""], ["pushed", ""], ["queue_created", ""], ["released", ""], ["removed", ""], ["resumed", ""], ["retried", ""], ["stalled", ""], ["unblocked", ""], ["worker_joined", ""], ["worker_left", ""]]', 4);


--
-- Data for Name: step; Type: TABLE DATA; Schema: bunqueue; Owner: -
--

INSERT INTO bunqueue.step VALUES
	('00010000-0008-735b-a000-f992c9e9c616', 'signal', 'approval', 1, 'done', 1893457920000, '\x226e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f98802022'),
	('00010000-0001-791b-a000-75842265b1f5', 'run', 'before', 1, 'done', 1893457920000, '\x205b227475706c65222c226265666f7265222c5b226461746574696d65222c22323033302d30312d30315430303a30303a3030222c302c305d5d'),
	('00010000-0001-791b-a000-75842265b1f5', 'sleep', 'in transit', 2, 'open', 1893475920000, NULL),
	('00010000-0002-7cd6-a000-13e3d8f16adf', 'start', 'early', 1, 'done', 1893457920000, '\x30303031303030302d303030612d376534622d613030302d303663653037343163376138'),
	('00010000-0002-7cd6-a000-13e3d8f16adf', 'start', 'late', 2, 'done', 1893457920000, '\x30303031303030302d303030622d373633632d613030302d613832386435663462336232'),
	('00010000-0003-7102-a000-7c4dc386bbc4', 'start', 'child', 1, 'done', 1893457920000, '\x30303031303030302d303030632d373962382d613030302d313065373665633964323836'),
	('00010000-0004-71e2-a000-feb8414c343c', 'loop', 'pages', 1, 'open', 1893457920000, '\x32'),
	('00010000-0005-7c2c-a000-e6f47ed4d57b', 'run', 'before', 1, 'done', 1893457920000, '\x205b227475706c65222c226265666f7265222c5b226461746574696d65222c22323033302d30312d30315430303a30303a3030222c302c305d5d'),
	('00010000-0005-7c2c-a000-e6f47ed4d57b', 'run', 'ship', 2, 'failed', 1893457920000, '\x5b226e6f20636f7572696572222c205b5d5d'),
	('00010000-0006-778e-a000-51067311d8a3', 'run', 'before', 1, 'done', 1893457920000, '\x205b227475706c65222c226265666f7265222c5b226461746574696d65222c22323033302d30312d30315430303a30303a3030222c302c305d5d'),
	('00010000-0006-778e-a000-51067311d8a3', 'signal', 'approval', 2, 'open', 1893717120000, NULL),
	('00010000-0007-7612-a000-e769a6cecc1b', 'run', 'before', 1, 'done', 1893457920000, '\x205b227475706c65222c226265666f7265222c5b226461746574696d65222c22323033302d30312d30315430303a30303a3030222c302c305d5d'),
	('00010000-0007-7612-a000-e769a6cecc1b', 'signal', 'approval', 2, 'open', 1893468720000, NULL),
	('00010000-0008-735b-a000-f992c9e9c616', 'run', 'before', 2, 'done', 1893457920000, '\x205b227475706c65222c226265666f7265222c5b226461746574696d65222c22323033302d30312d30315430303a30303a3030222c302c305d5d'),
	('00010000-0009-77ce-a000-42c818072e8c', 'run', 'before', 1, 'done', 1893457920000, '\x205b227475706c65222c226265666f7265222c5b226461746574696d65222c22323033302d30312d30315430303a30303a3030222c302c305d5d'),
	('00010000-0003-7102-a000-7c4dc386bbc4', 'result', 'child', 2, 'done', 1893457920000, '\x226c6162656c206f66206120636f726f7574696e6522'),
	('00010000-0003-7102-a000-7c4dc386bbc4', 'sleep', 'short', 3, 'done', 1893457921000, NULL),
	('00010000-0003-7102-a000-7c4dc386bbc4', 'signal', 'approval', 4, 'open', 1893717121000, NULL),
	('00010000-0009-77ce-a000-42c818072e8c', 'signal', 'approval', 2, 'done', 1893457922000, NULL),
	('00010000-000d-7c46-a000-4715c324c985', 'signal', 'approval', 1, 'done', 1893457922000, '\x207b226279223a5b227475706c65222c22616461225d7d'),
	('00010000-0017-7e19-a000-88adf06c144a', 'run', 'pay', 1, 'done', 1893457922000, '\x205b226d6f64656c222c226d6f64656c735f626336363366312e5061796d656e74222c227b5c226d6574686f645c223a7b5c226b696e645c223a5c227472616e736665725c222c5c2277697468696e5c223a5c225032445c227d7d222c7b222e6d6574686f64223a5b226c697374222c226b696e64225d7d5d'),
	('00010000-0017-7e19-a000-88adf06c144a', 'sleep', 'in transit', 2, 'open', 1893475922000, NULL),
	('00010000-0018-7afb-a000-d67f619699cf', 'run', 'pay', 1, 'done', 1893457922000, '\x205b226d6f64656c222c226d6f64656c735f626336363366312e5061796d656e74222c227b5c226d6574686f645c223a7b5c226b696e645c223a5c227472616e736665725c222c5c2277697468696e5c223a5c225032445c227d7d222c7b222e6d6574686f64223a5b226c697374222c226b696e64225d7d5d'),
	('00010000-0018-7afb-a000-d67f619699cf', 'signal', 'approval', 2, 'open', 1893717122000, NULL),
	('00010000-0019-7f81-a000-30c437730edf', 'run', 'pay', 1, 'done', 1893457922000, '\x205b226d6f64656c222c226d6f64656c735f626336363366312e5061796d656e74222c227b5c226d6574686f645c223a7b5c226b696e645c223a5c227472616e736665725c222c5c2277697468696e5c223a5c225032445c227d7d222c7b222e6d6574686f64223a5b226c697374222c226b696e64225d7d5d'),
	('00010000-0019-7f81-a000-30c437730edf', 'start', 'copy', 2, 'done', 1893457922000, '\x30303031303030302d303031612d376239642d613030302d313739653663306664346635'),
	('00010000-0024-76a8-a000-ac4b05805975', 'signal', 'approval', 1, 'done', 1893457922000, '\x205b226d6f64656c222c226d6f64656c735f626336363366312e5061796d656e74222c227b5c226d6574686f645c223a7b5c226b696e645c223a5c227472616e736665725c222c5c2277697468696e5c223a5c225032445c227d7d222c7b222e6d6574686f64223a5b226c697374222c226b696e64225d7d5d'),
	('00030000-0007-7d72-a000-10df076ce2ef', 'run', 'integer keys', 1, 'done', 1893458040000, '\x205b2264696374222c323033302c322c2232303330222c312c2d312c5b2264696374222c302c5b227475706c65225d5d2c313138303539313632303731373431313330333432342c6e756c6c5d'),
	('00030000-0007-7d72-a000-10df076ce2ef', 'run', 'nan', 2, 'done', 1893458040000, '\x205b22666c6f6174222c226e616e225d'),
	('00030000-0007-7d72-a000-10df076ce2ef', 'run', 'infinity', 3, 'done', 1893458040000, '\x205b22666c6f6174222c22696e66225d'),
	('00030000-0007-7d72-a000-10df076ce2ef', 'run', 'negative infinity', 4, 'done', 1893458040000, '\x205b22666c6f6174222c222d696e66225d'),
	('00030000-0007-7d72-a000-10df076ce2ef', 'run', 'nested', 5, 'done', 1893458040000, '\x207b22726f7773223a5b226c697374222c5b2264696374222c372c5b22666c6f6174222c226e616e225d5d5d2c2272616e6765223a5b227475706c65222c5b22666c6f6174222c222d696e66225d2c5b22666c6f6174222c22696e66225d5d2c22736574223a5b22736574222c5b22666c6f6174222c22696e66225d5d7d'),
	('00030000-0007-7d72-a000-10df076ce2ef', 'run', 'long', 6, 'done', 1893458040000, '\x205b2264696374222c312c226e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f9880206e61c3af766520f09f988020222c322c5b22666c6f6174222c226e616e225d5d'),
	('00030000-0007-7d72-a000-10df076ce2ef', 'start', 'child', 7, 'done', 1893458040000, '\x30303033303030302d303030382d376336612d613030302d353338373737333330626462'),
	('00030000-0007-7d72-a000-10df076ce2ef', 'result', 'child', 8, 'done', 1893458040000, '\x207b22726f7773223a5b226c697374222c5b2264696374222c372c5b22666c6f6174222c226e616e225d5d5d2c2272616e6765223a5b227475706c65222c5b22666c6f6174222c222d696e66225d2c5b22666c6f6174222c22696e66225d5d2c22736574223a5b22736574222c5b22666c6f6174222c22696e66225d5d7d'),
	('00030000-0007-7d72-a000-10df076ce2ef', 'sleep', 'overnight', 9, 'open', 1893476040000, NULL),
	('00030000-0009-73fc-a000-1ea3f17fd374', 'run', 'at_most_once:0', 1, 'done', 1893458040000, '\x22353436653339363265323139653065632d3122'),
	('00030000-000b-7282-a000-7688e6a16a3b', 'run', 'at_most_once:0', 1, 'done', 1893458040000, '\x22396461623462653332663061643431642d3122'),
	('00030000-000c-75f2-a000-dd971cfb10f6', 'run', 'at_most_once:0', 1, 'done', 1893458040000, '\x22646362333031626538346365396435642d3122'),
	('00030000-000d-7de5-a000-27107814e8a2', 'run', 'at_most_once:0', 1, 'done', 1893458040000, '\x22626132616566326439646230303530392d3122'),
	('00030000-000c-75f2-a000-dd971cfb10f6', 'run', 'at_most_once:1', 2, 'done', 1893458040000, '\x22623531343931636264343133386562352d3122'),
	('00030000-000e-7617-a000-959c3f1f65a8', 'run', 'at_most_once:0', 1, 'done', 1893458040000, '\x22636465666138353562333933376238302d3122'),
	('00030000-000f-71a1-a000-afe88b33e968', 'run', 'at_most_once:0', 1, 'done', 1893458040000, '\x22623934383832343866613232636662632d3122'),
	('00050000-0001-79cf-a000-bac67687a66e', 'run', 'find', 1, 'done', 1893458040000, '\x5b22636f6d706c657465642031222c22636f6d706c657465642032225d'),
	('00050000-0001-79cf-a000-bac67687a66e', 'start', 'all', 2, 'done', 1893458040000, '\x30303035303030302d303030392d376566622d613030302d366662663864653461623437'),
	('00050000-0002-7446-a000-2ebf5f915ef0', 'run', 'find', 1, 'done', 1893458040000, '\x5b2268616c6620646f6e652031222c2268616c6620646f6e652032225d'),
	('00050000-0002-7446-a000-2ebf5f915ef0', 'start', 'all', 2, 'done', 1893458040000, '\x30303035303030302d303030632d373262352d613030302d656261613631303736646333'),
	('00050000-0003-72fa-a000-7320237751aa', 'run', 'find', 1, 'done', 1893458040000, '\x5b226661696c65642031222c226661696c65642032225d'),
	('00050000-0003-72fa-a000-7320237751aa', 'start', 'all', 2, 'done', 1893458040000, '\x30303035303030302d303030662d373663322d613030302d656134316239396465323535'),
	('00050000-0004-7ad3-a000-8835ddd6ff55', 'run', 'find', 1, 'done', 1893458040000, '\x5b2263616e63656c6c65642031222c2263616e63656c6c65642032225d'),
	('00050000-0004-7ad3-a000-8835ddd6ff55', 'start', 'all', 2, 'done', 1893458040000, '\x30303035303030302d303031322d373231652d613030302d366134363163363730656139'),
	('00050000-0005-7569-a000-c80301a5ba50', 'run', 'find', 1, 'done', 1893458040000, '\x5b22736c656570696e672031222c22736c656570696e672032225d'),
	('00050000-0005-7569-a000-c80301a5ba50', 'start', 'all', 2, 'done', 1893458040000, '\x30303035303030302d303031352d373130332d613030302d363363353937323635316461'),
	('00050000-0006-776b-a000-674580b65386', 'start', 'cover', 1, 'done', 1893458040000, '\x30303035303030302d303031362d376230332d613030302d646137306336333239373661'),
	('00050000-0006-776b-a000-674580b65386', 'start', 'early', 2, 'done', 1893458040000, '\x30303035303030302d303031372d376361322d613030302d326534633632333764626536'),
	('00050000-0006-776b-a000-674580b65386', 'sleep', 'sell', 3, 'open', 1893465240000, NULL),
	('00050000-0001-79cf-a000-bac67687a66e', 'result', 'all', 3, 'done', 1893458040000, '\x22434f4d504c455445442031202b20434f4d504c45544544203222'),
	('00050000-0003-72fa-a000-7320237751aa', 'result', 'all', 3, 'failed', 1893458040000, '\x5b226368696c642030303035303030302d303030652d376633382d613030302d363832353733623761343930206f6620717565756520277363616e7327206661696c65643a204f534572726f723a20746865207363616e6e6572206973206a616d6d6564222c205b5d5d'),
	('00050000-0005-7569-a000-c80301a5ba50', 'result', 'all', 3, 'done', 1893458040000, '\x22534c454550494e472031202b20534c454550494e47203222'),
	('00050000-0005-7569-a000-c80301a5ba50', 'sleep', 'dry', 4, 'open', 1893465240000, NULL),
	('00050000-0018-7e32-a000-3bb2bf00188d', 'run', 'find', 1, 'done', 1893458040000, '\x5b226163746976652031222c226163746976652032225d'),
	('00050000-0018-7e32-a000-3bb2bf00188d', 'start', 'all', 2, 'done', 1893458040000, '\x30303035303030302d303031622d373339362d613030302d626362386163396162623063');


--
-- Data for Name: tally; Type: TABLE DATA; Schema: bunqueue; Owner: -
--

INSERT INTO bunqueue.tally VALUES
	('statistics', 1893458040000, 1, 0, 0),
	('statistics', 1893458040000, 1, 0, 0),
	('statistics', 1893458040000, 1, 0, 0),
	('statistics', 1893458040000, 1, 0, 0),
	('statistics', 1893458040000, 1, 0, 0),
	('statistics', 1893458040000, 1, 0, 0),
	('statistics', 1893458040000, 1, 0, 0),
	('statistics', 1893458040000, 0, 1, 0),
	('statistics', 1893458040000, 0, 1, 0),
	('statistics', 1893458040000, 0, 1, 0),
	('statistics', 1893458040000, 0, 1, 0),
	('statistics', 1893458040000, 0, 1, 0),
	('statistics', 1893458040000, 0, 1, 0),
	('statistics', 1893458040000, 1, 0, 0),
	('statistics', 1893458040000, 0, 1, 0),
	('payments', 1893458040000, 1, 0, 0),
	('payments', 1893458040000, 1, 0, 0),
	('payments', 1893458040000, 0, 0, 1),
	('payments', 1893458040000, 1, 0, 0),
	('payments', 1893458040000, 1, 0, 0),
	('payments', 1893458040000, 1, 0, 0),
	('payments', 1893458040000, 0, 1, 0),
	('payments', 1893458040000, 0, 0, 1),
	('payments', 1893458040000, 0, 0, 1),
	('payments', 1893458040000, 0, 0, 1),
	('payments', 1893458040000, 0, 0, 1),
	('payments', 1893458040000, 1, 0, 0),
	('payments', 1893458040000, 1, 0, 0),
	('payments', 1893458040000, 1, 0, 0),
	('payments', 1893458040000, 1, 0, 0),
	('payments', 1893458040000, 1, 0, 0),
	('payments', 1893458040000, 1, 0, 0),
	('payments', 1893458040000, 1, 0, 0),
	('accounts', 1893458040000, 1, 0, 0),
	('accounts', 1893458040000, 1, 0, 0),
	('accounts', 1893458040000, 1, 0, 0),
	('accounts', 1893458040000, 1, 0, 0),
	('accounts', 1893458040000, 1, 0, 0),
	('accounts', 1893458040000, 1, 0, 0),
	('accounts', 1893458040000, 1, 0, 0),
	('accounts', 1893458040000, 1, 0, 0),
	('accounts', 1893458040000, 1, 0, 0),
	('accounts', 1893458040000, 1, 0, 0),
	('accounts', 1893458040000, 1, 0, 0),
	('accounts', 1893458040000, 1, 0, 0),
	('accounts', 1893458040000, 1, 0, 0),
	('accounts', 1893458040000, 1, 0, 0),
	('accounts', 1893458040000, 1, 0, 0),
	('accounts', 1893458040000, 1, 0, 0),
	('accounts', 1893458040000, 1, 0, 0),
	('accounts', 1893458040000, 1, 0, 0),
	('accounts', 1893458040000, 1, 0, 0),
	('accounts', 1893458040000, 1, 0, 0),
	('downloads', 1893458040000, 2, 0, 0),
	('media', 1893458040000, 2, 0, 0),
	('downloads', 1893458040000, 2, 0, 0),
	('media', 1893458040000, 2, 0, 0),
	('media', 1893458040000, 0, 0, 1),
	('media', 1893458040000, 0, 0, 1),
	('downloads', 1893458040000, 0, 0, 1),
	('downloads', 1893458040000, 0, 0, 1),
	('downloads', 1893458040000, 2, 0, 0),
	('media', 1893458040000, 2, 0, 0),
	('downloads', 1893458040000, 2, 0, 0),
	('media', 1893458040000, 2, 0, 0),
	('downloads', 1893458040000, 2, 0, 0),
	('media', 1893458040000, 2, 0, 0),
	('downloads', 1893458040000, 2, 0, 0),
	('media', 1893458040000, 2, 0, 0),
	('downloads', 1893458040000, 2, 0, 0),
	('media', 1893458040000, 2, 0, 0),
	('downloads', 1893458040000, 2, 0, 0),
	('media', 1893458040000, 2, 0, 0),
	('downloads', 1893458040000, 2, 0, 0),
	('media', 1893458040000, 2, 0, 0),
	('downloads', 1893458040000, 1, 0, 0),
	('media', 1893458040000, 1, 0, 0),
	('downloads', 1893458040000, 1, 0, 0),
	('downloads', 1893458040000, 0, 1, 0),
	('downloads', 1893458040000, 0, 1, 0),
	('media', 1893458040000, 0, 1, 0),
	('downloads', 1893458040000, 0, 1, 0),
	('media', 1893458040000, 0, 1, 0),
	('downloads', 1893458040000, 0, 0, 1),
	('media', 1893458040000, 0, 0, 1),
	('media', 1893458040000, 0, 0, 1),
	('downloads', 1893458040000, 0, 1, 0),
	('downloads', 1893458040000, 0, 0, 1),
	('media', 1893458040000, 0, 0, 1),
	('downloads', 1893458040000, 0, 1, 0),
	('downloads', 1893458040000, 0, 0, 1),
	('media', 1893458040000, 0, 0, 1),
	('downloads', 1893458040000, 0, 1, 0),
	('downloads', 1893458040000, 0, 1, 0),
	('downloads', 1893458040000, 0, 1, 0),
	('downloads', 1893458040000, 0, 1, 0),
	('media', 1893458040000, 0, 1, 0),
	('downloads', 1893458040000, 0, 1, 0),
	('downloads', 1893458040000, 0, 0, 1),
	('media', 1893458040000, 0, 0, 1),
	('media', 1893458040000, 0, 0, 1),
	('downloads', 1893458040000, 0, 1, 0),
	('downloads', 1893458040000, 0, 1, 0),
	('media', 1893458040000, 1, 0, 0),
	('downloads', 1893458040000, 2, 0, 0),
	('media', 1893458040000, 2, 0, 0),
	('downloads', 1893458040000, 2, 0, 0),
	('media', 1893458040000, 2, 0, 0),
	('downloads', 1893458040000, 2, 0, 0),
	('media', 1893458040000, 2, 0, 0),
	('downloads', 1893458040000, 1, 0, 0),
	('media', 1893458040000, 2, 0, 0),
	('downloads', 1893458040000, 1, 0, 0),
	('media', 1893458040000, 1, 0, 0),
	('books', 1893458040000, 1, 0, 0),
	('books', 1893458040000, 1, 0, 0),
	('books', 1893458040000, 1, 0, 0),
	('books', 1893458040000, 1, 0, 0),
	('books', 1893458040000, 1, 0, 0),
	('books', 1893458040000, 1, 0, 0),
	('scans', 1893458040000, 3, 0, 0),
	('scans', 1893458040000, 0, 1, 0),
	('scans', 1893458040000, 3, 0, 0),
	('scans', 1893458040000, 0, 1, 0),
	('scans', 1893458040000, 3, 0, 0),
	('scans', 1893458040000, 0, 1, 0),
	('scans', 1893458040000, 3, 0, 0),
	('scans', 1893458040000, 0, 1, 0),
	('scans', 1893458040000, 3, 0, 0),
	('scans', 1893458040000, 0, 1, 0),
	('scans', 1893458040000, 1, 0, 0),
	('scans', 1893458040000, 1, 0, 0),
	('scans', 1893458040000, 0, 0, 1),
	('scans', 1893458040000, 0, 0, 1),
	('books', 1893458040000, 0, 1, 0),
	('scans', 1893458040000, 0, 1, 0),
	('books', 1893458040000, 0, 0, 1),
	('scans', 1893458040000, 0, 1, 0),
	('scans', 1893458040000, 0, 1, 0),
	('scans', 1893458040000, 0, 1, 0),
	('scans', 1893458040000, 0, 1, 0),
	('scans', 1893458040000, 0, 1, 0),
	('books', 1893458040000, 0, 0, 1),
	('scans', 1893458040000, 0, 0, 1),
	('scans', 1893458040000, 0, 0, 1),
	('books', 1893458040000, 1, 0, 0),
	('scans', 1893458040000, 3, 0, 0);


--
-- Data for Name: unique_key; Type: TABLE DATA; Schema: bunqueue; Owner: -
--

INSERT INTO bunqueue.unique_key VALUES
	('done', 'held', '00000000-0005-77c6-a000-5c1e82e2e662', 259200000, 1893715200000, true),
	('waiting', 'k', '00000000-0082-70fa-a000-3426ccfdba9b', 86400000, 1893544200000, false),
	('accounts', 'invoice:76f218b222805c782227f45d52c3bb63', '00040000-0001-7f2a-a000-74de52e6b438', NULL, NULL, false),
	('accounts', 'invoice:c481b32645f0002537aaed6f19067e50', '00040000-0002-7651-a000-3270269e0d37', NULL, NULL, false),
	('accounts', 'invoice:2faf4f8435bd5e56d67916bb980e75b5', '00040000-0003-70c5-a000-c7fda6a3a450', NULL, NULL, false),
	('accounts', 'invoice:841309494d7201a867f965d2d19fd0f6', '00040000-0004-7d23-a000-f082128b2f33', NULL, NULL, false),
	('accounts', 'invoice:88a4a64d46ef9d8687d2264b874723c3', '00040000-0005-7181-a000-8e81892f902b', NULL, NULL, false),
	('accounts', 'invoice:98ee1f926989df28b3147328be87b272', '00040000-0006-7953-a000-19855d9dc9f8', NULL, NULL, false),
	('accounts', 'invoice:63600c0e52a86c51cabcb5d62cebe7f7', '00040000-0007-7e8e-a000-25d90ed90475', NULL, NULL, false),
	('accounts', 'invoice:6d0ecbf41d84f9175e66cc07c1f67d13', '00040000-0008-736f-a000-675c81e74ef5', NULL, NULL, false),
	('accounts', 'invoice:f071e16ffe93812095339c697cedc6d2', '00040000-0009-7160-a000-0a35099950d8', NULL, NULL, false),
	('accounts', 'close_month:96188b7a4c25d59281b3ed4c622c3733', '00040000-0011-7953-a000-f48fa09f76b5', NULL, NULL, false),
	('accounts', 'rebuild:e615b16032cbec57a822192cb75be6aa', '00040000-0012-70fd-a000-630ff29d0da9', NULL, NULL, false),
	('accounts', 'index:3052a9377d4793089555dc6aad15c41d', '00040000-0013-795e-a000-60af93bd04cf', NULL, NULL, false),
	('accounts', 'sync:13b7617c5cbe74034dbfc27962a72631:aa8', '00040000-0014-70cb-a000-1e29658cda14', NULL, NULL, false);


--
-- Data for Name: webhook; Type: TABLE DATA; Schema: bunqueue; Owner: -
--

INSERT INTO bunqueue.webhook OVERRIDING SYSTEM VALUE VALUES
	('01a2c651-74ef-7607-98c8-a505555ace68', 1, '{"url": "http://127.0.0.1/hooks", "events": ["job.failed"], "queue": "nobody", "secret": "s", "headers": {}}', '[["failed", "nobody"]]', true, 0, 0, 0, NULL);


--
-- Data for Name: worker; Type: TABLE DATA; Schema: bunqueue; Owner: -
--

INSERT INTO bunqueue.worker OVERRIDING SYSTEM VALUE VALUES
	('harness:1@5adda3a6bf43', 11, '83892e97a21278f5f54768b995b45291', 'downloads', 1893458040000, false, '{"id": "harness:1@5adda3a6bf43", "pid": 14914, "busy": 0, "host": "vm", "hung": [], "name": "worker-1", "queue": "scans", "active": 0, "failed": 0, "paused": false, "job_ids": [], "overdue": 0, "problem": null, "opens_ms": null, "processed": 0, "silent_ms": 0, "started_ms": 1893458040000, "concurrency": 1, "busy_since_ms": null}'),
	('harness:2@5adda3a6bf43', 10, '25ddf8a5c240fe5acea4173dd9480dac', 'payments', 1893458040000, false, '{"id": "harness:2@5adda3a6bf43", "pid": 14914, "busy": 0, "host": "vm", "hung": [], "name": "worker-2", "queue": "books", "active": 0, "failed": 0, "paused": false, "job_ids": [], "overdue": 0, "problem": null, "opens_ms": null, "processed": 0, "silent_ms": 0, "started_ms": 1893458040000, "concurrency": 1, "busy_since_ms": null}');


--
-- Name: edge_number_seq; Type: SEQUENCE SET; Schema: bunqueue; Owner: -
--

SELECT pg_catalog.setval('bunqueue.edge_number_seq', 91, true);


--
-- Name: lane_change_number_seq; Type: SEQUENCE SET; Schema: bunqueue; Owner: -
--

SELECT pg_catalog.setval('bunqueue.lane_change_number_seq', 12, true);


--
-- Name: loss_number_seq; Type: SEQUENCE SET; Schema: bunqueue; Owner: -
--

SELECT pg_catalog.setval('bunqueue.loss_number_seq', 20, true);


--
-- Name: new_event_id_seq; Type: SEQUENCE SET; Schema: bunqueue; Owner: -
--

SELECT pg_catalog.setval('bunqueue.new_event_id_seq', 710, true);


--
-- Name: outcome_number_seq; Type: SEQUENCE SET; Schema: bunqueue; Owner: -
--

SELECT pg_catalog.setval('bunqueue.outcome_number_seq', 3, true);


--
-- Name: positions; Type: SEQUENCE SET; Schema: bunqueue; Owner: -
--

SELECT pg_catalog.setval('bunqueue.positions', 154796033, true);


--
-- Name: queue_number_seq; Type: SEQUENCE SET; Schema: bunqueue; Owner: -
--

SELECT pg_catalog.setval('bunqueue.queue_number_seq', 46, true);


--
-- Name: scheduled_job_number_seq; Type: SEQUENCE SET; Schema: bunqueue; Owner: -
--

SELECT pg_catalog.setval('bunqueue.scheduled_job_number_seq', 1, true);


--
-- Name: webhook_number_seq; Type: SEQUENCE SET; Schema: bunqueue; Owner: -
--

SELECT pg_catalog.setval('bunqueue.webhook_number_seq', 1, true);


--
-- Name: worker_number_seq; Type: SEQUENCE SET; Schema: bunqueue; Owner: -
--

SELECT pg_catalog.setval('bunqueue.worker_number_seq', 11, true);


--
-- Name: worker_numbers; Type: SEQUENCE SET; Schema: bunqueue; Owner: -
--

SELECT pg_catalog.setval('bunqueue.worker_numbers', 6, true);


--
-- Name: delivery delivery_pkey; Type: CONSTRAINT; Schema: bunqueue; Owner: -
--

ALTER TABLE ONLY bunqueue.delivery
    ADD CONSTRAINT delivery_pkey PRIMARY KEY (key);


--
-- Name: edge edge_pkey; Type: CONSTRAINT; Schema: bunqueue; Owner: -
--

ALTER TABLE ONLY bunqueue.edge
    ADD CONSTRAINT edge_pkey PRIMARY KEY (other, job);


--
-- Name: event event_pkey; Type: CONSTRAINT; Schema: bunqueue; Owner: -
--

ALTER TABLE ONLY bunqueue.event
    ADD CONSTRAINT event_pkey PRIMARY KEY (id);


--
-- Name: interest interest_pkey; Type: CONSTRAINT; Schema: bunqueue; Owner: -
--

ALTER TABLE ONLY bunqueue.interest
    ADD CONSTRAINT interest_pkey PRIMARY KEY (type, queue, listener);


--
-- Name: job job_pkey; Type: CONSTRAINT; Schema: bunqueue; Owner: -
--

ALTER TABLE ONLY bunqueue.job
    ADD CONSTRAINT job_pkey PRIMARY KEY (id);


--
-- Name: lane_change lane_change_pkey; Type: CONSTRAINT; Schema: bunqueue; Owner: -
--

ALTER TABLE ONLY bunqueue.lane_change
    ADD CONSTRAINT lane_change_pkey PRIMARY KEY (queue, number);


--
-- Name: lane lane_pkey; Type: CONSTRAINT; Schema: bunqueue; Owner: -
--

ALTER TABLE ONLY bunqueue.lane
    ADD CONSTRAINT lane_pkey PRIMARY KEY (queue, name);


--
-- Name: lane_start lane_start_pkey; Type: CONSTRAINT; Schema: bunqueue; Owner: -
--

ALTER TABLE ONLY bunqueue.lane_start
    ADD CONSTRAINT lane_start_pkey PRIMARY KEY (queue, lane, at_ms, first);


--
-- Name: log_line log_line_pkey; Type: CONSTRAINT; Schema: bunqueue; Owner: -
--

ALTER TABLE ONLY bunqueue.log_line
    ADD CONSTRAINT log_line_pkey PRIMARY KEY (job, number);


--
-- Name: loss loss_pkey; Type: CONSTRAINT; Schema: bunqueue; Owner: -
--

ALTER TABLE ONLY bunqueue.loss
    ADD CONSTRAINT loss_pkey PRIMARY KEY (number);


--
-- Name: minute_count minute_count_pkey; Type: CONSTRAINT; Schema: bunqueue; Owner: -
--

ALTER TABLE ONLY bunqueue.minute_count
    ADD CONSTRAINT minute_count_pkey PRIMARY KEY (queue, at_ms);


--
-- Name: moved_queue moved_queue_pkey; Type: CONSTRAINT; Schema: bunqueue; Owner: -
--

ALTER TABLE ONLY bunqueue.moved_queue
    ADD CONSTRAINT moved_queue_pkey PRIMARY KEY (name);


--
-- Name: new_event new_event_pkey; Type: CONSTRAINT; Schema: bunqueue; Owner: -
--

ALTER TABLE ONLY bunqueue.new_event
    ADD CONSTRAINT new_event_pkey PRIMARY KEY (id);


--
-- Name: outcome outcome_number_key; Type: CONSTRAINT; Schema: bunqueue; Owner: -
--

ALTER TABLE ONLY bunqueue.outcome
    ADD CONSTRAINT outcome_number_key UNIQUE (number);


--
-- Name: outcome outcome_pkey; Type: CONSTRAINT; Schema: bunqueue; Owner: -
--

ALTER TABLE ONLY bunqueue.outcome
    ADD CONSTRAINT outcome_pkey PRIMARY KEY (id);


--
-- Name: queue queue_pkey; Type: CONSTRAINT; Schema: bunqueue; Owner: -
--

ALTER TABLE ONLY bunqueue.queue
    ADD CONSTRAINT queue_pkey PRIMARY KEY (name);


--
-- Name: receipt receipt_pkey; Type: CONSTRAINT; Schema: bunqueue; Owner: -
--

ALTER TABLE ONLY bunqueue.receipt
    ADD CONSTRAINT receipt_pkey PRIMARY KEY (sent_ms, call);


--
-- Name: schedule schedule_pkey; Type: CONSTRAINT; Schema: bunqueue; Owner: -
--

ALTER TABLE ONLY bunqueue.schedule
    ADD CONSTRAINT schedule_pkey PRIMARY KEY (queue, id);


--
-- Name: scheduled_job scheduled_job_pkey; Type: CONSTRAINT; Schema: bunqueue; Owner: -
--

ALTER TABLE ONLY bunqueue.scheduled_job
    ADD CONSTRAINT scheduled_job_pkey PRIMARY KEY (job);


--
-- Name: scheduled_job scheduled_job_queue_schedule_number_key; Type: CONSTRAINT; Schema: bunqueue; Owner: -
--

ALTER TABLE ONLY bunqueue.scheduled_job
    ADD CONSTRAINT scheduled_job_queue_schedule_number_key UNIQUE (queue, schedule, number);


--
-- Name: session session_pkey; Type: CONSTRAINT; Schema: bunqueue; Owner: -
--

ALTER TABLE ONLY bunqueue.session
    ADD CONSTRAINT session_pkey PRIMARY KEY (id);


--
-- Name: step step_pkey; Type: CONSTRAINT; Schema: bunqueue; Owner: -
--

ALTER TABLE ONLY bunqueue.step
    ADD CONSTRAINT step_pkey PRIMARY KEY (job, kind, name);


--
-- Name: unique_key unique_key_pkey; Type: CONSTRAINT; Schema: bunqueue; Owner: -
--

ALTER TABLE ONLY bunqueue.unique_key
    ADD CONSTRAINT unique_key_pkey PRIMARY KEY (queue, key);


--
-- Name: webhook webhook_pkey; Type: CONSTRAINT; Schema: bunqueue; Owner: -
--

ALTER TABLE ONLY bunqueue.webhook
    ADD CONSTRAINT webhook_pkey PRIMARY KEY (id);


--
-- Name: worker worker_pkey; Type: CONSTRAINT; Schema: bunqueue; Owner: -
--

ALTER TABLE ONLY bunqueue.worker
    ADD CONSTRAINT worker_pkey PRIMARY KEY (id);


--
-- Name: delivery_due; Type: INDEX; Schema: bunqueue; Owner: -
--

CREATE INDEX delivery_due ON bunqueue.delivery USING btree (webhook, due_ms, id);


--
-- Name: edge_listed; Type: INDEX; Schema: bunqueue; Owner: -
--

CREATE INDEX edge_listed ON bunqueue.edge USING btree (job, number) WHERE (number > 0);


--
-- Name: edge_unmet; Type: INDEX; Schema: bunqueue; Owner: -
--

CREATE INDEX edge_unmet ON bunqueue.edge USING btree (job) WHERE (status = 'unmet'::text);


--
-- Name: job_counted; Type: INDEX; Schema: bunqueue; Owner: -
--

CREATE INDEX job_counted ON bunqueue.job USING btree (queue, arrival) WHERE counted;


--
-- Name: job_custom_id; Type: INDEX; Schema: bunqueue; Owner: -
--

CREATE UNIQUE INDEX job_custom_id ON bunqueue.job USING btree (queue, custom_id) WHERE (custom_id IS NOT NULL);


--
-- Name: job_delayed; Type: INDEX; Schema: bunqueue; Owner: -
--

CREATE INDEX job_delayed ON bunqueue.job USING btree (queue, run_at_ms, seq) WHERE (state = 'delayed'::bunqueue.job_state);


--
-- Name: job_due; Type: INDEX; Schema: bunqueue; Owner: -
--

CREATE INDEX job_due ON bunqueue.job USING btree (due_ms, arrival) WHERE (due_ms IS NOT NULL);


--
-- Name: job_group_others; Type: INDEX; Schema: bunqueue; Owner: -
--

CREATE INDEX job_group_others ON bunqueue.job USING btree (queue, grp, state) WHERE ((state = ANY (ARRAY['delayed'::bunqueue.job_state, 'active'::bunqueue.job_state])) AND (grp IS NOT NULL));


--
-- Name: job_group_ready; Type: INDEX; Schema: bunqueue; Owner: -
--

CREATE INDEX job_group_ready ON bunqueue.job USING btree (queue, grp, rank, place, seq) WHERE ((state <= 'prioritized'::bunqueue.job_state) AND (grp IS NOT NULL));


--
-- Name: job_in_line; Type: INDEX; Schema: bunqueue; Owner: -
--

CREATE INDEX job_in_line ON bunqueue.job USING btree (queue, seq) WHERE in_line;


--
-- Name: job_listed; Type: INDEX; Schema: bunqueue; Owner: -
--

CREATE INDEX job_listed ON bunqueue.job USING btree (queue, state, entered_ms, arrival) WHERE (arrival > 0);


--
-- Name: job_ready; Type: INDEX; Schema: bunqueue; Owner: -
--

CREATE INDEX job_ready ON bunqueue.job USING btree (queue, rank, place, seq) WHERE ((state <= 'prioritized'::bunqueue.job_state) AND (grp IS NULL) AND (NOT in_line));


--
-- Name: lane_bound; Type: INDEX; Schema: bunqueue; Owner: -
--

CREATE INDEX lane_bound ON bunqueue.lane USING btree (queue) WHERE (COALESCE(concurrency, max_starts) IS NOT NULL);


--
-- Name: lane_opens; Type: INDEX; Schema: bunqueue; Owner: -
--

CREATE INDEX lane_opens ON bunqueue.lane USING btree (queue, opens_ms) WHERE (opens_ms IS NOT NULL);


--
-- Name: lane_turn; Type: INDEX; Schema: bunqueue; Owner: -
--

CREATE INDEX lane_turn ON bunqueue.lane USING btree (queue, turn) WHERE (turn IS NOT NULL);


--
-- Name: schedule_by_id; Type: INDEX; Schema: bunqueue; Owner: -
--

CREATE INDEX schedule_by_id ON bunqueue.schedule USING btree (id, queue) WHERE (id IS NOT NULL);


--
-- Name: schedule_due; Type: INDEX; Schema: bunqueue; Owner: -
--

CREATE INDEX schedule_due ON bunqueue.schedule USING btree (planned_ms) WHERE (planned_ms IS NOT NULL);


--
-- Name: unique_key_expiry; Type: INDEX; Schema: bunqueue; Owner: -
--

CREATE INDEX unique_key_expiry ON bunqueue.unique_key USING btree (until_ms) WHERE held;


--
-- PostgreSQL database dump complete
--



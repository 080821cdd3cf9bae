-- Times are milliseconds since 1970, by the server's clock. There are no foreign keys: their locks
-- would make jobs wait for each other.

create table bunqueue_schema (
  version int not null,
  serializer text not null,
  virtual_clock boolean not null
);

create domain label as text collate "C";

create table queue (
  name label primary key,
  number bigint generated always as identity,
  paused_ms bigint,
  -- whether the queue itself has a limit, in the row of `lane` with the name ''
  limited boolean not null default false,
  -- the smallest group concurrency that a running worker asks for
  group_concurrency int,
  -- `StallSettings` and `DlqSettings` by field; null for the defaults
  stalls jsonb,
  dlq jsonb,
  -- as far as clean-up has seen; null while it is in use
  unused_since_ms bigint,
  event_number bigint not null default 0,
  -- without the counts that are still in `tally`
  added bigint not null default 0,
  completed bigint not null default 0,
  failed bigint not null default 0
);

-- The order matters: <= 'prioritized' is ready, <= 'delayed' is pending, <= 'active' is unfinished.
create type job_state as enum (
  'waiting', 'prioritized', 'delayed', 'waiting-children', 'active', 'completed', 'failed'
);

-- A statement takes one value, and adds each job's position in its batch.
create sequence positions increment 131072;

create table job (
  id label primary key,
  queue label not null,
  state job_state not null,
  priority int not null,
  -- ready jobs start in the order of these three; see `_rank` and `_place`
  rank int not null,
  place bigint not null,
  seq bigint not null,
  -- listings are in the order of these two, which are set when the state changes
  entered_ms bigint not null,
  arrival bigint not null,
  created_ms bigint not null,
  run_at_ms bigint not null,
  started_ms bigint,
  -- its next deadline; see `_next_deadline`
  due_ms bigint,
  attempts_made int not null default 0,
  max_timeline int not null,
  -- whether `seq` alone gives its position: it has no priority and has not changed since it was
  -- added
  in_line boolean not null default false,
  has_edges boolean not null default false,
  -- added in a transaction of the application, during which a dependency may have ended unseen
  unreviewed boolean not null default false,
  -- whether a caller waits for its outcome
  awaited boolean not null default false,
  -- finished, and kept by `KeepJobs(count=...)`
  counted boolean not null default false,
  grp label,
  custom_id label,
  name text not null,
  -- these three as `model/codec.py` writes them
  options jsonb not null,
  terms jsonb,
  extras jsonb not null,
  -- the current or last run. `lease_ms` is null without a lock, and `begun` false while prefetched
  token text,
  owner text,
  lease_ms bigint,
  beat_ms bigint,
  begun boolean,
  started_before_ms bigint,
  suspected_until_ms bigint,
  progress_event_ms bigint,
  -- earlier runs: [token, whether it was lost, why it ended]
  retired jsonb,
  data bytea not null,
  result bytea
) with (
  autovacuum_vacuum_scale_factor = 0.02,
  autovacuum_vacuum_threshold = 1000,
  autovacuum_vacuum_cost_delay = 0
);

-- The statistics of a queue are always out of date, so no query may have a choice of indexes. That
-- is the only purpose of `arrival > 0`, which the view `listed` repeats.
create index job_listed on job (queue, state, entered_ms, arrival) where arrival > 0;
create index job_in_line on job (queue, seq) where in_line;
create index job_ready on job (queue, rank, place, seq)
  where state <= 'prioritized' and grp is null and not in_line;
create index job_delayed on job (queue, run_at_ms, seq) where state = 'delayed';
create index job_due on job (due_ms, arrival) where due_ms is not null;
create index job_counted on job (queue, arrival) where counted;
create index job_group_ready on job (queue, grp, rank, place, seq)
  where state <= 'prioritized' and grp is not null;
create index job_group_others on job (queue, grp, state)
  where state in ('delayed', 'active') and grp is not null;
create unique index job_custom_id on job (queue, custom_id) where custom_id is not null;

-- A tombstone: how a deleted job had ended, for `result()` and for its dependents.
create table outcome (
  id label primary key,
  queue label not null,
  number bigint generated always as identity unique,
  deleted_ms bigint not null,
  failure jsonb,
  result bytea
);

create table unique_key (
  queue label,
  key label,
  job label not null,
  ttl_ms bigint,
  until_ms bigint,
  -- whether it outlasts its job
  held boolean not null,
  primary key (queue, key)
);
create index unique_key_expiry on unique_key (until_ms) where held;

-- Keys that were locked when their job ended. They count as free, and clean-up deletes them.
create table left_key (queue label not null, key label not null);

create table log_line (
  job label,
  number int,
  level text not null,
  at_ms bigint not null,
  line text not null,
  primary key (job, number)
);

-- `job` waits for `other`. `model/links.py` explains statuses and policies.
create table edge (
  job label not null,
  other label not null,
  number bigint generated always as identity,
  is_child boolean not null,
  policy text not null,
  status text not null,
  primary key (other, job)
);
create index edge_listed on edge (job, number) where number > 0;
create index edge_unmet on edge (job) where status = 'unmet';

-- Failed and deleted jobs whose dependents have yet to be updated. A list in place of recursion,
-- since a chain may be 10,000 jobs long. No row outlasts its transaction.
create unlogged table loss (
  number bigint generated always as identity primary key,
  job label not null,
  queue label not null
);

-- A limit scope: a group, or under the name '' the queue itself. Changed only under `_lock_lanes`.
create table lane (
  queue label,
  name label,
  -- its round-robin position among the groups that may start a job; null if it may not
  turn bigint,
  -- when its rate limit or cool-down will let it start a job
  opens_ms bigint,
  paused boolean not null default false,
  concurrency int,
  max_starts int,
  per_ms bigint,
  rate_ends_ms bigint,
  cool_until_ms bigint,
  starts bigint not null default 0,
  primary key (queue, name)
);
create index lane_turn on lane (queue, turn) where turn is not null;
create index lane_opens on lane (queue, opens_ms) where opens_ms is not null;
create index lane_bound on lane (queue) where coalesce(concurrency, max_starts) is not null;

-- The recent starts of a limit scope with a rate limit: those with the numbers `first` to `last`.
create table lane_start (
  queue label,
  lane label,
  at_ms bigint,
  first bigint,
  last bigint not null,
  primary key (queue, lane, at_ms, first)
);

-- Tells the next claim to look at a group. So adding and ending jobs takes no lock on their limit
-- scope.
create table lane_change (
  queue label,
  number bigint generated always as identity,
  lane label not null,
  primary key (queue, number)
);

create table schedule (
  queue label,
  id label,
  -- changes with each update; an update must name the version that it was computed from
  version bigint not null,
  definition text not null,
  -- `Progress` by field
  progress jsonb not null,
  planned_ms bigint,
  primary key (queue, id)
);
create index schedule_due on schedule (planned_ms) where planned_ms is not null;

create table scheduled_job (
  job label primary key,
  queue label not null,
  schedule label not null,
  number bigint generated always as identity,
  added_ms bigint not null,
  -- set when the finished job is deleted
  ended job_state,
  unique (queue, schedule, number)
);

-- Increments of the counters. Calls append here, since one shared row would make them wait for each
-- other. Clean-up sums the rows.
create table tally (
  queue label not null,
  at_ms bigint not null,
  added int not null,
  completed int not null,
  failed int not null
);

create table minute_count (
  queue label,
  at_ms bigint,
  completed bigint not null,
  failed bigint not null,
  primary key (queue, at_ms)
);

-- The answers to recent calls. A call that is sent again collides with its own receipt.
create table receipt (
  sent_ms bigint,
  call label,
  answer jsonb,
  primary key (sent_ms, call)
);

-- An open manager.
create table session (
  id label primary key,
  seen_ms bigint not null,
  -- by queue
  group_concurrency jsonb not null default '{}',
  -- [[type, queue], ...]
  interests jsonb not null default '[]'
);

create table leader (session label, until_ms bigint not null);
insert into leader values (null, 0);

create sequence worker_numbers;

create table worker (
  id label primary key,
  number bigint generated always as identity,
  session label not null,
  queue label not null,
  seen_ms bigint not null,
  stale boolean not null default false,
  figures jsonb not null
);

-- Which events a session or a webhook wants. No others are written. The queue '' means all.
create table interest (
  type label,
  queue label,
  listener label,
  primary key (type, queue, listener)
);

create table new_event (
  id bigint generated always as identity primary key,
  type label not null,
  queue label not null,
  job label,
  at_ms bigint not null,
  details jsonb,
  result bytea
);

-- `id` orders all events, `number` counts those of one queue. Both are assigned after the commit.
create table event (like new_event, number bigint not null, primary key (id));

create table webhook (
  id label primary key,
  number bigint generated always as identity,
  spec json not null,
  interests jsonb not null,
  enabled boolean not null default true,
  delivered bigint not null default 0,
  failed bigint not null default 0,
  in_a_row int not null default 0,
  last_error text
);

create table delivery (
  like event,
  key uuid primary key default gen_random_uuid(),
  webhook label not null,
  tries int not null default 0,
  -- the next try, or the end of the lease of this one
  due_ms bigint not null,
  is_claimed boolean not null default false
);
create index delivery_due on delivery (webhook, due_ms, id);

-- The queues that came from a file. The rows outlast the jobs, so that a second move cannot run
-- them again.
create table moved_queue (name label primary key);

-- A table without a primary key needs this. Otherwise its rows cannot be changed in a database that
-- has a publication FOR ALL TABLES.
alter table bunqueue_schema replica identity full;
alter table leader replica identity full;
alter table left_key replica identity full;
alter table tally replica identity full;

-- A job on its way to Python. `tag` is its token after a claim, and its cursor in a listing.
create type sent_job as (id text, tag text, data bytea, fields text);

-- A ready job that a claim has locked.
create type candidate as (id text, grp text, line_seq bigint, expired boolean, runs_alone boolean);

-- The helpers `_take`, `_next_plain` and `_next_grouped` are no longer called. They stay in upgraded
-- schemas, so do not use these names again.

-- What a claim asks for, and how far it has come. The parts of `claim` pass this value along.
do $$ begin
  create type claim_state as (
    wanted int,
    -- Each started job gets this prefix and its number in the claim as its token.
    token_prefix text,
    lease_ms bigint,
    holder text,
    prefetch boolean,
    -- The search among the `in_line` jobs continues after this `seq`.
    last_seq bigint,
    started_ids text[],
    expired_count int,
    -- The claim has stopped although jobs may be ready. No notification will announce those jobs,
    -- so the caller must claim again without waiting.
    stopped_early boolean
  );
exception when duplicate_object then
  null;
end $$;

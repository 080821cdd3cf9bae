-- This revision only adds the function `claim_by_id`.
select;

-- Four functions remove, retry, cancel and promote the jobs with given ids. They replace these.
drop function if exists
  remove_job, remove_jobs, remove_unstarted, delete_jobs, retry_job, retry_jobs, cancel, cancel_jobs, discard,
  promote, promote_jobs, _lock_selected, _require_dead;

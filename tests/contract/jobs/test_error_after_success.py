"""A job that completes after a failed attempt has no error any more."""


def test_a_completed_job_has_no_error_but_keeps_its_attempts(manager, clock):
    job = manager.push("q", backoff=1)
    manager.fail(manager.pull("q"), ValueError("the line is down"))
    assert job.refresh().error == "ValueError: the line is down"
    clock.advance(seconds=5)
    manager.run_pending()
    manager.ack(manager.pull("q"))
    job = job.refresh()
    assert (job.error, job.error_type, job.error_message, job.stacktrace) == (None, None, None, [])
    assert [attempt.error for attempt in job.failed_attempts] == ["ValueError: the line is down"]
    for terms in ({"error": "line"}, {"text": "line is"}, {"cause": "ValueError"}):
        assert list(manager.find_jobs("q", "completed", **terms).jobs) == []

"""The log names a job that holds up its queue with `RateLimited`."""

from bunqueue_py import DelayJob, RateLimited


def warnings_of(caplog):
    return [text for text in caplog.messages if "times in a row" in text]


def test_a_job_that_is_always_rate_limited_is_named_with_the_cause(h, caplog):
    def refused(job):
        raise RateLimited(1) from OSError("429: too many tokens")

    h.worker("q", refused)
    job = h.queue("q").add("summarise")
    h.advance(seconds=8.5)
    assert warnings_of(caplog) == []
    h.advance(seconds=22)
    first, second = warnings_of(caplog)
    assert f"({job.id}) has raised RateLimited 10 times" in first
    assert "OSError: 429: too many tokens" in first
    assert "20 times" in second


def test_another_outcome_ends_the_series(h, caplog):
    errors = [*[RateLimited(1)] * 9, DelayJob(1), *[RateLimited(1)] * 9]

    def handle(job):
        if errors:
            raise errors.pop()

    h.worker("q", handle)
    job = h.queue("q").add("summarise")
    h.advance(seconds=20)
    assert job.refresh().state == "completed"
    assert warnings_of(caplog) == []

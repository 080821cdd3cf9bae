"""`job.cancelled` in a connected process."""


def test_a_second_reader_gets_the_reason_while_the_first_waits_for_the_owner(h, monkeypatch):
    connected = h.join()
    connected.push("q")
    job = connected.pull("q")
    h.manager.cancel(job.id)
    calls, seen = connected.backend.calls, []

    def read_meanwhile(*request):
        monkeypatch.undo()
        seen.append(job.cancelled.reason)
        return calls.repeatable(*request)

    monkeypatch.setattr(calls, "repeatable", read_meanwhile)
    assert [job.cancelled.reason] == seen == ["cancelled"]

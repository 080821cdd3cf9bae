"""A group lists and cancels its unfinished jobs."""

import pytest

from bunqueue_py import ValidationError
from bunqueue_py.testing import Harness


def test_a_group_lists_and_cancels_only_its_unfinished_jobs(monkeypatch):
    monkeypatch.setattr("bunqueue_py.core.model.bulk_order.BATCH", 2)
    with Harness() as h:
        mail = h.queue("mail")
        mail.add("done", group="acme")
        h.manager.ack(h.manager.pull(mail))
        own = [mail.add("active", group="acme")]
        h.manager.pull(mail)
        others = [mail.add("plain"), mail.add("other", group="bolt")]
        others.append(h.queue("sms").add("elsewhere", group="acme"))
        own += [mail.add("waiting", group="acme"), mail.add("delayed", group="acme", delay=60)]
        for _ in range(3):
            own.append(mail.add("blocked", group="acme", depends_on=[own[-1]]))
        acme = mail.groups["acme"]
        assert acme.jobs() == own
        with pytest.raises(ValidationError, match="reason"):
            acme.cancel(5)
        assert acme.cancel("the account is closed") == 6
        assert {job.refresh().error for job in own} == {"cancelled: the account is closed"}
        assert {job.refresh().state for job in others} == {"waiting"}
        assert (acme.jobs(), acme.cancel()) == ([], 0)

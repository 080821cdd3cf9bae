from datetime import timedelta

from bunqueue_py import JobStateError, LockError, Queue, QueueManager
from bunqueue_py.testing import VirtualClock

clock = VirtualClock()
manager = QueueManager(clock=clock, background=False)
mail = Queue("mail", manager)

late = mail.add("reminder", "ada", delay=3600)
plain = mail.add("welcome", "bob")
urgent = mail.add("alarm", "eve", priority=9)

assert mail.counts_per_priority() == {9: 1, 0: 2}
assert mail.get_jobs(["waiting", "delayed"]) == [late, plain]

seen = []
for job in mail.iter_jobs():
    seen.append(job)
    if job == late:
        job.promote()  # it is not met again

assert sorted(seen, key=lambda job: job.id) == [late, plain, urgent]

invoice = mail.add("invoice", delay=600)
assert mail.change_delay(invoice, 60)
assert not mail.change_delay(invoice, 60)  # that is its moment already
assert invoice.refresh().run_at == clock.now + timedelta(seconds=60)

assert invoice.promote()
assert invoice.change_priority(20)
held = manager.pull(mail)
assert held == invoice

try:
    mail.change_priority(invoice, 1)
except JobStateError as error:
    print(error)  # job ... is active and cannot be moved

try:
    mail.update_data(invoice.id, {"total": 1})
except LockError as error:
    print(error)  # job ... is not held by this token
assert held.update_data({"total": 2, "sent": False})
assert held.refresh().data == {"total": 2, "sent": False}

assert plain.discard()
assert mail.dlq.entries()[0].reason == "discarded"
clock.advance(days=2)
assert mail.clean(timedelta(days=1), state="failed") == [plain.id]

manager.fail(held, "no printer", unrecoverable=True)
assert mail.retry_all() == 1

manager.close()

from bunqueue_py import Tasks

# The old release enqueues a job.
old = Tasks("jobs.db")


@old.task(at_most_once=True)
def mail(address: str) -> str: ...


job_id = mail.delay("ada@example.com").id
old.close()

# The new release has another name, queue and parameter.
tasks = Tasks("jobs.db")


@tasks.task(queue="emails", at_most_once=True)
def send_welcome(to: str) -> str:
    return f"Welcome, {to}"


@tasks.task(name="mail", queue="default", at_most_once=True)
def old_mail(address: str) -> str:
    return send_welcome(to=address)  # a direct call, so the old job gets the result


with tasks.workers():
    assert tasks.manager.wait_for(job_id, timeout=10) == "Welcome, ada@example.com"

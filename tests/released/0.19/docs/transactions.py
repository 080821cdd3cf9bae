import sqlite3

from bunqueue_py import Tasks

tasks = Tasks("jobs.db")


@tasks.task
def confirm(order: int) -> None: ...


connection = sqlite3.connect("shop.db")
connection.execute("CREATE TABLE orders (id INTEGER PRIMARY KEY, job_id TEXT)")

with connection, tasks.manager.joining(connection):
    connection.execute("INSERT INTO orders VALUES (17, NULL)")
    job = confirm.delay(17)
assert job.refresh().state == "waiting"

from uuid import uuid4

from bunqueue_py import Queue

job_id = str(uuid4())
with connection:
    connection.execute("INSERT INTO orders VALUES (18, ?)", [job_id])
job = confirm.using(custom_id=job_id).delay(18)
assert Queue(confirm.queue, tasks.manager).get_job(custom_id=job_id) == job
connection.close()

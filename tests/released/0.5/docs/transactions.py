import sqlite3

from bunqueue_py import Queue, QueueManager

connection = sqlite3.connect("shop.db")
connection.execute("CREATE TABLE orders (id INTEGER PRIMARY KEY, job_id TEXT)")

with QueueManager("jobs.db") as manager:
    with connection, manager.joining(connection):
        connection.execute("INSERT INTO orders VALUES (17, NULL)")
        job = Queue("emails", manager).add("confirm", {"order": 17})
    assert job.refresh().state == "waiting"


from uuid import uuid4

with QueueManager("jobs.db") as manager:
    exports = Queue("exports", manager)
    job_id = str(uuid4())
    with connection:
        connection.execute("INSERT INTO orders VALUES (18, ?)", [job_id])
    job = exports.add("export", {"order": 18}, custom_id=job_id)
    assert exports.get_job(custom_id=job_id) == job
connection.close()

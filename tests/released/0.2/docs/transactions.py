import sqlite3

from bunqueue_py import Queue, QueueManager, Worker

connection = sqlite3.connect("shop.db")
connection.execute("CREATE TABLE orders (id INTEGER PRIMARY KEY)")

with QueueManager("jobs.db") as manager:
    emails = Queue("emails", manager)
    with connection:
        connection.execute("INSERT INTO orders VALUES (17)")
        with manager.joining(connection):
            job = emails.add("confirm", {"order": 17})

    with Worker(emails, lambda job: f"confirmed {job.data['order']}"):
        assert job.result(timeout=30) == "confirmed 17"
connection.close()

import sqlite3

from bunqueue_py import Queue, QueueManager

connection = sqlite3.connect("shop.db")
connection.execute("CREATE TABLE orders (id INTEGER PRIMARY KEY)")

with QueueManager("jobs.db") as manager:
    with connection, manager.joining(connection):
        connection.execute("INSERT INTO orders VALUES (17)")
        job = Queue("emails", manager).add("confirm", {"order": 17})
    assert job.refresh().state == "waiting"
connection.close()

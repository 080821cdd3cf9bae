import sqlite3

from bunqueue_py import Tasks

tasks = Tasks("jobs.db")


@tasks.task
def confirm(order: int) -> None: ...


connection = sqlite3.connect("shop.db")
connection.execute("CREATE TABLE IF NOT EXISTS orders (id INTEGER PRIMARY KEY)")

with connection, tasks.manager.joining(connection):
    order = connection.execute("INSERT INTO orders DEFAULT VALUES").lastrowid
    job = confirm.delay(order)
assert job.refresh().state == "waiting"
connection.close()

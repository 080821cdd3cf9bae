import logging

from bunqueue_py import BacklogFullError, Queue, QueueManager

received = []


def upload(readings: list[dict]) -> None:  # your HTTP client, with a timeout
    received.extend(readings)


def send_backlog(buffer: Queue) -> None:
    while jobs := buffer.get_jobs("waiting", limit=100):
        try:
            upload([{"id": job.id, "value": job.data} for job in jobs])
        except OSError as error:  # the errors of your HTTP client
            logging.warning("%d readings wait for the next upload: %s", len(buffer), error)
            return
        for job in jobs:
            job.remove()


def store(buffer: Queue, value: float) -> None:
    while True:
        try:
            buffer.add("reading", value, durable=True)
            return
        except BacklogFullError:
            oldest = buffer.get_jobs("waiting", limit=1)
            if not oldest:
                raise
            logging.warning("the buffer is full, so reading %s is dropped", oldest[0].id)
            oldest[0].remove()


if __name__ == "__main__":
    with QueueManager("buffer.db") as manager:
        buffer = Queue("readings", manager)
        send_backlog(buffer)  # makes room before the first reading
        for value in (20.5, 20.7, 21.0):  # your sensor
            store(buffer, value)
            send_backlog(buffer)
    assert [reading["value"] for reading in received] == [20.5, 20.7, 21.0]

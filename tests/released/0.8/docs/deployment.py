from pathlib import Path

from bunqueue_py import JobInterrupted


def import_rows(job):
    upload = Path(job.data)
    try:
        for row in upload.read_text().splitlines():
            job.cancelled.raise_if_set()
            print(row)
    except JobInterrupted:
        raise  # the next run needs the file
    except Exception:
        upload.unlink()
        raise


# myapp/jobs.py
from bunqueue_py import Queue, QueueManager

manager = QueueManager("jobs.db", share=True)
mail = Queue("mail", manager)

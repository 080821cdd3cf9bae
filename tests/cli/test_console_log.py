"""Under `run`, each line of the application's loggers appears once on the console."""

from pathlib import Path

import pytest

from bunqueue_py import QueueManager
from tests.share.keepers import service, write_app
from tests.support.waiting import TIMEOUT

pytestmark = [pytest.mark.slow, pytest.mark.posix]

APP = """
import logging, sys

tasks = Tasks("jobs.db")
logging.getLogger("printed").addHandler(logging.StreamHandler(sys.stdout))
logging.getLogger("filed").addHandler(logging.FileHandler("filed.txt"))
only_errors = logging.StreamHandler()
only_errors.setLevel("ERROR")
logging.getLogger("strict").addHandler(only_errors)

@tasks.task
def talk():
    logging.getLogger("late").addHandler(logging.StreamHandler())
    for name in ("printed.child", "filed", "strict", "late", "plain"):
        logging.getLogger(name).warning("a line of %s", name)
"""


def test_a_line_is_printed_once_whichever_log_handlers_its_logger_has(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    write_app(APP)
    with service() as worker:
        with QueueManager("jobs.db", share="join") as manager:
            manager.push("default", {}, name="talk").result(TIMEOUT)
        assert worker.stop() == 0
    log = Path("0.log").read_text()
    for name in ("printed.child", "filed", "strict", "late", "plain"):
        assert log.count(f"a line of {name}") == 1, name

"""Failures reach the application's log, whenever the application configures it."""

import re
import subprocess
import sys

import pytest

from tests.support.waiting import TIMEOUT

pytestmark = pytest.mark.slow

PROGRAM = """
import configparser, logging.config
from bunqueue_py import Queue, QueueManager, Worker

def from_dict(**loggers):
    logging.config.dictConfig(dict(version=1, loggers=loggers))

def from_file():
    parser = configparser.ConfigParser()
    for section, keys in dict(loggers="root", handlers="", formatters="").items():
        parser[section] = dict(keys=keys)
    parser["logger_root"] = dict(handlers="")
    logging.config.fileConfig(parser)

def charge(job):
    {in_task}
    raise ConnectionError("the bank does not answer")

{on_import}
if __name__ == "__main__":
    errors = []
    with QueueManager() as manager:
        queue = Queue("q", manager)
        worker = Worker(queue, charge, executor={executor!r})
        worker.on("failed", lambda job, error, will_retry: errors.append(error))
        {before_start}
        with worker:
            queue.add("charge", attempts=1)
            queue.wait_until_empty()
    {at_end}
"""

MAIL = """
    import django.conf, django.views.debug
    django.conf.settings.configure(SECRET_KEY="test")
    django.setup()
    report = django.views.debug.ExceptionReporter(
        None, type(errors[0]), errors[0], errors[0].__traceback__, is_email=True
    )
    print(report.get_traceback_text())
"""


@pytest.fixture
def output_of(tmp_path):
    def run(**parts):
        places = ["on_import", "before_start", "in_task", "at_end"]
        defaults = {"executor": "thread", **dict.fromkeys(places, "")}
        script = tmp_path / "shop.py"
        script.write_text(PROGRAM.format_map(defaults | parts))
        return subprocess.check_output(
            [sys.executable, script], stderr=subprocess.STDOUT, text=True, timeout=TIMEOUT
        )

    return run


@pytest.mark.parametrize("place", ["on_import", "before_start", "in_task"])
@pytest.mark.parametrize("call", ["from_dict()", "from_file()"])
def test_a_configuration_does_not_hide_failures(output_of, place, call):
    assert "failed permanently" in output_of(**{place: call})


def test_a_configuration_in_a_task_does_not_hide_the_summary_of_runs(output_of):
    root = "dict(level='INFO', handlers=['out'])"
    handlers = "dict(out={'class': 'logging.StreamHandler'})"
    call = f"logging.config.dictConfig(dict(version=1, root={root}, handlers={handlers}))"
    assert "completed" in output_of(in_task=f"return {call}")


@pytest.mark.parametrize(
    "code",
    [
        "from_dict(bunqueue_py=dict(level='CRITICAL'))",
        "logging.getLogger('bunqueue_py.jobs').setLevel('CRITICAL'); from_dict()",
    ],
)
def test_an_application_can_silence_the_loggers_by_name(output_of, code):
    assert output_of(on_import=code) == ""


def test_a_configuration_does_not_hide_the_start_of_the_first_job(output_of):
    before_start = "from_dict(); logging.basicConfig(level='DEBUG')"
    assert "started attempt 1" in output_of(before_start=before_start)


def test_other_loggers_stay_disabled(output_of):
    on_import = "other = logging.getLogger('bunqueue_python')"
    output = output_of(on_import=on_import, in_task="from_dict()", at_end="print(other.disabled)")
    assert "True" in output.splitlines()


def test_django_can_write_its_error_mail_for_an_exception_from_a_worker_process(output_of):
    pytest.importorskip("django")
    quiet = "logging.disable()"
    output = output_of(executor="process", on_import=quiet, at_end=MAIL)
    assert 'raise ConnectionError("the bank does not answer")' in output


def test_a_record_factory_may_set_the_attributes_of_our_records(output_of):
    on_import = """
make_record = logging.getLogRecordFactory()
def with_job_name(*args, **kwargs):
    record = make_record(*args, **kwargs)
    record.job_name = record.queue = "-"
    return record
logging.setLogRecordFactory(with_job_name)
logging.basicConfig(format="[%(job_name)s] %(filename)s:%(lineno)d %(message)s")
"""
    line = r"\[charge\] failure_log\.py:[1-9]\d* queue 'q': job 'charge' .* failed permanently"
    assert re.search(line, output_of(on_import=on_import))

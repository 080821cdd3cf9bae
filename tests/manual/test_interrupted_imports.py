"""The manual's two handlers for a job that a shutdown interrupts do what it promises."""

import pytest

from bunqueue_py import Queue, QueueManager, Worker
from tests.support import ROOT
from tests.support.manual import blocks_of
from tests.support.waiting import TIMEOUT, until


def handler_on_the_page(name):
    page = {}
    for block in blocks_of((ROOT / "docs" / "workers.md").read_text(encoding="utf-8")):
        if "def import_rows" in block.code:
            exec(block.code, page)
    return page[name]


@pytest.mark.parametrize(
    ("name", "state"), [("import_rows", "waiting"), ("import_rows_once", "failed")]
)
def test_an_interrupted_import_keeps_its_file(tmp_path, name, state):
    handler = handler_on_the_page(name)
    upload = tmp_path / "upload.csv"
    upload.write_text("one row")
    started = []

    def import_during_the_shutdown(job):
        started.append(job)
        job.cancelled.wait(TIMEOUT)
        handler(job)

    with QueueManager() as manager:
        imports = Queue("imports", manager)
        job = imports.add("import", str(upload), attempts=1)
        with Worker(imports, import_during_the_shutdown):
            until(lambda: started, "the import to start")
        assert job.refresh().state == state
    assert upload.exists()


def test_an_import_that_has_been_started_does_not_start_again(h, tmp_path, capsys):
    upload = tmp_path / "upload.csv"
    upload.write_text("one row")
    imports = h.queue("imports")
    h.worker(imports, handler_on_the_page("import_rows_once"))
    jobs = [imports.add("import", str(upload)) for _ in range(2)]
    h.run_until_idle()
    assert [job.refresh().state for job in jobs] == ["completed", "failed"]
    assert capsys.readouterr().out == "one row\n"

"""The manual's handler for a job that a shutdown interrupts does what it promises."""

from bunqueue_py import Queue, QueueManager, Worker
from tests.support import ROOT
from tests.support.manual import blocks_of
from tests.support.waiting import TIMEOUT, until


def handler_on_the_page(name):
    page = {}
    for block in blocks_of((ROOT / "docs" / "deployment.md").read_text(encoding="utf-8")):
        if "def import_rows" in block.code:
            exec(block.code, page)
    return page[name]


def test_an_interrupted_import_keeps_its_file(tmp_path):
    handler = handler_on_the_page("import_rows")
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
        assert job.refresh().state == "waiting"
    assert upload.exists()

"""A program that uses only the core loads only the core."""

import subprocess
import sys

PROGRAM = """
import sys
import uuid_utils  # What it imports depends on its version.

before = set(sys.modules)
from bunqueue_py import Queue, QueueManager, Worker

with QueueManager() as manager:
    images = Queue("images", manager)
    with Worker(images, lambda job: job.data, concurrency=4):
        images.add("resize", "dog.png").result(timeout=60)
print(*sys.modules.keys() - before)
"""
JOINING = "_arguments _lazy _version errors managers types"


def test_a_program_in_memory_loads_no_add_on():
    loaded = subprocess.check_output([sys.executable, "-c", PROGRAM], text=True).split()
    ours = [name.split(".")[1] for name in loaded if name.startswith("bunqueue_py.")]
    assert set(ours) == {"core", *JOINING.split()}
    assert len(ours) < 325
    assert "bunqueue_py.core.util.model_tags" not in loaded
    assert "sqlite3" not in loaded
    assert "socket" not in loaded or sys.platform == "win32"


def test_naming_a_file_loads_neither_a_storage_nor_the_model_of_jobs(tmp_path):
    program = "import sys, bunqueue_py; bunqueue_py.configure('jobs.db'); print(*sys.modules)"
    loaded = subprocess.check_output([sys.executable, "-c", program], text=True, cwd=tmp_path)
    assert not {"bunqueue_py.core.storage", "bunqueue_py.core.model.options"} & {*loaded.split()}


def test_defining_tasks_loads_neither_an_engine_nor_its_interface():
    program = "import sys; from bunqueue_py import Tasks; Tasks(None); print(*sys.modules)"
    loaded = subprocess.check_output([sys.executable, "-c", program], text=True).split()
    heavy = "engine.context engine.operations memory model.figures storage workers".split()
    assert [name for name in heavy if f"bunqueue_py.core.{name}" in loaded] == []

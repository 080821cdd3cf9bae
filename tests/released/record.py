"""Records the data of a new release, with the package that is installed.

    BUNQUEUE_TEST_POSTGRES=postgresql://... python -m tests.released.record tests/released/0.21

That needs an empty database, `pg_dump`, pydantic, Django with its tasks, and sentry-sdk. It makes
the folder, and writes the files of `WRITERS`, a dump, their stories and `public.pickle` into it.
The rows of `table.py` that have no last release tell the stories. Read them before you commit them,
and check that no file contains the checkout's path.

To store a new kind of job, add it in `record_jobs.py`. For a new file, add a function to
`record_storages.py`, an entry to `WRITERS` and a row to the table. A teller must go on telling the
same of the earlier releases, so give a new part of a story a row of its own.
"""

import gzip
import importlib
import inspect
import json
import os
import pickle
import shutil
import subprocess
import sys
from pathlib import Path

import bunqueue_py as bq
from tests.released.stories.opening import WRITTEN_IN
from tests.released.table import DUMP, dump_story, story

#: The functions of `record_storages.py` that write each file
WRITERS = {
    "batch.sqlite": ["killed_map", "parked_rows"],
    "closed.sqlite": ["closed"],
    "killed.sqlite": ["killed"],
    "models.sqlite": ["models"],
    "outbox.sqlite": ["outbox"],
    "own_storage.rows": ["own_storage"],
}

DUMP_WRITERS = ["postgres", "killed_map", "parked_rows"]


def run_writers(kinds, where):
    """Runs a copy of the writers, so that no traceback has the checkout's path. The host gets a
    neutral name, which workers store."""
    shutil.rmtree(WRITTEN_IN, ignore_errors=True)
    copy = Path(WRITTEN_IN, "tests", "released")
    shutil.copytree(Path(__file__).parent, copy, ignore=shutil.ignore_patterns("[0-9]*", "__*"))
    (copy.parent / "__init__.py").touch()
    for kind in kinds:
        command = (
            "import socket; socket.gethostname = lambda: 'example'\n"
            f"from tests.released.record_storages import write; write({kind!r}, {where!r})"
        )
        subprocess.run([sys.executable, "-c", command], cwd=WRITTEN_IN, check=True, timeout=300)


def keep_files(name, folder):
    for file in Path(WRITTEN_IN).glob(f"{name}*"):
        if file.suffix == ".recent":  # A journal is stored without the zeros at its end.
            (folder / file.name).write_bytes(file.read_bytes().rstrip(b"\0"))
        elif not file.name.endswith((".lock", "-shm")):
            shutil.copyfile(file, folder / file.name)


def save(path, text):
    path.write_bytes(gzip.compress(text.encode(), mtime=0))


def save_story(path, found):
    save(path, json.dumps(found, indent=1, sort_keys=True) + "\n")


def write_files(folder):
    stories = {}
    for name, kinds in WRITERS.items():
        run_writers(kinds, name)
        keep_files(name, folder)
        stories[name] = story(folder.name, Path(WRITTEN_IN, name))
    save_story(folder / "stories.json.gz", stories)


def write_dump(folder, address):
    run_writers(DUMP_WRITERS, address)
    keep_files("postgres.answers", folder)
    command = ["pg_dump", "-nbunqueue", "-nbatch", "--no-owner", "--rows-per-insert=1000", address]
    lines = subprocess.check_output(command, encoding="utf-8").splitlines(keepends=True)
    dump = "".join(line for line in lines if not line.startswith(("\\restrict", "\\unrestrict")))
    save(folder / DUMP, dump)
    save_story(folder / "postgres.json.gz", dump_story(folder.name, address, Path(WRITTEN_IN)))


def write_public_objects(folder):
    """Stores what the public modules export, and what the reference lists."""
    names = []
    for suffix in ("", ".steps", ".testing", ".web", ".django"):
        module = importlib.import_module(f"bunqueue_py{suffix}")
        exported = getattr(module, "__all__", None) or dir(module)
        names += [f"{module.__name__}.{name}" for name in exported if not name.startswith("_")]
    for page in sorted(Path(bq.__file__).parents[1].glob("docs/reference/api/*.md")):
        names += [line[4:] for line in page.read_text("utf-8").splitlines() if line[:4] == "::: "]
    pickles = {}
    for name in names:
        module, _, attribute = name.rpartition(".")
        value = getattr(importlib.import_module(module), attribute)
        is_ours = getattr(value, "__module__", "").startswith("bunqueue_py")
        if is_ours and (inspect.isclass(value) or inspect.isfunction(value)):
            pickles[name] = pickle.dumps(value, 4)
    (folder / "public.pickle").write_bytes(pickle.dumps(pickles, 4))


def record(folder, address):
    folder.mkdir()  # This refuses the folder of a release that was recorded already.
    write_files(folder)
    write_dump(folder, address)
    write_public_objects(folder)
    shutil.rmtree(WRITTEN_IN)


if __name__ == "__main__":
    record(Path(sys.argv[1]), os.environ["BUNQUEUE_TEST_POSTGRES"])

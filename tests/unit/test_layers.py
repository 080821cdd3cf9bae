"""Rules about the source code: which module imports which, where clocks and randomness are read,
how long a file may be.

Each rule is a function from a `Source` to a list of complaints. The tests at the end check each
rule with sources that break it.
"""

import ast
import re
import sys
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from functools import cache, cached_property
from pathlib import Path

import pytest

if sys.version_info >= (3, 11):
    import tomllib
else:
    import tomli as tomllib

ROOT = Path(__file__).resolve().parents[2]
PACKAGE = "bunqueue_py"

# -- the tables ------------------------------------------------------------------------------------

# Each room and what it may import beside itself. A room is a module or package directly under
# bunqueue_py, with two exceptions: the foundation is several modules, and client is two rooms. Its
# front (calls, engine, job, listeners, schedulers) is what managers are made of and runs the verbs;
# the other modules use the engine only through that one.
FOUNDATION = frozenset(
    "errors types display durations serializers _json_tags clock forks sync windows".split()
)
# with the package's __init__, which runs before either of the two rooms
CLIENT_FRONT = frozenset({"", "calls", "engine", "job", "listeners", "part_calls", "schedulers"})
NOUNS = frozenset({"shard", "stores", "storage"})  # do not know each other
BELOW_STATE = NOUNS | {"foundation", "model", "config"}
BELOW_FRONT = BELOW_STATE | {"state", "ops", "background", "observe"}
BELOW_CLIENT = BELOW_FRONT | {
    "client-front",
    "outbox",
    "engine_base",
    "local_engine",
    "postgres",
    "readonly",
    "join",
    "manager",
    "default_manager",
}
MAY_IMPORT: Mapping[str, frozenset[str]] = {
    "foundation": frozenset(),
    "model": frozenset({"foundation"}),
    "shard": frozenset({"foundation", "model"}),
    "stores": frozenset({"foundation", "model"}),
    "storage": frozenset({"foundation", "model"}),
    "config": frozenset({"foundation", "model"}),
    "state": BELOW_STATE,
    "ops": BELOW_STATE | {"state"},
    "background": BELOW_STATE | {"state", "ops"},
    "observe": BELOW_STATE | {"state", "ops"},
    "client-front": BELOW_FRONT,
    # jobs that are added in a transaction of the application
    "outbox": BELOW_FRONT | {"client-front"},
    "engine_base": BELOW_FRONT | {"client-front"},
    # the engine whose jobs are in the memory of this process
    "local_engine": BELOW_FRONT | {"client-front", "engine_base", "outbox"},
    # the one whose jobs are in a database
    "postgres": BELOW_FRONT | {"client-front", "engine_base", "outbox"},
    # the one that reads the file of another process
    "readonly": BELOW_FRONT | {"client-front", "postgres"},
    # owners of a file serve other processes, which reach them through an engine of their own
    "join": BELOW_FRONT | {"client-front", "local_engine"},
    "manager": BELOW_FRONT
    | {"client-front", "local_engine", "readonly", "join", "outbox", "engine_base", "postgres"},
    "default_manager": BELOW_FRONT | {"client-front", "manager", "postgres"},
    # default_manager is used by `Queue("emails")` without a manager; all others follow the rule.
    # The verbs of ops are what workers have their engine do.
    "client": frozenset({"foundation", "model", "ops", "client-front", "default_manager"}),
    "tasks": BELOW_CLIENT | {"client"},
    "web": BELOW_CLIENT | {"client"},
    "django": BELOW_CLIENT | {"client", "tasks"},
    "cli": BELOW_CLIENT | {"client", "tasks", "web"},
    "__main__": frozenset({"cli"}),
    "_pyinstaller": frozenset(),
    "front door": BELOW_CLIENT | {"client", "tasks"},
    "testing": BELOW_CLIENT | {"client", "front door"},  # everything; nothing imports it
}

# The four that the core depends on, and each extra's one module.
CORE = frozenset({"cachetools", "sortedcontainers", "typing_extensions", "uuid_utils"})
EXTRAS: Mapping[str, str] = {
    "opentelemetry": "observe.tracing",
    "prometheus_client": "observe.collector",
    "pytest": "testing.pytest_plugin",
    "urllib3": "observe.http",
    "psycopg": "postgres.connection",
    "psycopg_pool": "postgres.connection",
    "jinja2": "web.render",
    "cronsim": "model.cron",
    "PyInstaller": "_pyinstaller",
    "django": "django",  # the whole room: Django wants a file for an app, and for a command
}

# Where time and dice come from, and where a line may go round them if it says why, in the comment
# that ruff wants there anyway: noqa, TID251, a dash and the reason.
SOURCES_OF_TIME_AND_DICE = frozenset({"clock", "testing.clock"})
EXCEPTED_WITH_A_REASON = frozenset({"storage.sqlite.writer"})
REASON = re.compile(r"#\s*noqa:\s*TID251\s*[-—:(]+\s*\w+")

MAX_LINES = 1_000


# -- reading a source ------------------------------------------------------------------------------


@dataclass(frozen=True)
class Import:
    """One imported name: `module` is as written out in full, `name` what was taken from it."""

    module: str
    name: str | None
    line: int


@dataclass(frozen=True)
class Source:
    """A module of the package: its name below the package ("" is the front door) and its text."""

    name: str
    text: str
    is_package: bool = False

    @cached_property
    def tree(self) -> ast.Module:
        return ast.parse(self.text)

    @property
    def room(self) -> str:
        return room_of(self.name)

    def imports(self) -> Iterator[Import]:
        """All of them, those inside functions and under `if TYPE_CHECKING:` too."""
        for node in ast.walk(self.tree):
            if isinstance(node, ast.Import):
                for alias in node.names:
                    yield Import(alias.name, None, node.lineno)
            elif isinstance(node, ast.ImportFrom):
                for alias in node.names:
                    yield Import(self._absolute(node), alias.name, node.lineno)

    def _absolute(self, node: ast.ImportFrom) -> str:
        if not node.level:
            return node.module or ""
        here = [PACKAGE, *self.name.split(".")] if self.name else [PACKAGE]
        if not self.is_package:
            here = here[:-1]
        here = here[: len(here) - (node.level - 1)]
        return ".".join([*here, node.module] if node.module else here)


def room_of(module: str) -> str:
    """The room of a module named from below the package."""
    first, _, rest = module.partition(".")
    if not first:
        return "front door"
    if first in FOUNDATION:
        return "foundation"
    if first == "client" and rest.partition(".")[0] in CLIENT_FRONT:
        return "client-front"
    return first


def own_module(imported: Import, modules: frozenset[str]) -> str | None:
    """Which of our modules an import reaches, named from below the package; None if not ours."""
    if imported.module != PACKAGE and not imported.module.startswith(f"{PACKAGE}."):
        return None
    below = imported.module[len(PACKAGE) + 1 :]
    if imported.name is not None:
        submodule = f"{below}.{imported.name}" if below else imported.name
        if submodule in modules:
            return submodule
    return below


@cache
def read_package() -> list[Source]:
    sources = []
    for path in sorted((ROOT / PACKAGE).rglob("*.py")):
        parts = path.relative_to(ROOT / PACKAGE).with_suffix("").parts
        is_package = parts[-1] == "__init__"
        name = ".".join(parts[:-1] if is_package else parts)
        sources.append(Source(name, path.read_text(encoding="utf-8"), is_package))
    return sources


def modules_of(sources: list[Source]) -> frozenset[str]:
    return frozenset(source.name for source in sources)


# -- the rules -------------------------------------------------------------------------------------


def upward_imports(source: Source, modules: frozenset[str]) -> list[str]:
    """Imports of our own modules that the table does not allow."""
    if source.room not in MAY_IMPORT:
        return [f"{source.name}: no such room in the table; give {source.room!r} its place"]
    complaints = []
    for imported in source.imports():
        module = own_module(imported, modules)
        if module is None:
            continue
        room = room_of(module)
        if room == source.room or room in MAY_IMPORT[source.room]:
            continue
        complaints.append(
            f"{source.name or PACKAGE}:{imported.line}: {source.room} may not import "
            f"{module or PACKAGE} ({room})"
        )
    return complaints


def foreign_imports(source: Source) -> list[str]:
    """Imports of others' packages that are no core dependency, nor an extra in its one module."""
    complaints = []
    for imported in source.imports():
        top = imported.module.partition(".")[0]
        if top == PACKAGE or top in sys.stdlib_module_names or top in CORE:
            continue
        if EXTRAS.get(top) in (source.name, source.room):
            continue
        where = f"only {EXTRAS[top]} may" if top in EXTRAS else "the core may not"
        complaints.append(f"{source.name or PACKAGE}:{imported.line}: imports {top}; {where}")
    return complaints


def time_and_dice(source: Source, banned: frozenset[str]) -> list[str]:
    """Uses of a banned name, or of anything in a banned module, however it was imported."""
    if source.name in SOURCES_OF_TIME_AND_DICE:
        return []
    known: dict[str, str] = {}  # the name in this file -> the name in full
    uses: list[tuple[int, str]] = []
    for node in ast.walk(source.tree):
        if isinstance(node, ast.Import):
            for alias in node.names:
                bound = alias.asname or alias.name.partition(".")[0]
                known[bound] = alias.name if alias.asname else bound
                uses.append((node.lineno, alias.name))
        elif isinstance(node, ast.ImportFrom) and not node.level:
            for alias in node.names:
                known[alias.asname or alias.name] = f"{node.module}.{alias.name}"
                uses.append((node.lineno, f"{node.module}.{alias.name}"))
    for node in ast.walk(source.tree):
        if isinstance(node, ast.Attribute):
            dotted = ast.unparse(node)
            first, _, rest = dotted.partition(".")
            if first in known:
                uses.append((node.lineno, f"{known[first]}.{rest}"))

    lines = source.text.splitlines()
    complaints = []
    for line, name in sorted(set(uses)):
        if not any(name == ban or name.startswith(f"{ban}.") for ban in banned):
            continue
        if source.name in EXCEPTED_WITH_A_REASON and REASON.search(lines[line - 1]):
            continue
        complaints.append(f"{source.name or PACKAGE}:{line}: {name}; ask the clock or ids given")
    return complaints


def too_long(source: Source) -> list[str]:
    """A file that is too long to be read as a whole."""
    lines = len(source.text.splitlines())
    if lines <= MAX_LINES:
        return []
    return [f"{source.name or PACKAGE}: {lines} lines; split it where a second story begins"]


def banned_names() -> frozenset[str]:
    """The names that ruff's TID251 bans, from pyproject.toml: one list for both."""
    project = tomllib.loads((ROOT / "pyproject.toml").read_text(encoding="utf-8"))
    return frozenset(project["tool"]["ruff"]["lint"]["flake8-tidy-imports"]["banned-api"])


def report(complaints: list[str]) -> str:
    return "\n".join(["", *complaints])


# -- the package keeps them ------------------------------------------------------------------------


def test_modules_import_downward_only() -> None:
    sources = read_package()
    found = [line for source in sources for line in upward_imports(source, modules_of(sources))]
    assert not found, report(found)


def test_third_party_packages_are_imported_only_where_allowed() -> None:
    found = [line for source in read_package() for line in foreign_imports(source)]
    assert not found, report(found)


def test_clocks_and_randomness_are_read_only_in_their_two_modules() -> None:
    banned = banned_names()
    found = [line for source in read_package() for line in time_and_dice(source, banned)]
    assert not found, report(found)


def test_no_file_is_too_long() -> None:
    found = [line for source in read_package() for line in too_long(source)]
    assert not found, report(found)


def test_the_package_is_found() -> None:
    assert "" in modules_of(read_package())


def test_the_declared_dependencies_are_the_core() -> None:
    project = tomllib.loads((ROOT / "pyproject.toml").read_text(encoding="utf-8"))["project"]
    names = (re.match(r"[\w-]+", line) for line in project["dependencies"])
    assert {match[0].replace("-", "_") for match in names if match} == CORE


# -- and the rules can fail ------------------------------------------------------------------------

MODULES = frozenset(
    """
    errors clock sync model model.job shard shard.shard stores.index storage.base storage.sqlite
    storage.sqlite.writer registry.workers state ops.push background.stalls observe.metrics client
    client.calls client.engine client.job client.queue client.worker local_engine manager
    default_manager testing.harness
    """.split()
) | {""}


@pytest.mark.parametrize(
    ("importer", "statement"),
    [
        ("errors", "from bunqueue_py.model.job import JobRecord"),
        ("model.job", "import bunqueue_py.engines.memory.shard.shard"),
        ("model.job", "from ..shard import shard"),
        ("shard.shard", "from bunqueue_py.engines.memory.registries.index import Index"),
        ("stores.index", "from bunqueue_py.storage.base import Storage"),
        ("storage.sqlite.writer", "from ...shard.shard import Shard"),
        ("registry.workers", "from ..stores import index"),
        ("state", "from .ops import push"),
        ("ops.push", "def push():\n    from bunqueue_py.engines.runtime import stalls"),
        ("background.stalls", "from ..observe.metrics import Metrics"),
        ("ops.push", "from bunqueue_py.job import Job"),
        ("client.calls", "from bunqueue_py.client.manager import QueueManager"),
        ("client.engine", "from ..local_engine import LocalEngine"),
        ("client.job", "from .queue import Queue"),
        ("client.queue", "from bunqueue_py.engines.memory.state import State"),
        ("client.worker", "from bunqueue_py import ops"),
        ("client.queue", "from ..local_engine import LocalEngine"),
        ("client.worker", "from ..manager import QueueManager"),
        ("manager", "from .client.queue import Queue"),
        ("manager", "from . import default_manager"),
        ("client.queue", "from bunqueue_py import Worker"),
        ("client.queue", "from ..testing.harness import Harness"),
        ("", "from .testing.harness import Harness"),
        ("model.job", "if TYPE_CHECKING:\n    from ..client.job import Job"),
        ("attic.box", "import bunqueue_py.errors"),
    ],
)
def test_an_upward_import_is_found(importer: str, statement: str) -> None:
    source = Source(importer, statement, is_package=not importer)
    assert len(upward_imports(source, MODULES)) == 1


@pytest.mark.parametrize(
    ("importer", "statement"),
    [
        ("sync", "from . import errors"),
        ("shard.shard", "from ..model import job\nfrom .ready_queue import ReadyQueue"),
        ("state", "from .shard.shard import Shard\nfrom .stores.index import Index"),
        ("observe.metrics", "from bunqueue_py.engines.memory.state import State"),
        (
            "client.calls",
            "from .job import Job\nfrom ..ops import push\nfrom ..observe import metrics",
        ),
        ("local_engine", "from .client.engine import Engine\nfrom .background import stalls"),
        ("client.queue", "from . import calls, worker\nfrom ..default_manager import get"),
        (
            "manager",
            "from .client.calls import ManagerCalls\nfrom .local_engine import LocalEngine",
        ),
        ("testing.harness", "import bunqueue_py\nfrom ..client.queue import Queue"),
        ("", "from .client.queue import Queue as Queue\nfrom .manager import QueueManager"),
        ("ops.push", "import os, json\nfrom collections import abc"),
    ],
)
def test_a_downward_import_is_accepted(importer: str, statement: str) -> None:
    source = Source(importer, statement, is_package=not importer)
    assert upward_imports(source, MODULES) == []


@pytest.mark.parametrize(
    ("importer", "statement"),
    [
        ("ops.push", "import requests"),
        ("ops.push", "from pytest import fixture"),
        ("observe.metrics", "def tracer():\n    import opentelemetry.trace as trace"),
    ],
)
def test_a_third_party_import_in_the_wrong_place_is_found(importer: str, statement: str) -> None:
    assert len(foreign_imports(Source(importer, statement))) == 1


@pytest.mark.parametrize(
    ("importer", "statement"),
    [
        ("stores.results", "from cachetools import LRUCache\nimport sqlite3, zoneinfo"),
        ("testing.pytest_plugin", "import pytest"),
        ("django.backend", "from django.db import connections"),
    ],
)
def test_a_third_party_import_in_its_place_is_accepted(importer: str, statement: str) -> None:
    assert foreign_imports(Source(importer, statement)) == []


@pytest.mark.parametrize(
    ("importer", "text"),
    [
        ("ops.push", "import time\nnow = time.time()"),
        ("ops.push", "import time as t\ntick = t.monotonic_ns"),
        ("ops.push", "from time import sleep as pause"),
        ("model.cron", "from datetime import datetime\ndatetime.now()"),
        ("model.cron", "import datetime as dt\ndt.datetime.utcnow()"),
        ("model.backoff", "def jitter():\n    import random"),
        ("model.backoff", "from random import random"),
        ("client.worker", "import uuid\nuuid.uuid4().hex"),
        ("client.worker", "from uuid_utils import uuid7"),
        ("client.worker", "import os\nos.urandom(8)"),
        ("ops.push", "import time\ntime.time()  # noqa: TID251 - it seemed fine here"),
        ("storage.sqlite.writer", "import time\ntime.monotonic()  # noqa: TID251"),
    ],
)
def test_reading_a_clock_or_randomness_is_found(importer: str, text: str) -> None:
    assert len(time_and_dice(Source(importer, text), banned_names())) == 1


@pytest.mark.parametrize(
    ("importer", "text"),
    [
        ("clock", "import time\ntime.monotonic()"),
        ("clock", "import random\nfrom uuid_utils import uuid7"),
        ("serializers", "from uuid import UUID\nimport datetime\ndatetime.datetime.min"),
        ("ops.push", "state.clock.time()\nself.random.random()\nimport time\ntime.gmtime(0)"),
        (
            "storage.sqlite.writer",
            "import time\ntime.monotonic()  # noqa: TID251 - lag is the file's, not the clock's",
        ),
    ],
)
def test_other_calls_are_not_taken_for_clocks_or_randomness(importer: str, text: str) -> None:
    assert time_and_dice(Source(importer, text), banned_names()) == []


def test_a_file_that_is_too_long_is_found() -> None:
    body = "x = 1\n" * MAX_LINES
    assert too_long(Source("ops.push", body)) == []
    assert len(too_long(Source("ops.push", body + "x = 1\n"))) == 1

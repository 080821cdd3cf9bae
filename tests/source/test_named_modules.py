"""Where the package names one of its modules in a string, a move must not break that in silence."""

import ast
import pickle
import re
from functools import cache
from io import BytesIO
from pkgutil import resolve_name

import pytest

import bunqueue_py
from bunqueue_py import _lazy
from bunqueue_py.core.former_names import FormerNamesUnpickler
from bunqueue_py.core.model.events import _copied
from bunqueue_py.core.model.flow_node import Hooks
from bunqueue_py.core.model.row_spec import RowSpec
from bunqueue_py.core.util.locks import may_hold_engine_lock
from tests.support import ROOT

FULL_NAME = re.compile(r"bunqueue_py(\.\w+)+\.?")

# `close()` does not treat these locks as the engine's.
OTHER_LOCKS = {"EngineThreads", "HeldProgress"}


@cache
def trees():
    found = {}
    for path in (ROOT / "bunqueue_py").rglob("*.py"):
        module = ".".join(path.relative_to(ROOT).with_suffix("").parts)
        found[module.removesuffix(".__init__")] = ast.parse(path.read_text(encoding="utf-8"))
    return found


def called(node):
    return ast.unparse(node.func) if isinstance(node, ast.Call) else None


def exists(full_name, modules):
    """Whether that is a module, or a name that its module defines or its package offers."""
    module, _, name = full_name.rpartition(".")
    if full_name in modules or module not in modules:
        return full_name in modules
    if any(each.startswith(f"{module}.") for each in modules):
        return name in re.findall(r"\w+", ast.unparse(modules[module]))
    return name in [getattr(node, "name", None) for node in modules[module].body]


def test_every_string_that_names_a_module_or_its_member_is_right():
    modules, named, loggers = trees(), set(), set()
    for node in (node for tree in modules.values() for node in ast.walk(tree)):
        if isinstance(node, ast.Constant) and FULL_NAME.fullmatch(str(node.value)):
            named.add(node.value.rstrip("."))
        elif isinstance(node, ast.Attribute) and called(node.value) == "import_module":
            if FULL_NAME.fullmatch(module := getattr(node.value.args[0], "value", "")):
                named.add(f"{module}.{node.attr}")
        elif called(node) in ("get_logger", "LogThrottle"):
            loggers.add(getattr(node.args[0], "value", None))
    assert "bunqueue_py.testing.suite.follow_django" in named
    assert [name for name in sorted(named - loggers) if not exists(name, modules)] == []


def test_the_lazy_names_are_those_that_type_checkers_see():
    (for_types,) = [node for node in trees()["bunqueue_py"].body if isinstance(node, ast.If)]
    imported = [f"{each.module}.{alias.name}" for each in for_types.body for alias in each.names]
    assert sorted(imported) == sorted([*_lazy.NAMES, "bunqueue_py.steps"])
    assert [name for name in bunqueue_py.__all__ if not hasattr(bunqueue_py, name)] == []


def test_every_class_of_the_engines_that_makes_a_lock_declares_that():
    undeclared = {
        cls.name
        for module, tree in trees().items()
        if module.startswith("bunqueue_py.core.engine.")
        for cls in tree.body
        if isinstance(cls, ast.ClassDef)
        and {"make_lock", "threading.Lock"} & set(map(called, ast.walk(cls)))
        and "holds_engine_locks" not in map(ast.unparse, cls.decorator_list)
    }
    assert undeclared == OTHER_LOCKS


@pytest.mark.parametrize(
    ("name", "may_hold"),
    [
        ("bunqueue_py.core.memory.engine.MemoryEngine", True),
        ("bunqueue_py.core.engine.worker_registry.WorkerRegistry", True),
        ("bunqueue_py.transactions.relay.Relay", True),
        ("bunqueue_py.webhooks.memory.MemoryWebhooks", True),
        ("bunqueue_py.PostgresStorage", True),
        ("bunqueue_py.Queue", False),
    ],
)
def test_the_code_that_may_hold_an_engines_lock_is_known(name, may_hold):
    assert may_hold_engine_lock(resolve_name(name).__module__) is may_hold


@pytest.mark.parametrize("private", [_copied, Hooks, RowSpec])
def test_a_pickle_finds_a_private_name_of_the_model_that_has_moved(private):
    pickled = f"cbunqueue_py.former_module\n{private.__name__}\n".encode() + pickle.STOP
    assert FormerNamesUnpickler(BytesIO(pickled)).load() is private

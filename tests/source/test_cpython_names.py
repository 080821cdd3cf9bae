"""Only `core/util/cpython.py` uses CPython's private names.

The check does not know the types of variables. It finds the private names of imported modules, and
other uses of the names that `cpython.py` already has.
"""

import ast
import re
import sys

import pytest

from tests.support import ROOT

PACKAGE = ROOT / "bunqueue_py"
CPYTHON = PACKAGE / "core" / "util" / "cpython.py"
PRIVATE = re.compile(r"_[a-z]\w*|c_(make|encode)_\w+|scan_once|pending_work_items")
#: Python's manual documents these names, despite their underscore.
DOCUMENTED = {"_exit", "_getframe", "_current_frames"}


def private_names(nodes):
    """Yields each private attribute, with the expression that it is read from."""
    for node in nodes:
        if isinstance(node, ast.Attribute) and PRIVATE.fullmatch(node.attr):
            yield node.attr, ast.unparse(node.value)
        elif isinstance(node, ast.Call) and getattr(node.func, "id", "") in ("getattr", "hasattr"):
            owner, name = node.args[:2]
            if isinstance(name, ast.Constant) and PRIVATE.fullmatch(name.value):
                yield name.value, ast.unparse(owner)


KNOWN = {name for name, _ in private_names(ast.walk(ast.parse(CPYTHON.read_text("utf-8"))))}
# Do not report `_reader` on every object, because a storage has an attribute of this name too.
KNOWN.remove("_reader")


def misplaced_names(text):
    nodes = list(ast.walk(ast.parse(text)))
    imports = [node for node in nodes if isinstance(node, ast.Import)]
    modules = {alias.name.partition(".")[0] for node in imports for alias in node.names}
    standard = modules & sys.stdlib_module_names
    return [
        f"{owner}.{name}"
        for name, owner in private_names(nodes)
        if name not in DOCUMENTED
        and owner != "self"
        and (name in KNOWN or owner.partition(".")[0] in standard)
    ]


def test_no_other_module_uses_a_private_name_of_cpython():
    found = [
        f"{path.relative_to(ROOT)}: {name}"
        for path in PACKAGE.rglob("*.py")
        if path != CPYTHON
        for name in misplaced_names(path.read_text("utf-8"))
    ]
    assert found == [], "Add a function to core/util/cpython.py, and a test to test_cpython.py."


@pytest.mark.parametrize(
    "text",
    [
        "task._fut_waiter",
        "getattr(task, '_fut_waiter', None)",
        "decoder.scan_once",
        "import logging\nlogging._handlers",
        "import asyncio.tasks\nhasattr(asyncio.tasks, '_current_tasks')",
    ],
)
def test_a_private_name_is_found(text):
    assert len(misplaced_names(text)) == 1

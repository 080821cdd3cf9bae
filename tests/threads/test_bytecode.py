"""Ctrl-C at the end of a loop's round must not escape from the `with` that holds a lock.

Python runs signal handlers at backward jumps. CPython 3.13 and 3.14 leave a jump out of the
exception table if a condition leads directly to it, so the lock would never be released. The
remedies are in docs/internals/locking.md.
"""

from __future__ import annotations

import ast
import dis
import re
import sys
from collections.abc import Iterator
from pathlib import Path
from types import CodeType

import pytest

from tests.threads.interruption import PACKAGE

pytestmark = pytest.mark.skipif(sys.version_info < (3, 11), reason="3.10 has no exception table")

NO_CALLER = {"check", "_gather", "_keep_listening"}
"""Functions that only tests or the package's own threads call."""
RELEASE = re.compile(r"\.(release|end)\(\)")


def holds_lock(node: ast.AST) -> bool:
    if isinstance(node, ast.With):
        # Locks have many names, so every attribute counts as one.
        held = [item.context_expr for item in node.items]
        return any(isinstance(each, ast.Attribute) or "lock" in ast.unparse(each) for each in held)
    return isinstance(node, ast.Try) and any(RELEASE.search(ast.unparse(n)) for n in node.finalbody)


def functions_in(code: CodeType) -> Iterator[CodeType]:
    for inner in code.co_consts:
        if isinstance(inner, CodeType) and inner.co_name not in NO_CALLER:
            yield inner
            yield from functions_in(inner)


def unprotected_loops(source: str) -> list[int]:
    """Returns the first lines of the loops in which a signal's exception would keep a lock."""
    sections = [
        range(node.body[0].lineno, node.body[-1].end_lineno + 1)
        for node in ast.walk(ast.parse(source))
        if holds_lock(node)
    ]
    if not sections:
        return []
    found = set()
    for code in functions_in(compile(source, "source", "exec")):
        if code.co_name.startswith("<"):
            continue  # A generator expression has its own frame, which holds no lock.
        if not any("JUMP_BACKWARD" in dis.opname[number] for number in set(code.co_code[::2])):
            continue  # Most functions have no loop, and disassembling them is slow.
        bytecode = dis.Bytecode(code)
        lines = {each.offset: each.positions.lineno for each in bytecode}
        for jump in bytecode:
            if "JUMP_BACKWARD" not in jump.opname or jump.opname.endswith("NO_INTERRUPT"):
                continue
            # Before 3.13, signals are handled after the jump, as if just before its target.
            raised_at = jump.offset if sys.version_info >= (3, 13) else jump.argval - 2
            if any(entry.start <= raised_at < entry.end for entry in bytecode.exception_entries):
                continue
            line = lines[jump.argval]
            if any(line in section and section.start > code.co_firstlineno for section in sections):
                found.add(line)
    return sorted(found)


@pytest.mark.slow
def test_no_loop_lets_ctrl_c_escape_without_releasing_its_lock() -> None:
    found = [
        f"{path.relative_to(PACKAGE)}:{line}"
        for path in sorted(Path(PACKAGE).rglob("*.py"))
        for line in unprotected_loops(path.read_text("utf-8"))
    ]
    assert found == []


@pytest.mark.skipif(sys.version_info[:3] != (3, 13, 0), reason="other versions may be corrected")
def test_a_loop_that_ends_in_a_condition_is_found() -> None:
    source = "def f():\n with lock:\n  for x in xs:\n   if x:\n    g()\n"
    assert unprotected_loops(source) == [3]
    assert unprotected_loops(source + "   continue\n") == []

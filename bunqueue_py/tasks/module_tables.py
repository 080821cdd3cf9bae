"""Finds the source of a module's dicts, lists and sets, for the fingerprint of a checkpoint.

Their values cannot be compared, since a cache or a log differs in each run. The statements that
create them can, and these are what an edit changes.
"""

from __future__ import annotations

import ast
import linecache
from collections.abc import Iterable, Iterator
from contextlib import suppress
from functools import lru_cache
from typing import Any, NamedTuple

_CHANGING_METHODS = ("add", "append", "extend", "insert", "setdefault", "update")


class TableSource(NamedTuple):
    """`text` has the statements without their layout, and `names` what its creation reads."""

    text: str
    names: list[str]


#: The first source that was read for each table, since the file may be edited later.
_first_sources: dict[tuple[int, str], tuple[object, TableSource | None]] = {}


def is_table(value: object) -> bool:
    return issubclass(type(value), (dict, list, set))


def table_source(names: dict[str, Any], name: str) -> TableSource | None:
    """Returns the source of the global `name` in the module that has the globals `names`. Returns
    `None` if the module has no source, or does not assign that name."""
    if isinstance(cells := names.get("_ih"), list):  # IPython keeps the cells that have run.
        return _source_in(_last_definition(_statements(map(str, cells)), name), name)
    key = id(names), name
    if _first_sources.get(key, (None,))[0] is not names[name]:
        path = str(names.get("__file__", ""))
        linecache.checkcache(path)
        statements = _statements(["".join(linecache.getlines(path, names))])
        _first_sources[key] = names[name], _source_in(statements, name)
    return _first_sources[key][1]


def _statements(sources: Iterable[str]) -> list[ast.stmt]:
    return [statement for source in sources for statement in _parsed(source)]


@lru_cache(maxsize=1)
def _parsed(source: str) -> list[ast.stmt]:
    with suppress(SyntaxError, ValueError):
        return list(_flattened(ast.parse(source)))
    return []


def _flattened(block: ast.AST) -> Iterator[ast.stmt]:
    """Leaves out functions, classes and loops, which fill a table at run time."""
    for node in ast.iter_child_nodes(block):
        if isinstance(node, ast.If | ast.With | ast.Try | ast.ExceptHandler):
            yield from _flattened(node)
        elif isinstance(node, ast.Assign | ast.AnnAssign | ast.AugAssign | ast.Expr):
            yield node


def _last_definition(statements: list[ast.stmt], name: str) -> list[ast.stmt]:
    """A cell that runs again replaces what it has defined before, and its changes count once."""
    places = [place for place, each in enumerate(statements) if _binds(each, name)]
    if not places:
        return []
    changes = [each for each in statements[places[-1] + 1 :] if _changes(each, name)]
    latest_first = {ast.dump(each): each for each in reversed(changes)}
    return [statements[places[-1]], *reversed(latest_first.values())]


def _source_in(statements: list[ast.stmt], name: str) -> TableSource | None:
    bindings = [each for each in statements if _binds(each, name)]
    if not bindings:
        return None
    own = [each for each in statements if _binds(each, name) or _changes(each, name)]
    values = [each.value for each in bindings if isinstance(each, ast.Assign | ast.AnnAssign)]
    used = [node for value in values if value for node in ast.walk(value) if type(node) is ast.Name]
    local = {node.id for node in used if type(node.ctx) is not ast.Load}
    text = "\n".join(map(ast.unparse, own))
    return TableSource(text, sorted({node.id for node in used} - local - {name}))


def _targets(statement: ast.stmt) -> list[ast.expr]:
    if isinstance(statement, ast.Assign):
        return [part for each in statement.targets for part in getattr(each, "elts", [each])]
    return [statement.target] if isinstance(statement, ast.AnnAssign | ast.AugAssign) else []


def _binds(statement: ast.stmt, name: str) -> bool:
    is_new = not isinstance(statement, ast.AugAssign)
    return is_new and any(
        type(each) is ast.Name and each.id == name for each in _targets(statement)
    )


def _changes(statement: ast.stmt, name: str) -> bool:
    """Whether the statement is like `name["key"] = 1`, `name += [1]` or `name.update(key=1)`."""
    targets = _targets(statement)
    if isinstance(statement, ast.Expr) and isinstance(call := statement.value, ast.Call):
        is_change = isinstance(call.func, ast.Attribute) and call.func.attr in _CHANGING_METHODS
        targets = [call.func] if is_change else []
    return any(_root_of(target) == name for target in targets)


def _root_of(node: ast.expr) -> str | None:
    while isinstance(node, ast.Subscript | ast.Attribute):
        node = node.value
    return node.id if isinstance(node, ast.Name) else None

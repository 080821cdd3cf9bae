"""Only `ops/locking.py` takes a shard's lock, or marks a shard as changing."""

import ast
import re

import pytest

from tests.support import ROOT

PACKAGE = ROOT / "bunqueue_py"
LOCKING = "core/memory/ops/locking.py"
#: the other objects that have an attribute `lock`
OTHER_OWNERS = re.compile(r"(.*waiter|Waiter\(\)|pool|.*_claim_lock)")


def bypasses(source: str) -> list[int]:
    """Returns the lines that use a shard's lock, or set the status of a transaction."""
    nodes = list(ast.walk(ast.parse(source)))
    calls = [node for node in nodes if isinstance(node, ast.Call)]
    checks = [call.args[0] for call in calls if ast.unparse(call.func) == "check_lock_held"]
    return [node.lineno for node in nodes if node not in checks and is_bypass(node)]


def is_bypass(node: ast.AST) -> bool:
    if isinstance(node, ast.Assign):
        return ast.unparse(node.value) == "CHANGING"
    if not isinstance(node, ast.Attribute) or not isinstance(node.ctx, ast.Load):
        return False
    owner = ast.unparse(node.value)
    return node.attr == "lock" and owner != "self" and not OTHER_OWNERS.fullmatch(owner)


def test_only_one_module_takes_the_lock_of_a_shard() -> None:
    sources = {
        path.relative_to(PACKAGE).as_posix(): path.read_text("utf-8")
        for path in PACKAGE.rglob("*.py")
    }
    assert {
        name
        for name, source in sources.items()
        if re.search(r"\.lock\b|CHANGING", source) and bypasses(source)
    } == {LOCKING}


@pytest.mark.parametrize(
    "source",
    ["with record.queue.shard.lock: pass", "shards[0].lock.acquire()", "shard.status = CHANGING"],
)
def test_a_bypass_is_found(source: str) -> None:
    assert bypasses(source) == [1]

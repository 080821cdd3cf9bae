"""What users read in the source: `help()`, messages, logs and the dashboard's templates."""

import ast
import inspect
import pkgutil
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any, get_type_hints

import pytest

import bunqueue_py
from bunqueue_py import JobOptions, Queue
from tests.support import ROOT

PACKAGE = Path(bunqueue_py.__file__).parent

RETIRED = re.compile(
    r"\b(for good|(give[sn]?|giving|gave) (\w+ ){0,3}back|(stands?|standing|stood) still"
    r"|(to|cannot) be had|(takes?|taking) turns|planned (time|run)s?|background tasks?|steers?"
    r"|attempts? (is|are) charged|passed over|in good order|for ever|figures)\b",
    re.IGNORECASE,
)
NOT_MESSAGES = re.compile(r"select .*|background tasks|\S+", re.DOTALL)
"""SQL, the name of a lock, and identifiers."""


def public_objects() -> dict[str, Any]:
    """Everything in the API reference, with the public members of its classes."""
    pages = "".join(page.read_text("utf-8") for page in ROOT.glob("docs/reference/*.md"))
    names = {f"bunqueue_py.{name}" for name in bunqueue_py.__all__}
    names |= set(re.findall(r"^::: (\S+)$", pages, re.MULTILINE))
    names |= {"bunqueue_py", "bunqueue_py.testing", "bunqueue_py.client.readonly.ReadonlyManager"}
    found = {name: pkgutil.resolve_name(name) for name in sorted(names)}
    for name, owner in list(found.items()):
        if inspect.isclass(owner):
            for member, value in inspect.getmembers(owner):
                if not member.startswith("_"):
                    found[f"{name}.{member}"] = value
    return found


def messages(node: ast.AST) -> Iterator[str]:
    """The string literals below the node, except for docstrings and the texts of assertions."""
    if isinstance(node, ast.Constant) and isinstance(node.value, str):
        if not NOT_MESSAGES.fullmatch(node.value):
            yield node.value
    elif not isinstance(node, ast.Assert) and not (
        isinstance(node, ast.Expr) and isinstance(node.value, ast.Constant)
    ):
        for child in ast.iter_child_nodes(node):
            yield from messages(child)


def retired_in(text: str) -> list[str]:
    return [match[0] for match in RETIRED.finditer(" ".join(text.split()))]


@pytest.mark.parametrize("documented", [Queue.add, JobOptions], ids=["Queue.add", "JobOptions"])
def test_help_explains_every_job_option(documented: Any) -> None:
    explained = re.findall(r"^- `(\w+)`: \S+ \S+", inspect.getdoc(documented) or "", re.MULTILINE)
    assert sorted(explained) == sorted(get_type_hints(JobOptions))


def test_no_public_signature_shows_a_memory_address() -> None:
    signatures = {}
    for name, value in public_objects().items():
        try:
            signatures[name] = str(inspect.signature(value))
        except (TypeError, ValueError):
            continue  # not callable, or a builtin without a signature
    assert {"bunqueue_py.Queue.add", "bunqueue_py.testing.Harness"} <= signatures.keys()
    assert {name: text for name, text in signatures.items() if " at 0x" in text} == {}


def test_public_docstrings_use_no_retired_phrase() -> None:
    texts = {name: inspect.getdoc(value) or "" for name, value in public_objects().items()}
    # read from its source, because Django may not be installed
    for node in ast.walk(ast.parse((PACKAGE / "django/backend.py").read_text("utf-8"))):
        if isinstance(node, ast.ClassDef | ast.FunctionDef) and not node.name.startswith("_"):
            texts[f"django.{node.name}"] = ast.get_docstring(node) or ""
    assert {name: found for name, text in texts.items() if (found := retired_in(text))} == {}


@pytest.mark.slow
def test_messages_use_no_retired_phrase() -> None:
    texts = [
        (path.name, text)
        for path in PACKAGE.rglob("*.py")
        for text in messages(ast.parse(path.read_text("utf-8")))
    ]
    assert len(texts) > 1000
    assert [(name, text) for name, text in texts if retired_in(text)] == []


def test_templates_and_examples_use_no_retired_phrase() -> None:
    paths = [*PACKAGE.glob("web/templates/*.html"), *ROOT.glob("examples/*.py")]
    assert paths
    texts = {path.name: re.sub(r'class="[^"]*"', "", path.read_text("utf-8")) for path in paths}
    assert {name: found for name, text in texts.items() if (found := retired_in(text))} == {}

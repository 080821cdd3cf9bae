"""The package has exactly the recorded public names.

`python tests/source/test_public_names.py` writes the list anew.
"""

import types
from importlib.metadata import version
from pathlib import Path
from types import ModuleType

import bunqueue_py

LIST = Path(__file__).with_name("public_names.txt")
REFRESH = "python tests/source/test_public_names.py"


def public_names() -> list[str]:
    """What `dir` shows without underscore, but for the package's internal modules."""
    return sorted(
        name
        for name in dir(bunqueue_py)
        if not name.startswith("_")
        and not (
            isinstance(value := getattr(bunqueue_py, name), ModuleType)
            and value.__name__.startswith("bunqueue_py.")
            and name not in bunqueue_py.__all__
        )
    )


def test_the_package_has_exactly_the_recorded_public_names() -> None:
    listed = LIST.read_text(encoding="utf-8").split()
    actual = public_names()
    new = sorted(set(actual) - set(listed))
    gone = sorted(set(listed) - set(actual))
    assert (new, gone) == ([], []), (
        f"public names changed: new {new}, gone {gone}. If that is meant, run `{REFRESH}`, "
        "look at the difference, and say so in CHANGELOG.md."
    )
    assert listed == actual, f"the list is not sorted or repeats a name; run `{REFRESH}`"


def test_the_version_is_that_of_the_installed_package() -> None:
    assert bunqueue_py.__version__ == version("bunqueue-py")


def test_a_star_import_gives_only_the_public_names() -> None:
    space: dict[str, object] = {}
    exec("import types; from bunqueue_py import *", space)
    assert sorted(set(space) - {"__builtins__", "types"}) == public_names()
    assert space["types"] is types


if __name__ == "__main__":
    LIST.write_text("".join(f"{name}\n" for name in public_names()), encoding="utf-8")
    print(f"{LIST.name}: {len(public_names())} names")

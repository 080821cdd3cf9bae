"""Which warnings fail a test: all of them, except for the notices that a dependency issues.

A dependency's new release may deprecate something at any time, and `pytest` must still pass in a
fresh clone. pytest lists such warnings in its summary. The step `newest` of `.ci/run --all` treats
them as errors, so that they get fixed.
"""

import sys
from pathlib import Path

# The last filter that matches a warning decides.
FILTERS = [
    "error",
    f"default::{__name__}.DependencyWarning",
    # With these categories, a dependency reports a mistake in our code, such as an open connection.
    "error::ResourceWarning",
    "error::RuntimeWarning",
    "error::pytest.PytestWarning",
    "default::pytest.PytestDeprecationWarning",
    # Tests fork on purpose, as servers do.
    "ignore:.*multi-threaded, use of fork:DeprecationWarning",
]


def _package_of(frame):
    return frame.f_globals.get("__name__", "").partition(".")[0]


class _MatchesDependencies(type):
    def __subclasscheck__(cls, category):
        frame = sys._getframe(1)
        while frame.f_back and _package_of(frame) in sys.stdlib_module_names:
            frame = frame.f_back
        folders = Path(frame.f_code.co_filename).parts
        is_installed = "site-packages" in folders or "dist-packages" in folders
        return is_installed and _package_of(frame) != "bunqueue_py"


class DependencyWarning(Warning, metaclass=_MatchesDependencies):
    """As the category of a filter, matches each warning that a dependency is issuing.

    A filter's own field for the module cannot do that: with `stacklevel`, a dependency attributes
    its warning to the module that imports or calls the dependency.
    """

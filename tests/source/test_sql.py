"""Rules about the SQL statements in the source."""

import re

from tests.support import ROOT


def test_no_statement_has_numbered_parameters() -> None:
    """Python 3.12.0 to 3.12.3 take `?1` for a named parameter, and warn if it gets a tuple."""
    found = [
        f"{path.name}:{number}"
        for path in sorted((ROOT / "bunqueue_py").rglob("*.py"))
        for number, line in enumerate(path.read_text("utf-8").splitlines(), 1)
        if re.search(r"\?\d", line)
    ]
    assert found == []

"""The package logs only through `get_logger`, which guards against the application's logging."""

import re

import pytest

from tests.support import ROOT

PACKAGE = ROOT / "bunqueue_py"
LOGGING_CALL = r"\.(debug|info|warning|error|exception|critical|log)\("
#: a call on the root logger, or on the plain logger inside the guard
UNGUARDED_CALL = re.compile(rf"\b(logging|logger|root){LOGGING_CALL}")


def files_with(pattern: str | re.Pattern[str]) -> set[str]:
    paths = PACKAGE.rglob("*.py")
    found = (path for path in paths if re.search(pattern, path.read_text("utf-8")))
    return {path.relative_to(PACKAGE).as_posix() for path in found}


def test_modules_get_their_loggers_from_get_logger() -> None:
    # `stderr_handler` configures the commands' log handler, and logs nothing.
    assert files_with(r"\bgetLogger\b") == {"core/util/logs.py", "processes/stderr_handler.py"}


def test_only_the_guard_logs_to_a_plain_logger() -> None:
    assert files_with(UNGUARDED_CALL) == {"core/util/logs.py"}


@pytest.mark.parametrize("line", ["logging.warning(text)", "_log.logger.error(text)"])
def test_an_unguarded_call_is_found(line: str) -> None:
    assert UNGUARDED_CALL.search(line)

"""`handler_context` makes a job for calling a handler directly."""

import pytest

from bunqueue_py import ValidationError
from bunqueue_py.testing import handler_context


@pytest.mark.engine_independent
def test_handler_context_refuses_attempts_as_text():
    with pytest.raises(ValidationError, match="attempts"):
        handler_context(attempts="5")

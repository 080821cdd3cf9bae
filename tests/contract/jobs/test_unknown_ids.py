"""A change of a job that does not exist raises, whatever the id looks like."""

import pytest

from bunqueue_py import JobNotFoundError


@pytest.mark.parametrize("job_id", ["a\0b", "\ud800"], ids=["nul", "surrogate"])
@pytest.mark.parametrize("call", ["remove", "retry", "cancel", "discard", "promote"])
def test_an_id_that_a_database_cannot_store_is_not_found(manager, call, job_id):
    with pytest.raises(JobNotFoundError):
        getattr(manager, call)(job_id)

"""Every public exception survives pickling. A `multiprocessing.Pool` hangs on one that does not."""

import copy
import inspect
import pickle

import pytest

import bunqueue_py
from bunqueue_py import BulkAddError, JobSpec, errors, steps, testing

PUBLIC_ERRORS = {
    name: value
    for module in (bunqueue_py, errors, steps, testing)
    for name in getattr(module, "__all__", dir(module))
    if isinstance(value := getattr(module, name), type)
    and issubclass(value, BaseException)
    and not name.startswith("_")
}
#: The arguments that are not text.
ARGUMENTS = {"accepted": ["an id"], "delay": 1.5, "index": 1, "pid": 7, "stacktrace": ["a line"]}


def pickled(error):
    return pickle.loads(pickle.dumps(error))


def example_of(cls):
    if not inspect.isfunction(cls.__init__):
        return cls("a message")
    return cls(**{name: ARGUMENTS.get(name, name) for name in inspect.signature(cls).parameters})


@pytest.mark.parametrize("duplicate", [pickled, copy.copy])
@pytest.mark.parametrize("name", PUBLIC_ERRORS)
def test_a_copy_has_the_class_the_message_and_the_attributes(name, duplicate):
    error = example_of(PUBLIC_ERRORS[name])
    copied = duplicate(error)
    assert (type(copied), str(copied), vars(copied)) == (type(error), str(error), vars(error))


def test_a_pickled_bulk_add_error_has_the_ids_of_the_added_jobs(queue):
    limited = {"group": "a", "group_limit": 1}
    queue.add("first", **limited)
    with pytest.raises(BulkAddError) as raised:
        queue.add_bulk([JobSpec("added"), JobSpec("refused", **limited)])
    copied = pickled(raised.value)
    assert (copied.accepted, copied.index) == ([raised.value.accepted[0].id], 1)

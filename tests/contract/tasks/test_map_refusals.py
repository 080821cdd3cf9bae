"""`map` and `amap` refuse the arguments with which they would give wrong results."""

from itertools import repeat

import pytest

from bunqueue_py import Tasks, ValidationError
from bunqueue_py.testing import Harness

ROWS = list(range(8))
methods = pytest.mark.parametrize("method", ["map", "amap"])


@pytest.fixture
def tasks():
    with Harness(waits_run_jobs=True) as h:
        yield Tasks(h.manager)


@pytest.fixture
def pair(tasks):
    @tasks.task
    def pair(first, second=None):
        return [first, second]

    with tasks.workers():
        yield pair


@methods
@pytest.mark.parametrize("inputs", [(ROWS, "small"), ("small", ROWS), (ROWS, {"seed": 0})], ids=str)
def test_a_text_or_dict_beside_other_inputs_is_refused(pair, method, inputs):
    with pytest.raises(ValidationError, match=r"itertools\.repeat"):
        getattr(pair, method)(*inputs)


def test_a_map_can_still_go_over_letters_or_keys(pair):
    assert list(pair.map("ab")) == list(pair.map({"a": 1, "b": 2})) == [["a", None], ["b", None]]
    assert list(pair.map(list("ab"), repeat("xy"))) == [["a", "xy"], ["b", "xy"]]


@methods
def test_a_custom_id_is_refused(pair, method):
    with pytest.raises(ValidationError, match="custom_id"):
        getattr(pair.using(custom_id="nightly"), method)(ROWS)


def test_a_custom_id_from_a_hook_is_refused(tasks, pair):
    tasks.enqueuing(lambda spec: spec.options.update(custom_id="nightly"))
    with pytest.raises(ValidationError, match="custom_id"):
        list(pair.map(ROWS))


@methods
def test_an_exception_class_as_rerun_is_refused(pair, method, tmp_path):
    with pytest.raises(ValidationError, match="TimeoutError would make every finished row"):
        getattr(pair, method)([1], checkpoint=tmp_path / "pairs.db", rerun=TimeoutError)


@methods
@pytest.mark.parametrize("options", [{"version": "2"}, {"ignore_changes": ["ROWS"]}], ids=str)
def test_the_options_of_a_checkpoint_need_one(pair, method, options):
    with pytest.raises(ValidationError, match="pass checkpoint="):
        getattr(pair, method)([1], **options)

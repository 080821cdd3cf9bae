"""`Dirty`, the marks of a shard: each cut has the latest state of each changed job, once."""

from collections.abc import Callable

import pytest

from bunqueue_py.core.memory.shard.dirty import MAX_CHANGED, Dirty
from bunqueue_py.core.model.job_record import ACTIVE, COMPLETED, PENDING, JobRecord, new_delivery
from bunqueue_py.core.model.options import Options
from bunqueue_py.core.model.rows import (
    ID,
    INLINE_BYTES,
    RESULT,
    RESULT_SIZE,
    SEQ,
    STATE,
    JobRow,
    Marks,
    no_marks,
    record_from,
    row_of,
    without_data,
)
from tests.support.invariants import check_structure

BIG = b"x" * (INLINE_BYTES + 1)
OPTIONS = Options()


class Queue:
    name = "emails"


def record(job_id: str = "a", state: int = PENDING, data: bytes = b"{}") -> JobRecord:
    made = JobRecord(job_id, Queue, "welcome", OPTIONS, 0, data)
    made.created_ms = made.run_at_ms = made.entered_ms = made.key = 1
    made.state = state
    return made


def row(job_id: str = "a", state: int = PENDING) -> JobRow:
    return row_of(record(job_id, state), 1)


def complete(dirty: Dirty, made: JobRecord, result: bytes | None) -> None:
    made.state = COMPLETED
    made.result_size = -1 if result is None else len(result)
    if result is not None:
        dirty.set_result(made.id, result, -1)
    dirty.mark(made)


@pytest.fixture
def began() -> list[None]:
    return []


@pytest.fixture
def dirty(began: list[None]) -> Dirty:
    return Dirty(lambda: began.append(None))


def taken(dirty: Dirty) -> Marks:
    check_structure(dirty)
    into: list[Marks] = []
    dirty.move_to(into)
    check_structure(dirty)
    return into[0] if into else no_marks()


# -- a cut -----------------------------------------------------------------------------------------


def test_a_cut_has_the_current_state_of_each_marked_job(dirty: Dirty) -> None:
    made = record()
    dirty.add(made)
    made.priority = 5
    dirty.mark(made)
    made.priority = 7
    cut = taken(dirty)
    assert cut.jobs == {"a": row_of(made, 1)}
    made.priority = 9
    assert cut.jobs != {"a": row_of(made, 1)}


def test_a_cut_contains_nothing_from_the_previous_cut(dirty: Dirty) -> None:
    dirty.mark(record())
    assert taken(dirty).size() == 1
    assert taken(dirty) == no_marks()


def test_a_cut_without_marks_is_empty(dirty: Dirty) -> None:
    into: list[Marks] = []
    dirty.move_to(into)
    assert into == []


def test_later_marks_do_not_change_a_cut(dirty: Dirty) -> None:
    dirty.mark(record("a"))
    cut = taken(dirty)
    dirty.mark(record("b"))
    dirty.delete("a", 2, -1)
    dirty.mark_metadata("queue", "emails", {})
    assert cut.jobs == {"a": row("a")}
    assert cut.metadata == {}


def test_a_large_cut_has_the_latest_values_of_each_job(dirty: Dirty) -> None:
    records = [record(str(i)) for i in range(MAX_CHANGED + 1)]
    for made in records:
        dirty.add(made)
    assert len(dirty.changed) == 1
    assert len(dirty) == MAX_CHANGED + 1
    records[0].priority = 5
    dirty.mark(records[0])
    cut = taken(dirty)
    assert cut.jobs == {made.id: row_of(made, 1) for made in records}


def test_a_claimed_job_that_has_not_started_is_stored_as_pending(dirty: Dirty) -> None:
    for begun, state in ((False, PENDING), (True, ACTIVE)):
        made = record()
        made.start(new_delivery(made, "token", None, None, None, begun), 5)
        dirty.mark(made)
        found = taken(dirty).jobs["a"]
        assert found is not None
        assert found[STATE] == state


FIRST_MARKS: list[Callable[[Dirty], None]] = [
    lambda dirty: dirty.add(record()),
    lambda dirty: dirty.mark(record()),
    lambda dirty: dirty.rewrite(row(), None),
    lambda dirty: dirty.set_payload("a", BIG, 2),
    lambda dirty: dirty.set_result("a", BIG, -1),
    lambda dirty: dirty.delete("a", 2, -1),
    lambda dirty: dirty.mark_metadata("queue", "emails", {}),
]


@pytest.mark.parametrize("mark", FIRST_MARKS)
def test_only_the_first_mark_after_a_cut_notifies_the_writer(
    dirty: Dirty, began: list[None], mark: Callable[[Dirty], None]
) -> None:
    for cuts in (1, 2):
        mark(dirty)
        dirty.mark(record("b"))
        dirty.mark_metadata("queue", "other", None)
        assert len(began) == cuts
        taken(dirty)


def test_an_exception_during_a_cut_loses_no_mark(dirty: Dirty) -> None:
    class Interrupting(list[Marks]):
        def append(self, marks: Marks) -> None:
            super().append(marks)
            raise KeyboardInterrupt

    dirty.add(record("a"))
    into = Interrupting()
    with pytest.raises(KeyboardInterrupt):
        dirty.move_to(into)
    # The writer may have received "a" before the interrupt, so the deletion must be marked too.
    dirty.delete("a", 2, -1)
    dirty.mark(record("b"))
    dirty.move_to(again := [])
    assert again[0].jobs == {"a": None, "b": row("b")}


def test_the_length_of_the_dirty_set_is_its_number_of_rows(dirty: Dirty) -> None:
    dirty.add(record(data=BIG))
    dirty.set_result("a", BIG, -1)
    dirty.mark_metadata("queue", "emails", {})
    assert len(dirty) == 4
    assert taken(dirty).size() == 4
    assert len(dirty) == 0


# -- jobs that go ----------------------------------------------------------------------------------


@pytest.mark.parametrize("rows_made", [False, True])
def test_a_job_added_and_deleted_between_two_cuts_is_not_written(
    dirty: Dirty, rows_made: bool
) -> None:
    made = record(data=BIG)
    dirty.add(made)
    complete(dirty, made, BIG)
    if rows_made:
        dirty.make_rows()
    dirty.delete("a", len(BIG), len(BIG))
    assert taken(dirty) == no_marks()


def test_a_written_job_that_is_deleted_leaves_a_tombstone(dirty: Dirty) -> None:
    made = record()
    dirty.add(made)
    taken(dirty)
    dirty.mark(made)
    dirty.delete("a", 2, -1)
    assert taken(dirty).jobs == {"a": None}


def test_a_changed_job_is_not_marked_as_new(dirty: Dirty) -> None:
    dirty.mark(record())
    dirty.delete("a", 2, -1)
    assert taken(dirty).jobs == {"a": None}


def test_deleting_a_job_also_deletes_its_separate_payload_and_result(dirty: Dirty) -> None:
    dirty.delete("small", INLINE_BYTES, INLINE_BYTES)
    dirty.delete("big", INLINE_BYTES + 1, INLINE_BYTES + 1)
    cut = taken(dirty)
    assert cut.jobs == {"small": None, "big": None}
    assert cut.payloads == {"big": None}
    assert cut.results == {"big": None}


# -- separate payloads and results -----------------------------------------------------------------


def test_a_long_payload_is_marked_once_and_not_by_a_change_of_state(dirty: Dirty) -> None:
    made = record(data=BIG)
    dirty.add(made)
    assert taken(dirty).payloads == {"a": BIG}
    dirty.mark(made)
    assert taken(dirty).payloads == {}


@pytest.mark.parametrize(
    ("before", "after", "marked"),
    [
        (b"{}", b"{1}", {}),
        (b"{}", BIG, {"a": BIG}),
        (BIG, b"{}", {"a": None}),
        (BIG, BIG + b"y", {"a": BIG + b"y"}),
    ],
)
def test_a_changed_payload_moves_between_row_and_separate_table(
    dirty: Dirty, before: bytes, after: bytes, marked: dict[str, bytes | None]
) -> None:
    dirty.set_payload("a", after, len(before))
    assert taken(dirty).payloads == marked


def test_a_new_job_whose_payload_shrinks_leaves_no_tombstone(dirty: Dirty) -> None:
    made = record(data=BIG)
    dirty.add(made)
    made.data = b"{}"
    dirty.set_payload("a", b"{}", len(BIG))
    dirty.mark(made)
    cut = taken(dirty)
    assert cut.payloads == {}
    assert cut.jobs["a"] == row()


@pytest.mark.parametrize(
    ("before", "after", "marked"),
    [(-1, None, {}), (-1, BIG, {"a": BIG}), (len(BIG), None, {"a": None}), (9, None, {})],
)
def test_a_long_result_is_marked_separately(
    dirty: Dirty, before: int, after: bytes | None, marked: dict[str, bytes | None]
) -> None:
    dirty.set_result("a", after, before)
    assert taken(dirty).results == marked


def test_a_job_is_restored_with_its_separate_payload_and_result(dirty: Dirty) -> None:
    made = record(state=COMPLETED, data=BIG)
    made.result_size = len(BIG)
    dirty.rewrite(row_of(made, 1), BIG)
    cut = taken(dirty)
    assert (cut.payloads, cut.results) == ({"a": BIG}, {"a": BIG})
    assert cut.jobs == {"a": row_of(made, 1)}


# -- results in the row ----------------------------------------------------------------------------


def result_of(cut: Marks) -> tuple[bytes | None, int]:
    kept = cut.jobs["a"]
    assert kept is not None
    return kept[RESULT], kept[RESULT_SIZE]


@pytest.mark.parametrize("rows_made", [False, True])
def test_a_job_changed_after_it_finished_keeps_its_marked_result(
    dirty: Dirty, rows_made: bool
) -> None:
    made = record()
    complete(dirty, made, b"42")
    if rows_made:
        dirty.make_rows()
    dirty.mark(made)
    assert result_of(taken(dirty)) == (b"42", 2)


def test_a_retried_job_does_not_get_its_old_result_back(dirty: Dirty) -> None:
    made = record()
    complete(dirty, made, b"42")
    dirty.make_rows()
    made.revive(5)
    dirty.set_result("a", None, 2)
    dirty.mark(made)
    dirty.make_rows()
    complete(dirty, made, None)
    assert result_of(taken(dirty)) == (None, -1)


def test_an_old_result_in_the_row_is_replaced_by_a_separate_one(dirty: Dirty) -> None:
    made = record()
    complete(dirty, made, b"42")
    dirty.make_rows()
    complete(dirty, made, BIG)
    cut = taken(dirty)
    assert result_of(cut) == (None, len(BIG))
    assert cut.results == {"a": BIG}


# -- merging under newer marks ---------------------------------------------------------------------


def test_newer_marks_replace_older_ones() -> None:
    older = Marks(
        {"a": row("a"), "b": row("b"), "c": None},
        {"a": BIG},
        {"a": BIG, "b": BIG},
        {("queue", "emails"): 1, ("queue", "other"): 1},
    )
    newer = Marks(
        {"a": row("a", ACTIVE), "c": row("c"), "d": None},
        {"a": None},
        {"b": None},
        {("queue", "emails"): 2},
    )
    newer.merge_into(older)
    assert older == Marks(
        {"a": row("a", ACTIVE), "b": row("b"), "c": row("c"), "d": None},
        {"a": None},
        {"a": BIG, "b": None},
        {("queue", "emails"): 2, ("queue", "other"): 1},
    )


def completed(result: bytes, *, brought: bool = True) -> JobRow:
    made = record(state=COMPLETED)
    made.result_size = len(result)
    return row_of(made, 1, result if brought else None)


def test_a_result_in_flight_is_kept_under_a_newer_row_without_it() -> None:
    older = Marks({"a": completed(b"42")}, {}, {}, {})
    Marks({"a": completed(b"42", brought=False)}, {}, {}, {}).merge_into(older)
    kept = older.jobs["a"]
    assert kept is not None
    assert kept[RESULT] == b"42"


def test_a_result_in_flight_is_replaced_by_a_newer_separate_one() -> None:
    older = Marks({"a": completed(b"42")}, {}, {}, {})
    Marks({"a": completed(BIG, brought=False)}, {}, {"a": BIG}, {}).merge_into(older)
    kept = older.jobs["a"]
    assert kept is not None
    assert kept[RESULT] is None


# -- rows ------------------------------------------------------------------------------------------


def test_later_changes_of_a_record_do_not_change_its_row() -> None:
    changing = record()
    extras = changing.ensure_own_extras()
    extras.progress = 10
    before = row_of(changing, 7)
    extras.progress = 20
    changing.priority = 9
    assert before == row_of(record_from(before, Queue), 7)
    assert (before[ID], before[SEQ], before[STATE]) == ("a", 7, PENDING)
    assert before != row_of(changing, 7)


def test_a_record_is_restored_with_its_separate_payload() -> None:
    back = record_from(without_data(row()), Queue, BIG)
    assert back.data is BIG


def test_a_record_whose_separate_payload_is_missing_is_refused() -> None:
    with pytest.raises(AssertionError, match="payload of job a"):
        record_from(without_data(row()), Queue)

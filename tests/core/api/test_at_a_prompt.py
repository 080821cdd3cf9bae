"""What somebody sees who explores the library: reprs, source code, and answers to wrong guesses."""

import pytest

from bunqueue_py import Queue, QueueManager, Tasks, ValidationError


def test_tasks_shows_its_queues_without_opening_or_showing_its_storage():
    tasks = Tasks("postgresql://ann:secret@db.invalid/shop")
    assert repr(tasks) == "<Tasks: none>"

    @tasks.task(queue="mail")
    def send(): ...

    assert repr(tasks) == "<Tasks: 1 in 'mail'>"


def test_workers_show_their_queues(h):
    tasks = Tasks(h.manager)

    @tasks.task(queue="mail")
    def send(): ...

    assert repr(tasks.workers()) == "<TaskWorkers of 'mail'>"


def test_the_parts_of_a_queue_show_its_name(manager):
    queue = Queue("mail", manager)
    assert repr(queue.dlq) == "<DeadLetterQueue of 'mail'>"
    assert repr(queue.schedulers) == "<QueueSchedulers of 'mail'>"


@pytest.mark.parametrize("opened", [QueueManager, lambda path: Tasks(path).manager])
@pytest.mark.parametrize("path", ["memory", "Postgres"])
def test_a_new_file_with_the_name_of_a_storage_is_refused(tmp_path, monkeypatch, opened, path):
    monkeypatch.chdir(tmp_path)
    with pytest.raises(ValidationError, match=r"MemoryStorage\(\)"):
        opened(path)
    assert not (tmp_path / path).exists()
    opened(f"./{path}").close()
    opened(path).close()


@pytest.mark.parametrize("guess", ["storage", "manager", "path", "url"])
def test_a_wrong_name_for_the_storage_is_answered_with_the_right_one(guess):
    with pytest.raises(TypeError, match="first parameter, `where`"):
        Tasks(**{guess: "jobs.db"})

"""`manager.push` and `push_batch` warn once if they ignore the defaults of a `Queue`."""

import pytest

from bunqueue_py import JobSpec, Queue

CALLS = {
    "push": lambda queue, **options: queue.manager.push(queue, **options),
    "push_batch": lambda queue, **options: queue.manager.push_batch(
        queue, iter([JobSpec("n", attempts=2), JobSpec("n", **options) if options else ("n", 1)])
    )[1],
}


@pytest.mark.parametrize("call", CALLS)
def test_a_call_that_ignores_a_default_warns_once(h, caplog, call):
    queue = Queue("refunds", h.manager, defaults={"attempts": 1})
    assert CALLS[call](queue, attempts=5).max_attempts == 5
    assert queue.add("n").max_attempts == queue.add_bulk([("n", 1)])[0].max_attempts == 1
    assert caplog.messages == []
    assert [CALLS[call](queue).max_attempts for _ in range(2)] == [3, 3]
    assert caplog.messages == [
        f"the defaults of queue 'refunds' do not apply to manager.{call}: its jobs lack attempts. "
        "Set them there"
    ]

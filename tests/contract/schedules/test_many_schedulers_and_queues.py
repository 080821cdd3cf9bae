"""Background work does not grow with the number of schedulers or queues."""

import pytest

from bunqueue_py import Deduplication, Tasks
from tests.support.checks import steps

DAY = 86_400


def test_an_idle_worker_reads_only_its_declared_schedules(h):
    tasks = Tasks(h.manager)

    @tasks.periodic(every=DAY)
    def digest(user=None): ...

    def cost_beside(users):
        for user in range(users):
            h.manager.schedulers.upsert("default", f"user:{user}", every=DAY, job=digest.spec(user))
        with tasks.workers():
            # On a shared file, an advance may also poll for the owner's notices.
            return min(steps(lambda: h.advance(seconds=10)) for _ in range(5))

    few = cost_beside(20)
    assert cost_beside(200) < 1.3 * few


@pytest.mark.not_on("shared postgres", reason="it counts the steps of the memory engine")
@pytest.mark.parametrize("expiring", ["key", "cool-down"])
def test_an_expiry_visits_only_its_own_queue(manager, queue, clock, expiring):
    def pass_seconds(seconds):
        for _ in range(seconds):
            clock.advance(seconds=1)
            manager.run_pending()

    def cost_beside(queues):
        for number in range(queues):
            manager.push(f"customer-{number}")
        for ttl in range(31, 41):
            if expiring == "key":
                queue.add("job", deduplication=Deduplication(f"k{ttl}", ttl=ttl, hold="ttl"))
                manager.ack(manager.pull(queue))
            else:
                queue.groups[f"g{ttl}"].cool_down(ttl)
        queue.add("job").remove()  # A removal schedules a clean-up, which finds the keys.
        pass_seconds(30)
        assert entries() == 10
        cost = steps(lambda: pass_seconds(5))
        assert entries() == 5
        pass_seconds(5)
        return cost

    def entries():
        return manager.stats().memory["deduplication_keys" if expiring == "key" else "groups"]

    few = cost_beside(20)
    assert cost_beside(200) < 1.3 * few

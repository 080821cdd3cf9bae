from bunqueue_py import StepFailedError, Tasks, steps

tasks = Tasks("jobs.db")


def create_link(order):
    return f"https://pay.example/{order}"


@tasks.task
def checkout(order):
    steps.run("link", create_link, order)
    try:
        return "shipped" if steps.wait("paid", timeout=3600) else "cancelled"
    except StepFailedError:  # the wait has timed out
        return "cancelled"


with tasks.workers():
    job = checkout.delay(7)
    assert job.step_result("link", timeout=30) == "https://pay.example/7"
    job.signal("paid", True)
    assert job.result(timeout=30) == "shipped"

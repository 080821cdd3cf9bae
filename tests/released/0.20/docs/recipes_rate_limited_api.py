from bunqueue_py import Queue, Tasks

tasks = Tasks("jobs.db")


def call_api(customer: str, path: str) -> tuple[int, dict[str, str]]:  # your HTTP client
    return (429, {"Retry-After": "1"}) if path == "/huge" else (200, {})


# In production, allow more attempts.
@tasks.task(queue="api", group_by="customer", attempts=2, timeout=30)
def fetch(customer: str, path: str) -> int:
    status, headers = call_api(customer, path)
    if status == 429:
        wait = float(headers.get("Retry-After", 60))
        Queue("api", tasks.manager).groups[customer].cool_down(wait)
        raise RuntimeError(f"HTTP 429 for {path}")
    return status


def sign_up(customer: str, per_minute: int) -> None:
    Queue("api", tasks.manager).groups[customer].set_rate_limit(per_minute, per=60)


if __name__ == "__main__":
    sign_up("acme", 54)
    sign_up("bolt", 540)
    huge = fetch.delay("acme", "/huge")
    others = [fetch.delay(name, "/orders") for name in ("acme", "bolt")]

    api = Queue("api", tasks.manager)
    with tasks.workers(concurrency=4):
        api.wait_until_empty(timeout=30)
    assert [job.result() for job in others] == [200, 200]
    assert (huge.refresh().state, huge.attempts_made) == ("failed", 2)

    api.groups["acme"].cool_down(0)  # ends a cool-down early; resume() does not

import threading
import time

from bunqueue_py import Tasks, current_job

tasks = Tasks("prompts.db")
TOKENS_PER_SECOND = 0.9 * 200_000 / 60  # a tenth below the API's limit
lock = threading.Lock()
reserved_until = 0.0


def wait_for_tokens(tokens: int) -> None:
    global reserved_until
    with lock:
        start = max(reserved_until, time.monotonic()) + tokens / TOKENS_PER_SECOND
        reserved_until = start
    while (left := start - time.monotonic()) > 0:
        current_job().cancelled.raise_if_set()  # lets Ctrl-C requeue the job
        time.sleep(min(left, 0.2))


@tasks.task
def ask(prompt: str, max_tokens: int = 200) -> str:
    wait_for_tokens(len(prompt) // 4 + max_tokens)  # your estimate
    return prompt.upper()  # your API call


if __name__ == "__main__":
    with tasks.workers(concurrency=50):
        assert list(ask.map(["one", "two"])) == ["ONE", "TWO"]

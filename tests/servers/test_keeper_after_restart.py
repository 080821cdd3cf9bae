"""Under real web servers, a keeper owns the file after the worker's restart, and none is left."""

import socket
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

import pytest

from tests.servers.programs import needs
from tests.support.keeper_processes import is_keeper, keepers_in, kill_all, processes_in
from tests.support.servers import Server, ask, serve
from tests.support.waiting import until

pytestmark = [pytest.mark.slow, pytest.mark.posix]

SHOP = """
import asyncio, json, os
import psutil
from bunqueue_py import Tasks

tasks = Tasks("jobs.db")

@tasks.task
def double(n):
    return 2 * n

def describe(job, wants_result):
    # Look at the owner now, since it may have exited when the test reads the answer.
    while True:
        try:
            owner = psutil.Process(tasks.manager.health().owner)
            command = owner.cmdline()
            parent = owner.ppid()
        except psutil.NoSuchProcess:
            continue
        if command:  # A process that is exiting has none.
            break
    answer = {
        "web": os.getpid(),
        "owner": owner.pid,
        "owners_command": command,
        "owners_parent": parent,
        "result": job.result(timeout=60) if wants_result else None,
    }
    return json.dumps(answer).encode()

def wsgi(environ, start_response):
    body = describe(double.delay(21), environ["PATH_INFO"] == "/result")
    start_response("200 OK", [("Content-Length", str(len(body)))])
    return [body]

async def asgi(scope, receive, send):
    job = await double.aio.delay(21)
    body = await asyncio.to_thread(describe, job, scope["path"] == "/result")
    await send({"type": "http.response.start", "status": 200})
    await send({"type": "http.response.body", "body": body})
"""
EAGER_SHOP = """
from shop import tasks, wsgi
tasks.manager.health()  # With --preload, this connects gunicorn's master too.
"""
# Without this setting, all of a user's gunicorns would share one control socket in the home folder.
GUNICORN_SETTINGS = "control_socket_disable = True\n"


@pytest.fixture
def folder(tmp_path: Path) -> Iterator[Path]:
    """A folder with the application. The test fails if a keeper stays in it."""
    (tmp_path / "shop.py").write_text(SHOP)
    (tmp_path / "eager_shop.py").write_text(EAGER_SHOP)
    (tmp_path / "gunicorn.conf.py").write_text(GUNICORN_SETTINGS)
    try:
        yield tmp_path
        until(lambda: not keepers_in(tmp_path), "all keepers have exited")
    finally:
        kill_all(processes_in(tmp_path))


class Site:
    """A running web server with two processes."""

    def __init__(self, port: int) -> None:
        self._port = port

    def add(self) -> Any:
        """Adds a job, and checks that a keeper owns the file."""
        return self._ask("/")

    def run_job(self) -> Any:
        """Also waits for the job's result."""
        answer = self._ask("/result")
        assert answer["result"] == 42
        return answer

    def add_in_processes(self, count: int) -> list[Any]:
        """Adds jobs until that many different web processes have done so."""
        answers = []

        def is_enough() -> bool:
            answers.append(self.add())
            return len({answer["web"] for answer in answers}) >= count

        until(is_enough, f"{count} web processes have answered")
        return answers

    def _ask(self, path: str) -> Any:
        answer = ask(self._port, "POST", path)
        assert is_keeper(answer["owners_command"]), answer
        return answer


@contextmanager
def web_server(folder: Path, command: str, keeper: str | None = None) -> Iterator[Site]:
    """`keeper`: the value of BUNQUEUE_KEEPER for this server only."""
    name, *options = command.split()
    with socket.create_server(("127.0.0.1", 0)) as listener:
        if name == "gunicorn":
            options += ["--bind", f"fd://{listener.fileno()}"]
        else:
            options += ["--fd", str(listener.fileno()), "--lifespan", "off"]
        if keeper is not None:
            options += ["--env", f"BUNQUEUE_KEEPER={keeper}"]
        with serve(folder, name, "--workers", "2", *options, listener=listener) as server:
            yield Site(listener.getsockname()[1])
            assert server.process.poll() is None, "the server has halted"
    assert "Traceback" not in (folder / f"{name}.log").read_text()


@contextmanager
def worker(folder: Path) -> Iterator[Server]:
    with serve(folder, "bunqueue_py", "run", "shop:tasks") as server:
        server.read_until("runs until SIGTERM")
        yield server


@pytest.mark.parametrize(
    "command",
    [
        pytest.param("gunicorn shop:wsgi", id="gunicorn"),
        pytest.param("gunicorn --preload eager_shop:wsgi", id="preload"),
        pytest.param("gunicorn -k gevent shop:wsgi", id="gevent", marks=needs("gevent")),
        pytest.param("uvicorn shop:asgi", id="uvicorn"),
    ],
)
def test_a_keeper_owns_the_file_after_the_workers_restart(folder: Path, command: str) -> None:
    with ExitStack() as first_worker:
        first = first_worker.enter_context(worker(folder))
        with web_server(folder, command) as site:
            before = site.add_in_processes(2)
            assert {answer["owners_parent"] for answer in before} == {first.process.pid}
            first_worker.close()
            successor = site.add()["owner"]
            assert successor != before[0]["owner"]
            with worker(folder):
                assert site.run_job()["owner"] == successor
                site.add_in_processes(2)


def test_a_keeper_owns_the_file_while_gunicorn_replaces_its_processes(folder: Path) -> None:
    """A keeper may exit while no other process is connected, so this needs BUNQUEUE_KEEPER=1."""
    with ExitStack() as first_worker:
        first_worker.enter_context(worker(folder))
        with web_server(folder, "gunicorn --max-requests 4 shop:wsgi", keeper="1") as site:
            site.add()
            first_worker.close()
            site.add_in_processes(3)
            with worker(folder) as second:
                # When gunicorn replaces a web process, the keeper that this process started exits
                # too. The keeper that `second` started then takes over the file.
                until(lambda: site.add()["owners_parent"] == second.process.pid, "it takes over")
                site.run_job()


@pytest.mark.parametrize(
    "command",
    [
        pytest.param("gunicorn shop:wsgi", id="gunicorn"),
        pytest.param("gunicorn --preload eager_shop:wsgi", id="preload"),
    ],
)
def test_a_web_service_that_asks_for_a_keeper_may_start_before_any_worker(
    folder: Path, command: str
) -> None:
    with web_server(folder, command, keeper="1") as site:
        (owner,) = {answer["owner"] for answer in site.add_in_processes(2)}
        with worker(folder):
            assert site.run_job()["owner"] == owner

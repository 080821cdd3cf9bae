# Django ships no types.
# mypy: allow-subclassing-any, disable-error-code="import-untyped,import-not-found"
"""`manage.py bunqueue`: runs the workers."""

from __future__ import annotations

from argparse import ArgumentParser
from functools import partial
from typing import Any

from django.core.management.base import BaseCommand, CommandError
from django.tasks import DEFAULT_TASK_BACKEND_ALIAS, task_backends

from bunqueue_py._util.sync import end_on_sigterm_as_process_1
from bunqueue_py.django.backend import Backend
from bunqueue_py.errors import BunqueueError


class Command(BaseCommand):
    help = "Runs tasks until SIGTERM or Ctrl-C. A second signal does not wait for running tasks."

    def add_arguments(self, parser: ArgumentParser) -> None:
        parser.add_argument("--backend", default=DEFAULT_TASK_BACKEND_ALIAS, help="a key of TASKS")
        parser.add_argument("--queue", action="append", help="only this queue; may be repeated")
        parser.add_argument("--concurrency", type=int, help="threads for each queue")

    def run_from_argv(self, argv: list[str]) -> None:
        end_on_sigterm_as_process_1()  # before the system checks, which import the project
        super().run_from_argv(argv)

    def handle(self, **arguments: Any) -> None:
        alias = arguments["backend"]
        if alias not in task_backends or not isinstance(task_backends[alias], Backend):
            raise CommandError(f'TASKS[{alias!r}] needs the BACKEND "bunqueue_py.django.Backend"')
        options = (
            {} if arguments["concurrency"] is None else {"concurrency": arguments["concurrency"]}
        )
        try:
            workers = task_backends[alias].workers(*arguments["queue"] or (), **options)
        except (BunqueueError, TypeError) as error:
            raise CommandError(str(error)) from error
        if arguments["verbosity"]:
            for worker in workers:
                worker.on("ready", partial(self._say, f"{worker!r} runs until SIGTERM or Ctrl-C"))
        workers.run()

    def _say(self, line: str) -> None:
        self.stdout.write(line)
        self.stdout.flush()

"""Decides whether the results in a checkpoint were made by a task's present code."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from bunqueue_py.core.clock import new_secret
from bunqueue_py.core.util.display import counted
from bunqueue_py.errors import ValidationError
from bunqueue_py.tasks.checkpoint import Checkpoint, Code, History
from bunqueue_py.tasks.code_fingerprint import FUNCTION, Fingerprint
from bunqueue_py.tasks.map_arguments import Resuming
from bunqueue_py.tasks.map_digests import Digests, source_digest

if TYPE_CHECKING:
    from bunqueue_py.tasks.task import Task


class AcceptedCode:
    """The code of one map. Raises `ValidationError` if it ignores a name that it does not use."""

    def __init__(self, task: Task[..., Any], resuming: Resuming, digests: Digests) -> None:
        self._task = task
        self._resuming = resuming
        self._digests = digests
        fingerprint = Fingerprint(task._fn, resuming.ignored)
        # A mutable default is an argument of the calls too, so its encoded value counts.
        self._fingerprint = dict(fingerprint.digests)
        for name, digest in digests.defaults.items():
            if name not in resuming.ignored:
                key = f"{fingerprint.function_name}.{name}"
                self._fingerprint[key] = fingerprint.digests.get(key, "") + digest.hex()
        unknown = resuming.ignored - fingerprint.names
        if unknown and not unknown <= Fingerprint(task._fn).names:
            raise ValidationError(
                f"ignore_changes has a name that {task.name!r} and its helpers do not use. They "
                f"use: {', '.join(sorted(fingerprint.names)) or 'no variable of the module'}"
            )

    def store_in(self, file: Checkpoint) -> tuple[str, int]:
        """Makes this the code of the checkpoint. Returns the prefix for the custom ids of the jobs,
        and the number of stored results. Raises `ValidationError`, and changes nothing, if these
        results are of other code and no new `version` accepts that."""
        task, version = self._task, self._resuming.version
        source, defaults = source_digest(task._fn), self._digests.of_defaults()
        with file.transaction():
            history = file.choose_task(repr((task.queue, task.name)))
            old = history.code or Code({}, {}, [])
            self._refuse_other_defaults(history, defaults)
            changed = self._changes(history, source)
            is_new_version = version is not None and version not in old.versions
            if changed and history.results and not is_new_version:
                raise self._refusal(changed, history.results)
            job_prefix = history.job_prefix
            if job_prefix is None or (changed and not history.results and not is_new_version):
                job_prefix = new_secret()[:16]  # The jobs of the other code must not be adopted.
            if history.code is not None and (history.results or job_prefix == history.job_prefix):
                # The defaults are a part of the code, so accepting them must not change the keys.
                self._digests.defaults = {k: bytes.fromhex(v) for k, v in old.defaults.items()}
            code = Code(
                fingerprint=self._fingerprint if changed else old.fingerprint | self._fingerprint,
                defaults={name: digest.hex() for name, digest in self._digests.defaults.items()},
                versions=[*old.versions, version]
                if version is not None and is_new_version
                else old.versions,
            )
            file.store_code(code, source, defaults, job_prefix)
        return job_prefix, history.results

    def check_still_stored(self, file: Checkpoint) -> None:
        """Raises if another map has given the checkpoint other code since `store_in`."""
        if changed := self._differences(file.fingerprint()):
            raise ValidationError(
                f"another map has opened {self._resuming.path} with other code for "
                f"{self._task.name!r} ({', '.join(changed)}). Give each run a checkpoint of its own"
            )

    def _refuse_other_defaults(self, history: History, defaults: bytes) -> None:
        """A checkpoint without a `Code` knows the task's defaults only by their digest."""
        if history.results and history.code is None and history.defaults not in (None, defaults):
            raise self._refusal_of_defaults()

    def _changes(self, history: History, source: bytes) -> list[str]:
        if history.code is not None:
            return self._differences(history.code.fingerprint)
        return [] if history.source in (None, source) else [FUNCTION]

    def _differences(self, stored: dict[str, str]) -> list[str]:
        # A name that only one side has is ignored there, or has a mutable value at the moment, like
        # a client that is `None` until a `setup` has run. A new helper changes its caller too.
        return sorted(
            name for name, own in self._fingerprint.items() if stored.get(name, own) != own
        )

    def _refusal(self, changed: list[str], results: int) -> ValidationError:
        return ValidationError(
            f"{self._resuming.path} has {counted(results, 'result')} of {self._task.name!r} from "
            f"other code. What has changed: {', '.join(changed)}. To keep these results and go on "
            'with the present code, pass a new version, such as version="2". To run all rows '
            "again, delete that file or choose another. If a constant differs in each run, name it "
            "in ignore_changes=[...]"
        )

    def _refusal_of_defaults(self) -> ValidationError:
        """The keys of such a file contain the defaults, and it has no digest of each one. So no
        `version` could keep its results."""
        return ValidationError(
            f"{self._resuming.path} is from bunqueue_py 0.19 or earlier, and the defaults of "
            f"{self._task.name!r} have changed since. To keep its results, run the map once with "
            "the earlier defaults, even without rows. To run all rows again, delete that file or "
            "choose another"
        )

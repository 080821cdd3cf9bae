"""The links between jobs: dependencies, children and parents.

`Links` belongs to a job that waits for others and has an edge for each of them. An edge is one
integer: its status, what happens if the other job fails, and whether that is a child or a plain
dependency. Guarded by the lock of the waiting job's shard.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from itertools import islice
from typing import Any, Literal, NamedTuple, get_args

from bunqueue_py._arguments import shown
from bunqueue_py.errors import ValidationError

UNMET, MET, FAILED_CHILD, IGNORED, UNLINKED, SKIPPED = range(6)
"""The status of an edge. UNMET: the job waits for the other. MET: the other completed. The others
say what happened after a job failed:

- FAILED_CHILD: it failed, and this job continued at once (`continue_parent`).
- IGNORED: it failed, and this job does without it. `ignored_failures()` has it.
- UNLINKED: the same, but no call lists it.
- SKIPPED: this job runs without waiting for it: after a FAILED_CHILD, after its own `DelayJob`, or
  because it is the child of a step.

An edge follows the other job: if that is retried, the edge is UNMET again. Only an edge to a job
that is forgotten keeps its status.
"""

FAIL, CONTINUE, IGNORE, REMOVE, WAIT = range(5)

FailurePolicy = Literal[
    "fail_parent", "continue_parent", "ignore_dependency", "remove_dependency", "wait"
]
POLICIES: tuple[FailurePolicy, ...] = get_args(FailurePolicy)
"""The values of `on_failure`, by number."""
DEPENDENCY_POLICIES = {"fail": FAIL, "ignore": IGNORE, "wait": WAIT}
"""The values of `on_dependency_failure`."""

MAX_DEPENDENCIES = 10_000
INLINE_EDGES = 32
"""Up to this number, edges are stored in the row of their job. More edges have rows of their own,
so that a change of the job does not write all of them again."""
EDGES_A_ROW = 256
EDGES_KIND = "edges"
TOMBSTONE_KIND = "proof"
"""The kind of the rows that keep the outcome of a deleted job for its dependents."""

STATUS = 7
"""The bits of an edge that have its status."""
_POLICY_SHIFT = 3
_CHILD = 64
_PARTS = 2  # an id and a code
MAX_CODE = 127

REMOVED_CHILD = _CHILD | FAIL << _POLICY_SHIFT | UNLINKED
"""The edge to a child that `remove_unprocessed_children` has deleted. No failure leads to this
code, since only the policy REMOVE unlinks a job."""
REMOVED_CHILD_ERROR = "it was removed by remove_unprocessed_children() before it had started"

MANY_EDGES = 256
"""`get_job` leaves out the edges of an unfinished job that has more, until somebody reads them."""

Standing = Literal["live", "done", "dead", "gone"]
"""The state of a dependency: unfinished, completed, failed or cancelled, or forgotten."""


class LinksRow(NamedTuple):
    """An immutable copy of a `Links`. `edges` may be only their number, if they are stored in rows
    of their own."""

    parent_id: str | None
    on_failure: int
    edges: dict[str, int] | int


def edge(policy: int, *, child: bool) -> int:
    """Returns a new edge with status UNMET."""
    return policy << _POLICY_SHIFT | (_CHILD if child else 0)


def status_of(code: int) -> int:
    """Returns the status of an edge."""
    return code & STATUS


def policy_of(code: int) -> int:
    """Returns what happens if the other job fails."""
    return code >> _POLICY_SHIFT & STATUS


def is_child(code: int) -> bool:
    """Whether the other job is a child."""
    return code & _CHILD != 0


def is_outdated(code: int, standing: Standing) -> bool:
    """Whether the edge records an outcome that the other job no longer has."""
    status = status_of(code)
    if status in (UNMET, SKIPPED) or standing == "gone" or code == REMOVED_CHILD:
        return False
    return standing != ("done" if status == MET else "dead")


def failure_kind(code: int, standing: Standing) -> Literal["failed", "ignored"] | None:
    """Returns whether `failed_children()` or `ignored_failures()` lists the other job, if any."""
    status, policy = status_of(code), policy_of(code)
    if code == REMOVED_CHILD:
        return "failed"
    if standing != "dead" and not (standing == "gone" and status in (FAILED_CHILD, IGNORED)):
        return None
    if status in (UNMET, SKIPPED) or policy not in (IGNORE, REMOVE):
        return "failed"
    return "ignored" if policy == IGNORE else None


def continues_parent(links: Links | LinksRow | None) -> bool:
    """Whether the job's parent runs at once if the job fails or is deleted (`continue_parent`). A
    call that deletes many jobs deletes such jobs last, so that a parent which also loses a required
    job fails instead of running."""
    return links is not None and links.on_failure == CONTINUE


def dependencies_first(jobs: Mapping[str, Iterable[str]]) -> Iterator[str]:
    """Yields the ids in their order, but holds each back until those of its dependencies that are
    among them have been yielded. `jobs` has the dependencies of each id."""
    missing: dict[str, int] = {}
    dependents: dict[str, list[str]] = {}
    done: set[str] = set()
    for job_id, others in jobs.items():
        for other in others:
            if other in jobs and other not in done:
                missing[job_id] = missing.get(job_id, 0) + 1
                dependents.setdefault(other, []).append(job_id)
        free = [] if job_id in missing else [job_id]
        for each in free:  # grows in the loop
            yield each
            done.add(each)
            for dependent in dependents.pop(each, ()):
                missing[dependent] -= 1
                if not missing[dependent]:
                    free.append(dependent)


def walk_up(job_id: str, dependents_of: Callable[[str], Iterable[str]]) -> dict[str, list[str]]:
    """Finds all jobs that depend on this job, directly or indirectly. Returns a dict from the id of
    each visited job that has dependents to the ids of its direct dependents."""
    above: dict[str, list[str]] = {}
    left = [job_id]
    while left:
        other = left.pop()
        if other not in above and (dependents := list(dependents_of(other))):
            above[other] = dependents
            left += dependents
    return above


class Links:
    """The links of one job.

    `edges` maps the id of each dependency or child to its edge, and `unmet` counts those that the
    job still waits for. `parent_id` is the job's parent, and `on_failure` says what happens to the
    parent if the job fails.

    Children of one parent that wait for nothing share one object. Before one of them gets an edge
    or loses its parent, it needs an object of its own (`owned`, `without_parent`).
    """

    __slots__ = ("_listed", "_rows", "edges", "idle_wait", "on_failure", "parent_id", "unmet")

    def __init__(self, parent_id: str | None = None, on_failure: int = FAIL) -> None:
        self.parent_id = parent_id
        self.on_failure = on_failure
        self.edges: dict[str, int] = {}
        self.unmet = 0
        #: the edges as they were when the job last asked to wait, and had nothing to wait for
        self.idle_wait: dict[str, int] | None = None
        #: for `listed`: the number of edges, and the ids of those that are not UNLINKED
        self._listed: tuple[int, list[str]] | None = None
        #: the ids in each row of the file, and the row of each id; made when one edge is written
        self._rows: tuple[list[list[str]], dict[str, int]] | None = None

    def add(self, job_id: str, policy: int, *, child: bool) -> None:
        """Adds an unmet edge, unless there is one to this job."""
        if job_id not in self.edges:
            self.edges[job_id] = edge(policy, child=child)
            self.unmet += 1

    def put(self, job_id: str, code: int) -> None:
        """Adds an edge with the status and policy in `code`, unless there is an edge to that
        job."""
        if job_id not in self.edges:
            self.edges[job_id] = code
            self.unmet += status_of(code) == UNMET

    def settle(self, job_id: str, status: int) -> None:
        """Changes the status of an edge that is UNMET or SKIPPED."""
        code = self.edges[job_id]
        if status_of(code) in (UNMET, SKIPPED):
            self.unmet -= status_of(code) == UNMET
            self.edges[job_id] = code & ~STATUS | status
            if status == UNLINKED:
                self._listed = None

    def reopen(self, job_id: str) -> None:
        """Makes an edge UNMET again."""
        code = self.edges[job_id]
        if status_of(code) == UNLINKED:
            self._listed = None
        self.edges[job_id] = code & ~STATUS
        self.unmet += status_of(code) != UNMET

    def has_other_failed_child(self, job_id: str) -> bool:
        """Whether any other edge is a FAILED_CHILD. Searches from both ends, so that it stays fast
        while many children are retried in either order."""
        edges = self.edges
        return any(
            status_of(edges[other]) == FAILED_CHILD and other != job_id
            for pair in zip(edges, reversed(edges), strict=True)
            for other in pair
        )

    def note_removed(self, job_id: str) -> None:
        """Records that `remove_unprocessed_children` deletes this child."""
        self.settle(job_id, UNLINKED)
        self.edges[job_id] = REMOVED_CHILD

    def continue_without(self, job_id: str) -> None:
        """Applies `continue_parent` after the child `job_id` has failed or was deleted: marks its
        edge as FAILED_CHILD and all other unmet edges as SKIPPED, so that the parent can run."""
        edges = self._with_status(UNMET, SKIPPED)
        edges[job_id] = self.edges[job_id] & ~STATUS | FAILED_CHILD
        # Replace all edges at once, so that an exception cannot leave only some of them changed.
        self.edges, self.unmet = edges, 0

    def skip_unmet(self) -> None:
        """Lets the job run without the jobs that it waits for."""
        self.edges, self.unmet = self._with_status(UNMET, SKIPPED), 0

    def await_skipped(self) -> None:
        """Makes the job wait again for the jobs that it has skipped."""
        edges = self._with_status(SKIPPED, UNMET)
        self.edges, self.unmet = edges, sum(status_of(code) == UNMET for code in edges.values())

    def _with_status(self, old: int, new: int) -> dict[str, int]:
        return {
            other: code & ~STATUS | new if status_of(code) == old else code
            for other, code in self.edges.items()
        }

    def drop(self, job_id: str) -> bool:
        """Deletes an edge; returns whether there was one."""
        self._listed = None
        code = self.edges.pop(job_id, None)
        if code is None:
            return False
        self.unmet -= status_of(code) == UNMET
        return True

    def listed(self, start: int = 0, stop: int | None = None) -> list[tuple[str, int]]:
        """Returns a slice of the edges that are not UNLINKED, in the time that its length takes."""
        edges = self.edges
        if self._listed is None or self._listed[0] != len(edges):
            self._listed = len(edges), [i for i in edges if status_of(edges[i]) != UNLINKED]
        return [(other, edges[other]) for other in self._listed[1][start:stop]]

    def owned(self) -> Links:
        """Returns links that are safe to change for one job. An object without edges may be shared
        between siblings, and so is copied."""
        return self if self.edges else Links(self.parent_id, self.on_failure)

    def without_parent(self) -> Links:
        """Returns a copy without the parent."""
        copy = Links(None, self.on_failure)
        put_edges(copy, self.edges.items())
        copy._rows = self._rows  # Dropped edges have left gaps in the rows of the file.
        return copy

    def waited_for(self) -> list[str]:
        """Returns the ids of the jobs that it still waits for."""
        return [job_id for job_id, code in self.edges.items() if status_of(code) == UNMET]

    def row(self) -> LinksRow:
        """Returns an immutable copy."""
        return LinksRow(self.parent_id, self.on_failure, self.edges.copy())

    def chunks(self) -> list[list[Any] | None]:
        """Divides the edges anew among rows of the file, and returns each row's content:
        `[id, code, id, code, ...]`. Rows that are no longer needed follow as `None`."""
        items = iter(self.edges.items() if len(self.edges) > INLINE_EDGES else ())
        chunks: list[list[Any] | None] = []
        while chunk := list(islice(items, EDGES_A_ROW)):
            chunks.append([part for item in chunk for part in item])
        chunks += [None] * (self.count_rows() - len(chunks))
        self._rows = None
        return chunks

    def count_rows(self) -> int:
        """Returns how many rows of the file have the edges; 0 if the job's own row has them."""
        if self._rows is not None:
            return len(self._rows[0])
        return -(-len(self.edges) // EDGES_A_ROW) if len(self.edges) > INLINE_EDGES else 0

    def row_number(self, job_id: str) -> int:
        """Returns which row of the file has the edge. From then on, an edge keeps its row if an
        earlier one is dropped, so that only one row must be written."""
        if self._rows is None:
            ids = list(self.edges)
            rows = [ids[at : at + EDGES_A_ROW] for at in range(0, len(ids), EDGES_A_ROW)]
            self._rows = rows, {other: n for n, row in enumerate(rows) for other in row}
        rows, numbers = self._rows
        if job_id not in numbers:  # The edge is new, and is the last one.
            if len(rows[-1]) == EDGES_A_ROW:
                rows.append([])
            rows[-1].append(job_id)
            numbers[job_id] = len(rows) - 1
        return numbers[job_id]

    def chunk(self, number: int) -> list[Any]:
        """Returns the content of a row that `row_number` has named."""
        assert self._rows is not None
        ids = [other for other in self._rows[0][number] if other in self.edges]
        return [part for other in ids for part in (other, self.edges[other])]

    def recount(self) -> None:
        """Counts the unmet edges again."""
        self.unmet = len(self.waited_for())


def links_from(row: LinksRow) -> Links:
    """Builds a `Links` from its immutable copy. If the edges are stored in separate rows, the
    caller must add them."""
    links = Links(row.parent_id, row.on_failure)
    if not isinstance(row.edges, int):
        put_edges(links, row.edges.items())
    return links


def edges_name(job_id: str, i: int) -> str:
    """Returns the key of the `i`-th row that stores a job's dependencies. NUL is a safe separator,
    because no job id contains it."""
    return f"{job_id}\0{i:05d}"


def read_chunk(body: Any) -> list[tuple[str, int]]:
    """Returns the edges of a row that `Links.chunks` made. Raises `ValueError` if it is damaged."""
    if body.__class__ is not list or len(body) % _PARTS:
        raise ValueError("edges are ids and codes in turn")
    pairs = list(zip(body[::_PARTS], body[1::_PARTS], strict=True))
    check_edges(pairs)
    return pairs


def check_edges(pairs: Iterable[Sequence[Any]]) -> None:
    """Raises `ValueError` unless these are ids and valid codes."""
    for job_id, code in pairs:
        if job_id.__class__ is not str or code.__class__ is not int or not 0 <= code <= MAX_CODE:
            raise ValueError("an edge is an id and a code")
        if status_of(code) > SKIPPED or policy_of(code) > WAIT:
            raise ValueError("an edge of an unknown kind")


def put_edges(links: Links, pairs: Iterable[Sequence[Any]]) -> None:
    """Adds (id, code) pairs to the edges, without validating them or checking for duplicates."""
    for job_id, code in pairs:
        links.edges[job_id] = code
        links.unmet += status_of(code) == UNMET


# -- options ---------------------------------------------------------------------------------------


def checked_policy(value: object) -> int:
    """Checks an `on_failure`; returns its number."""
    if not isinstance(value, str) or value not in POLICIES:
        raise ValidationError(f"on_failure must be among {', '.join(POLICIES)}, not {shown(value)}")
    return POLICIES.index(value)


def policy_for_inputs(options: Mapping[str, Any]) -> FailurePolicy:
    """Translates `on_dependency_failure` in a job's options into the equivalent `on_failure` for
    the job's children, such as "fail" into "fail_parent"."""
    return POLICIES[dependency_options((), options.get("on_dependency_failure", "fail"))[1]]


def dependency_options(depends_on: object, policy: object) -> tuple[tuple[object, ...], int]:
    """Checks `depends_on` and `on_dependency_failure`.

    Returns the jobs (ids, and unchanged `JobSpec`s) and the number of the policy.
    """
    if not isinstance(policy, str) or policy not in DEPENDENCY_POLICIES:
        raise ValidationError(
            "on_dependency_failure must be 'fail', 'wait' or 'ignore', not " + shown(policy)
        )
    if isinstance(depends_on, (str, bytes)) or not isinstance(depends_on, Sequence):
        raise ValidationError(
            f"depends_on must be a sequence of jobs, ids or JobSpecs, not {shown(depends_on)}"
        )
    if len(depends_on) > MAX_DEPENDENCIES:
        raise ValidationError(
            f"depends_on takes at most {MAX_DEPENDENCIES:,} jobs, not {len(depends_on):,}"
        )
    jobs: list[object] = []
    for i, value in enumerate(depends_on):
        job_id = value if isinstance(value, str) else getattr(value, "_id", None)
        if isinstance(job_id, str):
            jobs.append(job_id)
        elif hasattr(value, "options") and hasattr(value, "children"):
            raise ValidationError(
                f"depends_on[{i}] is a FlowNode, which is no job yet: put it into the children of "
                "a node, or use FlowProducer.chain"
            )
        elif hasattr(value, "options") and hasattr(value, "data"):
            jobs.append(value)
        else:
            raise ValidationError(
                f"depends_on[{i}] must be a Job, a job id or a JobSpec, not {shown(value)}"
            )
    return tuple(jobs), DEPENDENCY_POLICIES[policy]

"""Counts the words of documents, one job per page: python examples/documents.py [FILE ...]

split -> its pages, in parallel -> merge -> notify. `split` reads a file and adds a job for each
page while it runs; `merge` waits for the pages, and the split for `merge`. One page of each
document cannot be read, and the output shows the effect of each `on_failure` policy. With the
policy "wait", the page is repaired and retried.
"""

import sys
import tempfile
from pathlib import Path

from bunqueue_py import FlowNode, FlowProducer, Job, ManagerConfig, QueueManager, Worker, steps

LINES = 20  # of a page
POLICIES = ("fail_parent", "continue_parent", "ignore_dependency", "remove_dependency", "wait")
ROOT = Path(__file__).resolve().parents[1]


def split(job: Job) -> object:
    """Reads the file again after the wait or a crash, but the step adds all jobs only once."""
    lines = Path(job.data["path"]).read_text(encoding="utf-8").splitlines()
    policy = job.data["policy"]
    pages = []
    for number, start in enumerate(range(0, len(lines), LINES)):
        page = {"number": number, "lines": lines[start : start + LINES], "policy": policy}
        pages.append(FlowNode("pages", "count", page, on_failure=policy, attempts=1))
    return steps.start("merge", FlowNode("documents", "merge", job.data, pages)).result()


def count(job: Job) -> int:
    """Counts the words of a page. Page 1 fails until it is repaired."""
    if job.data["number"] == 1 and not job.data.get("mended"):
        raise ValueError("the page is torn")
    return sum(len(line.split()) for line in job.data["lines"])


def merge(job: Job) -> dict[str, object]:
    """Adds up the pages, which are this job's children."""
    words = sum(job.children_values().values())
    lost = len(job.failed_children()) + len(job.ignored_failures())
    return {"path": job.data["path"], "words": words, "lost": lost}


def notify(job: Job) -> str:
    """The last step: reports the outcome for the document."""
    (found,) = job.children_values().values()
    return f"{Path(found['path']).name}: {found['words']} words, {found['lost']} pages lost"


def document(path: Path, policy: str) -> FlowNode:
    """Builds the flow of one document. The root is the job that runs last."""
    data = {"path": str(path), "policy": policy}
    return FlowNode("documents", "notify", data, [FlowNode("documents", "split", data)])


def mend(manager: QueueManager, failed: Job) -> None:
    """With the policy "wait", a parent waits until its failed page is repaired and retried."""
    if failed.data["policy"] == "wait" and not failed.data.get("mended"):
        manager.update_data(failed.id, {**failed.data, "mended": True})
        manager.retry(failed.id)


def main(paths: list[Path]) -> None:
    paths = paths or [ROOT / "README.md"]
    config = ManagerConfig(keep_completed=None)  # The results are read only at the end.
    with (
        tempfile.TemporaryDirectory() as folder,
        QueueManager(Path(folder) / "jobs.db", config=config) as manager,
    ):
        flows = FlowProducer(manager)
        trees = [
            (policy, flows.add(document(path, policy))) for path in paths for policy in POLICIES
        ]
        routes = {"split": split, "merge": merge, "notify": notify}
        pages = Worker("pages", count, manager=manager, concurrency=4)
        pages.on("failed", lambda page, *_: mend(manager, page))
        with pages, Worker("documents", routes, manager=manager, concurrency=2):
            for queue in ("documents", "pages"):
                manager.wait_until_empty(queue)
        for policy, tree in trees:
            job = tree.job.refresh()
            told = job.return_value if str(job.state) == "completed" else f"FAILED: {job.error}"
            print(f"{policy:<18} {told}")
        print(flows.get(trees[0][1].job, depth=3))


if __name__ == "__main__":
    main([Path(argument) for argument in sys.argv[1:]])

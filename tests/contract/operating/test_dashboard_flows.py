"""The dashboard's flow page and its buttons, and the way to them from the job that failed."""

import re
from html import unescape
from unittest.mock import call, patch

import pytest

from bunqueue_py import FlowNode, FlowProducer, JobSpec, JobStateError, QueueManager, Tasks, steps
from tests.support.dashboard import NASTY, OWN, addresses, client, crawl, press


def text_of(page):
    return " ".join(unescape(re.sub(r"<[^>]+>", " ", page.partition("<main>")[2])).split())


def tree_of(page):
    """The level and the name of each row."""
    return re.findall(r">level ([\d,]+)<.*?<bdi>(.*?)<", page, re.S)


def broken_pipeline(manager, width=7):
    """Returns the conversion that has failed, and the last job."""
    download = manager.push("files", name="download")
    spec = JobSpec("convert", {"iban": "SECRET"}, depends_on=[download], attempts=1)
    merge = manager.push("end", name="merge", depends_on=manager.push_batch("q", [spec] * width))
    last = manager.push("end", name="publish", depends_on=[merge])
    manager.ack(manager.pull("files"))
    for _ in range(width - 1):
        manager.ack(manager.pull("q"))
    broken = manager.pull("q")
    manager.fail(broken, ValueError(f"bad SECRET {NASTY}"))
    return broken, last


def test_the_job_that_failed_leads_to_its_flow_which_is_retried_at_once(manager):
    broken, last = broken_pipeline(manager)
    web, address = client(manager), f"?page=job&id={broken.id}"
    job_page = web.get(address).text
    assert "Needed by 1 job See the flow of publish merge" in text_of(job_page)
    assert f"?page=flows&amp;id={last.id}" in job_page
    page = web.get(addresses(job_page, "href", "View flow")[0]).text
    assert "7 of 10 completed, 3 failed" in page
    assert re.search(r"Failed jobs convert q · \w+ ValueError: bad", text_of(page))
    assert "<x-evil" not in page
    after = press(web, address, "View flow", "Retry the flow", "Retry")
    assert ("Retried 3 jobs." in after, "7 of 10 completed<" in after) == (True, True)
    assert (broken.refresh().state, last.refresh().state) == ("waiting", "waiting-children")


def test_equal_siblings_are_folded_after_the_failed_one_and_a_shared_input_appears_once(manager):
    broken_pipeline(manager)
    web = client(manager)
    page = web.get("?page=flows").text
    names = [name for _, name in tree_of(page)]
    assert names == ["publish", "merge", "convert", "download", "convert"]
    assert "shared by 7 jobs" in page
    unfolded = web.get(addresses(page, "href", "Show 6 jobs")[0]).text
    assert len(tree_of(unfolded)) == 10
    assert tree_of(web.get(addresses(unfolded, "href", "Fold equal jobs")[0]).text) == tree_of(page)


def test_a_cancelled_flow_is_retried_only_after_saying_so(manager):
    parts = [FlowNode("q", "part") for _ in range(2)]
    FlowProducer(manager).add(FlowNode("p", "order", children=parts))
    web = client(manager)
    last = manager.get_jobs("p", "waiting-children")[0]
    (earlier,) = addresses(web.get(f"?page=confirm&do=retry-flow&id={last.id}").text, "formaction")
    assert "Cancelled 3 jobs." in press(web, "?page=flows", "Cancel the flow", "Cancel the flow")
    refusal = web.post(earlier, headers=OWN)
    assert (refusal.status_code, "(order) was cancelled. To run" in refusal.text) == (409, True)
    labels = "Retry the flow", "Retry with cancelled jobs"
    assert "Retried 3 jobs." in press(web, "?page=flows", *labels)


def test_a_retry_says_that_a_deleted_job_prevents_it(manager):
    broken, last = broken_pipeline(manager)
    manager.remove(broken.id)
    web = client(manager)
    assert "3 failed" in web.get("?page=flows").text
    refusal = web.post(f"?do=retry-flow&id={last.id}", headers=OWN)
    assert "Nothing was retried. A job that this flow needs was removed" in refusal.text


def test_a_retry_names_the_job_that_may_run_at_most_once(h):
    tasks = Tasks(h.manager)

    @tasks.task(name="pay", at_most_once=True)
    def pay():
        raise OSError("no answer")

    @tasks.task(name="thank")
    def thank(payment): ...

    last = thank.delay(pay.result_of())
    with tasks.workers():
        h.run_until_idle(raise_errors=False)
    web = client(h.manager)
    assert "(result of job " in web.get(f"?page=job&id={last.id}").text
    refusal = web.post(f"?do=retry-flow&id={last.id}", headers=OWN)
    assert "(pay) may run at most once, and has started" in refusal.text


def test_hide_and_may_cover_flows(manager):
    _, last = broken_pipeline(manager)
    assert "SECRET" not in crawl(client(manager, hide={"iban"}))
    viewer = client(manager, "look")
    assert "Retry the flow" not in crawl(viewer)
    for action in ("retry-flow", "cancel-flow"):
        page = viewer.get(f"?page=confirm&do={action}&id={last.id}").text
        assert not addresses(page, "formaction")
        assert viewer.post(f"?do={action}&id={last.id}", headers=OWN).status_code == 403


def test_a_job_is_needed_by_neither_completed_nor_unlinked_jobs(manager):
    shared = manager.push("a")
    manager.push("done", depends_on=[shared])
    ends = [manager.push("end", name=name, depends_on=[shared]) for name in ("one", "two")]
    manager.ack(manager.pull("a"))
    manager.ack(manager.pull("done"))
    web = client(manager)
    assert "Needed by 2 jobs" in web.get(f"?page=job&id={shared.id}").text
    page = web.get(f"?page=flows&id={shared.id}").text
    assert all(end.id in page.partition("Recent flows")[0] for end in ends)
    child = FlowNode("c", "optional", attempts=1, on_failure="remove_dependency")
    FlowProducer(manager).add(FlowNode("p", "order", children=[child]))
    job = manager.pull("c")
    manager.fail(job, "no")
    assert "Needed by" not in web.get(f"?page=job&id={job.id}").text


def test_a_completed_child_leads_to_its_completed_parent(h):
    FlowProducer(h.manager).add(FlowNode("p", "order", children=[FlowNode("c", "part")]))
    child = h.manager.pull("c")
    h.manager.ack(child)
    h.manager.ack(h.manager.pull("p"))
    assert "2 of 2 completed" in client(h.manager).get(f"?page=flows&id={child.id}").text


def test_a_long_chain_has_pages_and_stays_chosen(h):
    FlowProducer(h.manager).chain([FlowNode("q", f"step {n}", attempts=1) for n in range(202)])
    h.manager.fail(h.manager.pull("q"), "no")
    web = client(h.manager)
    page = web.get("?page=flows").text
    assert "Failed jobs 10 of 202 step 0 " in text_of(page)
    (second,) = addresses(page, "href", "Next")
    FlowProducer(h.manager).chain([FlowNode("q", "a"), FlowNode("q", "b")])
    assert tree_of(web.get(second).text) == [("201", "step 1"), ("202", "step 0")]


@pytest.mark.engine_independent
@pytest.mark.parametrize("width", [7, 40])
def test_a_read_only_view_shows_the_same_flow(path, clock, width):
    with QueueManager(path, clock=clock, background=False) as manager:
        broken, _ = broken_pipeline(manager, width)
    web = client(QueueManager.open_readonly(path, clock=clock))
    page = web.get(f"?page=flows&id={broken.id}").text
    assert f"{width} of {width + 3} completed, 3 failed" in page
    assert "Retry the flow" not in crawl(web)


@pytest.mark.parametrize("hide", [[], ["iban"]])
def test_pages_lead_with_the_task_that_failed_first(manager, hide):
    _, last = broken_pipeline(manager)
    web = client(manager, hide=hide)
    for address in ("jobs&queue=end", "dead-letters&queue=end", f"job&id={last.id}"):
        page = web.get(f"?page={address}").text
        assert "convert failed: ValueError: bad" in text_of(page)
        assert ("SECRET" in page) == (not hide)
        assert "<x-evil" not in page


@pytest.mark.parametrize(
    ("stages", "error"), [(60, "bad"), (8, "bad" * 1000)], ids=["deep", "long"]
)
def test_the_first_failure_is_found_in_a_shortened_error(manager, stages, error):
    last = manager.push("q", name="download", attempts=1)
    for _ in range(stages):
        last = manager.push("q", depends_on=[last])
    manager.fail(manager.pull("q"), error)
    assert "download failed: bad" in client(manager).get(f"?page=job&id={last.id}").text


def test_the_job_that_started_a_pipeline_names_the_task_that_failed_first(h):
    tasks = Tasks(h.manager)

    @tasks.task(attempts=1)
    def upload(file): ...

    @tasks.task(queue="end")
    def publish():
        return steps.start("all", upload.result_of(upload.result_of("a"))).result()

    h.fail_next(upload, OSError("bad"))
    with tasks.workers():
        job = publish.delay()
        h.drain(raise_errors=False)
    web = client(h.manager)
    for address in ("jobs&queue=end", "dead-letters&queue=end", f"job&id={job.id}"):
        assert "upload failed: OSError: bad" in text_of(web.get(f"?page={address}").text)
    assert "in publish" in web.get(f"?page=job&id={job.id}").text


@pytest.mark.parametrize("page", ["jobs", "dead-letters"])
def test_a_list_reads_the_job_that_failed_first_once(manager, page):
    broken, _ = broken_pipeline(manager)
    with patch.object(manager, "get_job", wraps=manager.get_job) as get_job:
        text = client(manager).get(f"?page={page}&queue=end").text
    assert text.count("convert failed: ValueError: bad") >= 2
    assert get_job.call_args_list.count(call(broken.id)) == 1


def test_a_cancelled_child_is_called_cancelled_and_no_page_advises_running_it(manager):
    tree = FlowProducer(manager).add(FlowNode("q", "ship", children=[FlowNode("q", "pack")]))
    parent, child = tree.job, tree.children[0].job
    child.cancel()
    web = client(manager)
    pages = [f"job&id={parent.id}", f"flows&id={parent.id}", "jobs&state=dead", "dead-letters"]
    for page in pages:
        text = web.get(f"?page={page}").text
        assert ("pack was cancelled" in text, "failed: cancelled" in text) == (True, False), page
        assert not addresses(text, "formaction", "(?:Retry|Try one)"), page
    assert "Failed, cancelled jobs" in web.get(f"?page={pages[1]}").text
    assert "Why it was cancelled" in web.get(f"?page=job&id={child.id}").text
    with pytest.raises(JobStateError, match=r"was cancelled$"):
        parent.retry()

"""The dashboard in Chromium."""

from importlib.util import find_spec

import pytest

from bunqueue_py import JobSpec
from bunqueue_py.testing import Harness
from tests.support.dashboard import fail
from tests.support.failing import dead_letter
from tests.tools.dashboard_pictures import (
    CHROMIUM,
    LOOKS,
    chromium,
    fill_shop,
    fill_tasks,
    fill_webhooks,
    serving,
)

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(
        CHROMIUM is None or find_spec("axe_playwright_python") is None,
        reason="needs Chromium on the PATH, and the extra dev",
    ),
]


@pytest.fixture
def shop():
    with Harness() as h:
        addresses = fill_shop(h)
        with serving(h.manager) as url, chromium() as browser:
            yield h.manager, browser, {name: url + query for name, query in addresses.items()}


def watched_page(browser, **options):
    page, errors = browser.new_page(**options), []
    page.on("console", lambda line: errors.append(line.text))
    page.on("pageerror", lambda error: errors.append(error))
    page.clock.install()
    # Pause the browser's clock, so that the page polls only when the test advances the clock.
    page.clock.pause_at("2100-01-01")
    return page, errors


def count_polls(page):
    page.evaluate("() => { const real = fetch; asked = 0; fetch = (url) => (asked++, real(url)) }")


def test_every_page_fits_the_viewport_and_is_accessible(shop, slow_rounds):
    from axe_playwright_python.sync_playwright import Axe

    manager, browser, urls = shop
    dead_letter(manager, "w" * 256, data="w" * 999, name="w" * 256)
    # A short run checks only two looks: wide and light, and narrow and dark.
    for width, scheme in LOOKS[:: slow_rounds(3, 1)]:
        size = {"width": width, "height": 800}
        page, errors = watched_page(browser, viewport=size, color_scheme=scheme)
        page.clock.resume()  # the checker needs timers
        for name, url in urls.items():
            page.goto(url)
            page.evaluate("document.getElementById('live')?.click()")
            assert page.evaluate("document.documentElement.scrollWidth") <= width, name
            found = Axe().run(page)
            assert not found.violations_count, (name, width, scheme, found.generate_report())
        assert errors == []


def test_the_webhooks_fit_the_viewport_are_accessible_and_can_be_enabled(h):
    from axe_playwright_python.sync_playwright import Axe

    (address,) = fill_webhooks(h).values()
    with serving(h.manager) as url, chromium() as browser:
        for width, scheme in LOOKS[::3]:
            page = browser.new_page(viewport={"width": width, "height": 800}, color_scheme=scheme)
            page.goto(url + address)
            assert page.evaluate("document.documentElement.scrollWidth") <= width
            found = Axe().run(page)
            assert not found.violations_count, found.generate_report()
        page.get_by_role("button", name="Enable").click()
        page.get_by_text("The webhook is enabled.").wait_for()
    assert all(hook.enabled for hook in h.manager.webhooks.list())


def test_buttons_and_filters_work_by_keyboard_and_without_script(shop):
    manager, browser, urls = shop
    page = browser.new_page(java_script_enabled=False)

    def press(label, within="main"):
        with page.expect_navigation():
            page.locator(within).get_by_text(label, exact=True).first.press("Enter")

    page.goto(urls["queues"])
    press("Pause", "tr:has-text('emails')")
    assert manager.is_paused("emails")

    press("See the failures")
    press("Try one")
    manager.ack(manager.pull("payouts"))
    page.reload()
    assert "The retry succeeded" in page.inner_text("#tried")
    press("Retry all")
    assert page.inner_text("h1") == "Retry 35 jobs?"
    press("Spread over ten minutes")
    counts = manager.counts("payouts")
    assert (counts.failed, counts.waiting, counts.delayed) == (0, 1, 34)

    press("Workers", "nav")
    press("Cancel")
    press("Cancel the job")
    assert manager.counts("documents").cancelled == 1

    press("Jobs", "nav")
    page.fill("[name=text]", "ada@")
    press("Search")
    assert "text=ada" in page.url
    assert page.locator("tbody .name").all_inner_texts() == ["reminder"]


def test_the_culprits_lead_among_300_tasks_and_one_customer_is_retried(h):
    fill_tasks(h, 300)
    with serving(h.manager) as url, chromium() as browser:
        page, errors = watched_page(browser)
        page.goto(url + "?page=tasks")
        names = page.locator("tbody .name").all_inner_texts()
        assert names[:2] == ["search.reindex", "images.resize"]
        for width in (320, 390, 1101, 1280):
            page.set_viewport_size({"width": width, "height": 800})
            assert page.evaluate("document.documentElement.scrollWidth") <= width
            bars = page.locator(".backlog rect")
            assert bars.nth(0).bounding_box()["width"] > 10 * bars.nth(1).bounding_box()["width"]

        page.goto(url + "?page=dead-letters")
        page.get_by_label("Tag").fill("customer:3")
        for label in ("Show", "Retry all", "All at once"):
            with page.expect_navigation():
                page.get_by_text(label, exact=True).click()
        assert page.get_by_role("status").inner_text() == "Retried 5 jobs."
        assert page.get_by_label("Tag").input_value() == "customer:3"
        assert errors == []


def test_selected_jobs_are_retried_and_removed_without_script(shop):
    manager, browser, urls = shop
    page = browser.new_page(java_script_enabled=False)
    page.goto(urls["jobs"] + "&queue=payouts&state=dead")
    assert page.locator("#select-all").is_hidden()
    for first, second in (("Retry selected", "Retry"), ("Remove selected", "Remove permanently")):
        for n in (0, 1):
            page.locator("tbody input").nth(n).check()
        for label in (first, second):
            with page.expect_navigation():
                page.get_by_role("button", name=label, exact=True).press("Enter")
    assert page.get_by_role("status").inner_text() == "Removed 2 jobs."
    counts = manager.counts("payouts")
    assert (counts.waiting, counts.failed) == (2, 32)


def test_a_page_does_not_poll_while_jobs_are_selected(shop):
    manager, browser, urls = shop
    page, errors = watched_page(browser)
    page.goto(urls["jobs"])
    count_polls(page)
    page.locator("tbody input").first.check()
    page.click("#select-all")
    manager.push("q", name="brand-new")
    page.clock.run_for(10_000)
    assert (page.evaluate("asked"), page.locator("tbody :checked").count()) == (0, 50)
    page.click("#select-all")
    page.hover("h1")
    page.clock.run_for(5_000)
    page.get_by_role("link", name="brand-new").wait_for()
    assert errors == []


def test_the_queues_page_shows_reasons_limits_and_longer_periods(shop):
    _, browser, urls = shop
    page, errors = watched_page(browser)
    page.goto(urls["queues"])
    assert "the group 'newsletter' is paused" in page.inner_text("tr:has-text('emails')")
    assert "Rate limit" in page.inner_text("tr:has-text('payouts')")
    for label, unit in (("Last day", "hour"), ("Last two weeks", "six hours")):
        page.get_by_role("link", name=label).click()
        chart = page.get_by_role("img", name=f"Jobs per {unit}")
        assert chart.locator(".ok").evaluate("path => path.getBBox().height") > 50
    assert errors == []


def test_a_page_polls_unless_it_is_hidden_and_keeps_the_focus(shop):
    manager, browser, urls = shop
    page, errors = watched_page(browser)
    page.goto(urls["queues"])
    page.get_by_role("link", name="emails").focus()
    manager.push("brand-new")
    page.evaluate(
        """() => {
            const real = fetch;
            Object.assign(window, {asked: 0, away: true, fetch: (url) => (asked++, real(url))});
            Object.defineProperty(document, 'hidden', {get: () => away});
        }"""
    )
    page.clock.run_for(20_000)
    assert page.evaluate("away = false, asked") == 0
    page.clock.run_for(5_000)
    page.get_by_role("link", name="brand-new").wait_for()
    assert (page.evaluate("[asked, document.activeElement.textContent]"), errors) == (
        [1, "emails"],
        [],
    )


def test_the_open_page_of_a_removed_job_says_so(h):
    job = h.manager.push("q", name="mail")
    with serving(h.manager) as url, chromium() as browser:
        page, _ = watched_page(browser)
        page.goto(f"{url}?page=job&id={job.id}")
        job.remove()
        page.clock.run_for(5000)
        page.get_by_text("no longer exists").wait_for()
        assert "mail" not in page.inner_text("main")


def test_the_placeholders_of_the_search_fit_their_fields(shop):
    _, browser, urls = shop
    page = browser.new_page(viewport={"width": 1280, "height": 800})
    page.goto(urls["queues"].partition("?")[0] + "?page=jobs")
    is_cut = "(field) => (field.value = field.placeholder) && field.scrollWidth > field.clientWidth"
    assert not any(field.evaluate(is_cut) for field in page.locator("[type=search]").all())


def test_a_signal_is_sent_from_the_page_of_a_waiting_job(shop):
    manager, browser, urls = shop
    page, errors = watched_page(browser)
    page.goto(urls["steps"])
    page.get_by_label("Value as JSON").fill("true")
    for label in ("Send signal", "Send"):
        with page.expect_navigation():
            page.get_by_role("button", name=label, exact=True).click()
    assert page.get_by_role("status").inner_text() == "The signal was sent."
    assert (manager.get_jobs("orders")[0].steps()[1].value, errors) == (True, [])


def test_live_stays_off_on_the_next_page(shop):
    _, browser, urls = shop
    page, errors = watched_page(browser)
    page.goto(urls["queues"])
    page.uncheck("#live")
    page.get_by_role("link", name="Workers", exact=True).click()
    assert not page.is_checked("#live")
    assert errors == []


def test_a_refresh_keeps_the_focus_on_a_checkbox_or_near_a_row_that_is_gone(shop):
    manager, browser, urls = shop
    jobs = [manager.push("focus", name=f"job {n}") for n in range(3)]
    page, errors = watched_page(browser)
    page.goto(urls["queues"].partition("?")[0] + "?page=jobs&queue=focus")
    page.get_by_role("link", name="job 1").focus()
    jobs[1].remove()
    page.clock.run_for(5_000)
    page.get_by_role("link", name="job 1").wait_for(state="detached")
    assert page.evaluate("document.activeElement.matches('main a')")
    page.focus(f"[name='job-{jobs[0].id}']")
    manager.push("focus", name="newest")
    page.clock.run_for(5_000)
    page.get_by_role("link", name="newest").wait_for()
    assert page.evaluate("document.activeElement.name") == f"job-{jobs[0].id}"
    assert errors == []


def test_the_name_filter_has_room_for_an_ordinary_name(h):
    h.manager.push("q", name="sync_ledger")
    with serving(h.manager) as url, chromium() as browser:
        page = browser.new_page()
        page.goto(url + "?page=jobs&name=sync_ledger")
        for width in (390, 1101, 1280):
            page.set_viewport_size({"width": width, "height": 800})
            assert page.locator("[name=name]").evaluate("e => e.scrollWidth <= e.clientWidth"), (
                width
            )


def test_long_arguments_leave_room_for_the_other_columns_of_schedules(shop):
    manager, browser, urls = shop
    manager.schedulers.upsert("q", "feed", every=60, job=JobSpec("load", "w" * 200))
    page = browser.new_page(viewport={"width": 1280, "height": 800})
    page.goto(urls["schedules"])
    assert page.get_by_text("30 2 * * *").evaluate("cron => cron.getClientRects().length") == 1


@pytest.fixture(scope="class")
def shared_browser():
    with chromium() as browser:
        yield browser


class TestButtons:
    @pytest.fixture
    def visit(self, h, shared_browser):
        """A function that opens a page. There are four schedules and a dead letter."""
        for name in ("backup", "invoices", "newsletter", "purge"):
            h.manager.schedulers.upsert("night", name, every=86_400, job=JobSpec(name))
        fail(h.manager, "The bank is down. " * 12)

        def visit(query, **options):
            page, _ = watched_page(shared_browser, **options)
            page.goto(url + query)
            return page

        with serving(h.manager) as url:
            yield visit
            for context in shared_browser.contexts:
                context.close()

    def test_a_request_without_a_response_is_repeated_only_after_a_while(self, visit):
        page = visit("?page=schedules")
        hold_requests(page)
        button = page.get_by_text("Run now").first
        button.dblclick()
        page.clock.run_for(4_000)
        button.click()
        button.press("Enter")
        assert page.evaluate("submitted") == 1
        page.clock.run_for(1_000)
        button.click()
        page.get_by_text("Run now").last.click()
        assert page.evaluate("submitted") == 3

    def test_a_double_click_does_not_press_a_button_of_the_next_page(self, h, visit):
        page = visit("?page=schedules")
        click_button(page, "Run now")
        hold_requests(page)
        finish_double_click(page.get_by_text("Run now").first)
        assert (page.evaluate("submitted"), h.manager.counts("night").waiting) == (0, 1)

    def test_a_double_click_selects_no_word_of_the_next_page(self, visit):
        page = visit("?page=schedules")
        word = page.get_by_text("backup").first
        finish_double_click(word)
        assert page.evaluate("getSelection().isCollapsed")
        word.dblclick()
        assert not page.evaluate("getSelection().isCollapsed")

    @pytest.mark.parametrize("action", ["retry-flow", "cancel-flow", "signal&name=go", "remove"])
    def test_a_double_click_confirms_once(self, h, visit, action):
        job = h.manager.push("flow", depends_on=[h.manager.push("flow")])
        page = visit(f"?page=confirm&id={job.id}&do={action}")
        hold_requests(page)
        page.locator("main button").dblclick()
        assert page.evaluate("submitted") == 1

    @pytest.mark.parametrize("width", [320, 1280])
    @pytest.mark.parametrize(
        ("name", "label"), [("schedules", "Run now"), ("dead-letters", "Try one")]
    )
    def test_a_note_moves_no_row_and_leaves_the_last_one_free(self, h, visit, width, name, label):
        fail(h.manager, "The bank is down. " * 12)
        page = visit(f"?page={name}", viewport={"width": width, "height": 400})
        page.get_by_role("button", name=label).first.evaluate("it => it.scrollIntoView()")
        top = page.locator("table").bounding_box()["y"]
        click_button(page, label)
        assert page.locator("table").bounding_box()["y"] == top
        notes = page.locator("[role=status], #tried").all()
        assert max(note.bounding_box()["y"] for note in notes) < 400
        page.evaluate("scrollTo(0, document.body.scrollHeight)")
        table = page.locator("table").bounding_box()
        assert min(note.bounding_box()["y"] for note in notes) >= table["y"] + table["height"]

    @pytest.mark.parametrize("target", ["td button", "td .button", "td .name", ".head .button"])
    def test_a_refresh_waits_only_for_a_pointer_that_has_just_arrived(self, h, visit, target):
        page = visit("?page=dead-letters&queue=q")
        count_polls(page)
        page.hover("h1")
        page.hover(target)
        fail(h.manager, "no", name="brand-new")
        page.clock.run_for(5_000)
        assert page.evaluate("asked") == 0
        page.clock.run_for(5_000)
        page.get_by_text("brand-new").wait_for()

    def test_a_pointer_that_moves_within_a_row_delays_no_further_refresh(self, visit):
        page = visit("?page=schedules")
        count_polls(page)
        page.hover("h1")
        for cell in page.locator("tbody td").all()[:2]:
            cell.hover()
            page.clock.run_for(5_000)
        assert page.evaluate("asked") == 1

    @pytest.mark.parametrize("gesture", ["click", "tap"])
    def test_the_first_refresh_after_an_action_is_on_time(self, visit, gesture):
        page = visit("?page=schedules", has_touch=True)
        with page.expect_navigation():
            getattr(page, gesture)("text=Run now")
        assert page.get_by_role("status").inner_text() == "Added 1 job."
        page.clock.run_for(5_000)
        page.get_by_role("status").wait_for(state="detached")

    def test_a_refusal_stays(self, h, visit):
        job = h.manager.push("q")
        page = visit(f"?page=confirm&do=signal&name=go&id={job.id}")
        job.cancel()
        click_button(page, "Send")
        count_polls(page)
        page.clock.run_for(20_000)
        assert (page.evaluate("asked"), page.locator("#live").count()) == (0, 0)
        assert "The job has finished" in page.inner_text("main")

    @pytest.mark.parametrize("name", ["jobs", "dead-letters", "schedules", "tasks"])
    def test_after_back_the_filters_match_the_list(self, visit, name):
        page = visit(f"?page={name}&queue=q")
        values = "[...new FormData(document.querySelector('[role=search]'))]"
        before = page.evaluate(values)
        for choice in page.locator("select").all():
            choice.select_option("")
        page.fill("[type=search]", "other")
        with page.expect_navigation():
            page.keyboard.press("Enter")
        page.go_back()
        assert page.evaluate(values) == before

    def test_a_page_from_the_back_forward_cache_resets_its_filter_and_buttons(self, visit):
        page = visit("?page=schedules&text=backup")
        hold_requests(page)
        count_polls(page)
        page.fill("[type=search]", "other")
        page.press("text=Run now", "Enter")
        # Playwright turns that cache off, so the test sends the event itself.
        page.evaluate("dispatchEvent(new PageTransitionEvent('pageshow', {persisted: true}))")
        assert page.input_value("[type=search]") == "backup"
        page.press("text=Run now", "Enter")
        page.clock.run_for(5_000)
        assert page.evaluate("[submitted, asked]") == [2, 1]


def click_button(page, label):
    with page.expect_navigation():
        page.get_by_role("button", name=label, exact=True).first.click()


def hold_requests(page):
    """Counts the submitted forms and keeps the page open, as if no response arrived."""
    page.evaluate(
        "submitted = 0; addEventListener('submit', e => (submitted++, e.preventDefault()))"
    )


def finish_double_click(target):
    """Sends only the second click of a double click."""
    target.hover()
    target.page.mouse.down(click_count=2)
    target.page.mouse.up(click_count=2)

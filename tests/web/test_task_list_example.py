"""examples/task_list.py in Chromium, with kills."""

import gzip
import lzma
from contextlib import contextmanager
from importlib.util import find_spec

import pytest

from tests.support.servers import TIMEOUT, Server
from tests.support.waiting import until
from tests.tools.dashboard_pictures import CHROMIUM, chromium

pytestmark = [
    pytest.mark.slow,
    pytest.mark.posix,
    pytest.mark.skipif(
        CHROMIUM is None or find_spec("playwright") is None,
        reason="needs Chromium on the PATH, and the extra dev",
    ),
]

TEXT = b"to be or not to be\n" * 100
MARKUP = "<img src=x onerror=alert(1)>.txt"


@contextmanager
def running_until_killed(folder, page):
    """Opens the page of a new process, and ends the process with SIGKILL."""
    server = Server(folder, ["examples.task_list", "0"], None)
    try:
        (url,) = server.read_until(r"Open (http://127\.0\.0\.1:\d+/)")
        page.goto(url)
        yield url
    finally:
        server.process.kill()
        server.process.wait(TIMEOUT)


def pick(page, folder, files):
    # Write the files to disk, because Playwright passes paths much faster than contents.
    for name, content in files.items():
        (folder / name).write_bytes(content)
    page.get_by_label("Pick one or more files").set_input_files([folder / name for name in files])


def row_in_state(page, name, state):
    row = page.locator(f"li.{state}", has_text=name)
    row.get_by_text(state, exact=True).wait_for()
    return row


def test_the_list_is_true_after_cancellations_and_kills(tmp_path):
    # This file unpacks to 20 GB, so its conversion outlasts the test on any machine.
    endless = gzip.compress(bytes(10_000_000)) * 2_000
    storage = tmp_path / "conversions"
    with chromium() as browser:
        page = browser.new_page()
        page.set_default_timeout(TIMEOUT * 1000)
        errors = []
        page.on("pageerror", errors.append)

        with running_until_killed(tmp_path, page) as url:
            pick(page, tmp_path, {"broken.gz": TEXT, "first.gz": endless, "unwanted": TEXT})
            assert "Not a gzipped file" in row_in_state(page, "broken.gz", "failed").inner_text()
            first = row_in_state(page, "first.gz", "running")
            first.locator("progress:not([value='0'])").wait_for()
            row_in_state(page, "unwanted", "waiting").get_by_role("button").click()
            row_in_state(page, "unwanted", "cancelled")
            first.get_by_role("button").click()
            row_in_state(page, "first.gz", "cancelled")
            until(lambda: not list(storage.glob("*/*")), "their files are deleted", TIMEOUT)

            # A late click changes nothing, and another site cannot click at all.
            cancel = f"{url}jobs/{page.locator('li').first.get_attribute('id')}/cancel"
            assert page.request.post(cancel).status == 204
            assert page.request.post(cancel, headers={"Origin": "null"}).status == 403

            pick(page, tmp_path, {"second.gz": endless})
            second = row_in_state(page, "second.gz", "running")
            second.locator("progress:not([value='0'])").wait_for()
        page.get_by_text("The program does not answer").wait_for()

        with running_until_killed(tmp_path, page):
            assert "attempt 2 of 2" in row_in_state(page, "second.gz", "running").inner_text()
            pick(page, tmp_path, {MARKUP: TEXT})
            row_in_state(page, MARKUP, "waiting")

        with running_until_killed(tmp_path, page):
            row_in_state(page, "second.gz", "failed")
            with page.expect_download() as download:
                row_in_state(page, MARKUP, "completed").get_by_role("link").click()
            assert lzma.decompress(download.value.path().read_bytes()) == TEXT
            states = page.locator(".state").all_inner_texts()
            assert states == ["completed", "failed", "cancelled", "cancelled", "failed"]
            until(lambda: len(list(storage.glob("*/result"))) == 1, "one result is left", TIMEOUT)
        assert errors == []

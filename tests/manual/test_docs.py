"""Every ```python block of README and docs runs as a reader would run it.

The blocks of a page become one script, each line at the number it has on the page, and the script
runs in an empty folder. If the page defines tests, pytest then runs them too. A block that cannot
run says why in a comment before it: `<!-- no-run: needs a mail server -->`.
"""

from pathlib import Path

import pytest

from tests.support import ROOT
from tests.support.manual import blocks_of, pages, run_page


@pytest.mark.slow
@pytest.mark.parametrize("page", pages())
def test_the_code_of_a_page_runs(page: str, tmp_path: Path) -> None:
    run_page(page, (ROOT / page).read_text(encoding="utf-8"), tmp_path)


@pytest.mark.parametrize("page", pages())
def test_every_python_block_of_a_page_is_run(page: str) -> None:
    blocks = blocks_of((ROOT / page).read_text(encoding="utf-8"))
    stray = [block.line for block in blocks if block.language in ("py", "pycon", "python3")]
    assert not stray, f"{page}: name the block before line {stray[0]} `python`, so that it is run"


# -- and a broken page fails -----------------------------------------------------------------------


def test_a_failing_block_is_named_by_its_line_on_the_page(tmp_path: Path) -> None:
    page = "# Title\n\n```python\nx = 1\n```\n\n- item\n  ```python\n  y = x\n  y / 0\n  ```\n"
    with pytest.raises(pytest.fail.Exception) as failed:
        run_page("docs/bad.md", page, tmp_path)
    assert "docs/bad.md: the block from line 9, in line 10, failed" in str(failed.value)
    assert "ZeroDivisionError" in str(failed.value)


@pytest.mark.slow
def test_a_failing_test_on_a_page_is_named_too(tmp_path: Path) -> None:
    page = "```python\ndef test_sums():\n    assert 1 + 1 == 3\n```\n"
    with pytest.raises(pytest.fail.Exception, match=r"the block from line 2, in line 3, failed"):
        run_page("docs/bad.md", page, tmp_path)


def test_a_block_that_does_not_parse_fails(tmp_path: Path) -> None:
    with pytest.raises(pytest.fail.Exception, match=r"in line 2, failed"):
        run_page("docs/bad.md", "```python\nx = = 1\n```\n", tmp_path)


def test_skipping_a_code_block_requires_a_reason(tmp_path: Path) -> None:
    block = "\n```python\n1 / 0\n```\n"
    run_page("docs/good.md", f"<!-- no-run: divides -->\n{block}", tmp_path)
    for mark in ("<!-- no-run: -->", "<!-- no-run -->"):
        with pytest.raises(AssertionError, match="without a reason"):
            run_page("docs/bad.md", f"{mark}\n{block}", tmp_path)


def test_blocks_of_other_languages_are_not_run(tmp_path: Path) -> None:
    page = "```console\n$ false\n```\n\n````text\n```python\n1 / 0\n```\n````\n"
    assert [block.language for block in blocks_of(page)] == ["console", "text"]
    run_page("docs/good.md", page, tmp_path)

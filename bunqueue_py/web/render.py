"""From values to HTML: the templates, the functions that they call, and the headers of a page."""

from __future__ import annotations

from base64 import b64encode
from collections.abc import Iterable, Mapping, Sequence
from datetime import datetime
from hashlib import sha256
from importlib.resources import files
from math import ceil
from operator import add
from typing import Any
from urllib.parse import urlencode

from bunqueue_py.core.model.states import FINISHED, STATES_BY_WORD
from bunqueue_py.core.util.display import (
    counted,
    exact_time,
    run_time,
    time_span,
    total_run_time,
    visible_lines,
)
from bunqueue_py.tasks.registry import PERIODIC_PREFIX
from bunqueue_py.types import JobCounts, TimelineEntry

try:
    import jinja2
except ImportError as error:
    raise ImportError("the dashboard needs jinja2: pip install 'bunqueue-py[web]'") from error


def _read_asset(name: str) -> str:
    return (files("bunqueue_py.web") / "templates" / name).read_text(encoding="utf-8")


def _allowed_by_hash(text: str) -> str:
    return f"'sha256-{b64encode(sha256(text.encode()).digest()).decode()}'"


STYLE, SCRIPT, ICON = map(_read_asset, ("style.css", "script.js", "icon.svg"))

_NAMES = {state: name for name in STATES_BY_WORD for state in STATES_BY_WORD[name]} | {
    "retrying": "later",
    "suspended": "waits in a step",
}

_TYPED_FILTERS = ("queue", "name", "tag", "group", "sequence", "cause", "error", "text")

MAX_UNBROKEN = 32
CHART_HEIGHT = 100
MIN_FAILED_HEIGHT = 3
"""The minimum height of a bar of failures, so that one among thousands of jobs is visible."""

HEADERS = {
    "content-type": "text/html; charset=utf-8",
    "content-security-policy": (
        f"default-src 'none'; style-src {_allowed_by_hash(STYLE)}; "
        f"script-src {_allowed_by_hash(SCRIPT)}; connect-src 'self'; img-src 'self'; "
        "form-action 'self'; base-uri 'none'; frame-ancestors 'none'"
    ),
    "cache-control": "no-store",
    "referrer-policy": "same-origin",
    "x-content-type-options": "nosniff",
    "x-frame-options": "DENY",
}


def link(query: Mapping[str, Any] | None = None, /, **changes: Any) -> str:
    """An address with only a query, which works wherever the dashboard is mounted."""
    values = {k: v for k, v in {**(query or {}), **changes}.items() if v is not None}
    if without_stray_spaces(values) != values:
        values["exact"] = 1  # A name, tag or group may really begin or end with a space.
    return "?" + urlencode(values, errors="surrogatepass")


def without_stray_spaces(query: Mapping[str, Any]) -> Mapping[str, Any]:
    """Strips the spaces around the filters of the Jobs and Dead letters pages, since pasted text
    often has some. A query with `exact` is returned unchanged."""
    if query.get("page") not in ("jobs", "dead-letters") or "exact" in query:
        return query
    stripped = {k: v.strip() if k in _TYPED_FILTERS else v for k, v in query.items()}
    return {k: v for k, v in stripped.items() if v != ""}


def state_name(state: str) -> str:
    """Returns the dashboard's word for a job's state, or for an entry of its timeline."""
    return _NAMES.get(state, state)


def relative_time(timestamp: datetime, now: datetime) -> str:
    seconds = (now - timestamp).total_seconds()
    return f"{time_span(seconds)} ago" if seconds >= 0 else f"in {time_span(-seconds)}"


def wrapping(name: str) -> str:
    """The CSS class that keeps a table from breaking a name in the middle of a word. A very long
    name may break anywhere, or it would push the other columns off the page."""
    return "" if len(name) > MAX_UNBROKEN else "unbroken"


def percent(fraction: float) -> str:
    """Formats the fraction as a percentage, without ever rounding it to 0% or 100%."""
    if 0 < fraction < 0.01:
        return "<1%"
    return ">99%" if 0.99 < fraction < 1 else f"{fraction:.0%}"


def bar_paths(completed: Sequence[int], failed: Sequence[int], step: int) -> tuple[str, str, int]:
    """Stacked bars, one for each `step` counts, in a box of `len(completed)` by `CHART_HEIGHT`.
    Returns the SVG paths of completed and of failed jobs, and the count of the highest bar."""
    if not any(completed) and not any(failed):
        return "", "", 0
    starts = range(0, len(completed), step)
    lower = _sums(completed, step)
    upper = _sums(failed, step)
    top = max(map(add, lower, upper))
    max_height = CHART_HEIGHT - MIN_FAILED_HEIGHT
    good = bad = ""
    for x, below, above in zip(starts, lower, upper, strict=True):
        height = ceil(below * max_height / top)
        if below:
            good += f"M{x} {CHART_HEIGHT}v-{height}"
        if above:
            failed_height = max(MIN_FAILED_HEIGHT, ceil(above * max_height / top))
            bad += f"M{x} {CHART_HEIGHT - height}v-{failed_height}"
    return good, bad, top


def _sums(counts: Sequence[int], step: int) -> list[int]:
    if not any(counts):
        return [0] * (len(counts) // step)
    return list(map(sum, zip(*[iter(counts)] * step, strict=True)))


def progress_bars(counts: JobCounts) -> list[tuple[str, float, float]]:
    """The parts of a flow's progress bar as (kind, start, width), in percent. Each is at least one
    percent wide, so that one failure among thousands of jobs is visible."""
    parts = {
        "ok": counts.completed,
        "bad": counts.failed,
        "run": counts.active,
        "later": counts.cancelled,
    }
    parts["wait"] = counts.total - sum(parts.values())
    widths = {kind: max(n / counts.total, 0.01) for kind, n in parts.items() if n}
    scale = 100 / sum(widths.values())
    bars = []
    start = 0.0
    for kind, width in widths.items():
        bars.append((kind, round(start * scale, 2), round(width * scale, 2)))
        start += width
    return bars


def time_range(
    timelines: Iterable[Sequence[TimelineEntry]], now: datetime
) -> tuple[datetime, datetime]:
    """Returns the earliest start and the latest end of the jobs' timelines. The timeline of an
    unfinished job ends at `now`."""
    ends = [
        (timeline[0].at, timeline[-1].at if _has_ended(timeline[-1]) else now)
        for timeline in timelines
    ]
    return min(first for first, _ in ends), max(last for _, last in ends)


def time_bars(
    timeline: Sequence[TimelineEntry], first: datetime, last: datetime
) -> list[tuple[str, float, float]]:
    """The steps of a job's life as (kind, start, width), in percent of the time range."""
    whole = max((last - first).total_seconds(), 0.001)
    bars = []
    for step, following in zip(timeline, [*timeline[1:], TimelineEntry("", last)], strict=True):
        if step.state == "active":
            kind = {"completed": "ok", "failed": "bad", "retrying": "bad"}.get(
                following.state, "run"
            )
        else:
            is_later = step.state == "suspended" or state_name(step.state) == "later"
            kind = "later" if is_later else "wait"
        if not _has_ended(step):
            start, end = ((s.at - first).total_seconds() / whole * 99 for s in (step, following))
            bars.append((kind, round(start, 2), round(max(end - start, 1), 2)))
    # Draw the waits first, so that a short run is not covered by the wait that follows it.
    return sorted(bars, key=lambda bar: bar[0] not in ("later", "wait"))


def _has_ended(step: TimelineEntry) -> bool:
    return step.state in FINISHED


_templates = jinja2.Environment(
    loader=jinja2.FunctionLoader(_read_asset),
    autoescape=True,
    undefined=jinja2.StrictUndefined,
    trim_blocks=True,
    lstrip_blocks=True,
)
_templates.filters.update(
    n="{:,}".format,
    utc="{:%Y-%m-%d %H:%M:%S} UTC".format,
    exact_time=exact_time,
    span=time_span,
    run_time=run_time,
    total_run_time=total_run_time,
    percent=percent,
    wrapping=wrapping,
    counted=counted,
    relative=relative_time,
    bar_paths=bar_paths,
    state_name=state_name,
    schedule_name=lambda schedule_id: schedule_id.removeprefix(PERIODIC_PREFIX),
)
_templates.globals.update(
    link=link,
    progress_bars=progress_bars,
    time_range=time_range,
    time_bars=time_bars,
    style=STYLE,
    script=SCRIPT,
    icon=ICON,
)


def render(page: str, /, **values: Any) -> bytes:
    """The page as HTML. Control characters are escaped here, so no template can forget to."""
    return visible_lines(_templates.get_template(f"{page}.html").render(values)).encode()

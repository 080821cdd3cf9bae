"""Cron expressions: a table of next runs, and the errors of invalid expressions."""

from __future__ import annotations

import re
import sys
from datetime import datetime, timedelta, timezone
from itertools import pairwise
from pathlib import Path
from typing import Any
from zoneinfo import ZoneInfo

import pytest
from croniter import croniter

from bunqueue_py import BunqueueError, CronError, Repeat, ValidationError
from bunqueue_py.core.model.cron import CronExpression
from bunqueue_py.testing import Harness, SeededIds
from tests.core.model.cron_oracle import MACROS, following

TABLE = Path(__file__).with_name("cron_table.txt")
ROWS = [
    tuple(part.strip() for part in line.split("|"))
    for line in TABLE.read_text(encoding="utf-8").splitlines()
]
"""Each row has an expression, a zone, a start in UTC, and the next five local times."""


def moments(expression: str, tz: str, after: datetime, n: int) -> list[datetime]:
    cron = CronExpression(expression, tz)
    found: list[datetime] = []
    moment: int | None = int(after.timestamp() * 1000)
    while len(found) < n:
        assert moment is not None
        moment = cron.next_ms(moment)
        assert moment is not None
        found.append(datetime.fromtimestamp(moment / 1000, timezone.utc))
    return found


def _offset(moment: datetime, zone: ZoneInfo) -> timedelta | None:
    return moment.astimezone(zone).utcoffset()


def start_of(row: tuple[str, ...]) -> datetime:
    return datetime.fromisoformat(row[2]).replace(tzinfo=timezone.utc)


def expected(row: tuple[str, ...]) -> list[datetime]:
    return [datetime.fromisoformat(text) for text in row[3].split()]


@pytest.mark.parametrize("row", ROWS, ids=[" ".join(row[:3]) for row in ROWS])
def test_the_next_five_runs_are_those_of_the_table(row: tuple[str, ...]) -> None:
    """The table includes local times that a clock change skips or repeats."""
    found = moments(row[0], row[1], start_of(row), 5)
    assert found == expected(row)
    zone = ZoneInfo(row[1])
    offsets = [moment.astimezone(zone).utcoffset() for moment in found]
    assert offsets == [moment.utcoffset() for moment in expected(row)]


@pytest.mark.slow
def test_the_table_agrees_with_a_list_of_all_times_of_each_day() -> None:
    assert len(ROWS) >= 60
    for row in ROWS:
        wanted = expected(row)
        days = (wanted[-1] - start_of(row)).days + 5
        assert following(row[0], row[1], start_of(row), 5, days) == wanted, row


def test_croniter_agrees_except_at_daylight_saving_changes() -> None:
    """croniter treats skipped and repeated local times differently, so those rows are left out."""
    compared = 0
    for row in ROWS:
        wanted, zone = expected(row), ZoneInfo(row[1])
        local = start_of(row).astimezone(zone)
        step = timedelta(hours=12)
        spans = (wanted[-1] - start_of(row)) // step + 3
        if spans > 600:
            if row[1] not in ("UTC", "Asia/Kathmandu", "Asia/Tokyo"):
                continue
        elif len({_offset(start_of(row) + step * i, zone) for i in range(-2, spans)}) > 1:
            continue
        fields = MACROS.get(row[0], row[0]).split()
        if len(fields) == 6:  # croniter expects the seconds in the last field.
            fields = [*fields[1:], fields[0]]
        theirs = croniter(" ".join(fields), local.replace(tzinfo=None), implement_cron_bug=True)
        found = [theirs.get_next(datetime) for _ in wanted]
        assert found == [moment.replace(tzinfo=None) for moment in wanted], row
        compared += 1
    assert compared >= 30


def test_a_daily_run_comes_once_each_local_day_for_years() -> None:
    """400 runs on 400 dates, also in the outermost zones and over the date line."""
    start = datetime(2011, 6, 1, tzinfo=timezone.utc)
    for tz in ("US/Pacific", "Pacific/Kiritimati", "Etc/GMT+12", "Pacific/Apia", "Europe/Rome"):
        zone = ZoneInfo(tz)
        for expression in ("0 0 * * *", "30 2 * * *"):
            found = moments(expression, tz, start, 400)
            dates = [moment.astimezone(zone).date() for moment in found]
            # Samoa skipped 30 December 2011. That day's run at 02:30 moves to the 31st, which then
            # has two runs. The run at midnight merges with that of the 31st.
            twice = tz == "Pacific/Apia" and expression != "0 0 * * *"
            assert len(set(dates)) == 400 - twice
            gaps = [b - a for a, b in pairwise(dates)]
            assert gaps.count(timedelta(days=2)) == (tz == "Pacific/Apia")
            assert max(gaps) <= timedelta(days=2)


BAD = [
    ("", "cron"),
    ("   ", "cron"),
    ("*", "cron"),
    ("* * * *", "cron"),
    ("* * * * * * *", "cron"),
    ("@reboot", "cron"),
    ("@", "cron"),
    ("@every 5m", "cron"),
    ("60 * * * *", "minute"),
    ("-1 * * * *", "minute"),
    ("61 * * * * *", "second"),
    ("* 24 * * *", "hour"),
    ("* * 0 * *", "day-of-month"),
    ("* * 32 * *", "day-of-month"),
    ("* * * 0 *", "month"),
    ("* * * 13 *", "month"),
    ("* * * FOO *", "month"),
    ("* * * * 8", "day-of-week"),
    ("* * * * MONDAY", "day-of-week"),
    ("0 0 31 2 *", "day-of-month"),
    ("0 0 30 FEB *", "day-of-month"),
    ("0 0 31 4,6,9,11 *", "day-of-month"),
    ("5-1 * * * *", "minute"),
    ("* * * * FRI-MON", "day-of-week"),
    ("*/0 * * * *", "minute"),
    ("*/61 * * * *", "minute"),
    ("*/-2 * * * *", "minute"),
    ("*/x * * * *", "minute"),
    ("*/ * * * *", "minute"),
    ("1, * * * *", "minute"),
    (",1 * * * *", "minute"),
    ("1- * * * *", "minute"),
    ("1-2-3 * * * *", "minute"),
    ("1.5 * * * *", "minute"),
    ("1/2/3 * * * *", "minute"),
    ("? * * * *", "minute"),
    ("* * L/2 * *", "day-of-month"),
    ("* * * * MON#6", "day-of-week"),
    ("* * * * L", "day-of-week"),
    ("٣ * * * *", "cron"),
    ("0 0 * * *\0", "day-of-week"),
    ("* " * 200, "cron"),
    (5, "cron"),
    (b"* * * * *", "cron"),
    (["*"] * 5, "cron"),
]


@pytest.mark.parametrize(("text", "field"), BAD, ids=[repr(text)[:40] for text, _ in BAD])
def test_a_malformed_expression_is_refused_with_the_name_of_its_field(
    text: str, field: str
) -> None:
    with pytest.raises(CronError) as caught:
        CronExpression(text)
    assert caught.value.field == field
    assert isinstance(caught.value, ValueError)
    assert isinstance(caught.value, BunqueueError)
    if field != "cron":
        assert f"the {field} field" in str(caught.value)


@pytest.mark.parametrize(
    "tz", ["Mars/Olympus", "", "Europe", "../etc/passwd", "/etc/localtime", 5, None, "x" * 999]
)
def test_an_unknown_zone_is_refused_and_named(tz: str) -> None:
    with pytest.raises(ValidationError, match=r"^tz must be the name of a"):
        CronExpression("* * * * *", tz)


def refused(**options: Any) -> str:
    """Returns the error for an invalid schedule, and asserts that `Repeat` gives the same error."""
    with Harness() as h:
        queue = h.queue("q")
        with pytest.raises((CronError, ValidationError)) as caught:
            queue.schedulers.upsert("s", **options)
        with pytest.raises((CronError, ValidationError)) as also:
            queue.add("x", repeat=Repeat(**options))
        assert str(also.value) == str(caught.value)
    return str(caught.value)


@pytest.mark.parametrize(
    ("text", "place", "name"),
    [
        ("0 9 * * 1\u20135", 10, "U+2013 (EN DASH)"),
        ("0\u00a09 * * *", 2, "U+00A0 (NO-BREAK SPACE)"),
        ("\uff10 9 * * *", 1, "U+FF10 (FULLWIDTH DIGIT ZERO)"),
        ("  0 9 \u2217 * *", 7, "U+2217 (ASTERISK OPERATOR)"),
        ("@dail\u0443", 6, "U+0443 (CYRILLIC SMALL LETTER U)"),
    ],
    ids=ascii,
)
def test_an_invisible_character_is_named_with_its_position(
    text: str, place: int, name: str
) -> None:
    assert refused(cron=text).startswith(f"cron: character {place} of {text!r} is {name}")


@pytest.mark.parametrize(
    ("text", "advice"),
    [
        ("* * * * FRI-MON", "ranges must be ascending, as in 'FRI-SUN,MON'"),
        ("* * * * 6-2", "ranges must be ascending, as in '6-7,1-2'"),
        ("* 22-2 * * *", "ranges must be ascending, as in '22-23,0-2'"),
        ("* 20-4/3 * * *", "ranges must be ascending, as in '20,23,2'"),
        ("* * 28-3 * *", "ranges must be ascending, as in '28-31,1-3'"),
        ("* * * 1,NOV-FEB *", "ranges must be ascending, as in '1,NOV-DEC,JAN-FEB'"),
        ("* * * * MONDAY", "names have three letters, as in 'MON'"),
        ("* * * JANUARY-SEPT *", "names have three letters, as in 'JAN-SEP'"),
        (
            "* * * * friday-monday",
            "names have three letters and ranges must be ascending, as in 'FRI-",
        ),
    ],
)
def test_the_error_suggests_a_likely_correction_for_a_field(text: str, advice: str) -> None:
    message = refused(cron=text)
    assert advice in message
    meant = message.rpartition("as in '")[2].rstrip("'")
    fields = [meant if field not in ("*", "1") else field for field in text.split()]
    assert CronExpression(" ".join(fields)).next_ms(0) is not None


def test_an_error_without_a_likely_correction_suggests_none() -> None:
    for text in ("* 10AM * * *", "* * * * FOO-BAR", "* 1-2-3 * * *", "* 22-2/0 * * *"):
        assert refused(cron=text).endswith(f" in {text!r}")


def test_the_error_for_the_last_friday_does_not_suggest_every_friday() -> None:
    for text in ("0 0 * * FRIL", "0 0 * * fril", "0 0 * * FRIDAYL", "0 0 * * MON,WEDNESDAYL"):
        assert refused(cron=text).endswith(f" in {text!r}")
    assert refused(cron="0 0 * APRIL *").endswith("as in 'APR'")


def test_a_range_of_days_may_end_with_a_sunday() -> None:
    start = datetime(2025, 1, 1, tzinfo=timezone.utc)

    def days(field: str) -> set[str]:
        return {f"{m:%a}" for m in moments(f"0 0 * * {field}", "UTC", start, 14)}

    assert days("FRI-SUN") == days("5-0") == days("5-7") == {"Fri", "Sat", "Sun"}
    assert days("FRI-SUN,MON") == {"Fri", "Sat", "Sun", "Mon"}
    assert days("FRI-SUN/2") == {"Fri", "Sun"}
    assert days("SUN-SUN") == days("0-0") == {"Sun"}
    assert days("SUN-MON") == {"Sun", "Mon"}


def test_a_range_of_months_may_have_steps() -> None:
    start = datetime(2025, 1, 1, tzinfo=timezone.utc)
    assert [m.month for m in moments("0 0 1 JUL-DEC/2 *", "UTC", start, 4)] == [7, 9, 11, 7]


@pytest.mark.parametrize(
    ("tz", "advice"),
    [
        ("europe/roma", "Did you mean 'Europe/Rome'?"),
        ("America/New York", "Did you mean 'America/New_York'?"),
        ("Europe/Roma", "Did you mean 'Europe/Rome'?"),
        ("Rome", "Did you mean 'Europe/Rome'?"),
        ("utc ", "Did you mean 'UTC'?"),
        ("Europe/Rome.", "Did you mean 'Europe/Rome'?"),
        ("Europe\\Rome", "Did you mean 'Europe/Rome'?"),
        ("PST", "PST is an abbreviation: did you mean 'America/Los_Angeles'?"),
        ("UTC+2", "'Etc/GMT-2' is UTC+2 all year"),
        ("-03:00", "'Etc/GMT+3' is UTC-3 all year"),
        ("GMT+00", "Did you mean 'UTC'?"),
        ("UTC+5:30", "An offset is not a time zone: use the name of a place"),
        ("Mars/Olympus", "this machine lacks its time zone data: pip install -U tzdata"),
    ],
)
def test_the_error_suggests_the_time_zone_that_was_probably_meant(tz: str, advice: str) -> None:
    message = refused(cron="@daily", tz=tz)
    assert advice in message
    assert ("pip install" in message) is (tz == "Mars/Olympus")
    for name in re.findall(r"'([\w/+-]+)'(?: is UTC|\?)", message):
        CronExpression("@daily", name)


def test_a_repeated_unknown_zone_does_not_read_the_names_of_all_zones_again(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    reads = []

    def zones() -> set[str]:
        reads.append(1)
        return {"Europe/Rome"}

    monkeypatch.setattr("bunqueue_py.core.model.cron.available_timezones", zones)
    for _ in range(2):
        with pytest.raises(ValidationError, match="Europe/Rome"):
            CronExpression("0 0 * * *", "Europe/Rrome")
    assert len(reads) == 1


def test_extensions_of_the_standard_fields_behave_as_documented() -> None:
    start = datetime(2025, 1, 1, tzinfo=timezone.utc)
    assert [m.day for m in moments("0 0 LW * *", "UTC", start, 3)] == [31, 28, 31]
    assert [m.day for m in moments("0 0 * * MON#2", "UTC", start, 3)] == [13, 10, 10]
    assert [m.day for m in moments("0 0 * * 5L", "UTC", start, 3)] == [31, 28, 28]
    assert moments("0 0 * 2 MON#5", "UTC", start, 1) == [datetime(2044, 2, 29, tzinfo=timezone.utc)]


def test_an_expression_that_never_matches_again_has_no_next_run() -> None:
    last = int(datetime(9999, 12, 31, 23, 59, 30, tzinfo=timezone.utc).timestamp() * 1000)
    for tz in ("UTC", "Europe/Rome"):
        for expression in ("* * * * *", "0 0 * * *", "0 0 1 1 *"):
            assert CronExpression(expression, tz).next_ms(last) is None


def test_without_the_extra_the_error_says_how_to_install_it(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setitem(sys.modules, "cronsim", None)
    with pytest.raises(CronError, match=r"pip install 'bunqueue-py\[cron\]'") as raised:
        CronExpression("* * * * *")
    assert isinstance(raised.value, ImportError)


@pytest.mark.parametrize("tz", ["UTC", "Europe/Rome", "America/New_York", "Australia/Lord_Howe"])
@pytest.mark.parametrize(
    "expression",
    [
        "* * * * *",
        "0 */2 * * *",
        "*/20 2 * * MON",
        "0 0 29 2 *",
        "*/15 * * * * *",
        "30 7-52/5 * * * *",
        "*/10 5 */6 * * *",
        "*/7 * * * *",
    ],
)
def test_the_cache_of_the_last_answer_never_changes_an_answer(expression: str, tz: str) -> None:
    asked_before = CronExpression(expression, tz)
    dice = SeededIds(len(expression + tz)).random
    # the epoch, days on which clocks are moved, and the end of the calendar
    places = [0, 1901152800, 1901235600, 1917738000, 1920382200, 253402300799 - 90_000]
    for _ in range(25):
        place = places[int(dice() * len(places))]
        after = (place + int((dice() - 0.5) * 180_000)) * 1000
        for _ in range(4):
            found = asked_before.next_ms(after)
            assert found == CronExpression(expression, tz).next_ms(after), after
            after = after if found is None else found


@pytest.mark.parametrize("hours", [5, 7, 9])
@pytest.mark.parametrize(
    ("expression", "tz", "change"),
    [
        ("0 */2 * * *", "Europe/Rome", datetime(2030, 3, 31, 1, tzinfo=timezone.utc)),
        ("0 */2 * * *", "Europe/Rome", datetime(2030, 10, 27, 1, tzinfo=timezone.utc)),
        ("30 */3 * * *", "America/New_York", datetime(2030, 3, 10, 7, tzinfo=timezone.utc)),
        ("*/20 * * * *", "Australia/Lord_Howe", datetime(2030, 4, 6, 15, tzinfo=timezone.utc)),
        ("*/20 * * * *", "Australia/Lord_Howe", datetime(2030, 10, 5, 15, 30, tzinfo=timezone.utc)),
    ],
)
def test_the_cached_answer_expires_at_a_daylight_saving_change(
    expression: str, tz: str, change: datetime, hours: int
) -> None:
    asked_before = CronExpression(expression, tz)
    after = int((change - timedelta(hours=hours)).timestamp() * 1000)
    for _ in range(40):
        found = asked_before.next_ms(after)
        assert found == CronExpression(expression, tz).next_ms(after), after
        assert found is not None
        after = found

"""When something happens again: the wait before a retry (`Backoff`), periods and cron expressions
(`Timing`), and the runs of a job with `repeat` (`Plan`).
"""

from __future__ import annotations

from collections.abc import Callable, Coroutine
from contextlib import closing, suppress
from dataclasses import dataclass
from datetime import timedelta
from types import EllipsisType
from typing import Any, NamedTuple
from zoneinfo import ZoneInfo

from bunqueue_py._arguments import MAX_DURATION_MS, clamped_ms, datetime_to_ms, shown, to_ms
from bunqueue_py.core.model.checks import checked_int
from bunqueue_py.core.model.cron import CronExpression
from bunqueue_py.core.util.logs import get_logger
from bunqueue_py.core.util.threads import on_main_thread
from bunqueue_py.errors import CronError, ValidationError
from bunqueue_py.types import Duration, Repeat

_log = get_logger("bunqueue_py.backoff")

_HOUR_MS = 3_600_000


@dataclass(frozen=True)
class Backoff:
    """A rule for the wait between attempts; created with `exponential`, `fixed` or `custom`.

    - `kind`: "exponential", "fixed" or "custom".
    - `jitter` (0 to 1): each wait is multiplied by a random factor from 1-jitter to 1+jitter.
    - `fn`: the function of a `custom` rule; otherwise `None`.

    `custom` rules are functions of the application. They run without any lock. If one raises or
    returns no duration, that is logged, and the default rule is used for this attempt.

    >>> Backoff.fixed(5).kind
    'fixed'
    """

    kind: str
    delay_ms: int = 0
    max_delay_ms: int = 0
    jitter: float = 0.0
    fn: Callable[[int, BaseException | str], Duration] | None = None

    @classmethod
    def exponential(
        cls, delay: Duration, max_delay: Duration | EllipsisType = ..., jitter: float = 0.5
    ) -> Backoff:
        """Waits `delay * 2**(n-1)` before retry n, times a random factor from 1-jitter to 1+jitter,
        and at most `max_delay`. `jitter` is 0 to 1.

        `max_delay` is by default an hour, or `delay` if that is longer. It must not be less than
        `delay`, except for 0, which turns the waits off.
        """
        delay_ms = to_ms(delay, "backoff")
        max_ms = max(delay_ms, _HOUR_MS) if max_delay is ... else to_ms(max_delay, "max_delay")
        if 0 < max_ms < delay_ms:
            raise ValidationError(
                f"max_delay must be at least the delay of {delay_ms / 1000:g} s, not "
                f"{shown(max_delay)}"
            )
        return cls("exponential", min(delay_ms, max_ms), max_ms, _checked_jitter(jitter))

    @classmethod
    def fixed(cls, delay: Duration, jitter: float = 0.2) -> Backoff:
        """Waits `delay` before every retry, times a random factor from 1-jitter to 1+jitter.
        `jitter` is 0 to 1."""
        return cls("fixed", to_ms(delay, "backoff"), MAX_DURATION_MS, _checked_jitter(jitter))

    @classmethod
    def custom(cls, fn: Callable[[int, BaseException | str], Duration]) -> Backoff:
        """Waits for the duration that `fn(attempt, error)` returns. `attempt` is the number of the
        failed attempt, starting at 1.

        Define `fn` at module level, because jobs store its name. After a timeout or an expired
        lock, `error` is a string.
        """
        if not callable(fn):
            raise ValidationError(f"backoff: custom needs a function, not {shown(fn)}")
        return cls("custom", fn=fn)

    def wait_ms(self, retry: int, error: BaseException | str, draw: Callable[[], float]) -> int:
        """Returns the wait before retry number `retry` (from 1), in milliseconds.

        `draw` returns a random number in [0, 1). May call a function of the application, so it must
        not be called under a lock.
        """
        if self.fn is not None:
            try:
                return to_ms(_value_of(self.fn(retry, error)), "backoff")
            except BaseException as broken:  # a broken rule must not lose the job
                return replacement_for(broken, retry).wait_ms(retry, error, draw)
        wait = self.delay_ms
        if self.kind == "exponential":
            # a shift of 48 exceeds any maximum; more would make huge integers
            wait *= 1 << min(retry - 1, 48)
        if self.jitter:
            wait = round(wait * (1 - self.jitter + 2 * self.jitter * draw()))
        return min(wait, self.max_delay_ms)


def replacement_for(broken: BaseException, retry: int) -> Backoff:
    """Logs the error of an application's rule, and returns the default rule. Ctrl-C passes."""
    if isinstance(broken, KeyboardInterrupt) and on_main_thread():
        raise broken
    _log.exception("the custom back-off failed on attempt %d; using the default", retry)
    return DEFAULT_BACKOFF


def _value_of(returned: Any) -> Any:
    """Runs the coroutine of an `async def` back-off, which has no event loop to wait on."""
    if not isinstance(returned, Coroutine):
        return returned
    with closing(returned):
        try:
            returned.send(None)
        except StopIteration as end:
            return end.value
    raise ValidationError("a back-off cannot await anything: use a plain function")


def _checked_jitter(jitter: float) -> float:
    if isinstance(jitter, bool) or not isinstance(jitter, (int, float)) or not 0 <= jitter <= 1:
        raise ValidationError(f"jitter must be a number from 0 to 1, not {shown(jitter)}")
    return float(jitter)


DEFAULT_BACKOFF = Backoff.exponential(1)
"""The back-off of a job that gives none. Files do not store it, so a new value would also apply to
jobs that are already stored: follow "Change a default" in `docs/internals/recipes.md`."""


def checked_backoff(value: Any) -> Backoff:
    """Checks the option `backoff`. A rule that has code of its own is returned unchanged."""
    if isinstance(value, (int, float, timedelta)):
        return Backoff.exponential(value)
    if not isinstance(value, Backoff):
        raise ValidationError(f"backoff must be a duration or a Backoff, not {shown(value)}")
    if callable(value.fn) or type(value).wait_ms is not Backoff.wait_ms:
        return value
    rule = plain_backoff(value)
    lacks_maximum = rule.delay_ms and not rule.max_delay_ms
    if rule is DEFAULT_BACKOFF or rule.kind != value.kind or lacks_maximum or value.fn is not None:
        raise ValidationError(
            f"backoff: {shown(value)} has an unknown kind, a field of another type, or no "
            "max_delay_ms. Create it with Backoff.fixed, Backoff.exponential or Backoff.custom"
        )
    return rule


def plain_backoff(rule: Backoff) -> Backoff:
    """Normalizes a rule without `fn`, so that every storage can write and read it. Returns the
    default rule if a delay or the jitter cannot be converted to a number. The constructor checks
    nothing, since subclasses give the fields their own meanings."""
    kind = "exponential" if rule.kind == "exponential" else "fixed"
    try:
        jitter = float(min(1, abs(rule.jitter or 0)))
        return Backoff(kind, clamped_ms(rule.delay_ms), clamped_ms(rule.max_delay_ms), jitter)
    except Exception:
        return DEFAULT_BACKOFF


def backoff_parts(rule: Backoff) -> list[Any]:
    """Returns a rule without `fn` as data for JSON."""
    plain = plain_backoff(rule)
    return [plain.kind, plain.delay_ms, plain.max_delay_ms, plain.jitter]


CORRECTION_MS = 48 * 3_600_000
"""If the wall clock is set back by less than this, scheduled times that have passed do not come
again. If it is set back by more, it was wrong before, and its new time counts."""


class Timing:
    """A period, or a cron expression in a time zone. Immutable.

    A period (`every_ms`) is counted on the timeline, a cron expression follows the wall clock. All
    times that the methods get and return are milliseconds of that clock.
    """

    __slots__ = ("_expression", "by_wall", "cron", "every_ms", "tz")

    def __init__(self, every_ms: int | None = None, cron: str = "", tz: str = "UTC") -> None:
        self.every_ms = every_ms
        #: whether it follows the wall clock
        self.by_wall = every_ms is None
        self.cron = cron
        self.tz = tz
        self._expression: CronExpression | None = None

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Timing) and self.parts() == other.parts()

    @property
    def expression(self) -> CronExpression:
        """The parsed expression. Raises `CronError` if the extra `cron` is not installed,
        `ValidationError` if this machine does not know the time zone."""
        if self._expression is None:
            self._expression = CronExpression(self.cron, self.tz)
        return self._expression

    def problem(self) -> str | None:
        """Returns why this machine cannot work out the times: no extra `cron`, or an unknown time
        zone. `None` if it can."""
        try:
            if self.by_wall:
                self.expression  # noqa: B018
        except (CronError, ValidationError) as error:
            return str(error)
        return None

    def next_ms(self, after_ms: int) -> int | None:
        """Returns the next time after `after_ms`; `None` if there is none."""
        every = self.every_ms
        if every is None:
            return (self._expression or self.expression).next_ms(after_ms)
        return after_ms + every

    def following(self, planned_ms: int, now_ms: int) -> int | None:
        """Returns the next time after the scheduled one that is in the future."""
        every = self.every_ms
        if every is None:
            return self.expression.next_ms(max(planned_ms, now_ms))
        if planned_ms < now_ms:
            return planned_ms + ((now_ms - planned_ms) // every + 1) * every
        return self.folded(planned_ms, now_ms) + every

    def folded(self, planned_ms: int, now_ms: int) -> int:
        """Moves a scheduled time back by whole periods until it is at most one period ahead.

        That is necessary if the clock was set back while no manager was open, because the timeline
        begins at the clock.
        """
        assert self.every_ms is not None
        if planned_ms - now_ms <= self.every_ms:
            return planned_ms
        return now_ms + (planned_ms - now_ms) % self.every_ms

    def count(self, first_ms: int, until_ms: int, bound: int) -> int:
        """Counts the scheduled times from `first_ms`, which must be one of them, to `until_ms`.

        For a cron expression it stops at `bound`, because it has to find them one by one.
        """
        if self.every_ms is not None:
            return max(0, until_ms - first_ms) // self.every_ms + 1
        n = 1
        time_ms = self.expression.next_ms(first_ms)
        while time_ms is not None and time_ms <= until_ms and n < bound:
            n += 1
            time_ms = self.expression.next_ms(time_ms)
        return n

    def parts(self) -> list[Any]:
        """Returns the timing as data for JSON."""
        return [self.every_ms] if self.every_ms is not None else [self.cron, self.tz]


def timing_from(parts: Any) -> Timing:
    """Reverses `Timing.parts`. Raises `ValueError`. Does not parse a cron expression yet."""
    if len(parts) == 1:
        (every_ms,) = parts
        if every_ms.__class__ is not int or not 0 < every_ms <= MAX_DURATION_MS:
            raise ValueError("a period out of bounds")
        return Timing(every_ms)
    cron, tz = parts
    if cron.__class__ is not str or tz.__class__ is not str:
        raise ValueError("an expression that is not text")
    return Timing(None, cron, tz)


def checked_timing(
    every: Duration | None, cron: str | None, tz: str | ZoneInfo, what: str = ""
) -> Timing:
    """Checks the arguments of a timing. `what` precedes the names of options in errors."""
    if (every is None) == (cron is None):
        raise ValidationError(f"{what}give either every or cron")
    if isinstance(tz, ZoneInfo):
        if not tz.key:
            raise ValidationError(
                f"{what}tz is stored by name, and this ZoneInfo has no key: give a name such as "
                "'Europe/Rome'"
            )
        tz = tz.key
    if every is not None:
        if str(tz).upper() != "UTC":
            raise ValidationError(f"{what}tz is for cron: every follows elapsed time in any zone")
        return Timing(to_ms(every, f"{what}every", zero=False))
    assert cron is not None
    timing = Timing(None, cron, tz)
    # the search covers the 50 years from 1970, which include the leap year 2000
    if timing.expression.next_ms(0) is None:
        raise CronError(f"{what}cron never matches: {cron!r}", field="cron")
    return timing


MAX_RUNS = 1 << 40
END_OF_PLANS_MS = 2 * MAX_DURATION_MS
"""A stored run that is scheduled for this time, in the year 2169, or later counts as damaged."""


class Plan(NamedTuple):
    """A checked `Repeat`, with the progress of its job.

    `start_ms` and `end_ms` are times on the wall clock. `run` is the number of the current run,
    from 1, and `planned_ms` its scheduled time, on the clock of `timing`.
    """

    timing: Timing
    limit: int | None
    start_ms: int | None
    end_ms: int | None
    run: int = 0
    planned_ms: int = 0

    def parts(self) -> list[Any]:
        """Returns the plan as data for JSON."""
        return [self.timing.parts(), *self[1:]]


def checked_plan(value: Any) -> Plan | None:
    """Checks a `Repeat`."""
    if value is None:
        return None
    if not isinstance(value, Repeat):
        raise ValidationError(f"repeat must be a Repeat, not {shown(value)}")
    timing = checked_timing(value.every, value.cron, value.tz, "repeat: ")
    limit = value.limit
    if limit is not None:
        limit = checked_int(limit, "repeat: limit", 1, MAX_RUNS)
    start = None if value.start is None else datetime_to_ms(value.start, "repeat: start")
    end = None if value.end is None else datetime_to_ms(value.end, "repeat: end")
    if start is not None and end is not None and end < start:
        raise ValidationError("repeat: end must not be before start")
    return Plan(timing, limit, start, end)


def plan_from(parts: Any) -> Plan:
    """Reverses `Plan.parts`. Damaged data raises `ValueError` or another exception."""
    timing, limit, start, end, run, planned = parts
    for number in (limit, start, end):
        if number is not None and number.__class__ is not int:
            raise ValueError("a bound that is not a number")
    if not (run.__class__ is planned.__class__ is int and abs(planned) < END_OF_PLANS_MS):
        raise ValueError("a run out of bounds")
    rule = timing_from(timing)
    if rule.by_wall:
        # Parses the expression now, because its next run is scheduled under a lock. Errors are
        # reported then.
        with suppress(CronError, ValidationError):
            rule.expression  # noqa: B018
    return Plan(rule, limit, start, end, run, planned)

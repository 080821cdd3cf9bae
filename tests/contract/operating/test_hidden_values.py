"""`hide` as a whole: a marked value goes everywhere, and no page of the dashboard shows it."""

import builtins
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass
from types import SimpleNamespace
from unittest.mock import patch

import pytest

from bunqueue_py import (
    JobFailedError,
    JobSpec,
    ManagerConfig,
    PickleSerializer,
    Tasks,
    as_completed,
    steps,
)
from bunqueue_py.testing import Harness
from bunqueue_py.web.hiding import Found, Hider
from tests.support.dashboard import OWN, addresses, client, crawl, fail
from tests.support.waiting import TIMEOUT, until

MARK = "marked-value"


def account_with_aliases(manager):
    """Without pydantic, returns what such a model is shown as."""
    with suppress(ImportError):
        from pydantic import Field, create_model

        model = create_model("Account", api_key=(str, Field(alias="apiKey")))
        return manager.backend.serializer.register(model)(apiKey=f"{MARK}-model")
    return {"apiKey": f"{MARK}-model"}


@pytest.mark.threads
@pytest.mark.parametrize("hide", [(), {"api_key"}], ids=["default", "named"])
def test_no_page_shows_a_hidden_value(manager, hide):
    tasks = Tasks(manager, attempts=1, stack_trace_limit=100)

    @tasks.task
    def sign_in(account):
        steps.run("token", lambda: {"api_key": f"{MARK}-step"})
        return {"api_key": f"{MARK}-result"}

    @tasks.task(queue="bank")
    def refuse(api_key, in_message=True):
        raise OSError(api_key if in_message else "refused") from KeyError(api_key)

    @tasks.task
    def waits():
        refuse.delay(f"{MARK}-awaited", in_message=False).result(TIMEOUT)

    @tasks.task
    def starts():
        steps.start("child", refuse.node(f"{MARK}-child")).result()

    account = account_with_aliases(manager)
    schedule = sign_in.spec([account, {"api_key": f"{MARK}-schedule"}])
    manager.schedulers.upsert("default", "daily", every=86_400, job=schedule)
    retrying = refuse.using(attempts=2, backoff=3600).result_of(f"{MARK}-retrying")
    sign_in.delay(retrying)
    jobs = [
        sign_in.delay([account, {"api_key": f"{MARK}-data"}]),
        sign_in.delay(sign_in.result_of(refuse.result_of(f"{MARK}-dependency"))),
        waits.delay(),
        starts.delay(),
    ]
    with tasks.workers():
        list(as_completed(jobs, TIMEOUT))
        until(lambda: manager.counts("bank").delayed, "the first attempt's end")
        unhidden = crawl(client(manager, hide=False))
        web = client(manager, hide=hide)
        assert MARK not in crawl(web)
    for place in "data model result step schedule awaited child dependency retrying".split():
        assert f"{MARK}-{place}" in unhidden
    assert "No schedule matches" in web.get(f"?page=schedules&text={MARK}").text
    for term in ("text", "error"):
        search = f"?page=jobs&{term}={MARK}"
        assert "page=job&" in client(manager, hide=False).get(search).text
        assert "page=job&" not in web.get(search).text


@pytest.mark.parametrize("wrapping", ["none", "cause", "group"])
def test_a_stored_traceback_has_its_own_context_but_no_other_jobs_traceback(manager, wrapping):
    def wait_after_an_error():
        try:
            raise LookupError("the own context")
        except LookupError:
            awaited.result(0)

    awaited, waiting = (manager.push("q", attempts=1, stack_trace_limit=100) for _ in range(2))
    refusal = OSError("refused")
    refusal.__cause__ = KeyError(MARK)
    manager.fail(manager.pull("q"), refusal)
    with ThreadPoolExecutor() as pool:
        error = inner = pool.submit(wait_after_an_error).exception()
    assert isinstance(inner, JobFailedError)
    if wrapping == "cause":
        error = RuntimeError()
        error.__cause__ = inner
    elif wrapping == "group" and hasattr(builtins, "ExceptionGroup"):
        error = builtins.ExceptionGroup("waits", [inner])
    manager.fail(manager.pull("q"), error)
    stored = "\n".join(waiting.refresh().stacktrace)
    assert "LookupError: the own context" in stored
    assert "OSError: refused" in stored
    assert MARK not in stored
    assert MARK in str(inner.__context__)


def test_a_key_is_hidden_if_its_snake_case_form_matches(manager):
    keys = ["apiKey", "ApiKey", "APIKey", "X-Api-Key", "API Key", "cardPin2", "oauth2Token"]
    job = manager.push("q", dict.fromkeys(keys, 123) | {"monkey": "visible"})
    web = client(manager, hide={"*_key", "card_pin_2", "oauth2_token"})
    page = web.get(f"?page=job&id={job.id}").text
    assert page.count("(hidden)") == len(keys)
    assert "visible" in page


@dataclass(slots=True)
class Report:
    rows: list


def test_only_a_search_redacts_the_large_data_of_a_schedule(manager):
    manager.backend.serializer.register(Report)
    data = Report([f"sales of {MARK}", *range(1000), {"api_key": MARK}])
    manager.schedulers.upsert("q", "daily", every=86_400, job=JobSpec("report", data))
    web = client(manager, hide={"api_key"})
    assert "(too large for this list)" in web.get("?page=schedules").text
    assert "sales of (hidden)" in web.get("?page=schedules&text=sales").text


SECRET_KEYS = "password newPassword2 reset_token accessToken X-Api-Key client_secret Authorization"
ORDINARY_KEYS = "max_tokens token_count author passengers keywords key s3_key secretary bypass"


def hidden_keys(manager, **options):
    keys = f"{SECRET_KEYS} {ORDINARY_KEYS}".split()
    job = manager.push("q", {key: f"value-{n:02}" for n, key in enumerate(keys)})
    page = client(manager, **options).get(f"?page=job&id={job.id}").text
    return {key for n, key in enumerate(keys) if f"value-{n:02}" not in page}


def test_the_usual_secrets_are_hidden_and_hide_adds_to_them_or_turns_them_off(manager):
    usual = set(SECRET_KEYS.split())
    assert hidden_keys(manager) == usual
    assert hidden_keys(manager, hide={"author"}) == usual | {"author"}
    assert hidden_keys(manager, hide={"!reset_token"}) == usual - {"reset_token"}
    assert hidden_keys(manager, hide={"!*", "author"}) == {"author"}
    assert hidden_keys(manager, hide=False) == set()


@pytest.mark.parametrize("hide", [(), {"iban"}], ids=["default", "named"])
@pytest.mark.parametrize("secrets", [{}, {"password": MARK}], ids=["plain", "with a secret"])
def test_a_large_job_is_found_and_shows_its_error(manager, hide, secrets):
    data = {"customer": "zoe", "rows": "x" * 1_100_000, **secrets}
    job = fail(manager, ValueError(f"row 17 has no date {secrets}"), data)
    web = client(manager, hide=hide)
    for query in ("jobs", "dead-letters", f"job&id={job.id}", "jobs&text=zoe", "jobs&error=row"):
        page = web.get(f"?page={query}").text
        assert ("row 17 has no date" in page, MARK in page) == (True, False), query


def test_a_search_counts_only_visible_matches_and_says_what_it_leaves_out(manager):
    manager.push("q", {"password": "tulip"})
    manager.push("q", {"flower": "tulip"})
    page = client(manager).get("?page=jobs&text=tulip").text
    assert ("1 job found" in page, "Hidden values are not searched" in page) == (True, True)


def test_a_pickled_object_is_shown_only_if_its_repr_can_have_no_hidden_value():
    with Harness(config=ManagerConfig(serializer=PickleSerializer(allow_unsafe=True))) as h:
        h.manager.push("q", [SimpleNamespace(password=MARK), SimpleNamespace(flower="tulip")])
        usual, strict = (crawl(client(h.manager, hide=hide)) for hide in ((), {"iban"}))
    assert (MARK in usual, "tulip" in usual) == (False, True)
    assert (MARK in strict, "tulip" in strict, "SimpleNamespace" in strict) == (False, False, True)


def test_by_default_the_retries_of_a_tag_can_be_spread(manager):
    for _ in range(3):
        fail(manager, "no", tags=["acme"])
    web = client(manager)
    page = web.get("?page=confirm&do=retry-all&queue=q&tag=acme").text
    web.post(addresses(page, "formaction", "Spread over an hour")[0], headers=OWN)
    assert (manager.counts("q").failed, manager.counts("q").delayed > 0) == (0, True)


def test_by_default_a_dependent_quotes_an_error_without_its_secrets(manager):
    first = manager.push("a", {"password": MARK}, attempts=1)
    second = manager.push("b", depends_on=[first])
    manager.fail(manager.pull("a"), ValueError(f"{MARK} was refused"))
    web = client(manager)
    assert second.id in web.get("?page=jobs&error=was+refused").text
    assert MARK not in crawl(web)


def test_a_list_searches_large_data_for_secrets_once_until_it_changes(manager):
    data = {"password": "first-secret", "rows": "x" * 100_000}
    job = manager.push("q", data, backoff=600)
    manager.fail(manager.pull("q"), ValueError("first-secret other-secret"))
    assert "(hidden) other-secret" in client(manager).get("?page=jobs").text
    with patch.object(Hider, "secrets_in", return_value=Found()) as search:
        assert "(hidden) other-secret" in client(manager).get("?page=jobs").text
    assert "rows" not in str(search.call_args_list)
    job.update_data({**data, "password": "other-secret"})
    assert "first-secret (hidden)" in client(manager).get("?page=jobs").text

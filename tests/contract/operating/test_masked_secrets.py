"""Where the dashboard masks the copies of a hidden value, and what it leaves readable."""

import random
import sys
from html import unescape
from urllib.parse import quote, quote_plus

import pytest

from bunqueue_py import JsonSerializer, ManagerConfig, PickleSerializer, QueueManager
from bunqueue_py.web.masking import Secrets
from tests.support.dashboard import client, fail

KEY = "k7Qz+91x/Wb4 é&Tu8v=="


def page_of(manager, job):
    return unescape(client(manager).get(f"?page=job&id={job.id}").text)


def is_found(manager, job, text):
    return job.id in client(manager).get(f"?page=jobs&text={quote(text)}").text


@pytest.mark.parametrize(
    "quoted",
    [
        quote(KEY),
        quote_plus(KEY),
        quote(KEY, safe="+/&="),
        quote(KEY, safe="").replace("%2B", "%2b"),
        quote(quote_plus(KEY)),
        f"{KEY[:5]}...{KEY[-6:]}",
        f"{KEY[:4]}******{KEY[-4:]}",
        f"{KEY[:6]}…",
        KEY[:9],
        KEY[-9:],
        f"{quote_plus(KEY)[:12]}...",
    ],
)
def test_an_error_that_quotes_a_secret_in_another_form_hides_it(manager, quoted):
    job = fail(manager, f"503 for /forecast?key={quoted} today", {"api_key": KEY}, log=quoted)
    page = page_of(manager, job)
    assert "503 for /forecast?key=(hidden)" in page
    assert ("k7Qz" in page, "8v=" in page, "8v%" in page) == (False, False, False)
    assert not is_found(manager, job, "k7Qz")


@pytest.mark.engine_independent
@pytest.mark.parametrize("secret", ["xK%3fT9q!z", "ab%2Fcd%3Def gh%2Bij%3D"])
@pytest.mark.parametrize("encode", [str, quote, quote_plus])
def test_a_secret_that_has_escapes_of_its_own_is_hidden_in_an_address(secret, encode):
    assert Secrets([secret]).replace_in(f"/?key={encode(secret)}&a=b") == "/?key=(hidden)&a=b"


@pytest.mark.engine_independent
def test_a_short_text_is_not_searched_once_for_each_of_many_secrets():
    searches = []

    class Text(str):
        def find(self, *args):
            searches.append(args)
            return super().find(*args)

    dice = random.Random(1)
    tokens = [dice.randbytes(16).hex() for _ in range(2000)]
    text = Text(f"{tokens[0]}, {tokens[1][:9]}, {tokens[2]}")
    assert Secrets(tokens).replace_in(text) == "(hidden), (hidden), (hidden)"
    assert len(searches) < 100


def test_other_fields_lose_only_the_long_text_of_a_secret_key(manager):
    data = {
        "email": "ada@example.com",
        "credentials": {"username": "ada@example.com", "password": "correct horse"},
        "password": "admin",
        "token": "12345678",
        "role": "administrator",
        "url": "/?p=correct+horse&t=12345678",
        "order": 912345678,
        "by 12345678": True,
    }
    job = manager.push("q", data)
    page = page_of(manager, job)
    for shown in ('"email": "ada@example.com"', '"role": "administrator"', '"order": 912345678'):
        assert shown in page
        assert is_found(manager, job, shown)
    assert '"url": "/?p=(hidden)&t=(hidden)"' in page
    assert '"by 12345678": true' in page
    assert not is_found(manager, job, "horse")


@pytest.mark.engine_independent
def test_no_secret_is_left_among_overlapping_ones():
    dice = random.Random(1)
    for _ in range(500):
        secrets = ["".join(dice.choices("ab%41", k=dice.randrange(4, 12))) for _ in range(3)]
        text = "".join(dice.choices([*secrets, *"ab%41 ", "..."], k=10))
        for masked in Secrets(secrets).replace_in(text).split("(hidden)"):
            assert not any(secret in masked for secret in secrets), (secrets, text)


@pytest.mark.engine_independent
@pytest.mark.parametrize("form", ["values", "own json", "pickle", "without the class"])
def test_a_field_is_hidden_by_its_name_or_any_alias(tmp_path, monkeypatch, form):
    pydantic = pytest.importorskip("pydantic")
    fields = {"password": (str, pydantic.Field(alias="kennwort"))}
    if form != "without the class":
        fields["code"] = str, pydantic.Field("secret-2", validation_alias="token")
    if form == "own json":  # Only pydantic can store an address.
        fields["site"] = pydantic.AnyUrl, pydantic.AnyUrl("https://example.com")
    login = pydantic.create_model("Login", __module__=__name__, **fields)
    order = pydantic.create_model("Order", __module__=__name__, logins=(list[login], ...))
    for model in (login, order):
        monkeypatch.setattr(sys.modules[__name__], model.__name__, model, raising=False)
    serializer = PickleSerializer(allow_unsafe=True) if form == "pickle" else JsonSerializer()
    if form != "pickle":
        serializer.register(order)
    config = ManagerConfig(serializer=serializer)
    with QueueManager(tmp_path / "jobs.db", config=config) as manager:
        job = fail(manager, "refused secret-1", order(logins=[login(kennwort="secret-1")]))
    with QueueManager(
        tmp_path / "jobs.db", config=None if form == "without the class" else config
    ) as manager:
        page = page_of(manager, job)
    assert ("refused (hidden)" in page, '"logins"' in page, "secret-" in page) == (
        True,
        True,
        False,
    )

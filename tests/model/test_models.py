"""A pydantic model arrives with the same field values, or is refused with field and cause."""

import json
import os
import subprocess
import sys

import pytest

from bunqueue_py import ManagerConfig, QueueManager, SerializationError
from tests.support.checks import steps
from tests.support.commands import run_command
from tests.support.dashboard import client
from tests.support.old_releases import export_release

pytest.importorskip("pydantic")

import pydantic

from tests.support import generated_models
from tests.support.generated_models import described, generate, serializer_for

pytestmark = pytest.mark.slow

SEEDS = 400


@pytest.fixture(scope="module")
def stored():
    """Each model with its payload, or with its refusal."""
    outcomes = []
    for model in map(generate, range(SEEDS)):
        try:
            outcomes.append((model, serializer_for(model).dumps(model)))
        except SerializationError as error:
            outcomes.append((model, error))
    return outcomes


def test_a_generated_model_arrives_unchanged_unless_it_holds_a_secret(stored):
    for model, outcome in stored:
        if "SecretStr(" in str(described(model)):
            assert isinstance(outcome, SerializationError), model
            assert ".field_" in outcome.path
            assert "A secret would be stored" in str(outcome)
            assert "hunter2" not in str(outcome)
        else:
            assert isinstance(outcome, bytes), model
            assert described(serializer_for(model).loads(outcome)) == described(model)


def test_tools_show_a_model_that_is_stored_by_its_fields(tmp_path, capsys, monkeypatch):
    class Upload(pydantic.BaseModel):
        body: bytes
        source: pydantic.HttpUrl
        account: str = pydantic.Field(alias="iban")
        password: str = pydantic.Field("", exclude=True)
        _token: str = "PRIVATE"

    path = tmp_path / "jobs.db"
    upload = Upload(body=b"\xff", source="https://example.org/a", iban="HIDDEN")
    upload.password = "PRIVATE"
    with QueueManager(path, config=ManagerConfig(serializer=serializer_for(upload))) as manager:
        job = manager.push("q", upload)
    code, out, _ = run_command(capsys, monkeypatch, "--at", path, "job", job.id)
    with QueueManager(path) as manager:
        page = client(manager, hide={"iban"}).get(query_string={"page": "job", "id": job.id}).text
    assert (code, "HIDDEN" in out, "HIDDEN" in page) == (0, True, False)
    for text in (out, page):
        assert "https://example.org/a" in text
        assert "PRIVATE" not in text


def test_the_first_release_with_models_reads_what_it_could_store_and_refuses_the_rest(
    stored, tmp_path
):
    payloads = [each.decode() if isinstance(each, bytes) else None for _, each in stored]
    done = subprocess.run(
        [
            sys.executable,
            "-c",
            f"import runpy; runpy.run_path({generated_models.__file__!r}, run_name='__main__')",
        ],
        input=json.dumps(payloads),
        cwd=export_release("0.3", tmp_path),
        env={**os.environ, "PYTHONPATH": str(tmp_path)},
        stdout=subprocess.PIPE,
        text=True,
        check=True,
    )
    kept = refused = 0
    answers = json.loads(done.stdout)
    for (model, _), payload, (old_payload, read) in zip(stored, payloads, answers, strict=True):
        if old_payload is not None:
            assert payload == old_payload
            kept += 1
        elif payload is not None and read != described(model):
            # Release 0.3 stops at the first inner value that it does not know, so either error may
            # appear.
            assert "'fields' is not a tag" in read or "is not registered" in read
            refused += 1
    assert min(kept, refused) > SEEDS // 10


class Embedding(pydantic.BaseModel):
    vector: list[float]


def test_each_float_of_a_model_costs_few_steps():
    model = Embedding(vector=[n / 7 for n in range(1536)])
    serializer = serializer_for(model)
    assert serializer.loads(serializer.dumps(model)) == model
    assert steps(lambda: serializer.dumps(model)) < 50 * len(model.vector)

"""A pydantic model arrives with the same field values, or is refused with field and cause."""

import pytest

from bunqueue_py import ManagerConfig, QueueManager, SerializationError
from tests.support.checks import steps
from tests.support.commands import run_command
from tests.support.dashboard import client

pytest.importorskip("pydantic")

import pydantic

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


class Embedding(pydantic.BaseModel):
    vector: list[float]


def test_each_float_of_a_model_costs_few_steps():
    model = Embedding(vector=[n / 7 for n in range(1536)])
    serializer = serializer_for(model)
    assert serializer.loads(serializer.dumps(model)) == model
    assert steps(lambda: serializer.dumps(model)) < 50 * len(model.vector)

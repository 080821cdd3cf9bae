"""The messages of a shared file keep their shape, and a process refuses other shapes.

`python -m tests.share.test_wire_format` writes the stored list anew. Increase `PROTOCOL`
first, unless you have done so since the last push.
"""

import asyncio
import json
from dataclasses import is_dataclass
from enum import Enum
from pathlib import Path
from typing import get_args, get_origin, get_type_hints

import pytest

from bunqueue_py import QueueManager, StorageError
from bunqueue_py.core.engine.job_calls import JobCalls
from bunqueue_py.core.engine.operations import REPLAY, Operations, OutboxOperations
from bunqueue_py.core.memory.engine import MemoryEngine
from bunqueue_py.core.model import rows
from bunqueue_py.core.model.options import StoredTags
from bunqueue_py.core.model.search import JobFilter
from bunqueue_py.share import add_request, codec, peer, protocol
from bunqueue_py.webhooks.calls import Webhooks
from tests.support.failing import dead_letter
from tests.support.signatures import parameters_of
from tests.support.waiting import TIMEOUT

STORED = Path(__file__).with_name("wire_format.json")

#: These classes are sent as a file stores them, which the tests in `tests/released/` pin.
SENT_AS_STORED = ["Job", "Options", "Timing"]


def fields_of(cls):
    if issubclass(cls, Enum):
        return list(cls.__members__)
    return list(getattr(cls, "_fields", None) or codec._fields_of(cls))


def requests():
    found = {handler.__name__: handler for handler in protocol.MESSAGES}
    found |= {name: getattr(MemoryEngine, name) for name in peer.ENGINE_CALLS}
    for cls in (Operations, OutboxOperations, Webhooks):
        found |= {name: getattr(cls, name) for name in cls.__abstractmethods__}
    return found | {name: getattr(JobCalls, name) for name in vars(JobCalls).keys() & REPLAY}


def wire_format():
    columns = {n: name for name, n in vars(rows).items() if name.isupper() and type(n) is int}
    add, _ = add_request.pack_add(codec.Codec(), "id", "queue", "name", b"", {"option": 1})
    found = {
        "protocol": protocol.PROTOCOL,
        "notices": sorted(protocol.NOTICES),
        "row of a job": [columns[n] for n in range(len(get_args(rows.JobRow)))],
        f"request {add_request.ADD}": add,
    }
    for name, handler in requests().items():
        found[f"request {name}"] = parameters_of(handler, skip=1)
    for name, cls in codec._CLASSES.items():
        if name not in SENT_AS_STORED and not issubclass(cls, dict):
            found[f"class {name}"] = fields_of(cls)
    return found


def test_everything_that_is_sent_has_its_stored_fields():
    stored = json.loads(STORED.read_bytes())
    assert wire_format() == stored, 'see "Extend a message" in docs/internals/recipes.md'


def test_every_record_that_a_request_or_its_reply_declares_can_be_sent():
    hints = [hint for each in requests().values() for hint in get_type_hints(each).values()]
    records = set()
    while hints:
        hint = hints.pop()
        hints += get_args(hint)
        cls = get_origin(hint) or hint
        if not isinstance(cls, type) or cls in records or cls.__name__ in SENT_AS_STORED:
            continue
        if is_dataclass(cls) or hasattr(cls, "_fields") or issubclass(cls, Enum):
            records.add(cls)
            hints += get_type_hints(cls).values()
    assert {cls.__name__ for cls in records - {*codec._SENT}} == set()


@pytest.mark.parametrize(
    "terms", [[None] * 3, [None] * len(JobFilter._fields) + ["spam"]], ids=["shorter", "longer"]
)
def test_the_owner_deletes_nothing_for_a_filter_of_another_version(h, terms):
    connected = h.join()
    dead_letter(connected)
    wanted = tuple.__new__(JobFilter, terms)
    with pytest.raises(StorageError, match=f"JobFilter with {len(terms)} fields") as caught:
        connected.backend.purge_dead_letters("q", wanted)
    assert not caught.value.accepted
    assert connected.counts().failed == 1


@pytest.mark.parametrize(
    ("value", "named"),
    [
        (["n", "TagFilter", "spam"], "class 'TagFilter'"),
        (["n", "Outcome", True, None], "Outcome with 2 fields"),
        (["o", "CauseCount", "tag", "spam"], "field 'tag' of CauseCount"),
        (["e", "JobState", "ARCHIVED"], "member 'ARCHIVED' of JobState"),
        (["x", "QuotaError", ["t"], {}, None], "class 'QuotaError'"),
        (["v", "quaternion", 1], "kind 'quaternion'"),
        (["Z"], "kind 'Z'"),
        (["j", None, "waiting", None, False, [0] * 17], "job with 17 fields"),
        (["j", None, "archived", None, False, [0] * 16], "state 'archived'"),
    ],
)
def test_a_refusal_names_the_unknown_value_and_the_remedy(h, value, named):
    calls = h.join().backend.calls
    request = ["get_state", "call", "", None, value, 0], []
    ok, error = calls.codec.unpack(*calls.link.call(request, waits=0))
    assert (ok, type(error)) == (False, StorageError)
    assert named in str(error)
    assert "same version" in str(error)


@pytest.mark.parametrize("count", [0, 3])
def test_a_tuple_without_named_fields_may_have_any_length(count):
    tags = StoredTags(["tag"] * count)
    (received,) = codec.Codec().unpack(*codec.Codec().pack([tags]))
    assert (received, type(received)) == (tags, StoredTags)


def test_a_coroutine_gets_the_refusal_of_an_outcome_instead_of_waiting(tmp_path, monkeypatch):
    send_notice = peer.Peer._send_notice

    def send_unknown_value(self, notice):
        if isinstance(notice, protocol.WatchEnded):
            notice = notice._replace(result=tuple.__new__(JobFilter, ()))
        send_notice(self, notice)

    async def wait(job):
        await job

    monkeypatch.setattr(peer.Peer, "_send_notice", send_unknown_value)
    path = tmp_path / "jobs.db"
    with QueueManager(path, share=True) as owner, QueueManager(path, share="join") as connected:
        job = connected.push("q")
        owner.ack(owner.pull("q"))
        with pytest.raises(StorageError, match="JobFilter with 0 fields"):
            asyncio.run(asyncio.wait_for(wait(job), TIMEOUT))


if __name__ == "__main__":
    entries = wire_format()
    lines = [f"{json.dumps(name)}: {json.dumps(entries[name])}" for name in sorted(entries)]
    STORED.write_text("{\n" + ",\n".join(lines) + "\n}\n", encoding="utf-8")

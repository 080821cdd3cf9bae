"""A time zone in a pydantic model survives the queue."""

from collections import Counter, deque
from datetime import datetime, timedelta
from zoneinfo import ZoneInfo

import pytest

from bunqueue_py import Tasks

pydantic = pytest.importorskip("pydantic")


class Meeting(pydantic.BaseModel):
    at: datetime
    later: list[datetime]


class Calendar(pydantic.BaseModel):
    meetings: list[Meeting]


@pytest.mark.parametrize("library", ["zoneinfo", "dateutil"])
def test_a_time_zone_in_a_model_survives(manager, library):
    zone = ZoneInfo if library == "zoneinfo" else pytest.importorskip("dateutil.tz").gettz
    at = datetime(2030, 3, 30, 9, tzinfo=zone("Europe/Rome"))

    @Tasks(manager).task
    def invite(calendar: Calendar): ...

    job = invite.delay(Calendar(meetings=[Meeting(at=at, later=[at])])).refresh()
    [meeting] = job.data["calendar"].meetings
    for stored in (meeting.at, *meeting.later):
        assert (stored + timedelta(days=1)).isoformat() == "2030-03-31T09:00:00+02:00"


@pytest.mark.engine_independent
@pytest.mark.parametrize("year", [2030, 2050])
def test_a_time_of_dateutil_keeps_its_offset(queue, year):
    at = datetime(year, 7, 1, 9, tzinfo=pytest.importorskip("dateutil.tz").gettz("Europe/Rome"))
    assert queue.add("job", at).data.isoformat() == at.isoformat()


class Visits(pydantic.BaseModel):
    model_config = pydantic.ConfigDict(frozen=True)
    at: datetime
    pages: dict[str, tuple[pydantic.HttpUrl, datetime]]


@pytest.mark.engine_independent
def test_a_zone_survives_in_the_keys_of_a_models_dict(manager):
    at = datetime(2030, 3, 30, 9, tzinfo=ZoneInfo("Europe/Rome"))

    class Prices(pydantic.BaseModel):
        by_hour: dict[datetime, set[datetime]]
        visits: Counter[datetime]
        recent: deque[datetime]

    manager.backend.serializer.register(Prices)
    prices = Prices(by_hour={at: {at}}, visits=Counter({at: 2}), recent=deque([at]))
    stored = manager.push("q", prices).refresh().data
    assert stored == prices
    times = [*stored.by_hour, *stored.by_hour[at], *stored.visits, *stored.recent]
    assert [each.tzinfo for each in times] == [at.tzinfo] * 4


def test_a_zone_survives_beside_a_value_that_only_pydantic_can_store(manager):
    at = datetime(2030, 10, 27, 2, 30, fold=1, tzinfo=ZoneInfo("Europe/Rome"))

    @Tasks(manager).task
    def count(visits: Visits): ...

    visits = Visits(at=at, pages={"home": ("https://example.com", at)})
    stored = count.delay(visits).data["visits"]
    assert stored == visits
    for each in (stored.at, stored.pages["home"][1]):
        assert (each.tzinfo, each.fold) == (at.tzinfo, 1)

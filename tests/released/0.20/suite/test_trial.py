# test_trial.py
from datetime import datetime, timedelta

from freezegun import freeze_time


def test_a_trial_ends(bunqueue):
    with freeze_time(bunqueue.now) as frozen:  # or time_machine.travel(bunqueue.now, tick=False)
        bunqueue.on_advance(frozen.move_to)
        end = datetime.now() + timedelta(days=14)
        bunqueue.advance(days=14)
        assert datetime.now() == end

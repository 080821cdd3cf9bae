"""A reference model of the engine, simple instead of fast, which `tests/stateful` compares it with.

The model never chooses anything: the test tells it the ids and tokens of the engine, and which job
a pull returned. `next_ones` says which jobs that may be.

Not modelled: waits and wake-ups (`wait_for`, `wait_until_empty`, a pull with a timeout: nothing on
a virtual clock waits), workers and calls that only they make, the contents of events, timelines,
tags and stacks, `flush`, `backup` and `verify`, changes lost in a crash before their commit, the
bound on completed jobs (`keep_completed`, `max_completed_bytes`), more than 512 jobs that are due
at once, custom back-off functions, late background passes, a restart at which the clock has jumped.

Left open: the order of jobs that are lost in one recovery, the order in a listing of jobs that
entered their state in the same millisecond, when a job that is ready by a jump of the wall clock
became so, and whether a job whose ttl expired fails at a pull or at the next background pass.
"""

from .jobs import Dlq as Dlq
from .jobs import Limits as Limits
from .jobs import ModelJob as ModelJob
from .jobs import ModelQueue as ModelQueue
from .jobs import Stalls as Stalls
from .sequences import Sequences


class Model(Sequences):
    """The complete model, on the `clock` of the engine."""

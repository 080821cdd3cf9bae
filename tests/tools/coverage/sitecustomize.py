"""Lets coverage.py measure keepers and forked processes. The step `coverage` links this file into
its environment.

coverage.py starts in a child process through a `.pth` file. A keeper runs with `python -S`, which
skips those files, so this module removes the flag. The keepers of earlier releases retain the
flag, because they would otherwise import the installed package instead of their own.
"""

import functools
import os
import subprocess
import sys
from pathlib import Path

KEEPER = Path(__file__).resolve().parents[3] / "bunqueue_py/share/keeper/program.py"
start_process = subprocess.Popen.__init__


@functools.wraps(start_process)
def start_measured_process(self, args, *arguments, **options):
    if isinstance(args, list) and args[1:3] == ["-S", str(KEEPER)]:
        args = [args[0], *args[2:]]
    start_process(self, args, *arguments, **options)


def reset_locks_of_coverage():
    """If another thread holds one of these locks during a fork, the child hangs in its first
    measured function. coverage.py has no public way to reset the locks."""
    if module := sys.modules.get("coverage.collector"):
        for collector in module.Collector._collectors:
            collector.data_lock._at_fork_reinit()
            for tracer in collector.tracers:
                tracer.lock._at_fork_reinit()


subprocess.Popen.__init__ = start_measured_process
os.register_at_fork(after_in_child=reset_locks_of_coverage)

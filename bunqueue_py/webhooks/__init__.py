"""Reports the events of jobs to other programs over HTTP. Start at `calls.py`."""

from bunqueue_py.core.util.locks import package_holds_engine_locks

package_holds_engine_locks(__name__)

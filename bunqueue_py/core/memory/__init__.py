"""The engine that keeps its jobs in the memory of this process, and saves them in a storage."""

from bunqueue_py.core.util.locks import package_holds_engine_locks

package_holds_engine_locks(__name__)

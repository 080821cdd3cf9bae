"""The engine whose jobs are in a PostgreSQL database. It needs the extra `postgres`."""

from bunqueue_py.core.util.locks import package_holds_engine_locks

package_holds_engine_locks(__name__)

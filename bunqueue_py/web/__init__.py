"""A dashboard that an application mounts. Needs the extra `web`."""

from bunqueue_py.web.dashboard import Dashboard

__all__ = ["Dashboard"]

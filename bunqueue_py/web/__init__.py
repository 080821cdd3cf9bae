"""A dashboard that an application mounts. Needs the extra `web`."""

from .dashboard import Dashboard

__all__ = ["Dashboard"]

"""The integration for Sentry (extra `sentry`)."""

try:
    import sentry_sdk as _sentry_sdk  # noqa: F401
except ImportError as error:
    raise ImportError(
        "bunqueue_py.sentry needs sentry-sdk: pip install 'bunqueue-py[sentry]'"
    ) from error

from bunqueue_py.sentry.integration import BunqueueIntegration

__all__ = ["BunqueueIntegration"]

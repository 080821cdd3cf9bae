"""Opening and closing a manager: at import, at exit, in signal handlers and in tests."""

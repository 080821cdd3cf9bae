# conftest.py
pytest_plugins = ["bunqueue_py.testing.recording"]

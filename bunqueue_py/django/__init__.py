"""A backend for `django.tasks`, and the Django app that has the command `manage.py bunqueue`."""

from importlib.util import find_spec

if find_spec("django") is None or find_spec("django.tasks") is None:
    raise ImportError("bunqueue_py.django needs Python 3.12 and Django 6: pip install 'django>=6'")

from bunqueue_py.django.backend import Backend

__all__ = ["Backend"]

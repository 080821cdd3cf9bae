"""The commands of `manage.py`, each named by its file."""

"""The version of this library."""

# pyproject.toml reads this line. Importing `importlib.metadata` to ask for the installed version
# would add a tenth to the time of a short script.
VERSION = "0.21.0"

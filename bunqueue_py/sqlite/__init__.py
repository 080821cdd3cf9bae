"""Stores the state of the memory engine in one SQLite file."""

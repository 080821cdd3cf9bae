"""Helpers that tests of several folders use."""

from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
"""The root of the repository."""
ENGINES = ("memory", "file", "shared", "postgres")

"""Runs the command-line interface for `python -m bunqueue_py`."""

import sys

from bunqueue_py.cli import main

if __name__ == "__main__":
    sys.exit(main())

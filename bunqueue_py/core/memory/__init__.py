"""The engine that keeps its jobs in the memory of this process, and optionally in a file."""

"""The long-running process of `run` and `keep`: its start, its probes and its shutdown."""

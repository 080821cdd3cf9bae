"""How a worker claims jobs, calls its handlers and reports their outcomes."""

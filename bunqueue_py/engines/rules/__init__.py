"""The rules that all engines have in common. They get a `Context`, and never the jobs."""

"""The rules that all engines share. They get a `Context`, and never the engine's jobs."""

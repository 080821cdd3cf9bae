"""The logic that all engines share. These functions may take a `Context` (configuration, clock and
so on), but have no access to an engine's store of jobs."""

"""The parts of `State` that belong to the whole engine rather than to one shard."""

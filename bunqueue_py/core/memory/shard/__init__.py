"""The data structures of a shard. Their callers hold the shard's lock."""

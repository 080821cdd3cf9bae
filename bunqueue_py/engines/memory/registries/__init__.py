"""What a manager keeps outside the shards: results, dependencies, schedulers, workers,
subscriptions. Each class has a lock of its own, and calls nothing above it."""

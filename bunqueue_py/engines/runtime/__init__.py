"""What every engine runs in its own process: loops, waiters, subscriptions and webhooks."""

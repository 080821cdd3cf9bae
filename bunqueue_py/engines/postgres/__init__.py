"""Queues in a PostgreSQL database. Only `storage` can be imported without the extra `postgres`."""

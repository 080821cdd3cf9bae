"""The engine whose jobs are in a PostgreSQL database. It needs the extra `postgres`."""

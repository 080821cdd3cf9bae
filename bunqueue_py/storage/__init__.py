"""Where a manager stores its jobs: in memory, in an SQLite file, or in PostgreSQL."""

"""The operations on jobs and queues, as calls of the functions in `sql/`."""

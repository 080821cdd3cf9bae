"""Changes on request: remove, retry or promote jobs, and pause, drain or limit queues."""

"""The operations that read jobs and queues, or wait for them."""

"""The library without its add-ons: jobs, queues and workers in memory, and a storage's protocol."""

"""The data that engines, storages, clients and workers have in common, and the checks of that data.

- Jobs: their records, rows, options, links, steps, failures and logs.
- Queues: their settings, limits, schedulers and webhooks.
- Reports: events, the mailboxes that buffer events for listeners, searches and metrics.
- The application's functions: their import paths, type hints and options.
- Requests that accompany a run or a call: cancellation, `fail_fast` and `without_waiting`.
"""

# Alert rules for Prometheus. Name this file under `rule_files`, and adjust the thresholds.
groups:
  - name: bunqueue_py
    rules:
      - alert: Unhealthy
        expr: min(bunqueue_healthy) == 0
        for: 5m
        annotations:
          summary: "health() reports a problem. The command bunqueue-py health prints it"
      - alert: QueueIsBehind
        expr: max by (queue) (bunqueue_oldest_waiting_seconds) > 300 unless max by (queue) (bunqueue_queue_paused) == 1
        for: 5m
        annotations:
          summary: "A job of queue {{ $labels.queue }} has waited for {{ $value | humanizeDuration }}"
      - alert: HandlersHang
        expr: max by (queue) (bunqueue_hung_handlers) > 0
        for: 5m
        annotations:
          summary: "{{ $value }} handlers of queue {{ $labels.queue }} hang. The worker's log shows where"
      - alert: TaskFailsOften
        expr: >
          sum by (queue, task) (rate(bunqueue_task_runs_total{outcome=~"failed|timeout|lost"}[15m]))
          / sum by (queue, task) (rate(bunqueue_task_runs_total[15m])) > 0.1
        for: 15m
        annotations:
          summary: "{{ $value | humanizePercentage }} of the runs of {{ $labels.task }} fail"
      # The rule above misses a task that runs rarely, even if every run fails.
      # On a file, a crash resets the counter, so this rule also watches the number of dead letters.
      - alert: JobsFailPermanently
        expr: >
          max by (queue) (increase(bunqueue_jobs_total{outcome="failed"}[1h])) > 0
          or max by (queue) (bunqueue_jobs{state="failed"} - min_over_time(bunqueue_jobs{state="failed"}[1h])) > 0
        for: 1m
        annotations:
          summary: "Jobs of queue {{ $labels.queue }} have failed permanently in the last hour"
      - alert: StorageIsFailing
        expr: max(bunqueue_storage_failing) == 1
        for: 1m
        annotations:
          summary: "Changes cannot be written to the queue's file"
      - alert: NoWorker
        expr: absent(bunqueue_workers > 0)
        for: 5m
        annotations:
          summary: "No worker is running, or none can reach the storage"

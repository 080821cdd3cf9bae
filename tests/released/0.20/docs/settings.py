from bunqueue_py import ManagerConfig, QueueManager, SqliteStorage

config = ManagerConfig(keep_completed=1000, queue_size_alarm=10_000)
with QueueManager(SqliteStorage("jobs.db", lock_timeout=5), config=config) as manager:
    print(manager.counts().total)  # 0

"""The engine that keeps its jobs in the memory of this process, and saves them in a storage."""

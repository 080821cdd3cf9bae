"""`Worker`, and the executors that run its handlers on threads, as coroutines or in processes."""

"""Parts of the calls that wait for a job's result, a step or an empty queue."""

"""The engines, which keep the jobs. Start reading at `interface` and `operations`."""

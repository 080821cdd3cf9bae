"""What happens by itself in the background: the loop, and the tasks that it runs."""

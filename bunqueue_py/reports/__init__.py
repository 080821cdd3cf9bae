"""What both the command and the dashboard find out and say about jobs, flows and schedules."""

"""What a job is, apart from where it is stored: its record, options, back-off, failures, events."""

"""The operations' use of a file: saving changes, restoring them, and reading what left memory."""

"""The memory engine's persistence: what it writes to its storage, and what it reads back."""

"""The hint for a wait that no worker can end."""

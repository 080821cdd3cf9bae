"""Warnings of calls that are probably mistakes, and of waits that no worker will end."""

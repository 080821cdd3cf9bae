"""Warnings about calls that are probably mistakes, and about waits that no worker will end."""

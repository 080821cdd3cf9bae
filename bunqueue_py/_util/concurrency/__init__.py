"""Locks, threads, forks and signals."""

"""Warnings about declarations and calls of tasks that are probably mistakes."""

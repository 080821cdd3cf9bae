"""Warnings of declarations and calls of tasks that are probably mistakes."""

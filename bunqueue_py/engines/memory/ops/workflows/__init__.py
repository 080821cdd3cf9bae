"""Work in several parts: flows, dependencies and steps."""

"""Carries messages between the processes of one machine, over Unix sockets or named pipes."""

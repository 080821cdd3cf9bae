"""Several processes with one file: the owner serves the others over a socket."""

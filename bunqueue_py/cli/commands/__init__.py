"""The commands, and the parts that only one of them needs. `cli/dispatch.py` lists them."""

"""The tagged JSON of `JsonSerializer`, with its support for pydantic, numpy and pandas."""

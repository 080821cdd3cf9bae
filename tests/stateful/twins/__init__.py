"""Plays one random history on two twins, which must give the same answers after every call.

The fresh twin is in memory and never restarts. The aged twin is on a file, caches one result, and
is closed or killed between calls. No model is needed, so no model can copy a fault of the engine.

`histories.py` writes the calls, `app.py` has their tasks, `twin.py` makes them, and `compare.py`
finds and shrinks a difference. `allowed.py` names everything that a restart may change.
`guests.py` has a second pair of twins, whose calls come from connected processes.

    python -m tests.stateful.twins --histories 1000 [--guests]
"""

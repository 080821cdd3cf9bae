"""The keeper: a child process that owns a shared file in place of its parent.

Every call of a connected process needs the owner's interpreter, which handlers and views would keep
busy. The keeper runs none of the application's code, so it is always free to answer.

In the parent, `choice.py` decides when to start a keeper, and `to_keeper.py` starts it and talks to
it. In the keeper, `program.py` is the script, `service.py` opens the file, and `to_parent.py` talks
to the parent. `messages.py` is what the two send each other.
"""

"""The keeper: a child process that owns a shared file in place of its parent.

Every call of a connected process needs the owner's interpreter, which handlers and views would keep
busy. The keeper runs none of the application's code, so it is always free to answer.

In the parent, `choice.py` decides when to start a keeper, and `child.py` starts and answers it. In
the keeper, `program.py` is the script, `service.py` opens the file, and `parent.py` talks to the
parent. `messages.py` is what the two send each other. `collector.py` keeps the keeper's garbage
collections short.
"""

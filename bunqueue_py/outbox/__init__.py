"""Jobs that are added inside a transaction of the application.

`transaction` writes them into a table of the application's database, in any process. `relay` moves
them from there into the queue, in the process that has the queue. Only `table` speaks SQL.

The call is `manager.joining(connection)`; the room `join` is about processes that share a file.
"""

"""A backend for Django's tasks, and the Django app with its table and commands.

A task is a row in Django's database, which has its arguments, state and result. A record in a queue only
tells a worker which row to run. `backend` writes the row, and `sending` sends the record after the commit.
`running` starts a delivered task, and `calling` calls the task: on a thread, or in one of `processes`.

`worker` also mends the ways in which rows and records can part. The worker sends the records that their
senders could not send, `resending` finds the rows whose cluster or topic was replaced, and `losses` fails the
rows whose records are gone.
"""

__all__: list[str] = []

"""The errors that a task's result can have without the task's own doing."""


class TaskLostError(Exception):
    """The task's record has left the cluster, and no worker has stored an outcome."""


class TaskCancelledError(Exception):
    """`KraftBackend.cancel` has ended the task before its start."""

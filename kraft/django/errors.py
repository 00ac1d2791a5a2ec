"""The error that a task's result can have without the task's own doing."""


class TaskLostError(Exception):
    """The task's record has left the cluster, and no worker has stored an outcome."""

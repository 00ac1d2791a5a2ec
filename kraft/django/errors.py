"""The errors that a task's result can have without the task's own doing."""


class TaskLostError(Exception):
    """The task's record has left the cluster, and no worker has stored an outcome."""


class TaskCancelledError(Exception):
    """`KraftBackend.cancel` has ended the task before its start."""


class TaskTimeoutError(Exception):
    """The worker has ended the task, because the task has exceeded `--time-limit`."""


class TaskProcessError(Exception):
    """The process of a task has ended before the task, or has not started."""

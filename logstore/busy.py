"""The one answer of a log that cannot do something yet."""

from collections.abc import Callable


class Busy:
    """A queued change of files must end first, and the refused operation has not taken place.

    Wait until the change `is_over`, and then call the operation again. A node waits with `until_ready`
    (`kraft/server/stepping/log_waits.py`). The second call may answer Busy too, for a later change.
    """

    __slots__ = ("is_over", "waiters")

    def __init__(self) -> None:
        self.is_over = False
        """Whether the change has finished, or the log has failed or was deleted."""
        self.waiters: dict[Callable[[], None], None] = {}
        """The functions to call at the end, in the order of their arrival."""

    def end(self) -> None:
        """Mark the change as over, and call the waiters."""
        self.is_over = True
        waiters = self.waiters
        self.waiters = {}
        for waiter in waiters:
            waiter()

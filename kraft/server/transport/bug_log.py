"""Logs unexpected exceptions while the node keeps running."""

from collections import Counter

from kraft.process.events import Events


class BugLog:
    """Logs unexpected exceptions with their tracebacks, backing off on repeats.

    A rejected peer retries up to fifty times a second. So an exception is logged at its 1st, 2nd, 4th, 8th …
    occurrence. Up to `REMEMBERED` distinct exceptions are tracked.
    """

    REMEMBERED = 1000

    def __init__(self, events: Events) -> None:
        self._events = events
        self._counts: Counter[str] = Counter()

    def __call__(self, error: BaseException) -> None:
        """Log `error`, unless this repeat is suppressed."""
        innermost = error.__traceback__
        while innermost is not None and innermost.tb_next is not None:
            innermost = innermost.tb_next
        where = "" if innermost is None else f"{innermost.tb_frame.f_code.co_qualname}:{innermost.tb_lineno}"
        known = f"{type(error).__name__} {where}"
        if known not in self._counts and len(self._counts) >= self.REMEMBERED:
            known = ""
        self._counts[known] += 1
        count = self._counts[known]
        if count & (count - 1) == 0:
            self._events.error("request.failed", failure=error, occurrences=count)

"""Checks the keywords of `read` that say how `handle` treats a failing record."""

import re

from kraft.client.consuming.watched_topics import TopicSelection
from kraft.sdk.errors import UsageError
from kraft.sdk.flows.durations import seconds
from kraft.sdk.reading.options import ReadOptions
from kraft.sdk.typed_topic import checked_name

_LONGEST_DOUBLED = 60.0
"""Seconds at which a backoff stops doubling."""


class FailurePolicy:
    """The retries and the dead letter topic of a reader of `topics`; raises UsageError."""

    def __init__(self, options: ReadOptions, topics: TopicSelection, group: str | None) -> None:
        self.retries = options.get("retries", 0)
        if not isinstance(self.retries, int) or self.retries < 0:
            raise UsageError(f"retries={self.retries!r} is wrong. Pass an int of at least 0.")
        backoff = options.get("backoff", 1.0)
        self._backoff = backoff if callable(backoff) else seconds("backoff", backoff)
        name = options.get("dead_letter")
        self.dead_letter = name
        if name is None:
            return
        checked_name(name)
        if group is None:
            raise UsageError("A dead letter is committed together with a group's offset. Pass group=.")
        if topics.fullmatch(name) if isinstance(topics, re.Pattern) else name in topics:
            raise UsageError(f"The reader would read its own dead letters. Use a name other than {name!r}.")

    def pause(self, attempts: int) -> float:
        """Seconds between the failure of attempt number `attempts` and the next attempt."""
        if callable(self._backoff):
            return seconds("backoff", self._backoff(attempts))
        return doubled(self._backoff, attempts)


def doubled(first: float, attempts: int) -> float:
    """The pause after attempt number `attempts`: `first` seconds, doubled each time up to a minute."""
    return max(first, min(first * 2.0 ** min(attempts - 1, 64), _LONGEST_DOUBLED))

"""The pauses between the attempts of work that keeps failing."""


class Backoff:
    """Pauses that double from `first` up to `longest` seconds."""

    __slots__ = ("_first", "_longest", "_next")

    def __init__(self, first: float, longest: float) -> None:
        self._next = min(first, longest)
        self._first = self._next
        self._longest = longest

    @property
    def is_last_doubling(self) -> bool:
        """Whether the next pause is the last short pause. Callers log a lasting failure then, once.

        With pauses of 1, 2, 4, 5, 5 … seconds, this is true only before the pause of 4.
        """
        return self._next < self._longest <= 2 * self._next

    def next(self) -> float:
        """Count a failure, and return the seconds to pause."""
        pause = self._next
        self._next = min(2 * pause, self._longest)
        return pause

    def reset(self) -> None:
        """Start again with the first pause, after a success."""
        self._next = self._first

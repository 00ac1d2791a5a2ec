"""Judges what a `read_committed` reader finds in a compacted topic, given the writer's transactions."""

from collections.abc import Iterable, Iterator, Mapping

from chaos.judge.history import Outcome

KeyedValue = tuple[bytes, bytes | None]
"""A key and its value. None is a tombstone. No two records have the same value."""


class KeyHistory:
    """The transactions of one writer, in their order."""

    def __init__(self) -> None:
        self._possible: dict[bytes, list[bytes | None]] = {}
        """The values that each key may have: the last committed value, and later values of unknown fate."""
        self._readable: set[KeyedValue] = set()

    def ended(self, writes: Mapping[bytes, bytes | None], commit: Outcome) -> None:
        """Note a transaction. `commit` is REFUSED for an aborted transaction."""
        if commit is Outcome.REFUSED:
            return
        self._readable.update(writes.items())
        for key, value in writes.items():
            earlier = [] if commit is Outcome.ACKNOWLEDGED else self._possible.get(key, [None])
            self._possible[key] = [*earlier, value]

    def problems(self, read: Iterable[KeyedValue]) -> Iterator[str]:
        """The mistakes in a read of the whole topic, after the last transaction."""
        final: dict[bytes, bytes | None] = {}
        for key, value in read:
            final[key] = value
            if (key, value) not in self._readable:
                yield f"{key!r}={value!r} was read, and never committed"
        for key, possible in self._possible.items():
            if final.get(key) not in possible:
                yield f"{key!r} ends as {final.get(key)!r}, and the committed history says {possible}"

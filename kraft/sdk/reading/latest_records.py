"""The contents of a table: the latest record of each key, and the mapping over these records."""

from __future__ import annotations

import logging
from collections import OrderedDict
from collections.abc import ItemsView, Iterator, Mapping, ValuesView
from contextlib import suppress
from typing import TYPE_CHECKING, Any

from kraft.sdk.errors import FORKED, ClientClosedError, UsageError
from kraft.sdk.serializers import PLAIN_KEY
from kraft.sdk.typed_topic import TypedTopic

if TYPE_CHECKING:
    from kraft.sdk.reading.records import ConsumerRecord

_log = logging.getLogger(__name__)

_MOST_DELETIONS = 100_000
"""The latest tombstones that a table remembers. Partitions arrive in any order, so an older value of a
deleted key may follow from another partition."""
_WITHOUT_KEY = "the table of %s leaves out records without a key, such as offset %d of partition %d"
_MOVED_KEY = (
    "the table of %s has a key in several partitions, at offset %d of partition %d. The newer timestamp "
    "wins, but a deleted key can return unless each of its partitions has a tombstone"
)


class LatestRecords[K, V]:
    """The latest record of each key. One thread writes, and any thread may read."""

    def __init__(self, topic: TypedTopic[K, V]) -> None:
        self._topic = topic
        self._runtime = topic.runtime
        self._records: dict[Any, ConsumerRecord[K, V]] = {}
        self._deletions: OrderedDict[Any, tuple[int, int]] = OrderedDict()
        """The partition and the timestamp of each deleted key's tombstone."""
        self._warnings: set[str] = set()
        self.is_loaded = False
        self.failure: Exception | None = None

    def __repr__(self) -> str:
        return f"<Table of {len(self._records)} keys from {self._topic.name}>"

    def apply(self, record: ConsumerRecord[K, V]) -> None:
        """Store a record, or delete its key for a tombstone; raises DeserializationError for the key."""
        if record.raw_key is None:
            self._warn_once(_WITHOUT_KEY, record)
            return
        try:
            old = self._records.get(key := record.key)
        except TypeError:
            raise UsageError(
                f"A `{type(record.key).__name__}` cannot be the key of a table, because it is not hashable. "
                "Declare the key's class with frozen=True, or leave out key=."
            ) from None
        previous = self._deletions.get(key) if old is None else (old.partition, old.timestamp)
        if previous is not None:
            partition, timestamp = previous
            if partition != record.partition:  # the key has moved, as after partitions were added
                if old is not None or record.raw_value is not None:  # tombstones alone bring nothing back
                    self._warn_once(_MOVED_KEY, record)
                if timestamp > record.timestamp:
                    return
            self._deletions.pop(key, None)
        if record.raw_value is None:
            self._records.pop(key, None)
            self._deletions[key] = record.partition, record.timestamp
            if len(self._deletions) > _MOST_DELETIONS:
                self._deletions.popitem(last=False)
        else:
            self._records[key] = record

    def _warn_once(self, text: str, record: ConsumerRecord[K, V]) -> None:
        if text not in self._warnings:
            self._warnings.add(text)
            _log.warning(text, self._topic.name, record.offset, record.partition)

    def current(self) -> dict[Any, ConsumerRecord[K, V]]:
        """The records by key. Raises unless the records are complete and have followed the topic."""
        if self.failure is not None:
            raise self.failure.with_traceback(None)
        if not self.is_loaded:
            raise UsageError("The table is not open. Write `async with topic.table() as table:`.")
        if self._runtime.is_forked:
            raise ClientClosedError(FORKED)
        return self._records

    def record(self, key: K) -> ConsumerRecord[K, V]:
        """The latest record of a key; raises KeyError."""
        stored: object = key
        if self._topic.key_serializer is PLAIN_KEY:
            with suppress(TypeError, ValueError, OverflowError):
                stored = self._topic.key_serializer.encode(key)
        if (record := self.current().get(stored)) is None:
            raise KeyError(key)
        return record


class TableMapping[K, V](Mapping[K, V]):
    """The base of the asynchronous and the synchronous table. A loop sees the keys of its start."""

    def __init__(self, latest: LatestRecords[K, V]) -> None:
        self._latest = latest

    def __repr__(self) -> str:
        return repr(self._latest)

    def __getitem__(self, key: K) -> V:
        return self._latest.record(key).value

    def __contains__(self, key: Any) -> bool:
        try:
            self._latest.record(key)
        except KeyError:
            return False
        return True

    def __iter__(self) -> Iterator[K]:
        return iter(self._latest.current().copy())

    def __len__(self) -> int:
        return len(self._latest.current())

    def items(self) -> ItemsView[K, V]:
        """The keys and values of this moment."""
        return self.copy().items()

    def values(self) -> ValuesView[V]:
        """The values of this moment."""
        return self.copy().values()

    def copy(self) -> dict[K, V]:
        """A dictionary with the keys and values of this moment."""
        return {key: record.value for key, record in self._latest.current().copy().items()}

    def record(self, key: K) -> ConsumerRecord[K, V]:
        """The latest record of a key, with its timestamp, headers and position; raises KeyError."""
        return self._latest.record(key)

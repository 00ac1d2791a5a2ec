"""Reads the journal of `kraft copy` at the source, to learn which offsets there the way back has written."""

import asyncio
from collections import defaultdict
from collections.abc import Collection
from contextlib import suppress

import msgspec

from kafkawire.errors import ErrorCode
from kafkawire.private.copy_journal import JOURNAL_TOPIC, CopyCheckpoint, OffsetSet
from kraft.server.broker.base import BrokerBase
from kraft.server.broker.mirrors.source import SourceCluster, check
from kraft.server.broker.mirrors.source_log import SourceLog


class WayBackJournal:
    """The entries of some copies, by their keys. Each call of `catch_up` reads only the new entries."""

    def __init__(self, base: BrokerBase, source: SourceCluster) -> None:
        self._base = base
        self._source = source
        self._reading = asyncio.Lock()
        self._keys: set[str] = set()
        self._topic_id = b""
        self._log = SourceLog(base, source, JOURNAL_TOPIC, self._take)
        self._shared: defaultdict[tuple[str, int], OffsetSet] = defaultdict(OffsetSet)
        """The source's offsets whose records this cluster has too, by key and partition."""
        self._announcements: dict[str, CopyCheckpoint] = {}

    async def catch_up(self, keys: Collection[str]) -> None:
        """Read the entries with these keys, if the source has a journal. Raises KafkaError."""
        async with self._reading:
            for topic in (await self._source.metadata([JOURNAL_TOPIC])).topics:
                if topic.error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
                    return
                check(topic.error_code, f"the topic {JOURNAL_TOPIC}")
                if topic.topic_id != self._topic_id or not self._keys.issuperset(keys):
                    self._begin_anew(topic.topic_id, keys)
                await self._log.catch_up()

    def _begin_anew(self, topic_id: bytes, keys: Collection[str]) -> None:
        self._topic_id = topic_id
        self._keys = set(keys)
        self._log = SourceLog(self._base, self._source, JOURNAL_TOPIC, self._take)
        self._shared.clear()
        self._announcements.clear()

    def _take(self, _offset: int, key_bytes: bytes | None, value: bytes | None) -> None:
        """An entry of an aborted transaction counts too: the records that it states were stored before."""
        key = (key_bytes or b"").decode(errors="replace")
        if key not in self._keys:
            return
        with suppress(msgspec.DecodeError, UnicodeError):  # the records of such an entry count as late
            entry = msgspec.json.decode(value or b"", type=CopyCheckpoint)
            if entry.announced:
                self._announcements[key] = entry
                return
            self._announcements.pop(key, None)
            for partition, runs in (*entry.runs.items(), *entry.carried.items()):
                self._shared[key, partition].add(runs)

    def split(self, key: str, partition: int, offsets: range) -> tuple[list[range], bool]:
        """The late parts of `offsets`, and whether an unfinished portion of the way back hides others."""
        unexplained = self._shared[key, partition].missing_in(offsets)
        announced = OffsetSet()
        if key in self._announcements:
            announced.add(self._announcements[key].announced.get(partition, ()))
        late = [part for span in unexplained for part in announced.missing_in(span)]
        return late, late != unexplained

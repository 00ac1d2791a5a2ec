"""The namespace's compacted topic of bindings, from which senders learn the queues of other processes.

A record's key is a shared queue's `Binding` as a JSON array, or an `Announcement` or a `Mark` as a JSON
object.
"""

import asyncio
from collections.abc import AsyncIterator, Iterable
from contextlib import asynccontextmanager
from functools import lru_cache
from typing import TYPE_CHECKING, Literal

import msgspec

from kafkawire.errors import KafkaError
from kraft.celery.routing import Binding
from kraft.celery.topics import Topics
from kraft.sdk.client import Client
from kraft.sdk.outgoing import EncodedRecord
from kraft.sdk.runtime import ClientRuntime

if TYPE_CHECKING:
    from kraft.sdk.reading.table import AsyncTable

_RENEWAL_MS = 600_000
"""A declaration writes a stored binding again after this time, so the record's age shows a stale binding."""


class Announcement(msgspec.Struct, frozen=True, omit_defaults=True):
    """Tells of private queues: that an `exchange` has had such queues, or that `owner` has such a `queue`."""

    exchange: str = ""
    kind: str = ""
    queue: str = ""
    owner: str = ""


class Mark(msgspec.Struct, frozen=True, omit_defaults=True):
    """A fact about a shared queue, at the record's time.

    `prioritized`: a worker that reads priority topics has consumed the queue. `used`: see `expiry`.
    `closing`: the process `owner` may be deleting the queue; see `direct_queues`.
    """

    mark: Literal["prioritized", "used", "closing"]
    queue: str
    owner: str = ""


Entry = Binding | Announcement


class StoredBindings:
    """All methods run on the client's event loop."""

    def __init__(self, runtime: ClientRuntime, topics: Topics) -> None:
        self._runtime = runtime
        self._topics = topics
        self._table: AsyncTable[bytes, bytes] | None = None
        self._is_followed = False
        self._turn = asyncio.Lock()

    @asynccontextmanager
    async def _reading(self, *, fresh: bool) -> AsyncIterator[AsyncTable[bytes, bytes]]:
        """Open the table. Only a client that routes by bindings keeps following their topic."""
        async with self._turn:
            try:
                if (table := self._table) is not None:
                    try:
                        len(table)
                    except KafkaError:  # a table never recovers, for example from the deletion of its topic
                        self._table = None
                        await table.close()
                if self._table is None:
                    topic = Client(self._runtime).topic(await self._topics.of_bindings(), key=bytes)
                    self._table = await topic.table()
                elif fresh:
                    await self._table.catch_up()
                yield self._table
            finally:
                if not self._is_followed and (opened := self._table) is not None:
                    self._table = None
                    await opened.close()

    async def entries(self, *, fresh: bool = False) -> list[Entry]:
        """The stored entries. Without `fresh`, the list may lack the changes of the last milliseconds."""
        self._is_followed = True
        async with self._reading(fresh=fresh) as table:
            return [entry for key in table if isinstance(entry := _decoded(key), Entry)]

    async def bindings(self) -> dict[Binding, int]:
        """The shared queues' bindings, each with the time in ms at which it was last stored."""
        return await self._times(Binding)

    async def marks(self) -> dict[Mark, int]:
        """The marks, each with the time in ms at which it was last stored."""
        self._is_followed = True
        return await self._times(Mark)

    async def _times[E: (Binding, Mark)](self, kind: type[E]) -> dict[E, int]:
        async with self._reading(fresh=True) as table:
            entries = ((_decoded(key), key) for key in table)
            return {entry: table.record(key).timestamp for entry, key in entries if isinstance(entry, kind)}

    async def add(self, entry: Entry | Mark) -> None:
        """Store an entry, unless the entry was stored lately."""
        key = msgspec.json.encode(entry)
        async with self._reading(fresh=True) as table:
            if key in table and self._runtime.clock_ms() - table.record(key).timestamp < _RENEWAL_MS:
                return
        await self.put(entry)

    async def put(self, entry: Entry | Mark) -> None:
        """Store an entry with the present time."""
        topic = await self._topics.of_bindings()
        key = msgspec.json.encode(entry)
        await self._topics.send(EncodedRecord(topic, b"bound", key, timestamp_ms=self._runtime.clock_ms()))

    async def remove(self, entries: Iterable[Entry | Mark], *, confirms: bool = True) -> None:
        """Remove entries."""
        for entry in entries:
            record = EncodedRecord(await self._topics.of_bindings(), None, msgspec.json.encode(entry))
            await self._topics.send(record, confirms=confirms)
        if confirms and self._is_followed:
            await self.entries(fresh=True)


@lru_cache(4096)
def _decoded(key: bytes) -> Entry | Mark | None:
    try:
        if key.startswith(b'{"mark"'):
            return msgspec.json.decode(key, type=Mark)
        return msgspec.json.decode(key, type=Announcement if key.startswith(b"{") else Binding)
    except msgspec.DecodeError:
        return None

"""An object store in virtual time, which is slow, throttles, fails and goes away.

A request takes effect on the store's side, so a put also lands after its sender has died or given up.
"""

import asyncio
import random
from collections import Counter
from collections.abc import AsyncIterator, Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from enum import Enum
from functools import partial

from chaos.cluster.checks.invariants import ViolationError
from chaos.cluster.machines.loops import Simulator
from chaos.simulation.object_store import MemoryStore
from chaos.simulation.trace import Trace
from kafkawire.aliases import Buffer
from kraft.server.object_store.confirming import Receipt, put_confirmed
from kraft.server.object_store.store import ObjectStore, StoredObject
from logstore.remote.extents import BucketError, Extent, MissingObjectError, StoreFullError

LATENCY = (0.002, 0.015)
SLOW_LATENCY = (0.3, 1.5)
"""Seconds each way. Most slow reads outlast the wait of a fetch."""
TIMEOUT = 3.0
"""Seconds after which a request to an absent store fails, unless the connection is refused."""
LATE = (0.5, 8.0)
"""Seconds between the failure of a request and its late effect."""
LISTING_PAGE = 20


class Trouble(Enum):
    """The kinds of faults of a store."""

    SLOW = "store-slow"
    THROTTLES = "store-throttles"
    """Requests fail without an effect."""
    LOSES_REPLIES = "store-loses-replies"
    """Requests fail after their effect."""
    LATE = "store-late"
    """Puts and deletes fail, and take effect later."""
    FAILS_DELETES = "store-fails-deletes"
    """A delete removes some of its objects, and fails."""
    AWAY = "store-away"
    CHANGES_BITS = "store-changes-bits"
    """A bit of a new data object changes on its way, and the store checks no digest."""


@dataclass(frozen=True, eq=False)
class StoreFault:
    """Meets a `share` of the requests of one node, or of all nodes."""

    trouble: Trouble
    node_id: int | None = None
    share: float = 1.0


class Stores:
    """All prefixes of a history, by URL. A fault lasts while it is in `faults`."""

    def __init__(self, simulator: Simulator, rng: random.Random, trace: Trace) -> None:
        self.simulator = simulator
        self.rng = rng
        self.trace = trace
        self.faults: list[StoreFault] = []
        self.capacity: int | None = None
        """The bytes that each prefix takes, if they are limited."""
        self.bytes_in_flight = 0
        self.last_late_effect_at = 0.0
        """When the last change or failure comes that a fault has delayed, maybe beyond its own end."""
        self.met = Counter[str]()
        """The requests that have met each kind of trouble."""
        self.writers: dict[str, set[int]] = {}
        """The nodes that have put or deleted, by URL."""
        self.on_put: list[Callable[[str, str], None]] = []
        self.on_delete: list[Callable[[str, str], None]] = []
        """Observers get the URL and the name of each object that comes or goes."""
        self._prefixes: dict[str, MemoryStore] = {}
        self.ever_put: dict[str, bytes] = {}
        """All objects by name. Another prefix may have a copy under the same name."""
        self.reads: set[tuple[str, int]] = set()
        """The name and the position of each range that was requested."""
        self.lost: set[str] = set()
        """The objects that no request finds, until they are put back from the store's versioning."""

    def __getitem__(self, url: str) -> MemoryStore:
        if url not in self._prefixes:
            self._prefixes[url] = MemoryStore(url)
        return self._prefixes[url]

    async def open(self, node_id: int, url: str, _settings: Mapping[str, str]) -> ObjectStore:
        """`OpenStore` of a node."""
        return _NodeStore(self, self[url], node_id)

    def troubles(self, node_id: int) -> list[Trouble]:
        """Draw the troubles of one request."""
        found = [
            fault.trouble
            for fault in self.faults
            if fault.node_id in (None, node_id) and self.rng.random() < fault.share
        ]
        self.met.update(f"requests under {trouble.value}" for trouble in found)
        return found

    def note_late_effect(self, at: float) -> None:
        """See `last_late_effect_at`."""
        self.last_late_effect_at = max(self.last_late_effect_at, at)

    def store(self, url: str, name: str, data: bytes) -> None:
        """The effect of a put. Raises ViolationError, also for the name of a deleted object."""
        self.trace.note("put", url, name, len(data))
        if self.ever_put.setdefault(name, data) != data:
            raise ViolationError(f"{name} is overwritten in {url}")
        self[url].objects[name] = data
        for observer in self.on_put:
            observer(url, name)

    def count_reads(self, extents: Iterable[Extent]) -> int:
        """The number of these extents in `reads`."""
        return sum((extent.object_name, extent.position) in self.reads for extent in extents)

    def remove(self, url: str, names: Sequence[str]) -> None:
        """The effect of a delete."""
        for name in names:
            if self[url].objects.pop(name, None) is not None:
                self.trace.note("delete", url, name)
                for observer in self.on_delete:
                    observer(url, name)


class _NodeStore:
    """See `ObjectStore`."""

    def __init__(self, stores: Stores, prefix: MemoryStore, node_id: int) -> None:
        self.url = prefix.url
        self._stores = stores
        self._prefix = prefix
        self._node_id = node_id

    async def put(self, name: str, data: Buffer) -> None:
        self._prefix.requests.append(("put", name))
        stores = self._stores
        if stores.capacity is not None:
            used = sum(map(len, self._prefix.objects.values())) + stores.bytes_in_flight
            if used + len(data) > stores.capacity:
                await asyncio.sleep(self._latency(()))
                raise StoreFullError(f"{self.url} is full")
        is_new_data = name.startswith("data/") and name not in stores.ever_put
        stores.bytes_in_flight += len(data)
        try:
            await put_confirmed(
                self, name, data, partial(self._send, name, bytes(data), may_change=is_new_data)
            )
        finally:
            stores.bytes_in_flight -= len(data)

    async def _send(self, name: str, data: bytes, *, may_change: bool) -> Receipt:
        troubles = await self._admit()
        is_changed = may_change and troubles == [Trouble.CHANGES_BITS]

        def store() -> None:
            self._stores.store(self.url, name, data)
            if is_changed:
                self._prefix.objects[name] = data[:-1] + bytes([data[-1] ^ 1])

        await self._change(troubles, store)
        return Receipt(has_checked_digest=not is_changed)

    async def delete(self, names: Sequence[str]) -> None:
        self._prefix.requests.append(("delete", ""))
        troubles = await self._admit()
        if Trouble.FAILS_DELETES in troubles:
            names = [object_name for object_name in names if self._stores.rng.random() < 0.3]
            troubles = (*troubles, Trouble.LOSES_REPLIES)
        await self._change(troubles, partial(self._stores.remove, self.url, tuple(names)))

    async def get(self, name: str, position: int = 0, size: int | None = None) -> Buffer:
        self._stores.reads.add((name, position))
        troubles = await self._admit()
        await asyncio.sleep(self._latency(troubles))
        if name in self._stores.lost:
            raise MissingObjectError(f"{name} is missing in {self.url}")
        data = await self._prefix.get(name, position, size)
        await self._reply(troubles)
        return data

    async def list(self, folder: str) -> AsyncIterator[StoredObject]:
        """Each page is a request, and sees the objects of its own moment."""
        after = ""
        while True:
            troubles = await self._admit()
            page = sorted([stored async for stored in self._prefix.list(folder) if stored.name > after])
            page = [stored for stored in page if stored.name not in self._stores.lost]
            await self._reply(troubles)
            for stored in reversed(page[:LISTING_PAGE]):
                yield stored
            if len(page) <= LISTING_PAGE:
                return
            after = page[LISTING_PAGE - 1].name

    def _latency(self, troubles: Sequence[Trouble]) -> float:
        return self._stores.rng.uniform(*(SLOW_LATENCY if Trouble.SLOW in troubles else LATENCY))

    async def _admit(self) -> Sequence[Trouble]:
        troubles = self._stores.troubles(self._node_id)
        if Trouble.AWAY in troubles:
            wait = self._stores.rng.choice((TIMEOUT / 20, TIMEOUT))
            self._stores.note_late_effect(self._stores.simulator.now + wait)
            await asyncio.sleep(wait)
            raise BucketError(f"{self.url} cannot be reached")
        if Trouble.THROTTLES in troubles:
            await asyncio.sleep(10 * self._latency(()))
            raise BucketError(f"{self.url} answers 503 SlowDown")
        return troubles

    async def _change(self, troubles: Sequence[Trouble], effect: Callable[[], None]) -> None:
        stores = self._stores
        latency = self._latency(troubles)
        stores.writers.setdefault(self.url, set()).add(self._node_id)
        delay = stores.rng.uniform(*LATE) if Trouble.LATE in troubles else 0.0
        effect_at = stores.simulator.now + latency + delay
        if delay:
            stores.note_late_effect(effect_at)
        stores.simulator.call_at(effect_at, effect)
        await self._reply((*troubles, Trouble.LOSES_REPLIES) if delay else troubles, latency)

    async def _reply(self, troubles: Sequence[Trouble], after: float = 0.0) -> None:
        await asyncio.sleep(after + self._latency(troubles))
        if Trouble.LOSES_REPLIES in troubles:
            raise BucketError(f"{self.url} has closed the connection")

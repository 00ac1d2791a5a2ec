"""Counts the requests to stores. A listing or a deletion counts once, and the library's retries do not."""

from collections import Counter
from collections.abc import AsyncIterator, Iterator, Sequence
from contextlib import contextmanager

from kafkawire.aliases import Buffer
from kraft.server.object_store.store import ObjectStore, StoredObject
from logstore.remote.extents import BucketError, MissingObjectError


class StoreCounters:
    """Totals by verb: put, get, list and delete. A missing object is no error of the store."""

    def __init__(self) -> None:
        self.requests: Counter[str] = Counter()
        self.errors: Counter[str] = Counter()
        self.bytes: Counter[str] = Counter()


class CountedStore:
    """See `ObjectStore`."""

    def __init__(self, store: ObjectStore, counters: StoreCounters) -> None:
        self.url = store.url
        self._store = store
        self._counters = counters

    @contextmanager
    def _request(self, verb: str) -> Iterator[None]:
        self._counters.requests[verb] += 1
        try:
            yield
        except BucketError as error:
            self._counters.errors[verb] += 0 if isinstance(error, MissingObjectError) else 1
            raise

    async def put(self, name: str, data: Buffer) -> None:
        """See `ObjectStore`."""
        with self._request("put"):
            await self._store.put(name, data)
        self._counters.bytes["put"] += len(data)

    async def get(self, name: str, position: int = 0, size: int | None = None) -> Buffer:
        """See `ObjectStore`."""
        with self._request("get"):
            data = await self._store.get(name, position, size)
        self._counters.bytes["get"] += len(data)
        return data

    async def list(self, folder: str) -> AsyncIterator[StoredObject]:
        """See `ObjectStore`."""
        with self._request("list"):
            async for stored in self._store.list(folder):
                yield stored

    async def delete(self, names: Sequence[str]) -> None:
        """See `ObjectStore`."""
        with self._request("delete"):
            await self._store.delete(names)

"""A store that answers chosen requests wrongly, for a sweep over all requests of a backup."""

from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from enum import Enum
from functools import partial
from math import inf

from chaos.bucket.stores import Stores
from kafkawire.aliases import Buffer
from kraft.server.object_store.confirming import Receipt, put_confirmed
from kraft.server.object_store.store import ObjectStore, StoredObject
from logstore.remote.extents import BucketError, MissingObjectError

STALENESS = 1.0
"""Seconds by which a stale store lags."""


class Answer(Enum):
    """The kinds of wrong answers."""

    EMPTY = "empty"
    """A listing or a get has no content, a put loses its reply, and a delete succeeds without an effect."""
    STALE = "stale"
    """A listing shows an earlier state, and a get finds no object. A put or delete fails, and lands late."""
    PARTIAL = "partial"
    """The request covers every second object, or half of the bytes."""
    REFUSED = "refused"
    """The request fails without an effect."""


class FalseAnswers:
    """`choose` gets a description of each request, and returns None for the true answer."""

    def __init__(self, stores: Stores, choose: Callable[[str], Answer | None]) -> None:
        self.stores = stores
        self.choose = choose
        self._put_at: dict[tuple[str, str], float] = {}
        self._deleted_at: dict[tuple[str, str], float] = {}
        stores.on_put.append(partial(self._note, self._put_at))
        stores.on_delete.append(partial(self._note, self._deleted_at))

    def _note(self, times: dict[tuple[str, str], float], url: str, name: str) -> None:
        times[url, name] = self.stores.simulator.now

    async def open(self, node_id: int, url: str, settings: Mapping[str, str]) -> ObjectStore:
        """Takes the place of `Stores.open`."""
        return _FalseStore(self, await Stores.open(self.stores, node_id, url, settings))

    def earlier_listing(self, url: str, folder: str) -> list[StoredObject]:
        """The objects of STALENESS ago."""
        then = self.stores.simulator.now - STALENESS
        return [
            StoredObject(name, len(data))
            for name, data in self.stores.ever_put.items()
            if name.startswith(f"{folder}/")
            and self._put_at.get((url, name), inf) <= then < self._deleted_at.get((url, name), inf)
        ]


class _FalseStore:
    """See `ObjectStore`."""

    def __init__(self, answers: FalseAnswers, store: ObjectStore) -> None:
        self.url = store.url
        self._answers = answers
        self._stores = answers.stores
        self._store = store

    def _answer(self, request: str) -> Answer | None:
        answer = self._answers.choose(request)
        if answer is Answer.REFUSED:
            raise BucketError(f"{self.url} has refused the request")
        return answer

    def _fail_and_do_later(self, effect: Callable[[], None]) -> None:
        self._stores.simulator.call_at(self._stores.simulator.now + STALENESS, effect)
        raise BucketError(f"{self.url} has not responded")

    async def put(self, name: str, data: Buffer) -> None:
        await put_confirmed(self._store, name, data, partial(self._send, name, bytes(data)))

    async def _send(self, name: str, data: bytes) -> Receipt:
        answer = self._answer(f"put {name}")
        if answer is Answer.STALE:
            self._fail_and_do_later(partial(self._stores.store, self.url, name, data))
        await self._store.put(name, data)
        if answer is Answer.EMPTY:
            raise BucketError(f"{self.url} has closed the connection")
        if answer is Answer.PARTIAL:
            self._stores[self.url].objects[name] = data[: len(data) // 2]
        return Receipt(has_checked_digest=answer is None)

    async def delete(self, names: Sequence[str]) -> None:
        answer = self._answer(f"delete {min(names, default='')}")
        if answer is Answer.STALE:
            self._fail_and_do_later(partial(self._stores.remove, self.url, tuple(names)))
        if answer is Answer.PARTIAL:
            await self._store.delete(names[::2])
            raise BucketError(f"{self.url} has not deleted all objects")
        await self._store.delete(() if answer else names)

    async def get(self, name: str, position: int = 0, size: int | None = None) -> Buffer:
        answer = self._answer(f"get {name}")
        data = await self._store.get(name, position, size)
        if answer is Answer.STALE:
            raise MissingObjectError(f"{name} is missing in {self.url}")
        if answer is Answer.PARTIAL:
            return data[: len(data) // 2]
        return b"" if answer else data

    async def list(self, folder: str) -> AsyncIterator[StoredObject]:
        answer = self._answer(f"list {folder}")
        entries = sorted([stored async for stored in self._store.list(folder)])
        if answer is Answer.STALE:
            entries = self._answers.earlier_listing(self.url, folder)
        elif answer is not None:
            entries = entries[1::2] if answer is Answer.PARTIAL else []
        for stored in entries:
            yield stored

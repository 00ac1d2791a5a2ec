"""Puts the objects of one round, a few at a time."""

import asyncio
from typing import Final

from kraft.server.object_store.store import ObjectStore
from kraft.server.stepping.disk_threads import in_disk_thread
from logstore.remote.extents import BucketError, StoreFullError
from logstore.remote.upload.packing import LARGE_BYTES, NewObject, Packer

MAX_IN_FLIGHT: Final = 4


class Puts:
    """Uploads the objects that `packer` closes, in tasks of `group`. `failure` is the first error.

    Shared objects usually close last. A log advances only up to its first missing object, so a backlog that
    begins with a small segment would get nowhere if its large segments filled the store first. Therefore,
    while the store `is_short_of_room`, the shared objects go out with the next large object.
    """

    def __init__(
        self, store: ObjectStore, packer: Packer, group: asyncio.TaskGroup, *, is_short_of_room: bool
    ) -> None:
        self._is_short_of_room = is_short_of_room
        self.found_store_full = False
        self._store = store
        self._group = group
        self._in_flight = 0
        self._has_ended = asyncio.Event()
        self.packer = packer
        self.stored: set[str] = set()
        self.stored_bytes = 0
        self.failure: str | None = None

    async def send(self) -> None:
        """Begin to put the closed objects. Waits while too many are in flight."""
        if self._is_short_of_room and self.packer.closed:
            self.packer.close_all()
        while self.packer.closed:
            await self._at_most(MAX_IN_FLIGHT - 1)
            self._in_flight += 1
            self._group.create_task(self._put(self.packer.closed.popleft()))

    async def finish(self) -> None:
        """Put all objects so far, and wait for the outcomes."""
        self.packer.close_all()
        await self.send()
        await self._at_most(0)

    async def _at_most(self, count: int) -> None:
        while self._in_flight > count:
            self._has_ended.clear()
            await self._has_ended.wait()

    async def _put(self, new: NewObject) -> None:
        try:
            is_long_copy = len(new.parts) > 1 and new.size >= LARGE_BYTES
            data = await in_disk_thread(new.take_content) if is_long_copy else new.take_content()
            await self._store.put(new.name, data)
            self.stored.add(new.name)
            self.stored_bytes += new.size
        except BucketError as error:
            self.failure = self.failure or str(error)
            self.found_store_full |= isinstance(error, StoreFullError)
        finally:
            self._in_flight -= 1
            self._has_ended.set()

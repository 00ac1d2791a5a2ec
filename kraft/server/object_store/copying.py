"""Copies objects into another store under their names, so that no catalog or index page changes.

A copy counts only after it has been read back: a store may accept objects that it will not return.
"""

import asyncio
import contextlib
from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from kafkawire.aliases import Buffer
from kraft.server.object_store.confirming import are_equal
from kraft.server.object_store.reaching import reached_extents
from kraft.server.object_store.reading import read_extent
from kraft.server.object_store.store import ObjectStore
from kraft.server.object_store.verification import BAD_OBJECT
from logstore.remote.extents import BucketError, Extent, MissingObjectError
from logstore.remote.remote_log import RemoteLog
from replication.backups.catalog import Catalog, base_of
from replication.backups.names import DATA, data_number

COPIES_AT_ONCE: Final = 4


class CopyProgress:
    """The objects that have been read back from one store. A later attempt skips them."""

    def __init__(self) -> None:
        self.sizes: dict[str, int] = {}
        self.pages: set[Extent] = set()
        """The index pages below which all objects have been read back."""
        self.listed: dict[str, int] = {}
        """The sizes in the last listing. A former coordinator may have copied these objects."""

    async def compare_with(self, target: ObjectStore) -> None:
        """List the store, and forget each copy that is gone or has another size. Raises BucketError."""
        self.listed = {name: size async for name, size in target.list(DATA)}
        unchanged = {name: size for name, size in self.sizes.items() if self.listed.get(name) == size}
        if len(unchanged) < len(self.sizes):
            self.sizes = unchanged
            self.pages = set()


class ObjectCopy:
    """Each coroutine raises BucketError. An error of `BAD_OBJECT` is always about the sources."""

    def __init__(self, sources: Sequence[ObjectStore], target: ObjectStore, progress: CopyProgress) -> None:
        self._sources = sources
        self._target = target
        self._progress = progress

    async def copy_logs(self, logs: Iterable[RemoteLog], *, skips_bad_objects: bool = False) -> None:
        """Copy the objects that these logs need."""
        pages = set(self._progress.pages)
        failures: list[BucketError] = []
        needed: dict[str, list[Extent]] = {}
        async for extent in reached_extents(self._read_page, logs, pages):
            if extent.object_name not in self._progress.sizes:
                needed.setdefault(extent.object_name, []).append(extent)

        async def work(names: Iterator[str]) -> None:
            for name in names:
                try:
                    await self._copy_object(name, needed[name])
                except BucketError as error:
                    if not (skips_bad_objects and isinstance(error, BAD_OBJECT)):
                        failures.append(error)
                        return

        queue = iter(sorted(needed))  # the source's expiry deletes the oldest objects first
        await asyncio.gather(*(work(queue) for _ in range(COPIES_AT_ONCE)))
        if failures:
            raise failures[0]
        if not skips_bad_objects:
            self._progress.pages = pages

    async def copy_catalog(self, catalog: Catalog) -> None:
        """Copy a catalog after all its objects, so that each listed catalog can be restored."""
        await self.copy_logs(catalog.remote_logs())
        name = str(catalog.name)
        data = await self._from_sources(name)
        if (base := base_of(name, data)) is not None:
            await self._copy_object(base.object_name, [base])
        with contextlib.suppress(*BAD_OBJECT):  # a locked bucket would refuse a second put
            if are_equal(await self._target.get(name), data):
                return
        await self._put_and_read_back(name, data)

    async def _read_page(self, page: Extent) -> Buffer:
        if page.object_name in self._progress.listed:  # the sources may be gone, or may never have had it
            with contextlib.suppress(*BAD_OBJECT):
                return await read_extent([self._target], page)
        return await read_extent(self._sources, page)

    async def _copy_object(self, name: str, extents: Sequence[Extent]) -> None:
        if data_number(name) is None:  # a catalog also names the origins, even `file://`
            raise BucketError(f"{name[:100]!r} is not the name of a data object")
        if name in self._progress.listed or name in self._progress.sizes:
            with contextlib.suppress(*BAD_OBJECT):  # a bad copy is replaced
                self._progress.sizes[name] = len(_verified(await self._target.get(name), extents))
                return
        data = _verified(await self._from_sources(name), extents)
        await self._put_and_read_back(name, data)
        self._progress.sizes[name] = len(data)

    async def _from_sources(self, name: str) -> Buffer:
        for store in self._sources[:-1]:
            with contextlib.suppress(MissingObjectError):
                return await store.get(name)
        return await self._sources[-1].get(name)

    async def _put_and_read_back(self, name: str, data: Buffer) -> None:
        try:
            await self._target.put(name, data)
            stored = await self._target.get(name)
        except BAD_OBJECT as error:
            raise BucketError(str(error)) from None
        if not await asyncio.to_thread(are_equal, stored, data):
            raise BucketError(f"{self._target.url} returns different bytes for {name} than were written")


def _verified(data: Buffer, extents: Iterable[Extent]) -> Buffer:
    for extent in extents:
        extent.verify(memoryview(data)[extent.position : extent.position + extent.size])
    return data

"""Copies the objects of restored tiered topics into the own bucket, so that their origin can be deleted.

The objects keep their names, so no catalog or index page changes.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Iterable
from functools import partial
from typing import Final

from kraft.process.events import Events
from kraft.server.broker.bucket.access import BucketAccess
from kraft.server.broker.bucket.rounds.calls import Calls
from kraft.server.object_store.reaching import reached_extents
from kraft.server.object_store.reading import read_catalog, read_extent
from kraft.server.object_store.store import ObjectStore
from kraft.server.object_store.verification import BAD_OBJECT
from logstore.remote.extents import BucketError, Extent, MissingObjectError
from logstore.remote.remote_log import RemoteLog
from metadata.controller.commands.bucket_commands import FinishObjectCopy
from metadata.records import RestoredTopicRecord
from replication.backups.catalog import CatalogTopic
from replication.backups.names import DATA, data_number

COPIES_AT_ONCE: Final = 4

_Errors = tuple[type[BucketError], ...]


async def copy_from_origins(access: BucketAccess, calls: Calls) -> None:
    """Copy for each topic that the own catalog has taken over. Raises BucketError, KafkaError."""
    taken_over = access.catalog.topics if access.catalog is not None else {}
    due = [
        (restored, entry)
        for topic in access.image.topics
        if (restored := topic.restored) is not None and restored.needs_objects and not restored.needs_logs
        if (entry := taken_over.get(topic.topic_id.bytes)) is not None and not entry.behind
    ]
    if not due:
        return
    own = await access.store()
    present = {name async for name, _ in own.list(DATA)}
    failures = []
    for restored, entry in due:
        try:
            await _Copy(own, [await access.open(url) for url in restored.urls], present).topic(
                restored, entry
            )
        except BucketError as error:
            failures.append(f"{entry.name} still needs {restored.urls[0]}: {error}")
        else:
            await calls.command(FinishObjectCopy(own.url, restored.topic_id))
            Events("broker").info("restore.copied", topic=entry.name, origin=restored.urls[0])
    if failures:
        raise BucketError(failures[0])


class _Copy:
    def __init__(self, own: ObjectStore, origins: list[ObjectStore], present: set[str]) -> None:
        self._own = own
        self._origins = origins
        self._present = present

    async def topic(self, restored: RestoredTopicRecord, entry: CatalogTopic) -> None:
        await self._logs(entry.partitions)
        # Earlier restore points also need the records that were removed or uploaded again since. A bad
        # object among those must not keep the topic in its origin: no remedy would end that.
        with contextlib.suppress(*BAD_OBJECT):
            source = await read_catalog(self._origins[0], restored.catalog)
            saved = source.topics.get(restored.source_topic_id.bytes)  # a moved topic may be newer
            await self._logs(saved.partitions if saved is not None else (), skipped_errors=BAD_OBJECT)

    async def _logs(self, logs: Iterable[RemoteLog], skipped_errors: _Errors = ()) -> None:
        extents = reached_extents(partial(read_extent, [self._own, *self._origins]), logs, set())
        absent = {
            extent.object_name: extent async for extent in extents if extent.object_name not in self._present
        }
        queue = (absent[name] for name in sorted(absent))  # a living origin deletes the oldest first
        workers = (self._objects(queue, skipped_errors) for _ in range(COPIES_AT_ONCE))
        for failure in await asyncio.gather(*workers, return_exceptions=True):
            if failure is not None:
                raise failure

    async def _objects(self, queue: Iterable[Extent], skipped_errors: _Errors) -> None:
        for extent in queue:
            if data_number(extent.object_name) is None:  # a catalog also names the origins, even `file://`
                raise BucketError(f"{extent.object_name[:100]!r} is not the name of a data object")
            with contextlib.suppress(*skipped_errors):
                data = await self._get(extent.object_name)
                extent.verify(data[extent.position : extent.position + extent.size])
                await self._own.put(extent.object_name, data)
                self._present.add(extent.object_name)

    async def _get(self, name: str) -> memoryview:
        for store in self._origins[:-1]:
            with contextlib.suppress(MissingObjectError):
                return memoryview(await store.get(name))
        return memoryview(await self._origins[-1].get(name))

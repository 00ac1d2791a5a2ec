"""Copies the objects of restored tiered topics into the own bucket, so that their origin can be deleted."""

import contextlib

from kraft.process.events import Events
from kraft.server.broker.bucket.access import BucketAccess
from kraft.server.broker.bucket.rounds.calls import Calls
from kraft.server.object_store.copying import CopyProgress, ObjectCopy
from kraft.server.object_store.reading import read_catalog
from kraft.server.object_store.store import ObjectStore
from kraft.server.object_store.verification import BAD_OBJECT
from logstore.remote.extents import BucketError
from metadata.controller.commands.bucket_commands import FinishObjectCopy
from metadata.records import RestoredTopicRecord
from replication.backups.catalog import CatalogTopic


class OriginCopies:
    """The copies into one bucket. A topic needs its origin until all its objects have been read back."""

    def __init__(self, access: BucketAccess, calls: Calls) -> None:
        self._access = access
        self._calls = calls
        self._progress = CopyProgress()

    async def run_if_due(self) -> None:
        """Copy for each topic that the own catalog has taken over. Raises BucketError, KafkaError."""
        access = self._access
        taken_over = access.catalog.topics if access.catalog is not None else {}
        due = [
            (restored, entry)
            for topic, restored in access.image.topics.restored()
            if restored.needs_objects and not restored.needs_logs
            if (entry := taken_over.get(topic.topic_id.bytes)) is not None and not entry.behind
        ]
        if not due:
            self._progress = CopyProgress()
            return
        own = await access.store()
        await self._progress.compare_with(own)
        failures = []
        for restored, entry in due:
            try:
                await self._copy_topic(own, restored, entry)
            except BucketError as error:
                failures.append(f"{entry.name} still needs {restored.urls[0]}: {error}")
            else:
                await self._calls.command(FinishObjectCopy(own.url, restored.topic_id))
                Events("broker").info("restore.copied", topic=entry.name, origin=restored.urls[0])
        if failures:
            raise BucketError(failures[0])

    async def _copy_topic(self, own: ObjectStore, restored: RestoredTopicRecord, entry: CatalogTopic) -> None:
        if restored.urls == (own.url,):
            return
        origins = [await self._access.open(url) for url in restored.urls]
        copy = ObjectCopy(origins, own, self._progress)
        await copy.copy_logs(entry.partitions)
        # Earlier restore points also need the records that were removed or uploaded again since. A bad
        # object among those must not keep the topic in its origin: no remedy would end that.
        with contextlib.suppress(*BAD_OBJECT):
            source = await read_catalog(origins[0], restored.catalog)
            saved = source.topics.get(restored.source_topic_id.bytes)  # a moved topic may be newer
            await copy.copy_logs(saved.partitions if saved is not None else (), skips_bad_objects=True)

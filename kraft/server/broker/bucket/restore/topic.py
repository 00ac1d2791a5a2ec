"""Restores one topic from the cluster's own bucket."""

from __future__ import annotations

import asyncio
from typing import Final

from msgspec.structs import replace

from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.private.backups import RestoredTopic, RestorePoint, RestoreTopic
from kraft.server.broker.bucket.access import BucketAccess
from kraft.server.object_store.reading import list_catalogs, read_catalog
from kraft.server.object_store.secrets import metadata_of
from logstore.remote.extents import BucketError
from metadata.configs.bucket_keys import STORE_URL
from metadata.controller.bucket.restores import first_factor
from metadata.controller.commands.bucket_commands import BucketReply
from metadata.controller.commands.restore_commands import RestoreOneTopic
from metadata.controller.topics.topic_names import check_name
from metadata.image import INTERNAL_TOPICS
from replication.backups.catalog import Catalog
from replication.backups.choice import choose_catalog, time_of
from replication.backups.restored_metadata import backed_up_topic, source_of
from replication.restore_grace import grace_ms

TIMEOUT: Final = 15.0
"""Seconds for the command, and again for its records to arrive."""


class TopicRestores:
    """Answers one call at a time, since each call holds a catalog."""

    def __init__(self, access: BucketAccess) -> None:
        self._access = access
        self._busy = asyncio.Lock()

    async def restore(self, asked: RestoreTopic) -> RestoredTopic:
        """Create the topic; its logs follow. The caller has checked the rights. Raises KafkaError."""
        for name in (asked.topic, asked.name):
            check_name(name)
            if name in INTERNAL_TOPICS:
                raise KafkaError(ErrorCode.INVALID_REQUEST, f"{name} is restored only with the whole cluster")
        try:
            async with self._busy:
                return await self._restore(asked)
        except BucketError as error:
            raise KafkaError(ErrorCode.INVALID_REQUEST, str(error)) from None

    async def _restore(self, asked: RestoreTopic) -> RestoredTopic:
        base, url = self._access.base, self._access.image.bucket.url
        if not url:
            raise BucketError(f"the cluster has no bucket. Set {STORE_URL}")
        catalog = await self._catalog(url, asked)
        name, image = catalog.name, await asyncio.to_thread(metadata_of, catalog, None)
        if (source := image.topics.get(asked.topic)) is None:
            raise BucketError(
                f"the restore point {name.number}, of {time_of(name)}, has no topic {asked.topic}. "
                f"`kraft backups describe --at {name.number}` lists its topics"
            )
        topic = replace(backed_up_topic(image, source), name=asked.name, mirrored=None)
        command = RestoreOneTopic(source_of(url, catalog), topic, asked.validate_only)
        reply = await base.controller.call(command, TIMEOUT)
        assert isinstance(reply, BucketReply)
        await base.metadata.wait_until(lambda own: own.offset >= reply.offset, TIMEOUT)
        config = base.configuration.log_config_for(base.metadata.image, topic.configs)
        return RestoredTopic(
            RestorePoint(name.number, name.time_ms, name.is_whole),
            topic.partitions,
            first_factor(base.metadata.image, topic),
            sum(each.size for each in catalog.topics[source.topic_id.bytes].partitions),
            grace_ms(config),
            was_mirrored=source.is_read_only,
            has_tasks=config.retention_keep_unfinished_tasks,
        )

    async def _catalog(self, url: str, asked: RestoreTopic) -> Catalog:
        store, newest = await self._access.open(url), await self._access.current_catalog()
        bucket = self._access.image.bucket
        last = bucket.next_number - 1
        if newest is not None and asked.at_ms is None and asked.number is None:
            last = newest.deleted.get(asked.topic, last)
        names = [each for each in await list_catalogs(store) if each.number >= bucket.expired_below]
        names = [each for each in names if each.number <= last] or names[:1]
        return await read_catalog(
            store, str(choose_catalog(url, names, at_ms=asked.at_ms, number=asked.number))
        )

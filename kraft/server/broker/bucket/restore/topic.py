"""Restores one topic from the cluster's own bucket.

Under its own name, the topic returns with its priority and delay topics, and with its groups' positions.
Under another name it is a copy to look at, which no application knows.
"""

import asyncio
from collections.abc import Callable
from typing import Final

from msgspec.structs import replace

from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.priorities import priority_topics_of, side_topics_of
from kafkawire.private.backups import RestoredTopic, RestoreTopic
from kraft.server.broker.bucket.access import BucketAccess
from kraft.server.broker.bucket.restore.topic_choice import TopicChoice, TopicSearch
from kraft.server.data_directories import id_text
from kraft.server.object_store.reading import list_catalogs
from kraft.server.object_store.secrets import metadata_of
from kraft.server.object_store.table_checks import saved_tables, table_fault, url_of_files
from logstore.remote.extents import BucketError
from metadata.configs.bucket_keys import STORE_URL
from metadata.configs.topic_keys import BACKUP_ENABLE, TIERING
from metadata.controller.bucket.restores import first_factor
from metadata.controller.commands.bucket_commands import BucketReply, ConfirmMetadata
from metadata.controller.commands.restore_commands import BackedUpTopic, RestoreOneTopic, SideTopic
from metadata.controller.topics.topic_names import check_name
from metadata.image import CONSUMER_OFFSETS, INTERNAL_TOPICS, MetadataImage, TopicImage
from metadata.levels import Level, allows
from metadata.records import IcebergTableRecord
from replication.backups.catalog import Catalog
from replication.backups.newer_data import point_of
from replication.backups.restored_metadata import backed_up_topic, source_of
from replication.restore_grace import grace_ms

TIMEOUT: Final = 15.0
"""Seconds for the command, and again for its records to arrive."""


class TopicRestores:
    """Answers one call at a time, since each call keeps a catalog in memory."""

    def __init__(self, access: BucketAccess) -> None:
        self._access = access
        self._busy = asyncio.Lock()

    async def restore(self, asked: RestoreTopic, check_rights: Callable[[str, str], None]) -> RestoredTopic:
        """Create the topic; its logs follow. Raises KafkaError.

        The caller has checked the rights for the topic. `check_rights` takes a side topic's old and new name.
        """
        for name in (asked.topic, asked.name):
            check_name(name)
            if name in INTERNAL_TOPICS:
                raise KafkaError(ErrorCode.INVALID_REQUEST, f"{name} is restored only with the whole cluster")
        try:
            async with self._busy:
                return await self._restore(asked, check_rights)
        except BucketError as error:
            raise KafkaError(ErrorCode.INVALID_REQUEST, str(error)) from None

    async def _restore(self, asked: RestoreTopic, check_rights: Callable[[str, str], None]) -> RestoredTopic:
        base = self._access.base
        url = self._access.image.bucket.url
        if not url:
            raise BucketError(f"the cluster has no bucket. Set {STORE_URL}")
        is_whole = asked.name == asked.topic and allows(self._access.image, Level.SAFE_DEFAULTS)
        choice = await self._choose(url, asked, is_whole=is_whole)
        chosen = choice.chosen
        if chosen.topic.left_out_ends is not None:
            raise BucketError(
                f"the restore point {chosen.catalog.name.number} has no records of {asked.topic}, because "
                f"the topic had {BACKUP_ENABLE}=false. Choose an earlier point with --at"
            )
        saved_image = await asyncio.to_thread(metadata_of, chosen.catalog, None)
        saved_topic = saved_image.topics.find(chosen.topic_id)
        if saved_topic is None:
            raise BucketError(f"{chosen.catalog.name} is damaged: its metadata lack the topic {asked.topic}")
        topic = replace(_as_restored(saved_image, saved_topic, asked), name=asked.name)
        table, table_warning = await self._restored_table(url, saved_image, asked.topic)
        missing = self._missing_side_topics(saved_image, asked.topic)
        side_topics = []
        for side in missing if is_whole else ():
            if _has_records(chosen.catalog, side):
                check_rights(side.name, side.name)
                self._check_unused(asked, side.name)
                side_table, side_warning = await self._restored_table(url, saved_image, side.name)
                table_warning = table_warning or side_warning
                side_topics.append(SideTopic(_as_restored(saved_image, side, asked), side_table))
        returning = tuple(side.topic.name for side in side_topics)
        possible = side_topics_of(asked.topic) if is_whole else []
        existing = [name for name in possible if name in self._access.image.topics]
        family = (topic, *(side.topic for side in side_topics))
        logs = [
            log for member in family for log in chosen.catalog.topics[member.source_topic_id.bytes].partitions
        ]
        command = RestoreOneTopic(
            source=source_of(url, chosen.catalog),
            topic=topic,
            validate_only=asked.validate_only,
            table=table,
            with_groups=is_whole and CONSUMER_OFFSETS in saved_image.topics,
            side_topics=tuple(side_topics),
        )
        await self._send(command)
        config = base.configuration.log_config_for(base.metadata.image, topic.configs)
        return RestoredTopic(
            restore_point=point_of(chosen.catalog.name),
            partitions=topic.partitions,
            replication_factor=first_factor(base.metadata.image, topic),
            size=sum(log.size for log in logs),
            grace_ms=grace_ms(config),
            was_mirrored=saved_topic.is_read_only,
            has_tasks=config.retention_keep_unfinished_tasks,
            topic_id=id_text(chosen.topic_id),
            records=sum(log.end_offset - log.start_offset for log in logs),
            behind=len(chosen.topic.behind),
            may_split_transactions=chosen.may_split_transactions,
            newer=choice.newer,
            other_topics=choice.other_topics,
            other_topic_count=choice.other_topic_count,
            table_rows=None if table is None else table.rows,
            table_warning=table_warning,
            with_groups=is_whole,
            side_topics=returning,
            left_out=tuple(side.name for side in missing if side.name not in returning),
            left_as_they_are=tuple(name for name in existing if name not in returning),
        )

    def _missing_side_topics(self, saved_image: MetadataImage, topic: str) -> list[TopicImage]:
        """The topic's saved priority and delay topics that have been deleted since."""
        saved = filter(None, map(saved_image.topics.get, side_topics_of(topic)))
        return [side for side in saved if side.topic_id not in self._access.image.topics.by_id]

    def _check_unused(self, asked: RestoreTopic, side_topic: str) -> None:
        """If the topic itself exists too, the controller refuses the command, or sees a repetition."""
        topics = self._access.image.topics
        if side_topic in topics and asked.name not in topics:
            raise KafkaError(
                ErrorCode.TOPIC_ALREADY_EXISTS,
                f"{side_topic} holds tasks of {asked.topic}, and has been created anew since the restore "
                "point. Delete that topic to get the saved tasks back, or choose another name with --as",
            )

    async def _restored_table(
        self, own_url: str, saved_image: MetadataImage, topic: str
    ) -> tuple[IcebergTableRecord | None, str | None]:
        """The record of the new topic's Iceberg table, or the reason why the saved table does not return."""
        access = self._access
        saved = saved_tables(saved_image).get(topic)
        if saved is None:
            return None, None
        url = await url_of_files(await access.open(own_url), saved_image, saved)
        fault = "the cluster needs `kraft features upgrade` for that"
        if allows(access.image, Level.RESTORABLE_TABLES):
            try:
                fault = await table_fault(await access.open(url), saved, {})
            except BucketError as error:
                if url == own_url:
                    raise
                fault = str(error)  # a former bucket may be gone for good, which must not block the records
        if fault:
            return None, (
                f"the topic's Iceberg table with {saved.rows:,} rows is not restored: {fault}. "
                "A new table lacks the rows whose records were no longer in the topic."
            )
        begun = replace(saved, folder=access.token(), url=url, current_ms=access.base.clock.wall_ms())
        return replace(begun, metadata="", source=saved.version), None

    async def _send(self, command: ConfirmMetadata | RestoreOneTopic) -> None:
        """Send a command to the controller, and wait until this broker's metadata have its effect."""
        base = self._access.base
        reply = await base.controller.call(command, TIMEOUT)
        assert isinstance(reply, BucketReply)
        if not await base.metadata.wait_until(lambda image: image.offset >= reply.offset, TIMEOUT):
            raise KafkaError(ErrorCode.REQUEST_TIMED_OUT, "the metadata did not arrive in time")

    async def _choose(self, url: str, asked: RestoreTopic, *, is_whole: bool) -> TopicChoice:
        await self._send(ConfirmMetadata())  # or a broker with late metadata would miss the newest catalog
        store = await self._access.open(url)
        newest = await self._access.current_catalog()
        bucket = self._access.image.bucket
        listing = await list_catalogs(store, with_kept=True)
        unexpired = [name for name in listing if not self._access.image.has_given_up(str(name), name.number)]
        committed = [name for name in unexpired if name.number < bucket.next_number]
        priorities = priority_topics_of(asked.topic) if is_whole else []
        deleted = {name for name in priorities if name not in self._access.image.topics}
        return await TopicSearch(store, committed, newest, asked).choose(deleted)


def _as_restored(saved_image: MetadataImage, saved: TopicImage, asked: RestoreTopic) -> BackedUpTopic:
    topic = replace(backed_up_topic(saved_image, saved), mirrored=None)
    if not asked.untiered:
        return topic
    tiering_keys = {key.name for key in TIERING}
    kept = {name: value for name, value in topic.configs.items() if name not in tiering_keys}
    return replace(topic, configs=kept)


def _has_records(catalog: Catalog, topic: TopicImage) -> bool:
    saved = catalog.topics.get(topic.topic_id.bytes)
    return saved is not None and saved.left_out_ends is None and not saved.is_pending

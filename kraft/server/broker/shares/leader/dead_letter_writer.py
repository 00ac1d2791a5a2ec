"""Writes the dead letters of one share partition, and never gives up.

Kafka archives a record after five failed attempts, or at once with a wrong configuration. Here the record
stays Archiving until its letter is committed, and retention spares the record meanwhile, if the letters'
sponsor may change the retention.
"""

from __future__ import annotations

from collections.abc import Callable
from itertools import islice
from typing import Final

from coordinator.share.partition import SharePartition
from kafkawire.compression import Compression
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.records import BATCH_OVERHEAD, build_batch
from kraft.process.events import Events
from kraft.server.broker.shares.leader.context import LeaderContext
from kraft.server.broker.shares.leader.dead_letter_appends import NO_ROOM, send_dead_letters
from kraft.server.broker.shares.leader.dead_letter_rights import DeadLetterRights
from kraft.server.broker.shares.leader.dead_letters import DeadLetterReader, Letter, grouped
from logstore.disk.storage import StorageError
from logstore.steps import guarded, in_thread
from metadata.configs.keys import TOPIC_KEYS, value_of
from metadata.controller.commands.all_commands import ConfigEntry, CreateTopics, CreateTopicsReply, NewTopic
from metadata.image import MetadataImage, TopicImage
from replication.leader import LeaderRole
from replication.partition import LocalReplica

FIRST_PAUSE: Final = 0.1
LONGEST_PAUSE: Final = 10.0
"""Seconds between attempts. A change of topics, configs, features or ACLs ends the pause."""
CREATION_TIMEOUT: Final = 5.0
LETTERS_AT_ONCE: Final = 200
ROOM_FOR_HEADERS: Final = 64 * 1024
"""Bytes by which a created topic's `max.message.bytes` exceeds that of the records' topic."""

_ENABLE: Final = "errors.deadletterqueue.group.enable"


class DeadLetters:
    """The dead letters of `core`. `on_archived` is called after each change of `core`."""

    def __init__(
        self,
        world: LeaderContext,
        replica: LocalReplica,
        core: SharePartition,
        events: Events,
        on_archived: Callable[[], None],
    ) -> None:
        self._world = world
        self._context = world.context
        self._replica = replica
        self._role = replica.role
        self._core = core
        self._events = events
        self._on_archived = on_archived
        self.problem: KafkaError | None = None
        """The reason why the latest attempt has failed."""

    @property
    def gives_way(self) -> bool:
        """Whether the letters wait for room, which only retention of their own records might make."""
        is_full = isinstance(self._role, LeaderRole) and bool(self._role.full)
        return is_full and self.problem is not None and self.problem.code is NO_ROOM

    def _rights(self) -> DeadLetterRights:
        return DeadLetterRights(self._context, self._core.key.group_id)

    def _hold_retention(self) -> None:
        oldest = next(self._core.dead_records(), None)
        if oldest is not None and not self.gives_way and self._rights().may_hold(self._replica.topic):
            self._replica.retention_holds[self] = oldest.offset
        else:
            self._replica.retention_holds.pop(self, None)

    async def run(self) -> None:
        """Write letters until no record awaits a letter."""
        pause = FIRST_PAUSE
        try:
            while next(self._core.dead_records(), None) is not None:
                self._hold_retention()
                image = self._context.metadata.image
                try:
                    await self._write_all()
                except KafkaError as error:
                    self._report(error)
                    self._hold_retention()
                    await self._pause(image, pause)
                    pause = min(2 * pause, LONGEST_PAUSE)
                else:
                    if self.problem is not None:
                        self._events.info("share.dead_letters.resumed")
                    self.problem, pause = None, FIRST_PAUSE
        finally:
            self._replica.retention_holds.pop(self, None)

    def _report(self, error: KafkaError) -> None:
        if self.problem is None or self.problem.code is not error.code:
            topic, records = self._core.settings.dead_letter_topic, self._core.awaiting_dead_letter
            self._events.warning("share.dead_letters.waiting", to=topic, records=records, reason=str(error))
        self.problem = KafkaError(error.code, error.message)  # without the traceback, which has the letters

    async def _pause(self, tried: MetadataImage, seconds: float) -> None:
        def has_changed(image: MetadataImage) -> bool:
            return not (
                image.configs is tried.configs
                and image.topics is tried.topics
                and image.features is tried.features
                and image.acls is tried.acls
            )

        await self._context.metadata.wait_until(has_changed, seconds)

    async def _write_all(self) -> None:
        """Try each letter once. A letter that is too large, or awaits a repair, holds back no other."""
        core, offset = self._core, 0
        problem: KafkaError | None = None
        while dead := list(islice(core.dead_records(offset), LETTERS_AT_ONCE)):
            if not core.settings.dead_letter_topic:
                if self._world.wants_letters(core.key.group_id):
                    raise KafkaError(ErrorCode.UNSUPPORTED_VERSION, "dead letters need share.version 2")
                self._drop_all()
                return
            topic = await self._topic(core.settings.dead_letter_topic)
            config = self._context.configuration.log_config(self._context.metadata.image, topic.name)
            limit = min(config.max_message_bytes, config.segment_bytes)
            copies, committed = core.settings.dead_letter_copies_record, core.settings.read_committed
            reader = DeadLetterReader(
                self._replica, core.key.group_id, dead, copies=copies, read_committed=committed
            )
            for group in grouped(await self._read(reader), limit - BATCH_OVERHEAD):
                batch = await self._build(group, limit)
                if len(batch) <= limit:
                    await self._send(topic, group, batch)
                elif problem is None:
                    sizes = f"{len(batch)} bytes, and max.message.bytes of {topic.name} allows {limit}"
                    reason = f"the letter of offset {group[0].offset} has {sizes}"
                    problem = KafkaError(ErrorCode.MESSAGE_TOO_LARGE, reason)
            offset, problem = reader.next_offset, problem or reader.damage
        if problem is not None:
            raise problem

    def _drop_all(self) -> None:
        """Archive the records without letters: the operator has taken the group's topic away."""
        dead = list(self._core.dead_records())
        self._events.warning("share.dead_letters.dropped", records=len(dead), first_offset=dead[0].offset)
        for record in dead:
            self._core.archive(record.offset, has_dead_letter=False)
        self.problem = None
        self._on_archived()

    async def _read(self, reader: DeadLetterReader) -> list[Letter]:
        def check_role() -> None:
            if self._replica.role is not self._role:
                raise KafkaError(ErrorCode.NOT_LEADER_OR_FOLLOWER)

        try:
            return await self._world.records.search(guarded(reader.read(), check_role))
        except StorageError as error:
            self._context.on_storage_failure(error)
            raise KafkaError(ErrorCode.KAFKA_STORAGE_ERROR, str(error)) from error

    async def _build(self, group: list[Letter], limit: int) -> bytes:
        """A batch of letters. A record that needed compression in its own topic is compressed again."""
        now_ms, codec = self._context.clock.wall_ms(), group[0].compression
        records = [(now_ms, each.key, each.value, each.headers) for each in group]
        if codec is Compression.NONE or BATCH_OVERHEAD + group[0].size <= limit:
            return build_batch(records)
        return await self._world.records.search(in_thread(lambda: build_batch(records, compression=codec)))

    async def _send(self, topic: TopicImage, group: list[Letter], batch: bytes) -> None:
        await send_dead_letters(self._context, topic, self._replica.index % len(topic.partitions), batch)
        for letter in group:
            self._core.archive(letter.offset, has_dead_letter=True)
        self._on_archived()

    async def _topic(self, name: str) -> TopicImage:
        """The dead letter topic, if the configuration allows its use. Raises KafkaError."""
        settings, metadata = self._core.settings, self._context.metadata
        if not name.startswith(settings.dead_letter_prefix):
            reason = f"the name must start with {settings.dead_letter_prefix}"
            raise KafkaError(ErrorCode.INVALID_TOPIC_EXCEPTION, reason)
        self._rights().check_letters(self._replica.topic, name)
        if name not in metadata.image.topics and settings.dead_letter_auto_create:
            self._rights().check_creation(name)
            await self._create(name)
        topic = metadata.image.topics.get(name)
        if topic is None:
            raise KafkaError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, f"create {name} with {_ENABLE}=true")
        if not value_of(TOPIC_KEYS[_ENABLE], self._context.configuration.layers(metadata.image, name)):
            raise KafkaError(ErrorCode.INVALID_CONFIG, f"set {_ENABLE}=true on {name}")
        return topic

    async def _create(self, name: str) -> None:
        largest = min(self._replica.log.config.max_message_bytes + ROOM_FOR_HEADERS, 2**31 - 1)
        values = {_ENABLE: "true", "message.timestamp.type": "CreateTime", "max.message.bytes": str(largest)}
        topic = NewTopic(name, configs=tuple(ConfigEntry(*each) for each in values.items()))
        reply = await self._context.controller.call(CreateTopics((topic,)), CREATION_TIMEOUT)
        assert isinstance(reply, CreateTopicsReply)
        (result,) = reply.topics
        if result.error_code not in (ErrorCode.NONE, ErrorCode.TOPIC_ALREADY_EXISTS):
            raise KafkaError(ErrorCode(result.error_code), result.error_message or "")
        await self._context.metadata.wait_until(lambda image: name in image.topics, CREATION_TIMEOUT)

"""Writes the dead letters of one share partition, and never gives up.

Kafka archives a record after five failed attempts, or at once with a wrong configuration. Here the record
stays Archiving until its dead letter is committed. Retention spares the record meanwhile, if the group's
sponsor may change the retention.
"""

from collections.abc import Callable
from itertools import islice
from typing import Final

from coordinator.share.partition import SharePartition
from kafkawire.compression import Compression
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.records import BATCH_OVERHEAD, build_batch
from kraft.process.events import Events
from kraft.server.backoff import Backoff
from kraft.server.broker.shares.leader.context import LeaderContext
from kraft.server.broker.shares.leader.dead_letter_appends import NO_ROOM, send_dead_letters
from kraft.server.broker.shares.leader.dead_letter_rights import DeadLetterRights
from kraft.server.broker.shares.leader.dead_letters import DeadLetter, DeadLetterReader, grouped
from logstore.disk.storage import StorageError
from logstore.steps import guarded, in_thread
from metadata.configs.keys import TOPIC_KEYS, value_of
from metadata.controller.commands.all_commands import ConfigEntry, CreateTopics, CreateTopicsReply, NewTopic
from metadata.durability import DEFAULT_FACTOR, MIN_ISR, factor_to_follow, possible_factor
from metadata.image import MetadataImage, TopicImage
from replication.holds import RetentionHold
from replication.leader import LeaderRole
from replication.partition import LocalReplica

FIRST_BACKOFF: Final = 0.1
LONGEST_BACKOFF: Final = 10.0
"""Seconds between attempts. A change of topics, configs, features or ACLs ends the backoff."""
CREATION_TIMEOUT: Final = 5.0
DEAD_LETTERS_AT_ONCE: Final = 200
ROOM_FOR_HEADERS: Final = 64 * 1024
"""Bytes by which a created topic's `max.message.bytes` exceeds that of the records' topic."""

_ENABLE: Final = "errors.deadletterqueue.group.enable"


class DeadLetterWriter:
    """Writes the dead letters of `core` in `task`. `on_archived` is called after each change of `core`."""

    def __init__(
        self,
        context: LeaderContext,
        replica: LocalReplica,
        core: SharePartition,
        events: Events,
        on_archived: Callable[[], None],
    ) -> None:
        self._context = context
        self._broker = context.broker
        self._replica = replica
        self._role = replica.role
        self._core = core
        self._events = events
        self._on_archived = on_archived
        self._hold: RetentionHold[LocalReplica] = RetentionHold("dead letters", 0)
        self.problem: KafkaError | None = None
        """The reason why the latest attempt has failed."""
        self.task = context.tasks.start(self._run())

    @property
    def yields_retention(self) -> bool:
        """Whether the dead letters wait for room, which only retention of their own records might make."""
        is_full = isinstance(self._role, LeaderRole) and bool(self._role.full)
        return is_full and self.problem is not None and self.problem.code is NO_ROOM

    def _rights(self) -> DeadLetterRights:
        return DeadLetterRights(self._broker, self._core.key.group_id)

    def _hold_retention(self) -> None:
        oldest = next(self._core.dead_records(), None)
        if oldest is not None and not self.yields_retention and self._rights().may_hold(self._replica.topic):
            self._hold.offset = oldest.offset
            self._replica.holds.place(self._hold)
        else:
            self._replica.holds.release(self._hold)

    async def _run(self) -> None:
        """Write dead letters until no record awaits one."""
        backoff = Backoff(FIRST_BACKOFF, LONGEST_BACKOFF)
        try:
            while next(self._core.dead_records(), None) is not None:
                self._hold_retention()
                image = self._broker.metadata.image
                try:
                    await self._write_all()
                except KafkaError as error:
                    self._report(error)
                    self._hold_retention()
                    await self._back_off(image, backoff.next())
                else:
                    if self.problem is not None:
                        self._events.info("share.dead_letters.resumed")
                    self.problem = None
                    backoff.reset()
        finally:
            self._replica.holds.release(self._hold)

    def _report(self, error: KafkaError) -> None:
        if self.problem is None or self.problem.code is not error.code:
            topic = self._core.settings.dead_letter_topic
            records = self._core.awaiting_dead_letter
            self._events.warning("share.dead_letters.waiting", to=topic, records=records, reason=str(error))
        self.problem = KafkaError(error.code, error.message)  # without the traceback, which has the batch

    async def _back_off(self, tried: MetadataImage, seconds: float) -> None:
        def has_changed(image: MetadataImage) -> bool:
            return not (
                image.configs is tried.configs
                and image.topics is tried.topics
                and image.features is tried.features
                and image.acls is tried.acls
            )

        await self._broker.metadata.wait_until(has_changed, seconds)

    async def _write_all(self) -> None:
        """Try each dead letter once. One that is too large, or awaits a repair, holds back no other."""
        core = self._core
        offset = 0
        problem: KafkaError | None = None
        while dead := list(islice(core.dead_records(offset), DEAD_LETTERS_AT_ONCE)):
            if not core.settings.dead_letter_topic:
                if self._context.has_dead_letter_topic(core.key.group_id):
                    raise KafkaError(ErrorCode.UNSUPPORTED_VERSION, "dead letters need share.version 2")
                self._drop_all()
                return
            topic = await self._topic(core.settings.dead_letter_topic)
            config = self._broker.configuration.log_config(self._broker.metadata.image, topic.name)
            limit = min(config.max_message_bytes, config.segment_bytes)
            copies = core.settings.dead_letter_copies_record
            committed = core.settings.read_committed
            reader = DeadLetterReader(
                self._replica, core.key.group_id, dead, copies=copies, read_committed=committed
            )
            for group in grouped(await self._read(reader), limit - BATCH_OVERHEAD):
                batch = await self._fit(group, limit)
                if len(batch) <= limit:
                    await self._send(topic, group, batch)
                elif problem is None:
                    sizes = f"{len(batch)} bytes, and max.message.bytes of {topic.name} allows {limit}"
                    reason = f"the dead letter of offset {group[0].offset} has {sizes}"
                    problem = KafkaError(ErrorCode.MESSAGE_TOO_LARGE, reason)
            offset = reader.next_offset
            problem = problem or reader.damage
        if problem is not None:
            raise problem

    def _drop_all(self) -> None:
        """Archive the records without dead letters: the operator has taken the group's topic away."""
        dead = list(self._core.dead_records())
        self._events.warning("share.dead_letters.dropped", records=len(dead), first_offset=dead[0].offset)
        for record in dead:
            self._core.archive(record.offset, has_dead_letter=False)
        self.problem = None
        self._on_archived()

    async def _read(self, reader: DeadLetterReader) -> list[DeadLetter]:
        def check_role() -> None:
            if self._replica.role is not self._role:
                raise KafkaError(ErrorCode.NOT_LEADER_OR_FOLLOWER)

        try:
            return await self._context.records.search(guarded(reader.read(), check_role))
        except StorageError as error:
            self._broker.on_failure(error)
            raise KafkaError(ErrorCode.KAFKA_STORAGE_ERROR, str(error)) from error

    async def _fit(self, group: list[DeadLetter], limit: int) -> bytes:
        """Like `_build`, but no dead letter waits because of its error. Only a group of one is too large."""
        batch = await self._build(group, limit)
        for shorter in group[0].shorter_forms():
            if len(batch) <= limit:
                break
            batch = await self._build([shorter, *group[1:]], limit)
        return batch

    async def _build(self, group: list[DeadLetter], limit: int) -> bytes:
        """A batch of dead letters. A record that needed compression in its topic is compressed again."""
        now_ms = self._broker.clock.wall_ms()
        codec = group[0].compression
        records = [(now_ms, letter.key, letter.value, letter.headers) for letter in group]
        if codec is Compression.NONE or BATCH_OVERHEAD + group[0].size <= limit:
            return build_batch(records)
        return await self._context.records.search(in_thread(lambda: build_batch(records, compression=codec)))

    async def _send(self, topic: TopicImage, group: list[DeadLetter], batch: bytes) -> None:
        await send_dead_letters(self._broker, topic, self._replica.index % len(topic.partitions), batch)
        for letter in group:
            self._core.archive(letter.offset, has_dead_letter=True)
        self._on_archived()

    async def _topic(self, name: str) -> TopicImage:
        """The dead letter topic, if the configuration allows its use. Raises KafkaError."""
        settings = self._core.settings
        metadata = self._broker.metadata
        if not name.startswith(settings.dead_letter_prefix):
            reason = f"the name must start with {settings.dead_letter_prefix}"
            raise KafkaError(ErrorCode.INVALID_TOPIC_EXCEPTION, reason)
        self._rights().check_copying(self._replica.topic, name)
        if name not in metadata.image.topics and settings.dead_letter_auto_create:
            self._rights().check_creation(name)
            await self._create(name)
        topic = metadata.image.topics.get(name)
        if topic is None:
            raise KafkaError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, f"create {name} with {_ENABLE}=true")
        if not value_of(TOPIC_KEYS[_ENABLE], self._broker.configuration.layers(metadata.image, name)):
            raise KafkaError(ErrorCode.INVALID_CONFIG, f"set {_ENABLE}=true on {name}")
        return topic

    async def _create(self, name: str) -> None:
        largest = min(self._replica.log.config.max_message_bytes + ROOM_FOR_HEADERS, 2**31 - 1)
        values = {_ENABLE: "true", "message.timestamp.type": "CreateTime", "max.message.bytes": str(largest)}
        image = self._broker.metadata.image
        own_min_isr = int(image.configs.topic(self._replica.topic).get(MIN_ISR, 1))
        if own_min_isr > 1:
            values[MIN_ISR] = str(own_min_isr)
        configs = tuple(ConfigEntry(*item) for item in values.items())
        topic = NewTopic(name, replication_factor=self._factor(image), configs=configs)
        reply = await self._broker.controller.call(CreateTopics((topic,)), CREATION_TIMEOUT)
        assert isinstance(reply, CreateTopicsReply)
        (result,) = reply.topics
        if result.error_code not in (ErrorCode.NONE, ErrorCode.TOPIC_ALREADY_EXISTS):
            raise KafkaError(ErrorCode(result.error_code), result.error_message or "")
        await self._broker.metadata.wait_until(lambda image: name in image.topics, CREATION_TIMEOUT)

    def _factor(self, image: MetadataImage) -> int:
        """The replication factor of the records' topic, if that is above the default; else -1."""
        configuration = self._broker.configuration
        default = possible_factor(image)
        if configuration.is_set(DEFAULT_FACTOR):
            default = configuration.number(DEFAULT_FACTOR)
        partition = image.topics.partition(self._replica.topic, self._replica.index)
        return -1 if partition is None else factor_to_follow(image, partition, default=default)

"""Gives a topic that is restored under its name the positions of its groups and queues, before it serves.

While the topic `awaits_groups`:

- No replica builds its log, so nobody reads or writes the topic.
- A group's coordinator does not say that an offset is missing. The client would decide to reset, wait for the
  log, and never ask again.
- A queue gets no start offset from its workers.

The leader of the first partition reads the positions from the backup, and passes them to the coordinators.
These store only what is missing, so a new leader repeats the work, and an operator's reset stays.
"""

import asyncio
from collections.abc import Callable
from typing import TYPE_CHECKING, Final

import msgspec

from coordinator.group.commands import CommitOffsets, NewOffset
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.shell_words import shell_safe
from kraft.server.backoff import Backoff
from kraft.server.broker.bucket.access import BucketAccess
from kraft.server.broker.bucket.restore.saved_positions import SavedPositions, saved_positions
from kraft.server.broker.bucket.restore.source import RestoreSource
from kraft.server.broker.bucket.rounds.calls import TIMEOUT, Call, Calls
from kraft.server.broker.part import Part, Stage
from logstore.remote.extents import BucketError, DamagedObjectError, MissingObjectError
from metadata.configs.restore_keys import SKIP_DAMAGED
from metadata.controller.commands.restore_commands import ReportRestoredGroups
from metadata.delta import MetadataDelta
from metadata.image import CONSUMER_OFFSETS, TopicImage
from metadata.records import RestoredTopicRecord

if TYPE_CHECKING:
    from kraft.server.broker.groups.coordinator import GroupCoordinator
    from kraft.server.broker.shares.groups.service import ShareGroupService

FIRST_PAUSE: Final = 0.1
LONGEST_PAUSE: Final = 5.0
_SUBJECT: Final = "restore of groups"


class GroupPositions(msgspec.Struct, frozen=True):
    """The saved positions of one group in the restored topic `topic_id`."""

    group_id: str
    topic: str
    topic_id: bytes
    saved: SavedPositions


STORE_POSITIONS: Final = Call("restore.positions", GroupPositions, type(None))


class PositionRestores(Part):
    """Reads positions for the topics that this broker leads, and stores those of the groups that it has."""

    runs_from = Stage.UNFENCED

    def __init__(
        self,
        access: BucketAccess,
        calls: Calls,
        groups: Callable[[], GroupCoordinator],
        queues: Callable[[], ShareGroupService],
    ) -> None:
        self._access = access
        self._base = access.base
        self._calls = calls
        self._groups = groups
        self._queues = queues
        self._due = asyncio.Event()
        calls.serve(STORE_POSITIONS, self._store)

    def metadata_changed(self, delta: MetadataDelta) -> None:
        """See `Part`."""
        if delta.old.topics is not delta.new.topics and self._led_topics():
            self._due.set()

    def _led_topics(self) -> list[tuple[TopicImage, RestoredTopicRecord]]:
        """The topics whose positions this broker must restore, each with its state."""
        node_id = self._base.identity.node_id
        restored = self._base.replicas.topics.restored()
        return [
            (topic, state)
            for topic, state in restored
            if state.needs_groups and topic.partitions[0].leader == node_id
        ]

    async def run(self) -> None:
        """See `Part`."""
        while True:
            await self._due.wait()
            self._due.clear()
            backoff = Backoff(FIRST_PAUSE, LONGEST_PAUSE)
            while topics := self._led_topics():
                problem = await self._attempt(topics)
                names = " and of ".join(topic.name for topic, _ in topics)
                line = problem and f"the restore of {names} waits for the offsets of groups: {problem}"
                self._access.note_problem(_SUBJECT, line)
                await asyncio.sleep(backoff.next())
            self._access.note_problem(_SUBJECT, None)

    async def _attempt(self, topics: list[tuple[TopicImage, RestoredTopicRecord]]) -> str | None:
        """Returns the reason of a failure. A damaged catalog does not hold up the topics of another."""
        problem = None
        for urls, catalog in dict.fromkeys((state.urls, state.catalog) for _, state in topics):
            by_source_id = {
                state.source_topic_id.bytes: topic for topic, state in topics if state.catalog == catalog
            }
            try:
                await self._restore(RestoreSource(self._access, urls, catalog), by_source_id)
            except (DamagedObjectError, MissingObjectError) as error:
                advice = shell_safe(t"`kraft configs set --cluster {SKIP_DAMAGED}={CONSUMER_OFFSETS}`")
                problem = f"{error}. Put an intact copy there, or go on without its offsets: {advice}"
            except (BucketError, KafkaError) as error:
                problem = str(error)
        return problem

    async def _restore(self, source: RestoreSource, by_source_id: dict[bytes, TopicImage]) -> None:
        named = self._base.configuration.current_value(self._access.image, SKIP_DAMAGED)
        skips = isinstance(named, tuple) and CONSUMER_OFFSETS in named
        found = await saved_positions(source, by_source_id.keys(), skips=skips)
        for source_id, topic in by_source_id.items():
            for group_id, saved in found[source_id].items():
                positions = GroupPositions(group_id, topic.name, topic.topic_id.bytes, saved)
                await self._calls.ask(self._coordinator_of(group_id), STORE_POSITIONS, positions)
            await self._base.controller.call(ReportRestoredGroups(topic.topic_id), TIMEOUT)

    def _coordinator_of(self, group_id: str) -> int:
        index = self._groups().partition_of(group_id)
        partition = self._base.metadata.image.topics.partition(CONSUMER_OFFSETS, index)
        if partition is None or partition.leader < 0:
            raise KafkaError(ErrorCode.COORDINATOR_NOT_AVAILABLE, "a group has no coordinator")
        return partition.leader

    async def _store(self, positions: GroupPositions) -> None:
        """Answer STORE_POSITIONS. A name that now belongs to another kind of group gets no positions."""
        groups = self._groups()
        topic = groups.topics.get(positions.topic)
        if topic is None or topic.topic_id != positions.topic_id:
            raise KafkaError(ErrorCode.UNKNOWN_TOPIC_ID, "a coordinator does not know the topic yet")
        offsets = tuple(
            NewOffset(topic.name, partition, saved.offset, -1, saved.metadata)
            for partition, saved in positions.saved.offsets.items()
        )
        try:
            if offsets:
                command = CommitOffsets(positions.group_id, offsets)
                await groups.submit(positions.group_id, lambda shard, *now: shard.restore(command, *now))
            if positions.saved.tasks:
                await self._queues().store_restored(positions.group_id, topic, positions.saved.tasks)
        except KafkaError as error:
            if error.code is not ErrorCode.GROUP_ID_NOT_FOUND:
                raise

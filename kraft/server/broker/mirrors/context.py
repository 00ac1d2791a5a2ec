"""The parts of a broker that mirrors need."""

from collections.abc import Awaitable, Callable, Iterable, Iterator
from typing import Any, Final

import msgspec

from kafkawire.aliases import TopicIdPartition
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.private.mirrors import TOPIC_DUTY
from kraft.server.broker.base import BrokerBase
from kraft.server.broker.coordination.internal_topics import InternalTopics
from kraft.server.broker.groups.coordinator import GroupCoordinator
from kraft.server.broker.monitoring.high_watermarks import HighWatermarks, OffsetRange
from kraft.server.broker.registry.registry import Registry
from kraft.server.broker.shares.groups.service import ShareGroupService
from metadata.controller.commands.mirror_commands import MirrorCommand, MirrorReply
from metadata.image import CONSUMER_OFFSETS, MetadataImage, TopicImage
from replication.leader import LeaderRole
from replication.partition import LocalReplica

COMMAND_TIMEOUT: Final = 15.0

Dial = Callable[[Callable[[], Any], str, int], Awaitable[None]]
"""As `kraft.client.connections.Dial`, which a node without mirrors does not import."""


class OwnCredentials(msgspec.Struct, frozen=True):
    """A broker's own credentials, and the addresses at which mirrors may use them.

    Only the broker's settings give these. Whoever may create a mirror must not be able to have the broker
    read a file, or log in at an address of their choice: a token for Amazon MSK is valid for every cluster
    of its region, and a keytab opens every cluster of its realm.
    """

    iam_sources: tuple[str, ...] = ()
    kerberos_sources: tuple[str, ...] = ()
    keytab: str = ""
    principal: str = ""


class MirrorContext(msgspec.Struct, frozen=True):
    """This cluster, as a mirror sees it."""

    base: BrokerBase
    groups: GroupCoordinator
    share_groups: ShareGroupService
    internal_topics: InternalTopics
    registry: Registry
    dial: Dial | None = None

    @property
    def image(self) -> MetadataImage:
        return self.base.metadata.image

    @property
    def credentials(self) -> OwnCredentials:
        value = self.base.configuration.value
        iam_sources = value("mirror.aws.iam.sources")
        kerberos_sources = value("mirror.kerberos.sources")
        assert isinstance(iam_sources, tuple)
        assert isinstance(kerberos_sources, tuple)
        keytab = value("mirror.kerberos.keytab")
        principal = value("mirror.kerberos.principal")
        return OwnCredentials(iam_sources, kerberos_sources, str(keytab or ""), str(principal or ""))

    async def command(self, command: MirrorCommand) -> MirrorReply:
        """Have a command decided, and wait until this broker has the result. Raises KafkaError."""
        reply = await self.base.controller.call(command, COMMAND_TIMEOUT)
        assert isinstance(reply, MirrorReply)
        if not await self.base.metadata.wait_until(
            lambda image: image.offset >= reply.offset, COMMAND_TIMEOUT
        ):
            raise KafkaError(ErrorCode.REQUEST_TIMED_OUT, "the metadata did not arrive in time")
        return reply

    def coordinates(self, group_id: str) -> bool:
        """Whether this broker coordinates the group, or nobody does."""
        return self._coordinates_partition(self.groups.partition_of(group_id))

    def _coordinates_partition(self, index: int) -> bool:
        partition = self.image.topics.partition(CONSUMER_OFFSETS, index)
        return partition is None or partition.leader in (-1, self.base.identity.node_id)

    @property
    def has_topic_duty(self) -> bool:
        """See TOPIC_DUTY."""
        first = next(iter(self.image.active_brokers()), None)
        return first is not None and first.broker_id == self.base.identity.node_id

    def duties_of_others(self) -> set[int]:
        """See `MirrorProgress.left_to_others`."""
        offsets = self.image.topics.get(CONSUMER_OFFSETS)
        indexes = range(0 if offsets is None else len(offsets.partitions))
        duties = {index for index in indexes if not self._coordinates_partition(index)}
        return duties if self.has_topic_duty else duties | {TOPIC_DUTY}

    def led(self, topic: TopicImage) -> Iterator[LocalReplica]:
        """The topic's replicas that lead on this broker."""
        replicas = self.base.replicas
        topic_id = topic.topic_id.bytes
        for index, partition in enumerate(topic.partitions):
            replica = (
                replicas.up_to_date((topic_id, index)) if partition.leader == replicas.local_id else None
            )
            if replica is not None and isinstance(replica.role, LeaderRole):
                yield replica

    async def ranges(self, topics: Iterable[TopicImage]) -> dict[tuple[str, int], OffsetRange]:
        """The log start and the high watermark of each partition whose leader answers."""
        by_leader: dict[int, list[TopicIdPartition]] = {}
        names: dict[bytes, str] = {}
        for topic in topics:
            topic_id = topic.topic_id.bytes
            names[topic_id] = topic.name
            for index, partition in enumerate(topic.partitions):
                by_leader.setdefault(partition.leader, []).append((topic_id, index))
        found = await HighWatermarks(self.base.replicas, self.base.broker_links.peer).ask_each(by_leader)
        return {
            (names[key], index): (offsets[0], offsets[1])
            for (key, index), offsets in found.items()
            if offsets
        }

"""Adds the replicas that internal topics lacked at their creation.

An internal topic gets fewer replicas if too few brokers exist (see `internal_topics`). When more brokers
arrive, the leader of partition 0 requests a reassignment (KIP-455), and then raises `min.insync.replicas`.
Replicas are never removed.
"""

import asyncio
from collections import Counter
from collections.abc import Iterable, Iterator

from kafkawire.errors import ErrorCode, KafkaError
from kraft.process.events import Events
from kraft.server.broker.cluster.controller_client import ControllerClient
from kraft.server.broker.configuration import BrokerConfiguration
from kraft.server.broker.coordination.internal_topics import TopicShape, wanted_topics
from kraft.server.broker.metadata.cache import MetadataCache
from kraft.server.broker.part import Part
from metadata.autopilot.settings import is_enabled
from metadata.controller.commands.all_commands import (
    AlterConfigsResource,
    AlterConfigsResult,
    Command,
    ConfigAlteration,
    IncrementalAlterConfigs,
    IncrementalAlterConfigsReply,
    Reply,
)
from metadata.controller.commands.config_commands import AlterConfigOp
from metadata.controller.commands.partition_commands import (
    AlterPartitionReassignments,
    AlterPartitionReassignmentsReply,
    Reassignment,
    ReassignmentResult,
)
from metadata.delta import MetadataDelta
from metadata.durability import MIN_ISR
from metadata.image import MetadataImage, TopicImage
from metadata.machines import machines_of
from metadata.new_replicas import takes_new_replicas
from metadata.records import ConfigResourceType
from metadata.topic_image import GROWN_REPLICAS

PAUSE = 1.0
"""Seconds between commands, so that the metadata show the effect of the previous command."""
TIMEOUT = 5.0
"""Seconds that the controller may take."""


class InternalTopicGrowth(Part):
    """Sends the next command to the controller whenever the metadata allow an internal topic to grow."""

    def __init__(
        self,
        node_id: int,
        configuration: BrokerConfiguration,
        metadata: MetadataCache,
        controller: ControllerClient,
    ) -> None:
        self._node_id = node_id
        self._metadata = metadata
        self._controller = controller
        self._wanted = wanted_topics(configuration)
        self._due = asyncio.Event()
        self._events = Events("broker")

    def metadata_changed(self, delta: MetadataDelta) -> None:
        """Check a newly published image."""
        self._check(delta.new)

    def _check(self, image: MetadataImage) -> None:
        if self._next(image) is not None:
            self._due.set()

    async def run(self) -> None:
        """Send commands until cancelled."""
        while True:
            await self._due.wait()
            self._due.clear()
            await self._send_next()
            await asyncio.sleep(PAUSE)
            self._check(self._metadata.image)  # a rejected command produces no new image

    async def _send_next(self) -> None:
        due = self._next(self._metadata.image)
        if due is None:
            return
        name, command = due
        try:
            _check(await self._controller.call(command, TIMEOUT))
        except KafkaError as error:
            self._events.warning(
                "internal_topic.not_grown", topic=name, reason=error.message or error.code.name
            )
        else:
            self._events.info("internal_topic.grows", topic=name, by=type(command).__name__)

    def _next(self, image: MetadataImage) -> tuple[str, Command] | None:
        for name, wanted in self._wanted.items():
            topic = image.topics.get(name)
            if topic is not None and topic.partitions and topic.partitions[0].leader == self._node_id:
                command = next_command(image, topic, wanted)
                if command is not None:
                    return name, command
        return None


def next_command(image: MetadataImage, topic: TopicImage, wanted: TopicShape) -> Command | None:
    """The next command, or None: first more replicas, then, once they are in sync, `min.insync.replicas`."""
    added = tuple(_added(image, topic, wanted.replicas))
    if added:
        return AlterPartitionReassignments(added, is_automatic=True)
    current = image.configs.topic(topic.name).get(MIN_ISR)
    if current is None or wanted.min_isr is None:
        return None
    # The value of a newly created topic. An operator may have set `current` higher.
    min_isr = min(wanted.min_isr, *(len(partition.replicas) for partition in topic.partitions))
    if int(current) >= min_isr or any(
        len(partition.isr) < len(partition.replicas) for partition in topic.partitions
    ):
        return None
    change = ConfigAlteration(MIN_ISR, AlterConfigOp.SET, str(min_isr))
    return IncrementalAlterConfigs((AlterConfigsResource(ConfigResourceType.TOPIC, topic.name, (change,)),))


def _check(reply: Reply) -> None:
    """Raise the KafkaError in the controller's reply, if any."""
    results: tuple[ReassignmentResult | AlterConfigsResult, ...] = ()
    if isinstance(reply, AlterPartitionReassignmentsReply):
        results = reply.partitions
    elif isinstance(reply, IncrementalAlterConfigsReply):
        results = reply.resources
    for result in results:
        if result.error_code is not ErrorCode.NONE:
            raise KafkaError(result.error_code, result.error_message or "")


def _on_other_machines(image: MetadataImage, brokers: Iterable[int], replicas: Iterable[int]) -> list[int]:
    taken = machines_of(image.brokers, replicas)
    return [broker_id for broker_id in brokers if image.brokers[broker_id].machine not in taken]


def _added(image: MetadataImage, topic: TopicImage, wanted: int) -> Iterator[Reassignment]:
    """Choose active brokers for missing replicas: unused racks first, then the fewest replicas.

    Partitions with a running reassignment are skipped. So are those that the autopilot lets grow.
    """
    least = GROWN_REPLICAS if is_enabled(image) else 0
    lacking = [
        (number, partition)
        for number, partition in enumerate(topic.partitions)
        if least <= len(partition.replicas) < wanted and not partition.adding and not partition.removing
    ]
    if not lacking:
        return
    racks_of = {broker.broker_id: broker.rack for broker in image.brokers.values() if broker.active}
    active = {
        broker_id: rack
        for broker_id, rack in racks_of.items()
        if takes_new_replicas(image, image.brokers[broker_id])
    }
    held = Counter(replica for partition in topic.partitions for replica in partition.replicas)
    for number, partition in lacking:
        replicas = list(partition.replicas)
        while len(replicas) < wanted and (free := _on_other_machines(image, active, replicas)):
            racks = {racks_of.get(replica) for replica in replicas}
            chosen = min(free, key=lambda broker_id: (active[broker_id] in racks, held[broker_id], broker_id))
            held[chosen] += 1
            replicas.append(chosen)
        if len(replicas) > len(partition.replicas):
            yield Reassignment(topic.name, number, tuple(replicas))

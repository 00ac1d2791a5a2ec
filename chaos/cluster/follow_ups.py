"""What a healed cluster may still need from its operator. No committed record may be lost by it.

- **The acceptance of a lost disk.** The controller cannot know that a replaced disk is gone, or that the
  replicas which have crashed still have all records.
- **An unclean election of an empty partition.** Its log was never synced, or never created, so every ISR
  member may return without it. The controller cannot know that nothing is lost, and waits for a replica on a
  machine that is gone (see "How long an election waits" in `docs/design/failures.md`).
- **The removal of a throttle.** As in Kafka, a request that has timed out may take effect later, even after
  the request that was meant to undo it.
"""

from collections.abc import Container, Mapping, Sequence

from chaos.cluster.checks.invariants import ReplicationInvariants
from chaos.cluster.clients.clients import ClientContext
from chaos.cluster.clients.operator_client import ALL_BROKERS, OperatorClient
from chaos.cluster.machines.nodes import Machine
from chaos.cluster.operator_faults import THROTTLE_KEYS
from kafkawire.aliases import PartitionName
from kraft.client.cluster import ClusterClient
from metadata.controller.partitions.former_isr import Brokers, awaited_copies
from metadata.image import MetadataImage
from metadata.topic_index import Trait

DELIBERATION = 5.0
"""Seconds before the operator accepts a lost disk. The election then has the log ends of all replicas."""


def without_their_disks(image: MetadataImage, machines: Mapping[int, Machine]) -> list[PartitionName]:
    """The partitions that wait for a disk which was replaced, and for no broker that is still starting."""
    brokers = Brokers(image.brokers, may_lead=image.is_active, epoch_floor=0)
    replaced = {node_id for node_id, machine in machines.items() if machine.disks > 1}
    return [
        (topic.name, index)
        for topic, index, partition in image.topics.partitions_of(Trait.LEADERLESS)
        if not replaced.isdisjoint(awaited_copies(partition, brokers))
        and all(image.is_active(replica) for replica in partition.replicas if replica in machines)
    ]


def stranded_partitions(
    image: MetadataImage, invariants: ReplicationInvariants, machines: Container[int]
) -> list[PartitionName]:
    """The partitions without a committed record that wait for a machine that is gone."""
    brokers = Brokers(image.brokers, may_lead=lambda _: True, epoch_floor=0)
    return [
        (topic.name, index)
        for topic, index, partition in image.topics.partitions()
        if not partition.has_leader
        and all(map(brokers.lack, partition.former_isr))
        and any(replica not in machines for replica in partition.replicas)
        and not invariants.committed((topic.topic_id.bytes, index))
    ]


def leftover_throttles(image: MetadataImage) -> list[str]:
    """The rates that are still set."""
    return [key for key in THROTTLE_KEYS if key in image.configs.cluster_defaults]


class FollowUp(OperatorClient):
    """Asks for the unclean elections that `kraft doctor` advises, and removes throttles."""

    def __init__(
        self, context: ClientContext, number: int, stranded: Sequence[PartitionName], throttles: Sequence[str]
    ) -> None:
        super().__init__(context, number)
        self._stranded = stranded
        self._throttles = throttles

    async def work(self, cluster: ClusterClient) -> None:
        self._cluster = cluster
        if self._stranded:
            await self.elect_unclean_leaders(self._stranded)
        if self._throttles:
            await self.configure({ALL_BROKERS: dict.fromkeys(self._throttles)})

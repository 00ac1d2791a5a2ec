"""What a healed cluster may still need from its operator. No committed record depends on it.

- **An unclean election of an empty partition.** Its log was never synced, or never created, so every ISR
  member may return without it. The controller cannot know that nothing is lost, and waits for a missing
  directory, or for a replica on a machine that is gone (see "How long an election waits" in
  `docs/design/failures.md`).
- **The removal of a throttle.** As in Kafka, a request that has timed out may take effect later, even after
  the request that was meant to undo it.
"""

from collections.abc import Container, Sequence

from chaos.cluster.checks.invariants import ReplicationInvariants
from chaos.cluster.clients.clients import ClientContext
from chaos.cluster.clients.operator_client import ALL_BROKERS, OperatorClient
from chaos.cluster.operator_faults import THROTTLE_KEYS
from kafkawire.aliases import PartitionName
from kraft.client.cluster import ClusterClient
from metadata.controller.partitions.former_isr import LOST, Brokers
from metadata.image import MetadataImage, PartitionImage


def stranded_partitions(
    image: MetadataImage, invariants: ReplicationInvariants, machines: Container[int]
) -> list[PartitionName]:
    """The partitions without a committed record that wait for a directory or a machine that is gone."""
    brokers = Brokers(image.brokers, may_lead=lambda _: True, epoch_floor=0)

    def waits_in_vain(partition: PartitionImage) -> bool:
        is_moving = bool(partition.adding or partition.removing)
        misses_directory = any(member.log_dirs != LOST for member in partition.former_isr)
        misses_machine = any(each not in machines for each in partition.replicas)
        return (is_moving and misses_directory) or misses_machine

    return [
        (topic.name, index)
        for topic, index, partition in image.topics.partitions()
        if not partition.has_leader
        and all(map(brokers.have_lost, partition.former_isr))
        and waits_in_vain(partition)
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

"""The one case in which a damaged cluster needs an unclean election by its operator.

The log of an empty partition was never synced, so a power cut can take it from every unharmed machine. If the
harmed machine has lost its directory during a reassignment, the controller then waits for that directory (see
"How long an election waits" in `docs/design/failures.md`).
"""

from __future__ import annotations

from chaos.cluster.checks.invariants import ReplicationInvariants
from chaos.cluster.clients.clients import ClientContext
from chaos.cluster.clients.operator_client import OperatorClient
from kafkawire.aliases import PartitionName
from kraft.client.cluster import ClusterClient
from metadata.controller.partitions.former_isr import LOST, Brokers
from metadata.image import MetadataImage


def stranded_partitions(image: MetadataImage, invariants: ReplicationInvariants) -> list[PartitionName]:
    """The moving partitions without a committed record that wait for a missing directory."""
    brokers = Brokers(image.brokers, may_lead=lambda _: True, epoch_floor=0)
    return [
        (topic.name, index)
        for topic, index, partition in image.topics.partitions()
        if not partition.has_leader
        and (partition.adding or partition.removing)
        and all(map(brokers.have_lost, partition.former_isr))
        and any(member.log_dirs != LOST for member in partition.former_isr)
        and not invariants.committed((topic.topic_id.bytes, index))
    ]


class UncleanElector(OperatorClient):
    """Asks for the unclean election of some partitions, as `kraft doctor` advises."""

    def __init__(self, context: ClientContext, number: int, partitions: list[PartitionName]) -> None:
        super().__init__(context, number)
        self._partitions = partitions

    async def work(self, cluster: ClusterClient) -> None:
        self._cluster = cluster
        await self.elect_unclean_leaders(self._partitions)

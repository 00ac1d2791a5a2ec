"""The base of the clusters that share a simulation with other clusters."""

from collections.abc import Callable, Iterator

from chaos.cluster.checks.committed_metadata import CommittedMetadata
from chaos.cluster.checks.invariants import ViolationError
from chaos.cluster.machines.nodes import Machine, NodeProcess
from kafkawire.aliases import PartitionName
from kraft.server.broker.broker import BrokerServer
from metadata.image import MetadataImage
from metadata.invariants import image_violations, transition_violations
from replication.partition import LocalReplica


class WatchedCluster:
    """Checks the committed metadata, and shows the brokers. A subclass gives `_started` to its `Site`."""

    brokers: tuple[int, ...]
    machines: dict[int, Machine]

    def __init__(self, checks: list[Callable[[], None]]) -> None:
        self._metadata = CommittedMetadata(checks, self._image_changed)

    def _started(self, process: NodeProcess) -> None:
        if process.member is not None:
            self._metadata.follow(process)

    def _image_changed(self, old: MetadataImage, new: MetadataImage) -> None:
        for problem in transition_violations(old, new) + image_violations(new):
            raise ViolationError(problem)

    @property
    def image(self) -> MetadataImage:
        """The committed metadata."""
        return self._metadata.image

    def broker(self, broker_id: int) -> BrokerServer | None:
        """The broker, unless its process is dead."""
        process = self.machines[broker_id].process
        return None if process is None else process.broker

    def serves(self) -> bool:
        """Whether all brokers serve clients."""
        processes = (self.machines[broker_id].process for broker_id in self.brokers)
        return all(
            process is not None and process.serving and not process.is_leaving for process in processes
        )

    def replicas(self, name: PartitionName) -> Iterator[LocalReplica]:
        """The partition's replicas on running brokers, the leader first."""
        topic = self.image.topics.by_name[name[0]]
        partition = topic.partitions[name[1]]
        for broker_id in sorted(partition.replicas, key=lambda broker_id: broker_id != partition.leader):
            if (broker := self.broker(broker_id)) is not None:
                replica = broker.replicas.by_key((topic.topic_id.bytes, name[1]))
                yield from () if replica is None else (replica,)

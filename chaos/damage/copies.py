"""The judge's premise: which copies are harmed, and whether a majority of each partition's copies is intact.

A copy is harmed from the fault on. It is intact again when its files are whole, its broker has verified them,
and it is in sync. The copies of one partition are harmed on one machine at most.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import NamedTuple

from chaos.cluster.machines.nodes import LOG_DIR, Machine, NodeProcess
from chaos.damage.files import flaw_of
from chaos.damage.storage import DamageableStorage
from kafkawire.aliases import TopicIdPartition
from metadata.image import SHARE_GROUP_STATE, MetadataImage, PartitionImage
from replication.partition import LocalReplica

COPIES = 3
"""The fewest replicas of which one may be harmed."""


class Harm(NamedTuple):
    """Harm to a broker's copy of one partition, or to all its copies if `key` is None."""

    broker_id: int
    key: TopicIdPartition | None
    unaware: NodeProcess | None = None
    """A process that need not notice the harm. The harm lasts at least as long as this process."""


def storage_of(machine: Machine) -> DamageableStorage:
    """The disk of a machine in a history with damage."""
    assert isinstance(machine.storage, DamageableStorage)
    return machine.storage


def log_directory(topic: str, index: int) -> str:
    """The directory of a partition's log."""
    return f"{LOG_DIR}/{topic}-{index}"


class HarmedCopies:
    """The harm that is not mended yet. `image` is the committed metadata."""

    def __init__(self, machines: Mapping[int, Machine], image: Callable[[], MetadataImage]) -> None:
        self._machines = machines
        self._image = image
        self.harms: dict[Harm, None] = {}
        self.ongoing: set[int] = set()
        """The brokers whose harm goes on: they have a clone."""

    def add(self, harm: Harm) -> None:
        """Note a harm that `may_harm` has allowed."""
        self.harms[harm] = None

    def is_harmed(self, broker_id: int, key: TopicIdPartition) -> bool:
        """Whether a copy may lack records."""
        return any(harm.broker_id == broker_id and harm.key in (key, None) for harm in self.harms)

    def node_of(self, broker_id: int) -> int:
        """The node whose machine runs the broker."""
        return self._machines[broker_id].site.process_of.get(broker_id, broker_id)

    def may_harm(self, broker_id: int, key: TopicIdPartition | None = None) -> bool:
        """Whether the majority stays intact without this copy, or without all copies of this machine."""
        node = self.node_of(broker_id)
        rivals = (harm for harm in self.harms if self.node_of(harm.broker_id) != node)
        if any(key is None or harm.key in (key, None) for harm in rivals):
            return False
        return all(
            len(set(partition.replicas) - set(partition.removing)) >= COPIES
            and self._has_copy_elsewhere(partition, node)
            for partition_key, partition in self._partitions()
            if key in (partition_key, None) and node in map(self.node_of, partition.replicas)
        )

    def _has_copy_elsewhere(self, partition: PartitionImage, node: int) -> bool:
        """Whether another machine has ever been in sync.

        A partition that was created while its other brokers were down has only one copy. If that copy is
        lost, the partition waits for an unclean election, as in Kafka.
        """
        once_in_sync = (*partition.isr, *(member.broker_id for member in partition.former_isr))
        return any(self.node_of(broker_id) != node for broker_id in once_in_sync)

    def _partitions(self) -> Iterator[tuple[TopicIdPartition, PartitionImage]]:
        for entry in self._image().topics.partitions():
            yield (entry.topic.topic_id.bytes, entry.number), entry.partition

    def forget_mended(self) -> int:
        """Forget the harm that is mended, and return its count."""
        before = len(self.harms)
        self.harms = {harm: None for harm in self.harms if any(self.flaws([harm]))}
        return before - len(self.harms)

    def flaws(self, harms: Iterable[Harm]) -> Iterator[str]:
        """The reasons why these harms are not mended."""
        for broker_id, key, unaware in harms:
            process = self._machines[broker_id].process
            known = self._image().brokers[broker_id]
            if process is None or process is unaware or broker_id in self.ongoing:
                yield f"broker {broker_id} has not started since its harm"
            elif process.broker is None or known.incarnation != process.incarnation or not known.active:
                yield f"broker {broker_id} does not serve"
            else:
                for partition_key, partition in self._partitions():
                    if key in (partition_key, None) and broker_id in partition.replicas:
                        yield from self._flaws(
                            process, process.broker.replicas.by_key(partition_key), partition
                        )

    @staticmethod
    def _flaws(
        process: NodeProcess, replica: LocalReplica | None, partition: PartitionImage
    ) -> Iterator[str]:
        if replica is None:
            yield f"broker {process.node_id} lacks a replica"
            return
        log = replica.log
        name = f"{replica.topic}-{replica.index} on {replica.local_id}"
        if replica.local_id not in partition.isr:
            yield f"{name} is not in sync"
        elif log.integrity.has_findings or log.integrity.unchecked or log.is_barred:
            yield f"{name} is damaged or unverified"
        else:
            start = log.start_offset if replica.topic == SHARE_GROUP_STATE else 0
            directory = log_directory(replica.topic, replica.index)
            if flaw := flaw_of(storage_of(process.machine), directory, start, log.end_offset):
                yield f"{name} {flaw}"

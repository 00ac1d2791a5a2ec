"""A small simulated cluster that a script drives: one partition, no random faults, and no lasting clients."""

from collections.abc import Mapping
from functools import partial

from chaos.cluster.checks.invariants import ViolationError
from chaos.cluster.clients.clients import ClientContext, SimulatedClient
from chaos.cluster.machines.nodes import NodeProcess
from chaos.cluster.plan import TOPIC
from chaos.cluster.simulation import ClusterHistory
from chaos.damage.storage import DamageableStorage
from kafkawire.apis import ApiKey
from kafkawire.protocol.topics.create_topics import CreateTopicsRequest
from kraft.client.cluster import ClusterClient
from metadata.image import MetadataImage, PartitionImage
from replication.partition import LocalReplica

TIMEOUT = 60.0
"""Virtual seconds for each wait. A new copy follows only after three refused repairs."""
STOP_TIME = 4.0
"""Seconds in which a broker ends its controlled shutdown, or the controller fences a killed broker."""


class _Creator(SimulatedClient):
    """Creates topics of one partition, each on all brokers and with the same leader."""

    def __init__(self, context: ClientContext, topics: tuple[str, ...], configs: Mapping[str, str]) -> None:
        super().__init__(context, 0)
        kind = CreateTopicsRequest.CreatableTopic
        assignments = [kind.CreatableReplicaAssignment(0, list(context.bootstrap))]
        settings = [kind.CreatableTopicConfig(key, value) for key, value in configs.items()]
        self._topics = [kind(name, -1, -1, assignments, settings) for name in topics]

    async def work(self, cluster: ClusterClient) -> None:
        await cluster.call_any(ApiKey.CREATE_TOPICS, CreateTopicsRequest(self._topics, timeout_ms=10_000))


class ScriptedCluster(ClusterHistory):
    """The steps of a script. The subclass judges the partition; the nodes' own invariants hold throughout."""

    storage_class = DamageableStorage

    def _settings(self) -> dict[str, str]:
        return super()._settings() | {"auto.leader.rebalance.enable": "false"}

    def _image_changed(self, old: MetadataImage, new: MetadataImage) -> None:
        """The invariants of intact replicas do not apply."""

    def _failed(self, process: NodeProcess, error: BaseException) -> None:
        if process.machine.process is process:
            raise ViolationError(f"node {process.node_id} failed: {error!r}") from error

    def _start_with_topics(self, topics: tuple[str, ...], configs: Mapping[str, str]) -> None:
        for machine in self._machines.values():
            machine.start()
        self._await("the cluster does not come up", TIMEOUT, self._serves)
        creator = _Creator(self._context, topics, configs)
        creator.start()
        self._await("the topic is not created", TIMEOUT, lambda: creator.done)

    def _begin_stop(self, broker: int, *, is_clean: bool) -> None:
        machine = self._machines[broker]
        self.trace.note("stop" if is_clean else "kill", broker)
        end = partial(machine.crash, power_lost=False)
        if is_clean and machine.process is not None:
            machine.process.leave(end)
        else:
            end()

    def _stop(self, broker: int, *, is_clean: bool) -> None:
        self._begin_stop(broker, is_clean=is_clean)
        self._run_for(STOP_TIME)

    def _start(self, broker: int) -> None:
        self.trace.note("start", broker)
        self._machines[broker].start()

    @property
    def _partition(self) -> PartitionImage:
        return self.image.topics.by_name[TOPIC].partitions[0]

    def _replica_on(self, broker: int, topic: str = TOPIC) -> LocalReplica | None:
        return self.replica(broker, (self.image.topics.by_name[topic].topic_id.bytes, 0))

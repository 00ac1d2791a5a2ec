"""Transactions, wired to one broker."""

from collections.abc import Callable

import msgspec
from msgspec.structs import replace

from coordinator.transaction.commands import TransactionSettings
from coordinator.transaction.marker_queue import NO_LEADER
from kafkawire.aliases import PartitionName
from kraft.process.clock import Clock
from kraft.server.broker.cluster.broker_links import BrokerLinks
from kraft.server.broker.cluster.controller_client import ControllerClient
from kraft.server.broker.configuration import BrokerConfiguration
from kraft.server.broker.coordination.checkpointing import checkpoint_policy
from kraft.server.broker.coordination.internal_topics import InternalTopics
from kraft.server.broker.coordination.runtime import RuntimeContext
from kraft.server.broker.groups.wiring import led_partitions
from kraft.server.broker.metadata.barrier import MetadataBarrier
from kraft.server.broker.metadata.cache import MetadataCache
from kraft.server.broker.part import Part
from kraft.server.broker.transactions.coordinator import TransactionCoordinator
from kraft.server.broker.transactions.markers import WRITE_MARKERS, MarkerClient, MarkerWriter
from kraft.server.broker.transactions.producer_ids import ProducerIds
from kraft.server.broker.transactions.transactional_offsets import TransactionalOffsets
from kraft.server.broker.transactions.verification import VERIFY, TransactionVerification
from kraft.server.transport.server.handlers import Handlers
from metadata.image import TRANSACTION_STATE
from replication.replicas import Replicas


class TransactionContext(msgspec.Struct, frozen=True):
    """The parts of a broker that transactions depend on."""

    node_id: int
    configuration: BrokerConfiguration
    clock: Clock
    metadata: MetadataCache
    replicas: Replicas
    broker_links: BrokerLinks
    controller: ControllerClient
    internal_topics: InternalTopics
    producer_ids: ProducerIds
    offsets: TransactionalOffsets
    on_failure: Callable[[BaseException], None]
    is_isolated: Callable[[float], bool] = lambda _now: False
    is_date_held: Callable[[], bool] = lambda: False
    """See `RuntimeContext`, also for `is_isolated`."""


class Transactions(Part):
    """The transaction components of one broker."""

    def __init__(self, context: TransactionContext) -> None:
        self._metadata = context.metadata
        self.markers = MarkerWriter(context.replicas, context.offsets, context.clock, context.on_failure)
        settings = transaction_settings(context.configuration)
        client = MarkerClient(context.node_id, self.markers, context.broker_links)
        self.coordinator = TransactionCoordinator(
            settings=lambda: replace(
                settings, first_producer_id=context.replicas.image.fresh_ids.first_producer_id
            ),
            context=RuntimeContext(
                context.clock,
                lambda: led_partitions(context.replicas, TRANSACTION_STATE),
                context.on_failure,
                is_isolated=context.is_isolated,
                is_date_held=context.is_date_held,
                awaits_logs=lambda: context.replicas.awaits_led_log(TRANSACTION_STATE),
                checkpoints=checkpoint_policy(context.configuration, context.metadata),
            ),
            partition_count=self._partition_count,
            next_producer_id=context.producer_ids.next,
            leader_of=self._leader_of,
            send=client.send,
            catch_up=MetadataBarrier(context.node_id, context.metadata, context.controller).catch_up,
        )
        self.verification = TransactionVerification(
            local_id=context.node_id,
            coordinator=self.coordinator,
            broker_links=context.broker_links,
            replicas=context.replicas,
            leader_of=self._leader_of,
            metadata=context.metadata,
            ensure_topic=context.internal_topics.ensure,
        )

    def register(self, handlers: Handlers) -> None:
        """Register the handlers of other brokers' calls."""
        handlers.handle(WRITE_MARKERS, self.markers.handle)
        handlers.handle(VERIFY, self.verification.handle)

    async def run(self) -> None:
        """Coordinate, until cancelled."""
        await self.coordinator.run()

    def roles_changed(self) -> None:
        """Load and unload shards."""
        self.coordinator.reconcile()

    async def close(self) -> None:
        """Unload all shards."""
        self.coordinator.close()
        await self.markers.close()

    def _partition_count(self) -> int:
        topic = self._metadata.image.topics.get(TRANSACTION_STATE)
        return 0 if topic is None else len(topic.partitions)

    def _leader_of(self, partition: PartitionName) -> int | None:
        name, index = partition
        topic = self._metadata.image.topics.get(name)
        if topic is None or index >= len(topic.partitions):
            return None
        found = topic.partitions[index]
        return found.leader if found.has_leader else NO_LEADER


def transaction_settings(configuration: BrokerConfiguration) -> TransactionSettings:
    """Read the transaction coordinator's settings from the node's configuration."""
    return TransactionSettings(
        max_timeout_ms=configuration.number("transaction.max.timeout.ms"),
        expiration_ms=configuration.number("transactional.id.expiration.ms"),
        expiration_interval=configuration.seconds(
            "transaction.remove.expired.transaction.cleanup.interval.ms"
        ),
    )

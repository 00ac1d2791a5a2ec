"""Runs a broker's heartbeats, and sends one at once when the controller waits for news."""

from kraft.server.broker.base import BrokerBase
from kraft.server.broker.cluster.lifecycle import BrokerLifecycle
from kraft.server.broker.cluster.registration import unknown_leader_epoch
from kraft.server.broker.part import Part
from metadata.delta import MetadataDelta
from metadata.image import BrokerState


class Heartbeats(Part):
    """Connects `lifecycle` to the broker's events."""

    def __init__(self, base: BrokerBase, lifecycle: BrokerLifecycle) -> None:
        self._base = base
        self._lifecycle = lifecycle

    async def run(self) -> None:
        """See `BrokerLifecycle.run`."""
        await self._lifecycle.run()

    def metadata_changed(self, delta: MetadataDelta) -> None:
        """Report another broker's handover as applied, and the state of the logs after the first image."""
        base = self._base
        lifecycle = self._lifecycle
        if any(new and new.state is BrokerState.SHUTTING_DOWN for _, new in delta.brokers.values()):
            lifecycle.heartbeat_now()  # that broker waits until all have applied its handover
        if delta.old.offset < base.controller.broker_epoch:
            lifecycle.shortened_logs = base.directories.shortened.take()
            lifecycle.unknown_leader_epoch = unknown_leader_epoch(base.replicas, delta.new)
            lifecycle.heartbeat_now()

    def roles_changed(self) -> None:
        """Report the log ends of partitions without a leader."""
        if self._lifecycle.has_due_reports:
            self._lifecycle.heartbeat_now()

"""Limits power losses when records are acknowledged before they are synced.

Fewer than min.insync.replicas brokers may lose power at a time. No other broker dies until the cluster has
recovered.
"""

from collections.abc import Callable, Mapping
from uuid import UUID

from metadata.image import MetadataImage


class LossBudget:
    """The data loss that a cluster can survive. A power loss spends the budget, and recovery restores it.

    `image` is the committed metadata. `running` gives each broker's incarnation, or None if it is down.
    `logs_are_intact` reports whether all disk corruption is repaired.
    """

    def __init__(
        self,
        min_isr: int,
        image: Callable[[], MetadataImage],
        running: Callable[[], Mapping[int, UUID | None]],
        logs_are_intact: Callable[[], bool] = lambda: True,
    ) -> None:
        self._min_isr = min_isr
        self._image = image
        self._running = running
        self._logs_are_intact = logs_are_intact
        self._is_spent = False

    def spend(self) -> None:
        """Note that a power loss has used up the allowed loss."""
        self._is_spent = True

    def is_spent(self) -> bool:
        """Whether the cluster is still recovering, so that no broker may die."""
        if self._is_spent and self._all_registered() and self._all_in_sync() and self._logs_are_intact():
            self._is_spent = False
        return self._is_spent

    def may_lose_power(self, victim: int) -> bool:
        """Whether min.insync.replicas exceeds 1 and other replicas cover what the victim may lose."""
        needed = any(
            victim in (*entry.partition.isr, *entry.partition.elr) or not entry.partition.has_leader
            for entry in self._image().topics.partitions()
        )
        return self._min_isr > 1 and self._all_registered() and (not needed or self._all_in_sync())

    def _all_in_sync(self) -> bool:
        return all(
            len(entry.partition.isr) == len(entry.partition.replicas)
            for entry in self._image().topics.partitions()
        )

    def _all_registered(self) -> bool:
        """Whether every broker is running and its current incarnation is registered."""
        known = self._image().brokers
        return all(
            incarnation is not None and broker_id in known and known[broker_id].incarnation == incarnation
            for broker_id, incarnation in self._running().items()
        )

"""Limits power cuts when records are acknowledged before they are synced.

Fewer than min.insync.replicas brokers may lose power at a time. No other broker dies until the cluster has
recovered.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from uuid import UUID

from metadata.image import MetadataImage


class Mourning:
    """`image` is the committed metadata.

    `running` gives each broker's incarnation, or None if it is down. `whole` reports whether all disk
    corruption is repaired.
    """

    def __init__(
        self,
        min_isr: int,
        image: Callable[[], MetadataImage],
        running: Callable[[], Mapping[int, UUID | None]],
        whole: Callable[[], bool] = lambda: True,
    ) -> None:
        self._min_isr = min_isr
        self._image = image
        self._running = running
        self._whole = whole
        self._goes_on = False

    def begin(self) -> None:
        """Note that a power cut has used up the allowed loss."""
        self._goes_on = True

    def goes_on(self) -> bool:
        """Whether every broker has to be spared."""
        if self._goes_on and self._all_registered() and self._all_in_sync() and self._whole():
            self._goes_on = False
        return self._goes_on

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

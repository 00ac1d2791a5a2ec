"""The cluster as a node of either role knows it: the brokers' addresses, and the latest elections."""

from __future__ import annotations

import asyncio
from collections import deque
from typing import Final

from kraft.process.clock import Clock
from kraft.server.broker.broker import BrokerServer
from kraft.server.config import Address
from kraft.server.controller.quorum_member import QuorumMember
from kraft.server.gateway.elections import ElectionMemory
from metadata.image import MetadataImage, TopicsImage

COMPARISON_DELAY: Final = 0.25
"""Seconds between a change and the comparison of images, which must not prolong a failover."""
MAX_PENDING: Final = 8
"""Images that wait for the comparison. In a longer burst, the earliest changes are compared as a whole."""


class LocalClusterView:
    """Follows the metadata of one role. Costs nothing while the metadata do not change."""

    def __init__(self, role: QuorumMember | BrokerServer, clock: Clock) -> None:
        self.memory = ElectionMemory()
        self._role = role
        self._clock = clock
        self._pending: deque[tuple[TopicsImage, int | None, int]] = deque(maxlen=MAX_PENDING)
        if isinstance(role, QuorumMember):
            role.service.observe(self._changed)
        else:
            role.on_published.append(lambda _delta: self._changed())
            role.controller.on_leader.append(self._changed)

    def listener_protocols(self) -> dict[str, str]:
        """The protocols of the active brokers' listeners, in the order of the first broker."""
        brokers = self._state()[0].brokers_for_clients()
        return {at.listener: each.security_protocol(at.listener) for each in brokers for at in each.endpoints}

    def broker_addresses(self, listener: str) -> tuple[str, ...]:
        """The active brokers' addresses of `listener`."""
        endpoints = (each.endpoint(listener) for each in self._state()[0].brokers_for_clients())
        return tuple(str(Address(each.host, each.port)) for each in endpoints if each is not None)

    def _state(self) -> tuple[MetadataImage, int | None]:
        """The image, and the active controller's id."""
        if isinstance(self._role, QuorumMember):
            return self._role.service.image, self._role.service.leadership.leader_id
        return self._role.metadata.image, self._role.controller.leader_id

    def _changed(self) -> None:
        if not self._pending:
            asyncio.get_running_loop().call_later(COMPARISON_DELAY, self._compare)
        image, controller = self._state()
        self._pending.append((image.topics, controller, self._clock.wall_ms()))

    def _compare(self) -> None:
        self.memory.take(*self._pending.popleft())
        if self._pending:
            asyncio.get_running_loop().call_later(COMPARISON_DELAY / MAX_PENDING, self._compare)

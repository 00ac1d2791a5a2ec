"""The configuration of KIP-848 groups."""

from collections.abc import Callable
from enum import Enum
from typing import NamedTuple

import msgspec


class MigrationPolicy(Enum):
    """The directions in which groups with members may change their protocol."""

    DISABLED = "disabled"
    UPGRADE = "upgrade"
    DOWNGRADE = "downgrade"
    BIDIRECTIONAL = "bidirectional"

    @property
    def upgrades(self) -> bool:
        return self in (MigrationPolicy.UPGRADE, MigrationPolicy.BIDIRECTIONAL)

    @property
    def downgrades(self) -> bool:
        return self in (MigrationPolicy.DOWNGRADE, MigrationPolicy.BIDIRECTIONAL)


class Timing(NamedTuple):
    """The times of one group. `assignment_interval_ms` is the shortest time between two assignments."""

    heartbeat_interval_ms: int
    session_timeout_ms: int
    assignment_interval_ms: int


TimingOf = Callable[[str], Timing]
"""Returns the current timing of a group id."""


class ConsumerGroupConfig(msgspec.Struct, frozen=True):
    """Kafka's `group.consumer.` keys. The first assignor is the default. Groups may override the times.

    `enabled` is whether `group.coordinator.rebalance.protocols` lists the protocol.
    """

    enabled: bool = True
    heartbeat_interval_ms: int = 5000
    session_timeout_ms: int = 45_000
    assignment_interval_ms: int = 1000
    max_size: int = 2**31 - 1
    assignors: tuple[str, ...] = ("uniform", "range")
    migration_policy: MigrationPolicy = MigrationPolicy.BIDIRECTIONAL

    def timing(self, group_id: str) -> Timing:
        """The default timing."""
        del group_id  # no overrides here
        return Timing(self.heartbeat_interval_ms, self.session_timeout_ms, self.assignment_interval_ms)

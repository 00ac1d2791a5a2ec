"""Counts and limits the memory of classic members, over all groups of a broker."""

from typing import Final

import msgspec

from coordinator.group.commands import Protocol
from kafkawire.errors import ErrorCode, KafkaError

_ORDINARY_MEMBER: Final = 32_768
"""Bytes of metadata, or of an assignment, above which a member is large."""
_MEMBER_OBJECTS: Final = 1000
_PROTOCOL_OBJECTS: Final = 200
"""Estimated bytes of the Python objects of a member, and of each protocol."""


class HeldBytes(msgspec.Struct):
    """The bytes of a group's members. They also count in `total`, the bytes of the group's shard."""

    size: int = 0
    total: HeldBytes | None = None

    def add(self, size: int) -> None:
        """Count more bytes, or fewer if `size` is negative."""
        self.size += size
        if self.total is not None:
            self.total.add(size)

    def count_in(self, total: HeldBytes | None) -> None:
        """Move these bytes to another total."""
        size = self.size
        self.add(-size)
        self.total = total
        self.add(size)


def member_bytes(client_id: str, instance_id: str | None, protocols: tuple[Protocol, ...]) -> int:
    """Estimate a member's memory, without its assignment."""
    offered = sum(_PROTOCOL_OBJECTS + len(protocol.name) + len(protocol.metadata) for protocol in protocols)
    return _MEMBER_OBJECTS + len(client_id) + len(instance_id or "") + offered


def check_growth(growth: int, member_size: int, held: int, limit: int) -> None:
    """Raise KafkaError(COORDINATOR_NOT_AVAILABLE), which clients retry, if `growth` bytes do not fit.

    Large members may fill only half of the limit, so they cannot lock out ordinary members.
    """
    if growth > 0 and held + growth > (limit if member_size <= _ORDINARY_MEMBER else limit // 2):
        raise KafkaError(ErrorCode.COORDINATOR_NOT_AVAILABLE)

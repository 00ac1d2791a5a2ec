"""The space of a broker's log directories, as heartbeats carry it to the active controller."""

from uuid import UUID

import msgspec


class DiskUse(msgspec.Struct, frozen=True):
    """The volume of one working log directory. Sizes are bytes, -1 if unknown.

    Directories on one volume report the same sizes. `usable_bytes` includes the reserve. While `is_full`, the
    broker takes no records of clients in this directory, and copies none from leaders.
    """

    directory: UUID
    total_bytes: int
    usable_bytes: int
    reserve_bytes: int
    is_full: bool = False

"""The result of an append."""

from __future__ import annotations

import msgspec


class LogAppendInfo(msgspec.Struct, frozen=True, gc=False):
    """The offsets of an append. An empty append has `last_offset` below `first_offset`."""

    first_offset: int
    last_offset: int
    log_append_time_ms: int
    """The time that the broker set, -1 where records keep their own."""
    log_start_offset: int
    duplicate: bool
    """True if the batch was there already, at these offsets, and nothing was written."""

"""The result of an append."""

from __future__ import annotations

import msgspec


class LogAppendInfo(msgspec.Struct, frozen=True, gc=False):
    """The offsets of an append. An empty append has `last_offset` below `first_offset`."""

    first_offset: int
    last_offset: int
    log_append_time_ms: int
    """The LogAppendTime; -1 if the records keep their CreateTime."""
    log_start_offset: int
    duplicate: bool
    """Whether the log already had the batch at these offsets, so nothing was written."""

"""The result of a consumer's read at the leader."""

from __future__ import annotations

from typing import NamedTuple

from logstore.log import LogSlice


class ClientRead(NamedTuple):
    """Records and offsets for a consumer. `records` ends below the high watermark or last stable offset."""

    records: LogSlice
    high_watermark: int
    last_stable_offset: int
    log_start_offset: int
    aborted: list[tuple[int, int]] | None

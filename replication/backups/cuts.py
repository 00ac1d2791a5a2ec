"""A leader's share of the cut: the moment up to which one round uploads all logs."""

from __future__ import annotations

from typing import NamedTuple

from logstore.remote.remote_log import RemoteLog


class PartitionCut(NamedTuple):
    """A leader's epoch, log start offset and high watermark at the cut."""

    leader_epoch: int
    start_offset: int
    end_offset: int


class Uploaded(NamedTuple):
    """A partition's remote log for the next catalog. `is_complete` means that the log reaches the cut."""

    remote_log: RemoteLog
    is_complete: bool

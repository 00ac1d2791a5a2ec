"""One partition's share of a snapshot point, and the result of its upload."""

from typing import NamedTuple

from logstore.remote.remote_log import RemoteLog


class PartitionSnapshot(NamedTuple):
    """A leader's epoch, log start offset and high watermark at the snapshot point."""

    leader_epoch: int
    start_offset: int
    end_offset: int


class Uploaded(NamedTuple):
    """A partition's remote log for the next catalog. A complete log reaches the snapshot point."""

    remote_log: RemoteLog
    is_complete: bool

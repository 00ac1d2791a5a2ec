"""The follower and offline roles of a replica, and the truncation point of a diverged log."""

from __future__ import annotations

import msgspec

from logstore.log import EpochEnd, Log


class FollowerRole(msgspec.Struct, frozen=True):
    """Copies from `leader_id`, which leads at `epoch`."""

    leader_id: int
    epoch: int


class OfflineRole(msgspec.Struct, frozen=True):
    """The partition has no leader at `epoch`; the replica waits for an election."""

    epoch: int


def agreed_end(log: Log, diverging: EpochEnd) -> int:
    """The offset to truncate `log` to, if the leader's `diverging.epoch` ends at `diverging.end_offset`.

    If the local log only has an older epoch, the result is that epoch's end, and the follower fetches again
    from there (KIP-279).
    """
    ours = log.end_offset_for_epoch(diverging.epoch)
    if ours.epoch < 0:
        return log.start_offset
    if ours.epoch < diverging.epoch:
        return ours.end_offset
    return min(ours.end_offset, diverging.end_offset)

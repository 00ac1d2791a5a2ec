"""The follower and offline roles of a replica, and the truncation point of a diverged log."""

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
    from there (KIP-279). For example, the leader says that epoch 2 ends at offset 5, and this log has epoch 1
    up to offset 3 and then epoch 3. The result is 3, and the next fetch asks about epoch 1.
    """
    local = log.end_offset_for_epoch(diverging.epoch)
    if local.epoch < 0:
        return log.start_offset
    if local.epoch < diverging.epoch:
        return local.end_offset
    return min(local.end_offset, diverging.end_offset)

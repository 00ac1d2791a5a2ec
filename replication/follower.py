"""The two roles of a replica that does not lead, and where its log parts from the leader's."""

from __future__ import annotations

import msgspec

from logstore.log import EpochEnd, Log


class FollowerRole(msgspec.Struct, frozen=True):
    """Copies from `leader_id`, which leads at `epoch`."""

    leader_id: int
    epoch: int


class OfflineRole(msgspec.Struct, frozen=True):
    """Nobody leads at `epoch`; the replica waits for an election."""

    epoch: int


def agreed_end(log: Log, diverging: EpochEnd) -> int:
    """Up to where `log` can agree with that of a leader that has epoch `diverging.epoch` up to
    `diverging.end_offset`.

    Where our own log knows only an older epoch, that is the older epoch's end, to ask again from (KIP-279).
    """
    ours = log.end_offset_for_epoch(diverging.epoch)
    if ours.epoch < 0:
        return log.start_offset
    if ours.epoch < diverging.epoch:
        return ours.end_offset
    return min(ours.end_offset, diverging.end_offset)

"""A follower removes an epoch only if two intact batches prove that the epoch has two histories."""

from __future__ import annotations

import pytest

from kafkawire.records import build_batch, placeholder_at
from logstore.config import LogConfig
from replication.outbox import PendingWork
from replication.partition import LocalReplica
from replication.reused_epochs import batch_to_compare, leader_checksum, truncate_if_different
from replication.settings import ReplicationSettings
from tests.rotten_logs import NOW_MS, Replica


def replica_of(batches: str) -> LocalReplica:
    """Each batch is an epoch and a value. The value `-` was compacted away, and `!` is corrupt."""
    stored = Replica(LogConfig(segment_bytes=100))
    for offset, (epoch, value) in enumerate(batches.split()):
        if value == "-":
            stored.log.append_as_follower(placeholder_at(offset, int(epoch)))
        else:
            stored.log.append_as_leader(build_batch([(NOW_MS, None, value.encode())]), int(epoch), NOW_MS)
        if value == "!":
            stored.storage.flip_bit(stored.segments()[-1], 8 * 18)
    return LocalReplica("t", (bytes(16), 0), stored.log, 1, ReplicationSettings(), PendingWork(lambda: None))


@pytest.mark.parametrize(
    ("leader_log", "follower_log", "kept", "asks_again"),
    [
        ("0a 1b 1c", "0a 1b", 2, False),
        ("0a 1b 1c", "0a 1x 1y", 1, False),
        ("0a 1b 2c", "0a 1x 2y", 1, False),
        ("0a 0b 1c", "0a 1x", 1, False),
        ("0a", "0x", 0, False),
        ("0a 2b", "0a 1x", 2, True),
        ("0a 1b", "0a 1x 1y", 3, True),
        ("0a 1-", "0a 1b", 2, False),
        ("0a 1b", "0a 1-", 2, False),
        ("0a 1!", "0a 1b", 2, False),
        ("0a 1b", "0a 1!", 2, False),
    ],
)
def test_comparison(leader_log: str, follower_log: str, kept: int, asks_again: bool) -> None:
    leader, follower = replica_of(leader_log), replica_of(follower_log)
    truncated = True
    while truncated:
        batch = batch_to_compare(follower)
        truncated = truncate_if_different(follower, batch, leader_checksum(leader, batch))
    assert (follower.log.end_offset, follower.uncompared_end > 0) == (kept, asks_again)

"""A follower removes an epoch only if two intact batches prove that the epoch has two histories."""

import pytest
from msgspec.structs import replace

from kafkawire.records import build_batch, placeholder_at
from logstore.config import LogConfig
from metadata.image import PartitionImage
from replication.outbox import PendingWork
from replication.partition import LocalReplica
from replication.reused_epochs import (
    ASK_AGAIN,
    NO_CHECKSUM,
    batch_to_compare,
    leader_checksum,
    truncate_if_different,
)
from replication.settings import ReplicationSettings
from tests.replication.conftest import Bench
from tests.rotten_logs import COMPACTED, NOW_MS, Replica

LED_BY_1 = PartitionImage(replicas=(1, 2), isr=(1,), leader=1, leader_epoch=5, partition_epoch=0)


def replica_of(batches: str, broker: int) -> LocalReplica:
    """Each batch is an epoch and a value. The value `-` was compacted away, and `!` is corrupt."""
    stored = Replica(LogConfig(segment_bytes=100))
    for offset, (epoch, value) in enumerate(batches.split()):
        if value == "-":
            stored.log.append_as_follower(placeholder_at(offset, int(epoch)))
        else:
            stored.log.append_as_leader(build_batch([(NOW_MS, None, value.encode())]), int(epoch), NOW_MS)
        if value == "!":
            stored.storage.flip_bit(stored.segments()[-1], 8 * 18)
    return LocalReplica(
        "t", (bytes(16), 0), stored.log, broker, ReplicationSettings(), PendingWork(lambda: None)
    )


@pytest.mark.parametrize(
    ("leader_log", "follower_log", "kept", "asks_again"),
    [
        ("0a 1b 1c", "0a 1b", 2, False),
        ("0a 1b 1c", "0a 1x 1y", 1, False),
        ("0a 1b 2c", "0a 1x 2y", 1, False),
        ("0a 0b 1c", "0a 1x", 1, False),
        ("0a", "0x", 0, False),
        ("0a 2b", "0a 1x", 1, False),
        ("0a 1b 2c", "0a 1b 1x", 2, False),
        ("0a", "0a 9x", 1, False),
        ("0a 1b", "0a 9x", 1, False),
        ("0a 1b", "0a 9!", 1, False),
        ("0a 1b", "9a", 0, False),
        ("0a 1b", "0a 1x 1y", 1, False),
        ("0a 1-", "0a 1b", 2, False),
        ("0a 1b", "0a 1-", 2, False),
        ("0a 1!", "0a 1b", 2, False),
        ("0a 1b", "0a 1!", 2, False),
    ],
)
def test_a_comparison_truncates_the_batches_of_a_reused_epoch(
    leader_log: str, follower_log: str, kept: int, asks_again: bool
) -> None:
    leader = replica_of(leader_log, 1)
    follower = replica_of(follower_log, 2)
    for replica in (leader, follower):
        replica.update(LED_BY_1, lambda _: 0, 0.0)
    for _ in range(3):
        batch = batch_to_compare(follower)
        checksum = leader_checksum(leader, batch)
        is_reused = truncate_if_different(follower, batch, checksum)
        assert is_reused == (isinstance(checksum, int) and follower.log.end_offset <= batch.offset)
    assert (follower.log.end_offset, follower.needs_comparison) == (kept, asks_again)


@pytest.mark.parametrize(("keeps_entries", "kept"), [(False, 1), (True, 18)])
def test_a_gap_before_the_last_batch_needs_a_witness(keeps_entries: bool, kept: int) -> None:
    """The leader has compacted the batch at 17 away, so its answer proves nothing."""
    stored = Replica(replace(COMPACTED, keeps_entries=keeps_entries))
    for offset in (0, 17):
        stored.log.append_as_follower(build_batch([(NOW_MS, b"k", b"v")], base_offset=offset, leader_epoch=0))
    stored.log.close(clean=False)
    settings = ReplicationSettings()
    outbox = PendingWork(lambda: None)
    follower = LocalReplica("t", (bytes(16), 0), stored.open(), 2, settings, outbox, high_watermark=1)
    follower.update(LED_BY_1, lambda _: 0, 0.0)
    for _ in range(2):
        truncate_if_different(follower, batch_to_compare(follower), NO_CHECKSUM)
    assert (follower.log.end_offset, follower.needs_comparison) == (kept, False)


@pytest.mark.parametrize("count", [20, 200])
def test_recovered_logs_need_no_sync_and_are_compared_together(count: int) -> None:
    """Recovery has read the last batches. Each further request would cost the cluster a change of ISRs."""
    bench = Bench(2)
    bench.create(*[(1, 2)] * count)
    for index in range(count):
        bench.produce(1, index=index)
    bench.fetch(2, 1, times=2)
    storage = bench.brokers[2].host.storage
    synced = []
    storage.sync = lambda path, _inode: synced.append(path)
    bench.restart(2)
    bench.apply_metadata()
    bench.fetch(2, 1)
    assert len(bench.brokers[2].replicas.fetchers[1].uncompared) == count
    assert not synced
    for index in range(count):
        follower = bench.partition(2, index)
        assert follower.log.known_checksum(0) == leader_checksum(
            bench.partition(1, index), batch_to_compare(follower)
        )


def test_comparisons_do_not_hold_up_the_other_partitions() -> None:
    """Each comparison may read a large batch from a cold disk, and the fetch waits meanwhile."""
    count = 100
    bench = Bench(2)
    bench.create(*[(1, 2)] * count)
    for index in range(count):
        bench.produce(1, index=index)
    bench.fetch(2, 1, times=2)
    bench.restart(2)
    bench.apply_metadata()
    for replica in bench.brokers[2].replicas:
        replica.log._content.restored_checksum = None  # as after a clean stop without summaries
    fetcher = bench.brokers[2].replicas.fetchers[1]
    compared = []
    while len(compared) < count:
        bench.produce(1, acks=1)
        request = bench.fetch(2, 1).request
        assert 0 < len(fetcher.uncompared) <= 8
        for replica in fetcher.uncompared:
            replica.needs_comparison = False
            compared.append(replica.index)
        assert {asked.partition for asked in request.changed} <= set(compared)
        assert request.wait_ms == 0 or len(compared) == count
        assert bench.log_of(2) == bench.log_of(1)


@pytest.mark.parametrize("stays_in_sync", [True, False])
def test_a_former_leader_compares_only_outside_the_isr(stays_in_sync: bool) -> None:
    bench = Bench(2)
    bench.create((1, 2))
    bench.produce(1)
    bench.fetch(2, 1, times=2)
    bench.fence(1)
    bench.restart(2, clean=True)
    bench.unfence(1)
    bench.apply_metadata()
    bench.fetch(1, 2, times=2)
    bench.alter(2)
    if stays_in_sync:
        bench.elect_preferred()
    else:
        bench.fence(2)
    bench.apply_metadata()
    bench.fetch(2, 1)
    assert bench.brokers[2].replicas.fetchers[1].uncompared == ([] if stays_in_sync else [bench.partition(2)])


def test_a_broker_that_does_not_lead_yet_proves_no_reuse() -> None:
    follower = replica_of("0a", 2)
    assert not truncate_if_different(follower, batch_to_compare(follower), ASK_AGAIN)
    assert (follower.log.end_offset, follower.needs_comparison) == (1, True)

"""A renewal uploads only what compaction has changed, and no replica offloads before it."""

import pytest
from msgspec.structs import replace

from logstore.config import LogConfig
from logstore.remote.upload import growth, merging, packing, reuse
from replication.tiers.limits import offloadable_end
from tests.bucket.upload.leaders import NOW_MS, Leader, clean, elect, write

SEGMENT = 80_000
KEYS = 200
COMPACTED = LogConfig(cleanup_policy="compact", max_compaction_lag_ms=1)
TIERED = LogConfig(remote_storage_enable=True)
SECRET = b"the secret address"


@pytest.fixture
def broker(monkeypatch):
    monkeypatch.setattr(growth, "SEGMENT_BYTES", SEGMENT)
    monkeypatch.setattr(reuse, "TINY_BYTES", SEGMENT // 64)
    for module in (merging, packing):
        monkeypatch.setattr(module, "LARGE_BYTES", SEGMENT // 4)
    return Leader()


@pytest.fixture
def old_copies(broker, monkeypatch):
    """Each copy is old enough for a renewal."""
    monkeypatch.setattr(type(broker.access), "upkeep_period_ms", 0)


def fill_keys(replica):
    for number in range(KEYS):
        write(replica, b"%d" % number, bytes(5000))


def compact(replica):
    replica.log.compaction.close_quiet_segment(NOW_MS + 10)
    clean(replica)


def stored_bytes(broker):
    return sum(map(len, broker.store.objects.values()))


@pytest.mark.usefixtures("old_copies")
@pytest.mark.parametrize(("first_key", "limit"), [(KEYS, 4000), (0, 1.1 * SEGMENT)], ids=["new", "replaced"])
def test_a_changed_key_costs_at_most_its_remote_segment(broker, first_key, limit):
    fill_keys(replica := broker.host(COMPACTED))
    assert broker.round()
    before = stored_bytes(broker)
    keys = range(first_key, first_key + KEYS, 10)
    for key in keys:
        write(replica, b"%d" % key, bytes(100))
        assert broker.round()
        compact(replica)
        elect(replica)
        assert broker.round()
        assert broker.has_copy(replica)
        assert not broker.uploader.has_work(replica)
    assert stored_bytes(broker) - before <= len(keys) * limit
    assert len(broker.store.segments(replica.log.remote)) <= 16


@pytest.mark.usefixtures("old_copies")
def test_a_renewal_reuses_nothing_of_a_damaged_copy(broker):
    fill_keys(replica := broker.host(COMPACTED))
    assert broker.round()
    compact(replica)
    lost = broker.store.segments(replica.log.remote)[3]
    del broker.store.objects[lost.content.object_name]
    broker.access.damaged[replica.key] = lost.base_offset
    assert broker.round()
    assert broker.has_copy(replica)


@pytest.mark.usefixtures("old_copies")
def test_a_leader_that_has_only_copied_a_clean_log_renews_the_older_copy_once(broker):
    replica = broker.host(COMPACTED)
    write(replica, b"person", SECRET)
    write(replica, b"person", b"another address")
    assert broker.round()
    compact(replica)
    replica.log.compaction.cleaned_to = 0  # as in a replica that has fetched these batches
    assert broker.round()
    assert SECRET not in broker.store.batches(replica.log.remote)
    assert not broker.uploader.has_work(replica)


@pytest.mark.parametrize("event", ["none", "lost checkpoint", "new leader", "compacted late"])
def test_no_replica_offloads_while_the_bucket_has_an_erased_value(broker, event):
    config = replace(COMPACTED, cleanup_policy="delete") if event == "compacted late" else COMPACTED
    follower = broker.host(config)
    replicas = follower, broker.host(config, follower.key)
    for replica in replicas:
        write(replica, b"person", SECRET)
        fill_keys(replica)
        write(replica, b"person", None)
    elect(follower, leader=2)
    assert broker.round()
    for replica in replicas:
        replica.log.config = COMPACTED
    assert broker.uploader.has_work(replicas[1]) == (event == "compacted late")
    assert broker.round()
    for replica in replicas:
        compact(replica)
        replica.log.config = TIERED
    if event == "lost checkpoint":
        replicas[1].log.compaction.cleaned_to = 0
    elif event == "new leader":
        elect(replicas[1], leader=2)
        elect(follower)
        broker.hosted.partitions[follower.key] = follower
    assert SECRET in broker.store.batches(follower.log.remote)
    assert list(map(offloadable_end, replicas)) == [0, 0]
    assert broker.round()
    assert SECRET not in broker.store.batches(follower.log.remote)
    assert list(map(offloadable_end, replicas)) == [KEYS + 2] * 2

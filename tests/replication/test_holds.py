"""Features restrain a replica through named holds, and the replica knows none of the features."""

import ast

import pytest

from kafkawire.errors import ErrorCode, KafkaError
from replication.full_replicas import note_own_disk
from replication.holds import CommitHold, RetentionHold
from tests.repository.test_tidy import ROOT, imported, parsed


def test_the_replica_imports_no_feature():
    features = (
        "replication.mirrors",
        "replication.tiers",
        "replication.backups",
        "replication.full_replicas",
    )
    imports = imported(parsed(ROOT / "replication/partition.py"))
    assert [name for name in imports if name.startswith(features)] == []


def test_no_name_in_the_replica_is_a_feature():
    code = parsed(ROOT / "replication/partition.py")
    names = {getattr(node, field, None) for node in ast.walk(code) for field in ("name", "arg", "attr")}
    features = ("mirror", "tier", "backup", "bucket", "reserve", "full")
    assert [name for name in names if name and any(feature in name for feature in features)] == []


@pytest.fixture
def bench(make_bench):
    """Broker 1 is the only replica, and has committed four records."""
    bench = make_bench(1)
    bench.create((1,))
    for _ in range(4):
        bench.produce(1)
    return bench


def test_retention_stops_at_the_lowest_hold(bench):
    replica = bench.partition(1)
    upload = RetentionHold("upload", 3)
    dead_letters = RetentionHold("dead letters", 1)
    replica.holds.place(upload)
    replica.holds.place(dead_letters)
    assert replica.deletable_end() == 1
    replica.holds.release(dead_letters)
    assert replica.deletable_end() == 3
    replica.holds.release(upload)
    assert replica.deletable_end() == 4


def test_records_commit_only_when_the_holds_of_the_replica_and_of_the_broker_are_gone(bench):
    replica = bench.partition(1)
    move = CommitHold("log move")
    snapshot_point = CommitHold("snapshot point")
    replica.holds.place(move)
    replica.outbox.holds.place(snapshot_point)
    bench.produce(1)

    replica.holds.release(move)
    replica.resume_commits(bench.now)
    assert replica.high_watermark == 4
    assert list(snapshot_point.waiting) == [replica]

    replica.outbox.holds.release(snapshot_point)
    replica.resume_commits(bench.now)
    assert replica.high_watermark == 5


def test_a_full_disk_is_a_hold_that_ends_with_its_reason(bench):
    replica = bench.partition(1)
    note_own_disk(replica, is_full=True, may_report=True)
    assert replica.holds.names == ["full disk"]
    with pytest.raises(KafkaError) as refused:
        bench.produce(1)
    assert refused.value.code is ErrorCode.KAFKA_STORAGE_ERROR

    note_own_disk(replica, is_full=False, may_report=True)
    assert replica.holds.names == []
    bench.produce(1)

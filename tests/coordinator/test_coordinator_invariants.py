"""The invariants of groups and transactions stop a wrong change before its record exists."""

import pytest
from msgspec.structs import replace

from coordinator.decision import TransactionOwner
from coordinator.group.outcome import Effects
from coordinator.transaction.commands import AddPartitions, EndTransaction, InitProducer, TransactionSettings
from coordinator.transaction.shard import TransactionShard
from coordinator.transaction.states import CompleteAbort, NotBegun, PrepareAbort, PrepareCommit
from kafkawire.records import ControlType
from logstore.invariants import ViolatedInvariantError

PARTITIONS = frozenset({("orders", 0)})


def shard_with_transaction(*, is_prepared):
    shard = TransactionShard(TransactionSettings(), 0)
    producer = TransactionOwner(7, 0)

    def take(decision):
        for record in decision.records:
            shard.replay(record)

    take(shard.init_producer(InitProducer("pay", 60_000, None, 7), 0))
    take(shard.add_partitions(AddPartitions("pay", producer, PARTITIONS), 0.0, 0))
    if is_prepared:
        take(shard.end(EndTransaction("pay", producer, ControlType.COMMIT), 0))
    return shard


@pytest.mark.parametrize(
    ("invariant", "is_prepared", "change"),
    [
        ("ends once", True, {"state": CompleteAbort(0)}),
        ("ends once", True, {"state": PrepareAbort(PARTITIONS, 0)}),
        ("ends once", False, {"state": NotBegun()}),
        ("never falls", False, {"producer_epoch": -1}),
        ("keeps its partitions", False, {"state": PrepareCommit(frozenset(), 0)}),
    ],
)
def test_a_wrong_change_of_a_transaction_is_not_written(invariant, is_prepared, change):
    shard = shard_with_transaction(is_prepared=is_prepared)
    with pytest.raises(ViolatedInvariantError, match=invariant):
        shard._write(replace(shard.describe("pay"), **change), None)


@pytest.fixture
def draft(make_groups):
    """A KIP-848 group whose member `a` still owns all partitions."""
    host = make_groups()
    host.set_topics(t=4)
    host.come("a")
    host.come("b")
    return host.shard.consumer.draft("g", Effects())


def test_a_member_gets_no_partition_of_another_member(draft):
    with pytest.raises(ViolatedInvariantError, match="one owner"):
        draft.put_progress("b", draft.group.progress_of("a"))
    assert not draft.out.records


@pytest.mark.parametrize("distance", [-1, 1])
def test_a_target_has_an_epoch_of_its_group(draft, distance):
    with pytest.raises(ViolatedInvariantError, match="target's epoch"):
        draft.complete_target(draft.group.epoch + distance, "uniform")
    assert not draft.out.records


def test_a_stable_generation_gets_no_second_assignment(make_groups):
    host = make_groups()
    out = Effects()
    host.settle()
    classic = host.shard.classic
    with pytest.raises(ViolatedInvariantError, match="assigned once"):
        classic.rebalancing.distribute_assignments(classic.groups["g"], out, 0.0, 0)
    assert not out.records

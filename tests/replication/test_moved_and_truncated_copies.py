"""No copy of a committed record goes before another copy is on a disk."""

import pytest

from metadata.controller.commands.all_commands import ElectionType, ElectLeaders
from metadata.controller.commands.partition_commands import AlterPartitionReassignments, Reassignment
from replication.fetches.fetch_messages import ReplicaHealth
from replication.missed_purges import COPY_ANEW
from tests.replication.conftest import Bench


def test_a_move_syncs_the_new_copy_before_the_old_copy_goes() -> None:
    bench = Bench(2)
    bench.create((1,))
    bench.produce(1, b"a", b"b")
    bench.controller.ask(AlterPartitionReassignments((Reassignment("t", 0, (2,)),)), bench.now)
    bench.apply_metadata()
    bench.fetch(2, 1, times=3)
    assert (bench.partition(2).log.end_offset, bench.alter(1)) == (2, [])

    bench.sync(2)
    bench.fetch(2, 1)
    bench.alter(1)
    bench.apply_metadata()
    assert bench.state().replicas == (2,)
    assert bench.awaiting(2, bench.produce(2)) is None, "later records wait for no sync"
    bench.restart(2, power_lost=True)
    assert bench.log_of(2)[0] == (0, 0)


@pytest.mark.parametrize("copied", [0, 1])
@pytest.mark.parametrize("is_killed", [False, True])
def test_records_that_an_unclean_election_truncates_are_set_aside(copied: int, is_killed: bool) -> None:
    """A kill takes the high watermark."""
    bench = Bench(2)
    bench.create((1, 2))
    for _ in range(copied):
        bench.produce(1)
    bench.fetch(2, 1, times=2)
    bench.fence(2)
    bench.apply_metadata()
    bench.produce(1, b"a", b"b")
    bench.fence(1)
    bench.unfence(2)
    bench.controller.ask(ElectLeaders(ElectionType.UNCLEAN, None), bench.now)
    if is_killed:
        bench.restart(1)
    bench.apply_metadata()
    bench.partition(1).needs_comparison = False
    bench.fetch(1, 2, times=2)
    assert (bench.brokers[1].kept, bench.partition(1).log.end_offset) == ([range(copied, copied + 2)], copied)


def test_an_uncommitted_end_is_not_set_aside(bench: Bench) -> None:
    bench.produce(1, acks=1)
    bench.fence(1)
    bench.apply_metadata()
    bench.partition(1).needs_comparison = False
    bench.fetch(1, 2, times=2)
    assert (bench.brokers[1].kept, bench.partition(1).log.end_offset) == ([], 0)


@pytest.mark.parametrize(
    ("health", "kept"), [(ReplicaHealth.INTACT, [range(1)]), (ReplicaHealth.BEYOND_REPAIR, [])]
)
def test_records_below_the_high_watermark_are_kept_unless_the_log_is_copied_anew(
    health: int, kept: list[range]
) -> None:
    bench = Bench(2)
    bench.create((1, 2))
    bench.produce(1)
    bench.fetch(2, 1, times=2)
    bench.partition(2).health = health
    bench.partition(2).truncate_to_agreement(COPY_ANEW)
    assert bench.brokers[2].kept == kept

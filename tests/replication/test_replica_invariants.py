"""A replica's invariants stop a wrong act before the act changes the log."""

from collections.abc import Callable

import pytest

from logstore.invariants import ViolatedInvariantError, watching_invariants
from logstore.log import EpochEnd
from replication.partition import LocalReplica
from tests.replication.conftest import Bench


@pytest.mark.parametrize(
    ("invariant", "act"),
    [
        ("never truncates", lambda leader: leader.truncate_to_agreement(EpochEnd(0, 0))),
        ("never empties", lambda leader: leader.restart_at(0)),
        ("never copies", lambda leader: leader.replicate(b"", 1, 1)),
    ],
)
def test_a_leader_does_not_act_as_a_follower(
    bench: Bench, invariant: str, act: Callable[[LocalReplica], None]
) -> None:
    bench.produce(1)
    leader = bench.partition(1)
    before = bench.log_of(1)
    seen: list[ViolatedInvariantError] = []
    with watching_invariants(seen.append), pytest.raises(ViolatedInvariantError, match=invariant) as raised:
        act(leader)
    assert seen == [raised.value]
    assert (bench.log_of(1), leader.high_watermark) == (before, 0)


def test_a_barred_log_does_not_lead(bench: Bench) -> None:
    replica = bench.partition(2)
    replica.log.producers.incomplete = True
    with pytest.raises(ViolatedInvariantError, match="barred"):
        replica._set_role(bench.leader(1))
    assert replica.role is not bench.leader(1)

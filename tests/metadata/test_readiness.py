"""Which replicas and controllers keep a node from being ready."""

import pytest

from metadata.calls import QuorumDescription, QuorumReplica
from metadata.image import PartitionImage
from metadata.readiness import MAX_LAG_MS, MissingReplicas, lagging_controllers

NOW = 1_000_000


def partition(replicas: str, isr: str, adding: str = "", removing: str = "") -> PartitionImage:
    all_, in_sync, added, removed = (tuple(map(int, each)) for each in (replicas, isr, adding, removing))
    return PartitionImage(all_, in_sync, 1, 0, 0, adding=added, removing=removed)


@pytest.mark.parametrize(
    ("partitions", "of_cluster", "of_broker_3"),
    [
        ([partition("123", "321"), partition("1", "1")], [], []),
        ([partition("123", "13")] * 2, ["broker 2 has 2 replicas out of sync"], []),
        ([partition("3", "")], *[["broker 3 has 1 replica out of sync"]] * 2),
        ([partition("1234", "124", adding="3", removing="4")], [], []),
        ([partition("1234", "12", adding="4", removing="3")], *[["broker 3 has 1 replica out of sync"]] * 2),
        ([partition("123", "1", adding="23")], ["new replicas of 1 partition are still copying"], []),
    ],
)
def test_missing_replicas(
    partitions: list[PartitionImage], of_cluster: list[str], of_broker_3: list[str]
) -> None:
    missing = MissingReplicas()
    missing.count(partitions)
    assert (missing.reasons(None), missing.reasons(3)) == (of_cluster, of_broker_3)


@pytest.mark.parametrize(
    ("own_id", "only_own", "expected"),
    [
        (1, False, ["voter 3", "voter 4"]),
        (2, True, []),
        (3, True, ["voter 3"]),
        (4, True, ["voter 4"]),  # back with an empty disk: a learner, until it has its seat again
        (5, True, ["learner 5"]),
        (6, True, []),
        (7, True, []),
    ],
)
def test_lagging_controllers(own_id: int, only_own: bool, expected: list[str]) -> None:
    caught_up = {1: NOW, 2: NOW - MAX_LAG_MS, 3: NOW - MAX_LAG_MS - 1, 4: -1}
    voters = tuple(QuorumReplica(node_id, 9, NOW, at) for node_id, at in caught_up.items())
    learners = [
        QuorumReplica(each, 9, NOW, at, is_learner=True) for each, at in ((4, NOW), (5, -1), (6, NOW))
    ]
    quorum = QuorumDescription(1, 1, 9, voters, (*learners, QuorumReplica(7, -1)))
    reasons = lagging_controllers(quorum, own_id, only_own=only_own)
    assert [each.partition(" is ")[0] for each in reasons] == expected


def test_a_change_of_the_voters_holds_up_the_cluster_and_the_learners() -> None:
    voters = (QuorumReplica(1, 9, NOW, NOW), QuorumReplica(2, 9, NOW, NOW))
    learner = QuorumReplica(3, 9, NOW, NOW, is_learner=True)
    quorum = QuorumDescription(1, 1, 9, voters, (learner,), is_changing=True)
    assert lagging_controllers(quorum, 2, only_own=True) == []
    assert lagging_controllers(quorum, 2, only_own=False) == ["the voters are changing"]
    assert lagging_controllers(quorum, 3, only_own=True) == ["the voters are changing"]


def test_a_voter_counts_as_gone_as_soon_as_its_link_closes() -> None:
    voters = (QuorumReplica(1, 9, NOW, NOW), QuorumReplica(2, 9, NOW, NOW, is_live=False))
    (reason,) = lagging_controllers(QuorumDescription(1, 1, 9, voters, ()), 1, only_own=False)
    assert reason.startswith("voter 2 ")


def test_a_new_voter_waits_for_the_second_vote_of_its_pair() -> None:
    voters = tuple(QuorumReplica(each, 9, NOW, NOW) for each in (1, 2, 3))
    reasons = [
        lagging_controllers(
            QuorumDescription(1, 1, 9, each, (), is_changing=True), 2, only_own=True, is_new=True
        )
        for each in (voters[:2], voters)
    ]
    assert reasons == [["the voters are changing"], []]

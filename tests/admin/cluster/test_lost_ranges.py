"""The ranges that `kraft topics discard-damaged` offers."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kafkawire.private.disks import DamagedRange, ReplicaDamage, ReplicaName
from kraft.admin.operations.errors import OperationError
from kraft.admin.operations.topics.damage import DiscardPlan, compare_replicas, refuse_unknown_replicas
from kraft.client.cluster import Partition

NAME = ReplicaName("orders", bytes(16), 0)
PARTITION = Partition(0, 2, 0, (1, 2, 3), (1, 2, 3), ())


@st.composite
def replicas(draw):
    end = draw(st.integers(0, 12))
    borders = sorted(draw(st.lists(st.integers(0, end), max_size=8)))
    pairs = [each for each in zip(borders[::2], borders[1::2], strict=False) if each[0] < each[1]]
    return ReplicaDamage(NAME, end, tuple(DamagedRange(*each, draw(st.booleans())) for each in pairs))


def is_damaged(replica, offset):
    return any(each.is_located and each.start <= offset < each.end for each in replica.ranges)


@given(st.dictionaries(st.integers(1, 3), replicas(), min_size=1))
def test_exactly_the_offsets_that_no_replica_has_are_offered(answers):
    found = compare_replicas("orders", PARTITION, answers)
    offered = [(at, each.broker) for each in found.lost for at in range(each.start_offset, each.end_offset)]
    assert [offset for offset, _ in offered] == [
        offset
        for offset in range(max(each.end_offset for each in answers.values()))
        if all(offset >= each.end_offset or is_damaged(each, offset) for each in answers.values())
    ]
    assert all(is_damaged(answers[broker], offset) for offset, broker in offered)
    assert set(found.unanswered) == {1, 2, 3} - answers.keys()


@pytest.mark.parametrize(("leaders_end", "asked"), [(9, 2), (4, 1)])
def test_the_leader_discards_a_range_that_its_log_reaches(leaders_end, asked):
    answers = {
        1: ReplicaDamage(NAME, 10, (DamagedRange(3, 6),)),
        2: ReplicaDamage(NAME, leaders_end, (DamagedRange(3, min(6, leaders_end)),)),
    }
    assert [each.broker for each in compare_replicas("orders", PARTITION, answers).lost] == [asked]


def test_a_replica_that_has_not_answered_prevents_a_discard():
    found = compare_replicas("orders", PARTITION, {1: ReplicaDamage(NAME, 10, (DamagedRange(3, 6),))})
    with pytest.raises(OperationError, match=r"brokers 2, 3 may have an intact copy.*--force"):
        refuse_unknown_replicas(DiscardPlan("orders", "", 3, (found,)))

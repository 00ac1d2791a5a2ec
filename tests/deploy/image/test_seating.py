"""The decisions of brokers that meet in ZooKeeper."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from msgspec.structs import replace

from cli.image.zookeeper.seating import Broker, Roll, Seat, Wait, seat_of, with_seat
from kraft.server.config import Address
from tests.example_counts import scaled

DRAFT = Seat("new", "id", 0)


def broker(node_id: int | None, origin: str = "") -> Broker:
    seat = Seat(origin, "id", node_id or 0) if origin else None
    return Broker(Address(f"kafka{node_id}", 9093), node_id, seat, serves_since=0.0 if origin else None)


def decide(own: Broker, others: list[Broker], *listed: int, responds: bool = True) -> Seat | Wait:
    return seat_of(own, others, Roll("old", frozenset(listed)), DRAFT, lambda _: responds)


def test_the_first_broker_founds_and_the_next_joins() -> None:
    assert decide(broker(None), []) == Seat("new", "id", 1001)
    joined = decide(broker(None), [broker(1001, "old")], 1001, 1002)
    assert joined == Seat("old", "id", 1003, is_founder=False, others=(Address("kafka1001", 9093),))


def test_a_new_broker_founds_nothing_while_absent_brokers_may_have_the_data() -> None:
    waiting = decide(broker(1), [broker(2)], 1, 2, 3)
    assert isinstance(waiting, Wait)
    assert "the brokers 3, which do not run" in waiting.reason
    assert isinstance(decide(broker(None), [], 1001, 1002), Wait)


def test_brokers_that_have_all_lost_their_disks_begin_anew() -> None:
    assert decide(broker(1), [broker(2)], 1, 2) == Seat("new", "id", 1)
    assert decide(broker(None), [broker(None)], 1001, 1005) == Seat("new", "id", 1001)


def test_nobody_joins_a_dead_broker_whose_session_has_yet_to_expire() -> None:
    assert isinstance(decide(broker(None), [broker(1001, "old")], 1001, responds=False), Wait)


def test_a_broker_that_must_stay_alone_runs_beside_no_other() -> None:
    alone = replace(broker(1, "old"), alone_because="has a reason")
    for own, other in ((alone, broker(2, "old")), (broker(2), alone)):
        outcome = decide(own, [other])
        assert isinstance(outcome, Wait)
        assert (outcome.is_conflict, "has a reason" in outcome.reason) == (True, True)


STARTING = None
EARLY = 1.0
LATE = 2.0


@pytest.mark.parametrize(
    ("winner", "loser"),
    [
        ((True, EARLY), (False, LATE)),
        ((True, LATE), (False, EARLY)),
        ((True, STARTING), (False, EARLY)),
        ((True, EARLY), (True, LATE)),
        ((True, LATE), (True, STARTING)),
        ((False, LATE), (False, STARTING)),
    ],
)
@pytest.mark.parametrize("origins", ["ab", "ba"])
def test_records_prevail_and_then_the_longer_service(
    winner: tuple[bool, float | None], loser: tuple[bool, float | None], origins: str
) -> None:
    first, second = (
        replace(broker(1, origin), has_records=has_records, serves_since=since)
        for origin, (has_records, since) in zip(origins, (winner, loser), strict=True)
    )
    assert decide(second, [first]).is_conflict
    outcome = decide(first, [second])
    if first.serves_since is STARTING:
        assert not outcome.is_conflict  # it waits until the other has stopped
    else:
        assert outcome == first.seat


def test_the_records_of_one_broker_count_for_its_cluster() -> None:
    own, rival = (
        replace(broker(1, each), has_records=False, serves_since=at)
        for each, at in (("a", LATE), ("b", EARLY))
    )
    assert isinstance(decide(own, [rival, replace(broker(2, "a"), serves_since=LATE)]), Seat)


def test_a_new_broker_joins_neither_of_two_clusters() -> None:
    assert isinstance(decide(broker(3), [broker(1, "a"), broker(2, "b")]), Wait)


@settings(max_examples=scaled(200))
@given(
    st.lists(st.sampled_from([None, 1, 2, 1001]), min_size=4, max_size=4),
    st.lists(
        st.tuples(st.sampled_from(["start", "start", "stop", "wipe", "forget"]), st.integers(0, 3)),
        min_size=10,
    ),
)
def test_no_history_runs_two_clusters_or_one_id_twice(
    ids: list[int | None], steps: list[tuple[str, int]]
) -> None:
    disks: dict[int, Seat] = {}
    running: dict[int, Broker] = {}
    roll = Roll()
    for number, (step, index) in enumerate(steps):
        running.pop(index, None)
        if step == "wipe":
            disks.pop(index, None)
        elif step == "forget":
            roll = Roll()
        elif step == "start":
            stored = disks.get(index)
            others = list(running.values())
            own = Broker(Address(str(index), 1), stored.node_id if stored else ids[index], stored)
            own = replace(own, has_records=index % 2 == 0, serves_since=None)
            seat = seat_of(own, others, roll, replace(DRAFT, origin=str(number)), lambda _: True)
            if isinstance(seat, Seat):
                roll = with_seat(roll, own, seat, others)
                disks[index] = seat
                running[index] = replace(own, node_id=seat.node_id, seat=seat, serves_since=number)
                assert seat.is_founder or seat.others
            elif stored is None:
                running[index] = own
        seats = [each.seat for each in running.values() if each.seat]
        assert len({each.origin for each in seats}) <= 1
        assert len({each.node_id for each in seats}) == len(seats)
        founders = [each.origin for each in disks.values() if each.is_founder]
        assert len(set(founders)) == len(founders)

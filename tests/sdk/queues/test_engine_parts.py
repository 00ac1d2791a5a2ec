"""The parts of the engine that decide without I/O, and the checks that need no broker."""

from uuid import UUID

import pytest
from hypothesis import given
from hypothesis import strategies as st

import kraft
from kafkawire.records import build_batch
from kraft.client.sharing.acknowledgements import GAP, RENEW, merged
from kraft.client.sharing.capacity import SHORT_WAIT, Ask, Source, allot
from kraft.client.sharing.deliveries import Acquired, Delivery, Outcome, PartitionId, read_acquired
from kraft.client.sharing.locks import Locks
from kraft.client.sharing.requests import SessionRequests

PLACE = PartitionId(UUID(int=1), 0)


def batch(base: int, count: int) -> bytes:
    return bytes(build_batch([(0, None, b"%d" % (base + n), ()) for n in range(count)], base_offset=base))


def acquired(data: bytes, *ranges: range) -> Acquired:
    return read_acquired(data, [(each, 1) for each in ranges], kraft.TopicPartition("t", 0), PLACE, 1)


def test_only_acquired_offsets_are_delivered_and_missing_offsets_are_gaps() -> None:
    found = acquired(batch(0, 4) + batch(1000, 3), range(1, 2), range(3, 1002))
    assert [each.value for each in found.deliveries] == [b"1", b"3", b"1000", b"1001"]
    assert (found.gaps, found.unreadable) == ([range(4, 1000)], [])


def test_corrupt_or_absent_records_are_released_and_never_taken_for_gaps() -> None:
    found = acquired(batch(0, 2)[:-1] + b"!" + batch(2, 1), range(5))
    assert [each.offset for each in found.deliveries] == [2]
    assert (found.gaps, found.unreadable) == ([], [range(2), range(3, 5)])
    locks = Locks()
    locks.acquire(PLACE, found._replace(gaps=[range(5, 9)]), 0)
    assert list(merged(locks.take()[PLACE])) == [(0, 1, [2]), (3, 4, [2]), (5, 8, [GAP])]


@given(st.sets(st.integers(0, 19)))
def test_an_expired_lock_does_not_take_other_acceptances_along(expired: set[int]) -> None:
    locks = Locks()
    found = acquired(batch(0, 20), range(20))
    locks.acquire(PLACE, found, 0)
    for each in found.deliveries:
        locks.settle(each, Outcome.ACCEPT)
    while locks.unsent:
        listed = locks.take()[PLACE]
        if expired.isdisjoint(each.first for each in listed):
            locks.confirm(listed)
        else:
            locks.refuse(PLACE, listed)
    ends = [(each.is_lost, each.is_confirmed) for each in found.deliveries]
    assert ends == [(offset in expired, offset not in expired) for offset in range(20)]
    assert locks.partitions == []


def test_an_outcome_replaces_a_waiting_renewal_and_a_redelivery_ends_the_older_delivery() -> None:
    locks = Locks()
    found = acquired(batch(0, 2), range(2))
    locks.duration = 30
    locks.acquire(PLACE, found, 0)
    locks.renew(9)
    assert locks.unsent == []
    locks.renew(10)
    locks.settle(found.deliveries[0], Outcome.REJECT)
    assert list(merged(locks.take()[PLACE])) == [(0, 0, [3]), (1, 1, [RENEW])]
    assert locks.next_renewal == 20
    assert locks.acquire(PLACE, acquired(batch(0, 2), range(1, 2)), 11) == found.deliveries[1:]
    locks.settle(found.deliveries[1], Outcome.ACCEPT)
    assert locks.unsent == []


def holding(grace: float) -> tuple[Locks, list[Delivery]]:
    locks = Locks(lambda: 0.0)
    found = acquired(batch(0, 2), range(2))
    locks.set_duration(30)
    locks.set_grace(grace)
    locks.acquire(PLACE, found, 0)
    return locks, found.deliveries


@pytest.mark.parametrize(("grace", "tags"), [(5, (1, True)), (0, (0, False))])
def test_only_a_broker_with_a_grace_gets_tags(grace: float, tags: tuple[int, bool]) -> None:
    locks, (task, _) = holding(grace)
    locks.settle(task, Outcome.GIVE_BACK)
    request = SessionRequests("q", "a", 1).acknowledge(locks.take())
    (sent,) = request.topics[0].partitions[0].acknowledgement_batches
    assert (sent.acknowledge_types, sent.delivery_count, sent.is_given_back) == ([Outcome.RELEASE], *tags)
    assert task.is_free_to_give_back == bool(grace)


@pytest.mark.parametrize(("old", "new"), [(5, 5), (5, 0), (0, 5)])
def test_locks_outlive_a_change_of_the_leader_only_if_both_leaders_have_a_grace(
    old: float, new: float
) -> None:
    (locks, tasks) = holding(old)
    successor = Locks(lambda: 0.0)
    _, lost = locks.move(PLACE, successor, 0)
    assert not any(each.is_held for each in tasks)
    assert lost + successor.set_grace(new) == ([] if old and new else tasks)
    if old and new:
        assert successor.confirm(successor.take()[PLACE])
        assert all(each.is_held for each in tasks)


@given(st.lists(st.tuples(*[st.booleans()] * 4, st.floats(0, 1)), max_size=5), st.integers(0, 20))
def test_no_more_is_asked_for_than_is_free(states: list, free: int) -> None:
    sources = [Source(broker, *state) for broker, state in enumerate(states)]
    asks = allot(sources, free, 1, 0.5)
    assert sum(each.records for each in asks.values()) <= free
    for broker, ask in asks.items():
        source = sources[broker]
        assert source.is_ready
        assert source.is_interruptible or not source.holds_locks or ask.wait <= SHORT_WAIT


def test_one_free_slot_watches_all_own_brokers_and_visits_other_brokers_in_turn() -> None:
    def idle(*, is_own: bool) -> list[Source]:
        return [Source(n, True, False, is_own, False, asked_at) for n, asked_at in enumerate((3, 1, 2))]

    assert allot(idle(is_own=True), 1, 5, 0.5) == dict.fromkeys(range(3), Ask(0, 2))
    assert allot(idle(is_own=True), 50, 5, 0.5) == dict.fromkeys(range(3), Ask(1, 2))
    assert allot(idle(is_own=False), 1, 5, 0.5) == {1: Ask(1, SHORT_WAIT)}
    assert allot(idle(is_own=False), 50, 5, 0.5) == dict.fromkeys(range(3), Ask(1, 0.5))


@pytest.mark.parametrize(
    ("name", "options", "message"),
    [
        ("", {}, "not the name of a queue"),
        ("q", {"retries": 3}, "no keyword retries"),
        ("q", {"start": "first"}, "start='first' is wrong"),
        ("q", {"attempts": 0}, "attempts=0 is wrong"),
        ("q", {"lock": -1}, "lock=-1 is wrong"),
        ("q", {"dead_letter": "jobs"}, "its own dead letters"),
        ("q", {"configure": False, "attempts": 3}, "setting of the group"),
        ("q", {"drain_timeout_ms": "long"}, "drain_timeout_ms"),
    ],
)
def test_wrong_arguments_are_refused_at_once(name: str, options: dict, message: str) -> None:
    with pytest.raises((kraft.UsageError, kraft.SettingsError), match=message):
        kraft.connect("localhost:9092").topic("jobs").queue(name, **options)


def test_a_task_for_a_unit_test_keeps_its_first_outcome() -> None:
    task = kraft.testing.task(kraft.testing.record("cat.png"), delivery_count=3)
    with task:
        task.reject()
    assert (task.value, task.delivery_count, task.outcome, task.is_lost) == ("cat.png", 3, "rejected", False)

"""Capacity and eviction of fetch sessions."""

import pytest

from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.fetch import MAX_PARTITIONS, FetchPartition, FetchRequest
from kraft.server.broker.handlers.records.fetch_sessions import EVICTION_AFTER, FetchSessionCache

KEPT = 3


@pytest.fixture
def sessions() -> FetchSessionCache:
    return FetchSessionCache(KEPT, first_id=7)


def request(session_id: int, epoch: int, *, size: int = 1, forgotten: int = 0) -> FetchRequest:
    """A fetch that opens or closes a session of `size` partitions, or drops its leading partitions."""
    wanted = [FetchPartition("t", each, -1, 0, -1, -1, 1000) for each in range(size if epoch <= 0 else 0)]
    gone = [("t", each) for each in range(forgotten)]
    return FetchRequest(-1, 0, 1, 1000, 0, session_id, epoch, wanted, gone, "")


def test_a_new_session_evicts_no_active_session(sessions: FetchSessionCache) -> None:
    """With more active readers than session slots, existing sessions are kept."""
    ids = [sessions.open(request(0, 0), now=0.0).session_id for _ in range(KEPT)]
    for turn in range(1, 1000):
        now = turn * 0.5
        assert sessions.open(request(0, 0), now).session_id == 0
        assert [sessions.open(request(each, turn), now).session_id for each in ids] == ids
    assert len(sessions) == KEPT


def test_the_session_that_was_idle_longest_makes_room(sessions: FetchSessionCache) -> None:
    ids = [sessions.open(request(0, 0), now=0.0).session_id for _ in range(KEPT)]
    sessions.open(request(ids[0], 1), now=1.0)
    assert sessions.open(request(0, 0), now=EVICTION_AFTER - 0.1).session_id == 0
    late = sessions.open(request(0, 0), now=EVICTION_AFTER).session_id
    assert late not in (0, *ids)
    with pytest.raises(KafkaError) as gone:
        sessions.open(request(ids[1], 1), now=EVICTION_AFTER)
    assert gone.value.code is ErrorCode.FETCH_SESSION_ID_NOT_FOUND
    for session_id, epoch in ((ids[0], 2), (ids[2], 1), (late, 1)):
        assert sessions.open(request(session_id, epoch), now=EVICTION_AFTER).session_id == session_id


def test_the_smallest_session_makes_room_for_a_larger_one_once_it_is_old(sessions: FetchSessionCache) -> None:
    """All sessions are active; a reader with more partitions benefits more from a session."""
    sizes = (5, 3, 4)
    ids = [sessions.open(request(0, 0, size=size), now=0.0).session_id for size in sizes]
    for turn, now in ((1, EVICTION_AFTER - 1), (2, EVICTION_AFTER + 1)):
        assert sessions.open(request(0, 0, size=9), now=now - 0.5).session_id == 0, f"turn {turn}"
        for each in ids:
            sessions.open(request(each, turn), now=now)
    now = EVICTION_AFTER + 2
    assert sessions.open(request(0, 0, size=3), now).session_id == 0, "not larger"
    assert sessions.open(request(0, 0, size=4), now).session_id != 0
    with pytest.raises(KafkaError):
        sessions.open(request(ids[1], 3), now)
    sessions.open(request(ids[0], 3, forgotten=3), now)
    assert sessions.open(request(0, 0, size=3), now).session_id != 0, "the first has two left"
    assert sessions.open(request(0, 0, size=4), now).session_id == 0, "the others are new, or as large"
    assert sessions.open(request(ids[2], 3), now).session_id == ids[2]
    assert len(sessions) == KEPT


def test_a_session_without_partitions_is_dropped(sessions: FetchSessionCache) -> None:
    session_id = sessions.open(request(0, 0, size=2), now=0.0).session_id
    assert sessions.open(request(session_id, 1, forgotten=2), now=0.0).session_id == 0
    assert len(sessions) == 0
    with pytest.raises(KafkaError) as gone:
        sessions.open(request(session_id, 2), now=0.0)
    assert gone.value.code is ErrorCode.FETCH_SESSION_ID_NOT_FOUND


def test_a_closed_session_makes_room_at_once(sessions: FetchSessionCache) -> None:
    ids = [sessions.open(request(0, 0), now=0.0).session_id for _ in range(KEPT)]
    assert sessions.open(request(ids[1], -1), now=0.0).session_id == 0
    assert sessions.open(request(0, 0), now=0.0).session_id != 0
    assert sessions.open(request(ids[0], 0), now=0.0).session_id != 0, "in place of its own"


def test_a_cache_without_slots_keeps_no_session() -> None:
    sessions = FetchSessionCache(0, first_id=7)
    assert sessions.open(request(0, 0), now=0.0).session_id == 0
    assert len(sessions) == 0


def test_the_partitions_of_all_sessions_are_bounded() -> None:
    """A consumer of many partitions that keeps crashing leaves a session behind each time."""
    sessions = FetchSessionCache(1000, first_id=7, max_partitions=100)
    assert [sessions.open(request(0, 0, size=40), now=0.0).session_id for _ in range(3)] == [7, 8, 0]
    assert sessions.open(request(0, 0, size=100), now=EVICTION_AFTER).session_id == 9
    assert len(sessions) == 1


def test_a_session_that_grows_beyond_the_bound_is_evicted() -> None:
    sessions = FetchSessionCache(1000, first_id=7, max_partitions=100)
    sessions.open(request(0, 0), now=0.0)
    more = FetchRequest(-1, 0, 1, 1000, 0, 7, 1, request(0, 0, size=101).partitions, [], "")
    with pytest.raises(KafkaError) as gone:
        sessions.open(more, now=0.0)
    assert gone.value.code is ErrorCode.FETCH_SESSION_ID_NOT_FOUND
    assert sessions.open(request(0, 0, size=100), now=0.0).session_id == 8


def test_overlong_topic_names_are_not_cached(sessions: FetchSessionCache) -> None:
    overlong = [FetchPartition("x" * 250, 0, -1, 0, -1, -1, 1000)]
    assert sessions.open(request(0, 0)._replace(partitions=overlong), 0.0).session_id == 0
    for forgotten in (0, 1):
        session_id = sessions.open(request(0, 0), 0.0).session_id
        with pytest.raises(KafkaError):
            sessions.open(request(session_id, 1, forgotten=forgotten)._replace(partitions=overlong), 0.0)
    assert len(sessions) == 0


def test_a_session_cannot_grow_beyond_the_partitions_of_one_request(sessions: FetchSessionCache) -> None:
    session_id = sessions.open(request(0, 0, size=MAX_PARTITIONS), 0.0).session_id
    more = [FetchPartition("other", 0, -1, 0, -1, -1, 1000)]
    with pytest.raises(KafkaError):
        sessions.open(request(session_id, 1)._replace(partitions=more), 0.0)
    assert len(sessions) == 0

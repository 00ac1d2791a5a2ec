"""Epochs and limits of share sessions."""

import tracemalloc

import pytest

from coordinator.share import sessions as limits
from coordinator.share.sessions import CLOSING_EPOCH, ShareSessions
from kafkawire.errors import KafkaError

KEYS = [(bytes(16), index) for index in range(3)]


def test_each_request_has_the_next_epoch() -> None:
    sessions = ShareSessions(1)
    session = sessions.open("g", "m", "connection")
    assert sessions.advance("g", "m", 1) is session
    for epoch in (0, 1, 3, -2):
        with pytest.raises(KafkaError, match="INVALID_SHARE_SESSION_EPOCH"):
            sessions.advance("g", "m", epoch)
    session.next_epoch = 2**31 - 1
    sessions.advance("g", "m", 2**31 - 1)
    assert session.next_epoch == 1
    sessions.close(sessions.advance("g", "m", CLOSING_EPOCH))
    assert sessions.of_origin("connection") == []
    with pytest.raises(KafkaError, match="SHARE_SESSION_NOT_FOUND"):
        sessions.advance("g", "m", 1)


def test_partitions_take_turns() -> None:
    sessions = ShareSessions(1)
    session = sessions.open("g", "m", "connection")
    sessions.add(session, KEYS)
    session.fetches = 4
    assert session.rotated() == [*KEYS[1:], KEYS[0]]


def test_the_partitions_of_all_sessions_are_limited(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(limits, "MAX_PARTITIONS", 4)
    sessions = ShareSessions(2)
    first, second = (sessions.open("g", member, "connection") for member in "ab")
    sessions.add(first, KEYS)
    with pytest.raises(KafkaError, match="SHARE_SESSION_LIMIT_REACHED"):
        sessions.add(second, KEYS)
    sessions.forget(first, KEYS[0])
    sessions.close(first)
    sessions.add(second, KEYS)
    assert list(second.partitions) == KEYS


def test_ten_thousand_idle_sessions_take_little_memory_and_none_is_evicted() -> None:
    sessions = ShareSessions(10_000)
    tracemalloc.start()
    try:
        for number in range(10_000):
            sessions.add(sessions.open("g", f"{number:036}", number), KEYS)
        size, _ = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert size < 12_000_000
    with pytest.raises(KafkaError, match="SHARE_SESSION_LIMIT_REACHED"):
        sessions.open("g", "late", "connection")
    assert len(sessions) == 10_000

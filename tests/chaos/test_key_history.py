"""The judge of compacted topics."""

import pytest

from chaos.judge.history import Outcome
from chaos.judge.keys import KeyedValue, KeyHistory


def problems(read: list[KeyedValue]) -> list[str]:
    history = KeyHistory()
    history.ended({b"kept": b"1", b"deleted": b"1", b"doubtful": b"1"}, Outcome.ACKNOWLEDGED)
    history.ended({b"kept": b"2"}, Outcome.REFUSED)
    history.ended({b"deleted": None}, Outcome.ACKNOWLEDGED)
    history.ended({b"doubtful": b"4"}, Outcome.UNKNOWN)
    return list(history.problems(read))


@pytest.mark.parametrize(
    "read",
    [
        [(b"kept", b"1"), (b"doubtful", b"1")],
        [(b"kept", b"1"), (b"doubtful", b"4")],
        [(b"kept", b"1"), (b"deleted", b"1"), (b"doubtful", b"1"), (b"deleted", None)],
    ],
)
def test_a_log_may_be_compacted_or_not_and_an_unknown_commit_may_count(read: list[KeyedValue]) -> None:
    assert problems(read) == []


@pytest.mark.parametrize(
    ("read", "problem"),
    [
        ([(b"kept", b"2"), (b"kept", b"1"), (b"doubtful", b"1")], "b'kept'=b'2' was read"),
        ([(b"kept", b"1"), (b"deleted", b"1"), (b"doubtful", b"1")], "b'deleted' ends as b'1'"),
        ([(b"kept", b"1")], "b'doubtful' ends as None"),
    ],
    ids=["aborted", "revived", "lost"],
)
def test_a_wrong_read_is_named(read: list[KeyedValue], problem: str) -> None:
    (found,) = problems(read)
    assert found.startswith(problem)

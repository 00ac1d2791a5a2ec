"""The rules for share groups, on small histories: what is an anomaly, and what only looks like one."""

import pytest

from chaos.judge.anomalies import Anomaly, check
from chaos.judge.history import (
    ALTERED,
    MISSING,
    Acknowledging,
    Acquired,
    Answered,
    Compacted,
    Ended,
    Event,
    LettersRead,
    Outcome,
    QueueDeclared,
    QueueDrained,
    Read,
    Sent,
    SessionIntact,
    Settled,
    StartFetched,
    TaskBegan,
    Trimmed,
    Verdict,
    encode_value,
)
from chaos.queues.queue import headers_of, task_of

ACCEPT, RELEASE, REJECT, RENEW, GIVE_BACK = Verdict
CONFIRMED, REFUSED, UNKNOWN = Outcome
QUEUE = QueueDeclared("a", 0, "q", "t", lock=10.0, attempts=3, committed_only=True, from_first=True)
DRAINED = QueueDrained("z", 99, "q")


def sent(offset: int, outcome: Outcome = CONFIRMED) -> list[Event]:
    """Each record's number is its offset."""
    return [Sent("p", 0, offset, "t", 0, 0), Settled("p", 0, offset, outcome, offset)]


def got(
    client: str, at: float, count: int = 1, *, broker: int = 1, took: float = 0.1, offset: int = 0
) -> Event:
    return Acquired(client, at, "q", 1, broker, (Read("t", 0, offset, offset),), (count,), at - took)


def says(client: str, at: float, verdict: Verdict, outcome: Outcome | None, offset: int = 0) -> list[Event]:
    """An acknowledgement, and its response a tenth of a second later."""
    request = Acknowledging(client, at, "q", 1, 0, (offset,), verdict)
    return [request, Answered(client, at + 0.1, "q", 1, 0, (offset,), outcome)] if outcome else [request]


def intact(client: str, at: float) -> Event:
    return SessionIntact(client, at + 0.1, "q", 1, at)


def dead_letter(count: int, record: int = 0) -> Event:
    return LettersRead("z", 98, "q", (Read("t", 0, 0, record),), (count,))


def found(*parts: Event | list[Event], queue: QueueDeclared = QUEUE) -> dict[Anomaly, int]:
    events = [each for part in parts for each in (part if isinstance(part, list) else [part])]
    return dict(check([queue, *sent(0), *events]).counts)


# -- ends ---------------------------------------------------------------------------------------------


@pytest.mark.parametrize("outcome", [CONFIRMED, UNKNOWN, None])
def test_an_acceptance_that_may_be_stored_ends_a_record(outcome: Outcome | None) -> None:
    assert found(got("a", 1), says("a", 2, ACCEPT, outcome), DRAINED) == {}


def test_a_record_without_an_end_is_abandoned_once_the_queue_is_drained() -> None:
    assert found() == {}
    assert found(DRAINED) == {Anomaly.ABANDONED_TASK: 1}
    assert found(got("a", 1), says("a", 2, RELEASE, CONFIRMED), DRAINED) == {Anomaly.ABANDONED_TASK: 1}
    assert found(got("a", 1), says("a", 20, ACCEPT, REFUSED), DRAINED) == {Anomaly.ABANDONED_TASK: 1}


def test_a_task_may_be_given_back_and_may_begin_once() -> None:
    again = [got("a", 1), *says("a", 2, GIVE_BACK, CONFIRMED), got("b", 3), TaskBegan("b", 3, "q", 0, 0)]
    assert found(again) == {}
    assert found(TaskBegan("a", 1, "q", 0, 0), again) == {Anomaly.RAN_TWICE: 1}


def test_a_record_that_may_not_exist_needs_no_end() -> None:
    assert found(sent(1, UNKNOWN), Trimmed("z", 1, "t", 0, 1), DRAINED) == {}


def test_a_rejected_record_needs_a_dead_letter_and_may_have_two() -> None:
    rejected = [got("a", 1), *says("a", 2, REJECT, CONFIRMED)]
    assert found(rejected, DRAINED) == {Anomaly.LOST_DEAD_LETTER: 1}
    assert found(rejected, dead_letter(1), dead_letter(1), DRAINED) == {}


def test_a_dead_letter_needs_a_rejection_or_the_last_delivery() -> None:
    assert found(got("a", 1), dead_letter(2), DRAINED) == {Anomaly.NEEDLESS_DEAD_LETTER: 1}
    assert found(dead_letter(3), DRAINED) == {}, "the responses with the deliveries were lost"


def test_a_dead_letter_keeps_key_value_and_headers() -> None:
    value = encode_value(7, "p", b"k")
    added = [("__dlq.errors.offset", b"0")]
    assert task_of(b"k", value, headers_of(7) + added) == 7
    assert task_of(b"k", value, added) == ALTERED
    assert task_of(None, value, headers_of(7)) == ALTERED
    assert task_of(b"k", None, headers_of(7)) == ALTERED
    assert found(dead_letter(3, ALTERED), DRAINED) == {Anomaly.ALTERED: 1}


def test_an_aborted_record_is_delivered_only_without_read_committed() -> None:
    aborted: list[Event] = [Sent("p", 0, 1, "t", 0, 0, 5), Ended("p", 0, 5, False, CONFIRMED)]
    assert found(aborted, got("a", 1, offset=1)) == {Anomaly.ABORTED_READ: 1}
    assert found(aborted, got("a", 1, offset=1), queue=QUEUE._replace(committed_only=False)) == {}


@pytest.mark.parametrize(
    "end",
    [[], [*says("a", 2, REJECT, CONFIRMED, 1), LettersRead("z", 98, "q", (Read("t", 0, 1, MISSING),), (1,))]],
)
@pytest.mark.parametrize(("compacts", "commits"), [(True, False), (True, True), (False, False)])
def test_compaction_takes_only_an_aborted_task_from_its_queue(
    compacts: bool, commits: bool, end: list[Event]
) -> None:
    first = [got("a", 0.5), *says("a", 0.6, ACCEPT, CONFIRMED)]
    second: list[Event] = [
        Sent("p", 0, 1, "t", 0, 1, 5),
        Ended("p", 0, 5, commits, CONFIRMED),
        got("a", 1, offset=1),
    ]
    compacted: list[Event] = [Compacted("a", 0, "t")] if compacts else []
    anomalies = found(compacted, first, second, end, DRAINED, queue=QUEUE._replace(committed_only=False))
    assert anomalies == (
        {} if compacts and not commits else {Anomaly.ALTERED if end else Anomaly.ABANDONED_TASK: 1}
    )


# -- start offsets ------------------------------------------------------------------------------------


def test_a_group_that_starts_at_the_end_owes_the_records_from_its_first_start_on() -> None:
    latest = QUEUE._replace(from_first=False)
    second = sent(1)
    assert found(second, StartFetched("a", 1, "q", 0, 2), DRAINED, queue=latest) == {}
    for proof in (StartFetched("a", 1, "q", 0, 1), got("a", 1, offset=1)):
        skipped = found(second, proof, StartFetched("a", 5, "q", 0, 2), DRAINED, queue=latest)
        assert skipped == {Anomaly.ABANDONED_TASK: 1}


def test_no_later_fetch_gets_a_record_below_the_start_offset() -> None:
    passed = StartFetched("a", 2, "q", 0, 1)
    outdated = StartFetched("a", 3, "q", 0, 0)
    assert found(passed, outdated, got("b", 4)) == {Anomaly.START_WENT_BACK: 1}
    assert found(passed, outdated, got("b", 4, took=3)) == {}


# -- returns ------------------------------------------------------------------------------------------


@pytest.mark.parametrize("verdict", [ACCEPT, REJECT])
def test_only_a_confirmed_end_forbids_a_return(verdict: Verdict) -> None:
    first = got("a", 1)
    again = got("b", 5, broker=2)
    assert found(first, says("a", 2, verdict, CONFIRMED), again) == {Anomaly.RETURNED_TASK: 1}
    assert found(first, says("a", 2, verdict, UNKNOWN), again) == {}
    assert found(first, says("a", 2, verdict, CONFIRMED), got("b", 5, broker=2, took=4.5)) == {}


def test_a_delivery_counts_once_its_release_is_confirmed() -> None:
    released = [got("a", 1), *says("a", 2, RELEASE, CONFIRMED)]
    assert found(released, got("b", 3, 2)) == {}
    assert found(released, got("b", 3, 1)) == {Anomaly.WRONG_DELIVERY_COUNT: 1}
    assert found(got("a", 1), got("b", 3, 1, broker=2)) == {}, "a failover forgets the running delivery"
    assert found(got("a", 1, 4)) == {Anomaly.WRONG_DELIVERY_COUNT: 1}


# -- locks --------------------------------------------------------------------------------------------

TWICE = {Anomaly.HELD_TWICE: 1}


def test_a_lock_is_valid_for_its_time_in_an_intact_session() -> None:
    assert found(got("a", 1), got("b", 5, 2), intact("a", 6)) == TWICE
    assert found(got("a", 1), got("b", 5, 2, took=4.5), intact("a", 6), intact("b", 7)) == TWICE
    assert found(got("a", 1), got("b", 11, 2), intact("a", 12)) == {}


def test_a_lock_may_have_ended_unnoticed() -> None:
    assert found(got("a", 1), intact("a", 4), got("b", 5, 2)) == {}, "with its session or its leader"
    assert found(got("a", 1), got("b", 5, broker=2), intact("a", 6)) == {}, "the first broker is deposed"
    assert found(got("b", 11, 2), got("a", 12, took=11.5), intact("b", 13)) == {}, "in a late response"
    assert found(got("a", 1), says("a", 2, RELEASE, None), got("b", 5, 2), intact("a", 6)) == {}


@pytest.mark.parametrize(("renewal", "expected"), [(CONFIRMED, TWICE), (UNKNOWN, {})])
def test_a_confirmed_renewal_prolongs_a_lock(renewal: Outcome, expected: dict[Anomaly, int]) -> None:
    second = [got("b", 12, 2), intact("a", 13), *says("b", 14, ACCEPT, CONFIRMED)]
    assert found(got("a", 1), says("a", 8, RENEW, renewal), second, DRAINED) == expected


def test_a_confirmation_proves_a_lock_unless_the_record_was_finished() -> None:
    both = [got("a", 1), got("b", 12, 2)]
    late = says("a", 20, ACCEPT, CONFIRMED)
    assert found(both, late, DRAINED) == TWICE
    assert found(both, says("b", 13, ACCEPT, None), late, DRAINED) == {}
    assert found(both, late, dead_letter(3), DRAINED) == {}
    assert found(both, late) == {}, "the dead letters are not known yet"


def test_an_event_without_its_cause_is_a_recording_bug() -> None:
    with pytest.raises(ValueError, match="was not declared"):
        check([DRAINED])
    with pytest.raises(ValueError, match="was not sent"):
        found(says("a", 1, ACCEPT, CONFIRMED)[1])

"""A restore excuses the loss of the last moments, and nothing else."""

import pytest

from chaos.judge.anomalies import check
from chaos.judge.history import Ended, Ending, Outcome, Polled, Read, ReadBack, Sent, Settled
from chaos.judge.lost_times import after_restores

LOSS = (10.0, 20.0)


def copied(at, transaction, records):
    """One transaction that copies the records 100 and 101 to the offsets 0 and 1, and is read."""
    for offset, record in enumerate(records):
        yield Sent(f"copier{at}", at, record, "t", 0, 0, transaction, 100 + offset)
        yield Settled(f"copier{at}", at, record, Outcome.ACKNOWLEDGED, offset if at < LOSS[1] else None)
    yield Ending(f"copier{at}", at, transaction, True)
    yield Ended(f"copier{at}", at, transaction, True, Outcome.ACKNOWLEDGED)
    if at < LOSS[1]:
        yield polled(at, records)


def polled(at, records):
    return Polled(f"reader{at}", at, 0, tuple(Read("t", 0, *each) for each in enumerate(records)), True)


@pytest.mark.parametrize(
    ("at", "again", "found", "holds"),
    [
        (5, (), (1, 2), True),
        (15, (), (1, 2), True),
        (15, (3, 4), (3, 4), True),
        pytest.param(5, (), (), False, id="lost before the backup"),
        pytest.param(15, (), (1,), False, id="torn"),
        pytest.param(15, (3, 4), (1, 2, 3, 4), False, id="copied twice"),
        pytest.param(15, (3, 4), (), False, id="lost after the restore"),
    ],
)
def test_a_transaction_across_a_restore(at, again, found, holds):
    events = [*copied(at, 1, (1, 2)), *copied(25, 2, again), polled(30, found)]
    events.append(ReadBack("reader30", 30, "t", 0, len(found)))
    assert check(after_restores(events, [LOSS])).held == holds

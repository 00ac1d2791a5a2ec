"""A replica with another history has batches at the right offsets, which a repair must not take."""

import pytest

from tests.rotten_logs import SMALL, WITH_ENTRIES, Replica, append, readable, repair_all, rot


def test_a_hole_is_not_filled_from_another_leader_epoch(do_all):
    damaged = Replica(SMALL)
    diverged = Replica(SMALL)
    for number in range(12):
        append(damaged.log, number, 2)
        append(diverged.log, number, 1)
    written = readable(damaged.log)
    rot(damaged, damaged.segments()[0], 70)

    repair_all(damaged.log, diverged.log, do_all)

    assert [each[:2] for each in damaged.log.integrity.ranges] == [(0, 1)]
    assert readable(damaged.log) == {offset: batch for offset, batch in written.items() if offset}


@pytest.mark.parametrize("offset", [0, 1])
def test_a_batch_that_differs_from_the_entry_is_not_taken(do_all, offset):
    damaged = Replica(WITH_ENTRIES)
    diverged = Replica(WITH_ENTRIES)
    for _ in range(12):
        append(damaged.log, 0, 1)
        append(diverged.log, 2, 1)
    rot(damaged, damaged.segments()[0], offset * len(readable(damaged.log)[0]) + 70)

    repair_all(damaged.log, diverged.log, do_all)

    assert [each[:2] for each in damaged.log.integrity.ranges] == [(offset, offset + 1)]

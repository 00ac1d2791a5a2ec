"""The offset up to which a queue's topic may expire. `tests/chaos/test_unfinished_tasks.py` has clusters."""

from __future__ import annotations

import pytest

from coordinator.share_state.commands import StoredStart
from coordinator.share_state.values import UNSET
from kafkawire.records import build_batch
from kraft.server.broker.shares.leader.retention import _Progress
from tests.broker.disks.test_durability import Broker


@pytest.mark.parametrize(
    ("starts", "end"),
    [
        ([], 0),
        ([(5, 0), (UNSET, 0)], 0),
        ([(5, 0), (11, 1)], 5),
        ([(11, 1)], 11),
        pytest.param([(11, 0)], 9, id="other records have taken the offsets that the log has lost"),
    ],
)
async def test_the_slowest_group_decides(starts: list[tuple[int, int]], end: int) -> None:
    replica = Broker().host("tasks", 1)
    replica.log.append_as_leader(build_batch([(1_000, None, b"x")] * 3), 1, 1_000)
    stored = {replica.key: [StoredStart(b"name", *each) for each in starts]}
    assert _Progress(stored, True, lambda *_: None).finished_end(replica) == end

"""The offset up to which a queue's topic may expire. `tests/chaos/test_unfinished_tasks.py` has clusters."""

import pytest

from coordinator.share_state.batches import pack
from coordinator.share_state.commands import PackedState, StoredStart
from coordinator.share_state.shard import ShareStateConfig, ShareStateShard
from coordinator.share_state.values import ACKNOWLEDGED, ARCHIVING, AVAILABLE, UNSET, StateBatch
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
    stored = {replica.key: [StoredStart(b"name", start, epoch, start) for start, epoch in starts]}
    assert _Progress(stored, True, lambda *_: None).finished_end(replica) == end


@pytest.mark.parametrize(
    ("batches", "offset"),
    [
        ([(5, 6, ARCHIVING, 1), (7, 8, ACKNOWLEDGED, 1), (9, 9, ARCHIVING, 1)], 10),
        ([(5, 6, ARCHIVING, 1), (7, 8, AVAILABLE, 1), (9, 9, ARCHIVING, 1)], 7),
        ([(5, 6, ARCHIVING, 1), (8, 9, ACKNOWLEDGED, 1)], 7),
        ([(6, 6, ARCHIVING, 1)], 5),
    ],
)
def test_only_failed_and_finished_tasks_lie_before_the_open_offset(
    batches: list[StateBatch], offset: int
) -> None:
    shard = ShareStateShard(ShareStateConfig(), lambda _: True)
    shard.replay(*shard.initialize(b"name", 5, 0.0, 0).records)
    shard.replay(*shard.write(b"name", PackedState(0, 0, 5, 0, pack(batches)), 0.0, 0).records)
    assert shard.find_starts() == [StoredStart(b"name", 5, 0, offset)]

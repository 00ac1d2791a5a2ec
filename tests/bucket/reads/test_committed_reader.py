"""One loop over a partition gets the same records from the bucket and from the disk."""

import pytest

from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.records import ControlType
from kafkawire.steps import advance
from logstore.steps import RemoteLoad
from replication.committed_reader import CommittedReader
from tests.bucket.reads.tiered_log import TieredLog


def visible_offsets(reader):
    """The loop of the module's docstring."""
    offset = 0
    visible = []
    while offset < reader.end:
        found = yield from reader.read(offset, 500)
        for batch in found.batches:
            if not batch.header.is_control and not batch.is_aborted:
                visible.append(batch.header.base_offset)
        offset = found.next_offset
    return visible


def log_with_transactions():
    """Offset 0 is aborted, 1 committed and 20 undecided. Offsets 2 and 3 are markers."""
    tiered = TieredLog()
    tiered.write(0, producer=7)
    tiered.write(1, producer=8)
    tiered.decide(7, ControlType.ABORT)
    tiered.decide(8, ControlType.COMMIT)
    tiered.fill(16)
    tiered.write(20, producer=9)
    return tiered


@pytest.mark.parametrize("is_offloaded", [False, True])
@pytest.mark.parametrize(
    ("read_committed", "expected"), [(True, [1, *range(4, 20)]), (False, [0, 1, *range(4, 21)])]
)
def test_a_reader_sees_what_its_isolation_level_allows(is_offloaded, read_committed, expected):
    tiered = log_with_transactions()
    if is_offloaded:
        tiered.offload()
        assert tiered.log.local_start_offset > 3
    reader = CommittedReader(tiered.replica, read_committed=read_committed)
    assert tiered.finish(visible_offsets(reader)) == expected


def test_a_read_ends_if_the_leadership_ends_while_it_waits_for_the_bucket():
    tiered = log_with_transactions()
    tiered.offload()
    steps = CommittedReader(tiered.replica).read(0, 500)
    load = advance(steps)
    assert isinstance(load, RemoteLoad)
    tiered.complete(load)
    tiered.replica.close()
    with pytest.raises(KafkaError) as refused:
        advance(steps)
    assert refused.value.code is ErrorCode.NOT_LEADER_OR_FOLLOWER

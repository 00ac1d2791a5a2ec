"""A wrong limit ends the node before a segment leaves the disk."""

import pytest
from msgspec.structs import replace

from logstore.invariants import ViolatedInvariantError
from tests.bucket.tiers.logs import START, uploaded
from tests.logstore.recovery.test_absence import sync
from tests.rotten_logs import NOW_MS


@pytest.mark.parametrize(
    ("attribute", "spoil", "words"),
    [
        ("remote", lambda _: None, "the committed catalog has each"),
        ("remote", lambda remote: replace(remote, end_offset=8), "the committed catalog has each"),
        ("remote", lambda remote: replace(remote, start_offset=START + 1), "the committed catalog has each"),
        ("remote_damage", lambda _: (range(7, 8),), "known damage"),
        ("config", lambda config: replace(config, remote_log_copy_disable=True), "only a tiered log"),
    ],
)
def test_no_segment_leaves_unless_the_bucket_has_its_records(attribute, spoil, words):
    log = uploaded().log
    due = log.close_due_segments(26, NOW_MS + 1000, urgently=False)
    sync(log)
    setattr(log, attribute, spoil(getattr(log, attribute)))
    with pytest.raises(ViolatedInvariantError, match=words):
        log.offload(due, 26, 100)
    assert not log.has_remote_head

"""A commit on another client's thread reads a batch's outcome without a lock."""

import sys

from kafkawire.errors import ErrorCode, KafkaError
from kraft.client.producing.batches import PendingBatch


async def test_a_failing_batch_never_looks_stored() -> None:
    batch = PendingBatch()
    looks_stored = []

    def look(*_: object) -> None:
        """Runs at each call and return, where Python may switch threads."""
        looks_stored.append(batch.acknowledged.done() and batch.error is None)

    sys.setprofile(look)
    try:
        batch.fail(KafkaError(ErrorCode.INVALID_RECORD))
    finally:
        sys.setprofile(None)
    assert set(looks_stored) == {False}

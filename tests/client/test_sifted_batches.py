"""The parts of a batch whose invalid records the leader has named."""

import pytest

from kafkawire.compression import Compression
from kafkawire.errors import ErrorCode, KafkaError
from kraft.client.producing.batch_queue import BatchQueue
from kraft.client.producing.batches import RECORD_OVERHEAD, Delivery, PendingBatch

RECORD = (0, None, None)
REFUSAL = KafkaError(ErrorCode.INVALID_RECORD)


def queue_of(count: int) -> tuple[BatchQueue, list[Delivery]]:
    queue = BatchQueue(1 << 20, Compression.NONE, lambda _: None, transactional=False)
    queue.waiting.append(batch := PendingBatch())
    return queue, [batch.add(RECORD, RECORD_OVERHEAD) for _ in range(count)]


async def test_a_refused_record_does_not_get_the_offset_of_a_later_record() -> None:
    queue, (good, bad) = queue_of(2)
    queue.seal()
    queue.refuse_oldest(REFUSAL, {1: "no key"})
    later = queue.waiting[-1].add(RECORD, RECORD_OVERHEAD)
    queue.seal()
    assert queue.acknowledge_oldest(10).sequence == 0
    assert (await good, await later) == (10, 11)
    with pytest.raises(KafkaError, match="no key"):
        await bad


async def test_a_leader_may_name_one_record_at_a_time() -> None:
    queue, deliveries = queue_of(1500)
    encoded = 0
    while queue.waiting:
        queue.seal()
        encoded += len(queue.sealed[0].records)
        queue.refuse_oldest(REFUSAL, {0: "no key"})
    assert encoded < 11 * 1500
    with pytest.raises(KafkaError, match="no key"):
        await deliveries[-1]


@pytest.mark.parametrize(("attempts", "index"), [(1, 0), (0, 2), (0, -1)])
async def test_a_batch_fails_whole_if_it_may_be_stored_or_lacks_the_record(attempts: int, index: int) -> None:
    queue, deliveries = queue_of(2)
    queue.seal()
    queue.sealed[0].attempts = attempts
    queue.refuse_oldest(REFUSAL, {index: "no key"})
    assert (list(queue), [each.done for each in deliveries]) == ([], [True, True])

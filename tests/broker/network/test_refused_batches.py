"""An idempotent producer's first batch gets a retriable error while later batches are in flight."""

from kafkawire.errors import ErrorCode
from kafkawire.produce import ProducePartition
from kafkawire.records import build_batch, stamp
from kraft.server.broker.handlers.records.refused_batches import BLOCK_TIMEOUT, MAX_REMEMBERED, RefusedBatches
from replication.settings import ReplicationSettings
from tests.produce_requests import CLOCK, OwnHandler, give_to, led_partition

LAST = 2**31 - 1
REFUSED = ErrorCode.NOT_ENOUGH_REPLICAS


def batch(sequence: int, producer: int = 7, epoch: int = 0) -> bytes:
    records = [(CLOCK.wall_ms(), None, b"x")]
    return build_batch(records, producer_id=producer, producer_epoch=epoch, base_sequence=sequence)


class LonelyLeader:
    """A partition whose follower is down and whose `min.insync.replicas` changes."""

    def __init__(self) -> None:
        self.partition = led_partition("orders", isr=(1,))
        self.handler = OwnHandler(self.partition)

    def needs(self, replicas: int) -> None:
        self.partition.configure(ReplicationSettings(min_insync_replicas=replicas))

    async def produce(self, *batches: bytes) -> list[int]:
        """The error codes of one request for each batch."""
        responses = [self.handler.send(("orders", each)) for each in batches]
        return [result.error_code for response in responses for result in await response.results()]


async def test_no_batch_overtakes_a_refused_batch() -> None:
    leader = LonelyLeader()
    leader.needs(2)
    assert await leader.produce(batch(0), batch(1)) == [REFUSED] * 2
    leader.needs(1)
    assert await leader.produce(batch(2), batch(3)) == [REFUSED] * 2
    assert await leader.produce(batch(0, producer=8), batch(0, epoch=1)) == [ErrorCode.NONE] * 2


async def test_later_batches_pass_after_the_refused_batch_is_retried() -> None:
    leader = LonelyLeader()
    leader.needs(2)
    assert await leader.produce(batch(LAST), batch(0)) == [REFUSED] * 2
    leader.needs(1)
    assert await leader.produce(batch(0)) == [REFUSED]
    assert await leader.produce(batch(LAST), batch(0), batch(1)) == [ErrorCode.NONE] * 3


async def test_a_client_that_drops_a_refused_batch_can_continue() -> None:
    leader = LonelyLeader()
    leader.needs(2)
    assert await leader.produce(batch(0)) == [REFUSED]
    leader.needs(1)
    assert await leader.produce(batch(1)) == [REFUSED]
    leader.handler.clock.ahead += BLOCK_TIMEOUT
    assert await leader.produce(batch(1)) == [ErrorCode.NONE]


async def test_a_producer_goes_on_here_after_another_leader_has_taken_the_batch() -> None:
    leader = LonelyLeader()
    leader.needs(2)
    assert await leader.produce(batch(0)) == [REFUSED]
    give_to(leader.partition, 2, epoch=2)
    stored = bytearray(batch(0))
    stamp(stored, 0, 0, 2)
    leader.partition.replicate(memoryview(stored), 1, 0)
    give_to(leader.partition, 1, epoch=3, isr=(1,))
    leader.needs(1)
    assert await leader.produce(batch(1)) == [ErrorCode.NONE]


async def test_a_retry_of_a_later_batch_that_another_leader_has_stored_is_a_duplicate() -> None:
    leader = LonelyLeader()
    give_to(leader.partition, 2, epoch=2)
    assert await leader.produce(batch(0)) == [ErrorCode.NOT_LEADER_OR_FOLLOWER]
    for sequence in range(3):
        stored = bytearray(batch(sequence))
        stamp(stored, 0, sequence, 2)
        leader.partition.replicate(memoryview(stored), 1, 0)
    give_to(leader.partition, 1, epoch=3, isr=(1,))
    assert await leader.produce(batch(1), batch(2), batch(3)) == [ErrorCode.NONE] * 3
    assert leader.partition.log.end_offset == 4


def test_remembered_refusals_are_bounded() -> None:
    refused = RefusedBatches()
    for producer in range(MAX_REMEMBERED + 5):
        part = ProducePartition("orders", producer % 100, memoryview(batch(0, producer)))
        refused.note(part, REFUSED, 0.0)
    assert sum(len(each) for each in refused.by_partition.values()) == 5


async def test_a_write_to_an_internal_topic_counts_as_a_request_but_not_as_a_failure() -> None:
    handler = OwnHandler(led_partition("__consumer_offsets", isr=(1,)))
    (result,) = await handler.send(("__consumer_offsets", batch(0))).results()
    assert result.error_code == ErrorCode.INVALID_TOPIC_EXCEPTION
    counts = handler.traffic["__consumer_offsets"]
    assert (counts.produces, counts.failed_produces) == (1, 0)

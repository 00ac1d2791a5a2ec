"""`Reader.handle_batches`: calls a function for consecutive records of one partition at a time."""

from collections.abc import Callable

from kraft.sdk.flows.failure_policy import FailurePolicy
from kraft.sdk.flows.handling import Attempt, KeyedHandling
from kraft.sdk.flows.key_queues import KeyedJob
from kraft.sdk.reading.feed import RecordFeed
from kraft.sdk.reading.records import ConsumerRecord
from kraft.sdk.runtime import ClientRuntime


class BatchHandling[K, V](KeyedHandling[K, V]):
    """Treats all records of a partition as one key. A batch forms when its first record may start."""

    def __init__(
        self,
        runtime: ClientRuntime,
        feed: RecordFeed[K, V],
        policy: FailurePolicy,
        handler: Callable[[list[ConsumerRecord[K, V]]], object],
        concurrency: int,
        timeout: float,
        max_records: int,
    ) -> None:
        super().__init__(runtime, feed, policy, handler, concurrency, timeout)
        self._max_records = max_records

    def _key(self, _: ConsumerRecord[K, V]) -> bytes | None:
        return b""

    def _subject(self, job: KeyedJob[ConsumerRecord[K, V]]) -> list[ConsumerRecord[K, V]]:
        return self._queues.gather(job, self._max_records)

    def _argument(self, attempt: Attempt[K, V]) -> object:
        return list(attempt.records)

"""Counts the records and bytes that clients produce and fetch, by topic (Kafka's `BrokerTopicStats`)."""

from collections import Counter
from collections.abc import Callable, Iterable
from operator import add
from typing import Final

import msgspec
from msgspec.structs import astuple

from kafkawire.apis import ApiKey
from kafkawire.codec.primitives import TopicRef
from kafkawire.errors import ErrorCode
from kafkawire.fetch import FetchResult
from metadata.delta import MetadataDelta
from metadata.image import TopicsImage

_ROUTINE: Final = frozenset(
    {
        ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
        ErrorCode.UNKNOWN_TOPIC_ID,
        ErrorCode.INCONSISTENT_TOPIC_ID,
        ErrorCode.NOT_LEADER_OR_FOLLOWER,
        ErrorCode.UNKNOWN_LEADER_EPOCH,
        ErrorCode.FENCED_LEADER_EPOCH,
        ErrorCode.KAFKA_STORAGE_ERROR,
        ErrorCode.OFFSET_OUT_OF_RANGE,
    }
)
"""Errors that Kafka does not count as failures."""
_ROUTINE_IN_PRODUCE: Final = _ROUTINE | {ErrorCode.CORRUPT_MESSAGE, ErrorCode.INVALID_TOPIC_EXCEPTION}
"""Kafka does not count a corrupt batch or a write to an internal topic as a failed produce either."""
_TOO_LARGE: Final = (ErrorCode.MESSAGE_TOO_LARGE, ErrorCode.RECORD_LIST_TOO_LARGE)


class TopicTraffic(msgspec.Struct, gc=False):
    """The counts of one topic. A request counts once for each of its partitions."""

    records_in: int = 0
    bytes_in: int = 0
    bytes_out: int = 0
    bytes_rejected: int = 0
    produces: int = 0
    failed_produces: int = 0
    fetches: int = 0
    failed_fetches: int = 0
    produce_conversions: int = 0

    def refused(self, code: ErrorCode, size: int) -> None:
        """Count a refused batch of `size` bytes."""
        self.produces += 1
        if code in _TOO_LARGE:
            self.bytes_rejected += size
        elif code not in _ROUTINE_IN_PRODUCE:
            self.failed_produces += 1


class BrokerTraffic(dict[TopicRef, TopicTraffic]):
    """The counts of each topic, by its name or id. `topics` returns the topics that exist."""

    def __init__(self, topics: Callable[[], TopicsImage]) -> None:
        self._topics = topics
        self.by_name: dict[str, TopicTraffic] = {}
        self.others = TopicTraffic()
        """The counts of unknown and deleted topics. Clients therefore cannot add series."""
        self.errors: Counter[tuple[int, int]] = Counter()
        """The error codes in responses, other than NONE, by API key and code.

        A handler that writes its response as bytes counts an error where it makes that error, so that a
        success costs nothing. For all other handlers, see `Dispatcher.inspect_response`.
        """

    def __missing__(self, ref: TopicRef) -> TopicTraffic:
        topic = self._topics().find(ref)
        if topic is None:
            return self.others
        counts = self.by_name.setdefault(topic.name, TopicTraffic())
        self[ref] = counts
        return counts

    def fetched(self, results: Iterable[FetchResult]) -> None:
        """Count the partitions of a Fetch response."""
        for result in results:
            counts = self[result.topic]
            counts.fetches += 1
            counts.bytes_out += result.records.size
            if result.error_code:
                self.errors[ApiKey.FETCH, result.error_code] += 1
                counts.failed_fetches += result.error_code not in _ROUTINE

    def forget_deleted(self, delta: MetadataDelta) -> None:
        """Move the counts of deleted topics to `others`, so that the broker's totals never fall."""
        if delta.deleted_topics:
            self.clear()
            for name in self.by_name.keys() - self._topics().by_name.keys():
                self.others = TopicTraffic(
                    *map(add, astuple(self.others), astuple(self.by_name.pop(name)), strict=True)
                )

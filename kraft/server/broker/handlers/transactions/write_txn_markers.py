"""WriteTxnMarkers (key 27): ends transactions in partitions that this broker leads. Versions 1-2.

Admin clients send this request to abort a hanging transaction (KIP-664). Brokers exchange markers through
`kraft.server.broker.transactions.markers`.
"""

from coordinator.decision import TransactionOwner
from coordinator.transaction.marker_queue import Marker
from kafkawire.errors import ErrorCode
from kafkawire.protocol.transactions.write_txn_markers import WriteTxnMarkersRequest, WriteTxnMarkersResponse
from kafkawire.records import ControlType
from kraft.server.broker.context import BrokerContext
from kraft.server.broker.network.dispatch import Request

_AskedMarker = WriteTxnMarkersRequest.WritableTxnMarker
_Result = WriteTxnMarkersResponse.WritableTxnMarkerResult

_BUMPS_EPOCH_FROM = 2
"""The `transaction.version` from which each transaction has its own epoch."""


class WriteTxnMarkersHandler:
    """Handles WriteTxnMarkers requests."""

    def __init__(self, context: BrokerContext) -> None:
        self._context = context

    async def __call__(self, request: Request, message: WriteTxnMarkersRequest) -> WriteTxnMarkersResponse:
        markers = [_marker(marker) for marker in message.markers]
        if any(_lacks_producer(marker) for marker in markers):
            # Kafka also fails the whole request for such a marker.
            all_codes = [[ErrorCode.UNKNOWN_SERVER_ERROR] * len(marker.partitions) for marker in markers]
        else:
            all_codes = await self._context.transactions.markers.write(markers)
        results = []
        for asked, marker, codes in zip(message.markers, markers, all_codes, strict=True):
            code_of = dict(zip(marker.partitions, codes, strict=True))
            results.append(self._result(asked, code_of))
        return WriteTxnMarkersResponse(markers=results)

    def _result(self, asked: _AskedMarker, code_of: dict[tuple[str, int], ErrorCode]) -> _Result:
        make_topic = _Result.WritableTxnMarkerTopicResult
        make_partition = make_topic.WritableTxnMarkerPartitionResult
        topics = [
            make_topic(
                name=topic.name,
                partitions=[
                    make_partition(partition_index=index, error_code=code_of[topic.name, index])
                    for index in topic.partition_indexes
                ],
            )
            for topic in asked.topics
        ]
        return _Result(producer_id=asked.producer_id, topics=topics)


def _lacks_producer(marker: Marker) -> bool:
    """Whether the marker has a negative producer id or epoch."""
    return marker.producer.producer_id < 0 or marker.producer.producer_epoch < 0


def _marker(asked: _AskedMarker) -> Marker:
    """Convert a requested marker, and drop duplicate partitions."""
    named = ((topic.name, index) for topic in asked.topics for index in topic.partition_indexes)
    return Marker(
        TransactionOwner(asked.producer_id, asked.producer_epoch),
        ControlType.COMMIT if asked.transaction_result else ControlType.ABORT,
        asked.coordinator_epoch,
        tuple(dict.fromkeys(named)),
        bumped=asked.transaction_version >= _BUMPS_EPOCH_FROM,
    )

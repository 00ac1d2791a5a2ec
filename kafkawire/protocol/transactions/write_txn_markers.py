"""The messages of WriteTxnMarkers (key 27)."""

from typing import Annotated

from kafkawire.codec.declarations import Int8, Int16, Int32, Int64, Message, Since


class WriteTxnMarkersRequest(Message):
    """Writes commit or abort markers to partitions."""

    class WritableTxnMarker(Message):
        class WritableTxnMarkerTopic(Message):
            name: str = ""
            partition_indexes: list[Int32] = []

        producer_id: Int64 = 0
        producer_epoch: Int16 = 0
        transaction_result: bool = False
        topics: list[WritableTxnMarkerTopic] = []
        coordinator_epoch: Int32 = 0
        transaction_version: Annotated[Int8, Since(2)] = 0

    markers: list[WritableTxnMarker] = []


class WriteTxnMarkersResponse(Message):
    """The error code of each marker and partition."""

    class WritableTxnMarkerResult(Message):
        class WritableTxnMarkerTopicResult(Message):
            class WritableTxnMarkerPartitionResult(Message):
                partition_index: Int32 = 0
                error_code: Int16 = 0

            name: str = ""
            partitions: list[WritableTxnMarkerPartitionResult] = []

        producer_id: Int64 = 0
        topics: list[WritableTxnMarkerTopicResult] = []

    markers: list[WritableTxnMarkerResult] = []

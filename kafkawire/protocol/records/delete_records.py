"""The messages of DeleteRecords (key 21)."""

from kafkawire.codec.declarations import Int16, Int32, Int64, Message


class DeleteRecordsRequest(Message):
    """Advances the log start offset of partitions."""

    class DeleteRecordsTopic(Message):
        class DeleteRecordsPartition(Message):
            partition_index: Int32 = 0
            offset: Int64 = 0

        name: str = ""
        partitions: list[DeleteRecordsPartition] = []

    topics: list[DeleteRecordsTopic] = []
    timeout_ms: Int32 = 0


class DeleteRecordsResponse(Message):
    """The low watermark of each partition."""

    class DeleteRecordsTopicResult(Message):
        class DeleteRecordsPartitionResult(Message):
            partition_index: Int32 = 0
            low_watermark: Int64 = 0
            error_code: Int16 = 0

        name: str = ""
        partitions: list[DeleteRecordsPartitionResult] = []

    throttle_time_ms: Int32 = 0
    topics: list[DeleteRecordsTopicResult] = []

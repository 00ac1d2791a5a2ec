"""The messages of AddPartitionsToTxn (key 24)."""

from typing import Annotated

from kafkawire.codec.declarations import Int16, Int32, Int64, Message, Since, Until


class AddPartitionsToTxnRequest(Message):
    """Adds partitions to a transaction."""

    class AddPartitionsToTxnTransaction(Message):
        class AddPartitionsToTxnTopic(Message):
            name: str = ""
            partitions: list[Int32] = []

        transactional_id: str = ""
        producer_id: Int64 = 0
        producer_epoch: Int16 = 0
        verify_only: bool = False
        topics: list[AddPartitionsToTxnTopic] = []

    class AddPartitionsToTxnTopic(Message):
        name: str = ""
        partitions: list[Int32] = []

    transactions: Annotated[list[AddPartitionsToTxnTransaction], Since(4)] = []
    v3_and_below_transactional_id: Annotated[str, Until(3)] = ""
    v3_and_below_producer_id: Annotated[Int64, Until(3)] = 0
    v3_and_below_producer_epoch: Annotated[Int16, Until(3)] = 0
    v3_and_below_topics: Annotated[list[AddPartitionsToTxnTopic], Until(3)] = []


class AddPartitionsToTxnResponse(Message):
    """The error code of each partition."""

    class AddPartitionsToTxnResult(Message):
        class AddPartitionsToTxnTopicResult(Message):
            class AddPartitionsToTxnPartitionResult(Message):
                partition_index: Int32 = 0
                partition_error_code: Int16 = 0

            name: str = ""
            results_by_partition: list[AddPartitionsToTxnPartitionResult] = []

        transactional_id: str = ""
        topic_results: list[AddPartitionsToTxnTopicResult] = []

    class AddPartitionsToTxnTopicResult(Message):
        class AddPartitionsToTxnPartitionResult(Message):
            partition_index: Int32 = 0
            partition_error_code: Int16 = 0

        name: str = ""
        results_by_partition: list[AddPartitionsToTxnPartitionResult] = []

    throttle_time_ms: Int32 = 0
    error_code: Annotated[Int16, Since(4)] = 0
    results_by_transaction: Annotated[list[AddPartitionsToTxnResult], Since(4)] = []
    results_by_topic_v3_and_below: Annotated[list[AddPartitionsToTxnTopicResult], Until(3)] = []

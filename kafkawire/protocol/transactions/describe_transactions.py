"""The messages of DescribeTransactions (key 65)."""

from kafkawire.codec.declarations import Int16, Int32, Int64, Message


class DescribeTransactionsRequest(Message):
    """Asks for the details of transactional ids."""

    transactional_ids: list[str] = []


class DescribeTransactionsResponse(Message):
    """The state and partitions of each transaction."""

    class TransactionState(Message):
        class TopicData(Message):
            topic: str = ""
            partitions: list[Int32] = []

        error_code: Int16 = 0
        transactional_id: str = ""
        transaction_state: str = ""
        transaction_timeout_ms: Int32 = 0
        transaction_start_time_ms: Int64 = 0
        producer_id: Int64 = 0
        producer_epoch: Int16 = 0
        topics: list[TopicData] = []

    throttle_time_ms: Int32 = 0
    transaction_states: list[TransactionState] = []

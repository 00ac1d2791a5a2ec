"""The messages of ListTransactions (key 66)."""

from typing import Annotated

from kafkawire.codec.declarations import Int16, Int32, Int64, Message, Since


class ListTransactionsRequest(Message):
    """Lists the transactional ids that a broker coordinates."""

    state_filters: list[str] = []
    producer_id_filters: list[Int64] = []
    duration_filter: Annotated[Int64, Since(1)] = -1
    transactional_id_pattern: Annotated[str | None, Since(2)] = None


class ListTransactionsResponse(Message):
    """The transactions that match the filters."""

    class TransactionState(Message):
        transactional_id: str = ""
        producer_id: Int64 = 0
        transaction_state: str = ""

    throttle_time_ms: Int32 = 0
    error_code: Int16 = 0
    unknown_state_filters: list[str] = []
    transaction_states: list[TransactionState] = []

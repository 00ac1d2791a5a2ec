"""The messages of EndTxn (key 26)."""

from typing import Annotated

from kafkawire.codec.declarations import Int16, Int32, Int64, Message, Since


class EndTxnRequest(Message):
    """Commits or aborts a transaction."""

    transactional_id: str = ""
    producer_id: Int64 = 0
    producer_epoch: Int16 = 0
    committed: bool = False


class EndTxnResponse(Message):
    """An error code, and the producer's next id and epoch."""

    throttle_time_ms: Int32 = 0
    error_code: Int16 = 0
    producer_id: Annotated[Int64, Since(5)] = -1
    producer_epoch: Annotated[Int16, Since(5)] = -1

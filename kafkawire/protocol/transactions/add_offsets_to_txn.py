"""The messages of AddOffsetsToTxn (key 25)."""

from kafkawire.codec.declarations import Int16, Int32, Int64, Message


class AddOffsetsToTxnRequest(Message):
    """Adds a group's offsets to a transaction."""

    transactional_id: str = ""
    producer_id: Int64 = 0
    producer_epoch: Int16 = 0
    group_id: str = ""


class AddOffsetsToTxnResponse(Message):
    """The coordinator's error code."""

    throttle_time_ms: Int32 = 0
    error_code: Int16 = 0

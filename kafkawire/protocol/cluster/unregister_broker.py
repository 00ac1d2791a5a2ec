"""The messages of UnregisterBroker (key 64)."""

from kafkawire.codec.declarations import Int16, Int32, Message


class UnregisterBrokerRequest(Message):
    """Removes a broker's registration."""

    broker_id: Int32 = 0


class UnregisterBrokerResponse(Message):
    """The controller's error code."""

    throttle_time_ms: Int32 = 0
    error_code: Int16 = 0
    error_message: str | None = ""

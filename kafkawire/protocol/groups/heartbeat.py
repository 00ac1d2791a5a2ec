"""The messages of Heartbeat (key 12)."""

from typing import Annotated

from kafkawire.codec.declarations import Int16, Int32, Message, Since


class HeartbeatRequest(Message):
    """Keeps the session of a classic group's member alive."""

    group_id: str = ""
    generation_id: Int32 = 0
    member_id: str = ""
    group_instance_id: Annotated[str | None, Since(3)] = None


class HeartbeatResponse(Message):
    """An error code, which may announce a rebalance."""

    throttle_time_ms: Annotated[Int32, Since(1)] = 0
    error_code: Int16 = 0

"""The messages of SaslAuthenticate (key 36)."""

from typing import Annotated

from kafkawire.codec.declarations import Int16, Int64, Message, Since


class SaslAuthenticateRequest(Message):
    """Carries a client's SASL message."""

    auth_bytes: bytes = b""


class SaslAuthenticateResponse(Message):
    """The server's SASL message."""

    error_code: Int16 = 0
    error_message: str | None = ""
    auth_bytes: bytes = b""
    session_lifetime_ms: Annotated[Int64, Since(1)] = 0

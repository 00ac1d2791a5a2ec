"""The messages of SaslHandshake (key 17)."""

from kafkawire.codec.declarations import Int16, Message


class SaslHandshakeRequest(Message):
    """Selects a SASL mechanism."""

    mechanism: str = ""


class SaslHandshakeResponse(Message):
    """The enabled mechanisms."""

    error_code: Int16 = 0
    mechanisms: list[str] = []

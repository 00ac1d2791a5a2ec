"""The way by which requests reach a registry."""

from typing import Protocol

import msgspec


class RegistryTransport(Protocol):
    """Sends the requests of Confluent's API, and retries passing failures."""

    async def exchange(self, method: str, path: str, body: bytes | None) -> tuple[int, bytes]:
        """The status and the body of the response. Raises RegistryError without a response."""


class _Refusal(msgspec.Struct):
    error_code: int = 0
    message: str | None = None


def refusal_in(status: int, content: bytes) -> tuple[int, str]:
    """The error code of a response, and its reason in one line."""
    try:
        refusal = msgspec.json.decode(content, type=_Refusal)
    except msgspec.DecodeError, UnicodeError:
        refusal = _Refusal()
    return refusal.error_code, " ".join(f"HTTP {status} {refusal.message or ''}".split()).rstrip(".")

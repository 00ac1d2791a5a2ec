"""A link's bounded way out."""

from typing import Protocol


class Outbox(Protocol):
    """Sends a link's messages in order. Messages queue only while the socket is full."""

    @property
    def is_full(self) -> bool:
        """Whether a further message would be queued."""

    def post(self, *pieces: bytes) -> bool:
        """Write or queue the pieces as one message. False if the link is closed or overflows."""

    async def drained(self) -> None:
        """Return when the outbox is not full, or is closed."""

    def close(self) -> None:
        """Take no more messages."""

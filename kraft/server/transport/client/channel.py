"""The client's end of a channel: messages in both directions, without a task or a future for each."""

from collections.abc import Callable

import msgspec

from kraft.server.transport import messages
from kraft.server.transport.limits import Limits
from kraft.server.transport.outbox import Outbox


class Channel(msgspec.Struct, frozen=True):
    """An open channel; see `Peer.open_channel`."""

    prefix: bytes
    outbox: Outbox
    limits: Limits
    received: Callable[[memoryview], None]
    failed: Callable[[Exception], None]
    close: Callable[[], None]
    """Ends the channel on both sides. No callback is called afterwards."""
    has_progressed: Callable[[], bool]
    """Whether a part of a large message has arrived since the last check."""

    def send(self, data: bytes) -> None:
        """Send a message, unless the link is lost. Raises TooLargeError."""
        message = self.prefix + data
        messages.check_frame_size("channel", message, self.limits)
        self.outbox.post(message)

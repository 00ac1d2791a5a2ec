"""Registers a node's methods, and turns handler outcomes into replies.

- A `KafkaError` is sent to the caller.
- A `StorageError` is sent as KAFKA_STORAGE_ERROR.
- Any other exception is a bug. The caller gets UNKNOWN_SERVER_ERROR, and `on_bug` is called.

No request stops the node, because the caller's retry would stop the next node too.
"""

import asyncio
import re
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import Any

import msgspec

from kafkawire.errors import ErrorCode, KafkaError
from kraft.server.transport import messages
from kraft.server.transport.limits import Limits
from kraft.server.transport.messages import CallResult, payload_size
from kraft.server.transport.parts import Parts
from kraft.server.transport.server.channel import ChannelReceiver, ServedChannel
from kraft.server.transport.server.link import Link
from logstore.disk.storage import StorageError

CallHandler = Callable[[Link, Any], Awaitable[CallResult] | CallResult]
StreamHandler = Callable[[Link, Any], AsyncIterator[CallResult]]
NotifyHandler = Callable[[Link, Any], None]
ChannelHandler = Callable[[ServedChannel], ChannelReceiver]
CallOutcome = CallResult | KafkaError

MAX_ERROR_LENGTH = 4096
"""Character limit of a sent error message, since some errors quote the request."""

METHOD_NAME = re.compile(r"[A-Za-z0-9_.-]{1,100}")


class Handlers(msgspec.Struct, frozen=True):
    """Handlers by method.

    `on_bug` reports each unexpected exception. The node keeps running.
    """

    limits: Limits
    on_bug: Callable[[BaseException], None]
    calls: dict[str, CallHandler] = msgspec.field(default_factory=dict)
    streams: dict[str, StreamHandler] = msgspec.field(default_factory=dict)
    notifications: dict[str, NotifyHandler] = msgspec.field(default_factory=dict)
    channels: dict[str, ChannelHandler] = msgspec.field(default_factory=dict)

    def copy(self) -> Handlers:
        """The handlers that are registered so far."""
        tables = (self.calls, self.streams, self.notifications, self.channels)
        return Handlers(self.limits, self.on_bug, *(dict[str, Any](table) for table in tables))

    def check_name(self, method: str) -> None:
        """Raise ValueError for a name that is taken or does not fit into a URL."""
        if not METHOD_NAME.fullmatch(method):
            raise ValueError(f"{method!r} is not a valid method name")
        if any(method in table for table in (self.calls, self.streams, self.notifications, self.channels)):
            raise ValueError(f"{method!r} has a handler already")

    def handle(self, method: str, handler: CallHandler) -> None:
        """Register a handler for `Peer.call`.

        A direct result is sent without a task. A future or coroutine is awaited, and is cancelled if the
        caller cancels or the link closes.
        """
        self.check_name(method)
        self.calls[method] = handler

    def handle_stream(self, method: str, handler: StreamHandler) -> None:
        """Register a handler for `Peer.stream`.

        Items are pulled at the consumer's pace, until the iterator or the link ends.
        """
        self.check_name(method)
        self.streams[method] = handler

    def handle_notify(self, method: str, handler: NotifyHandler) -> None:
        """Register a handler for `Peer.notify`. Notifications and calls arrive in sending order."""
        self.check_name(method)
        self.notifications[method] = handler

    def handle_channel(self, method: str, handler: ChannelHandler) -> None:
        """Register a handler for `Peer.open_channel`, which makes the receiver of each new channel."""
        self.check_name(method)
        self.channels[method] = handler

    def begin(self, link: Link, method: Any, value: Any) -> CallOutcome | asyncio.Future[CallResult]:
        """Invoke a call's handler. Returns its immediate result, or a future."""
        handler = self.calls.get(method)
        if handler is None:
            return unknown_method(method)
        try:
            outcome = handler(link, value)
            return outcome if isinstance(outcome, CallResult) else asyncio.ensure_future(outcome)
        except Exception as error:  # noqa: BLE001 - the root of every handler; `refusal` classifies the error
            return self.refusal(error)

    def settled(self, future: asyncio.Future[Any]) -> Any:
        """The result of a finished future, or a KafkaError if it failed."""
        if future.cancelled():
            return KafkaError(ErrorCode.REQUEST_TIMED_OUT, "the request was cancelled")
        error = future.exception()
        return future.result() if error is None else self.refusal(error)

    def refusal(self, error: BaseException) -> KafkaError:
        """Convert a handler's exception into the caller's error. Reports unexpected exceptions."""
        match error:
            case KafkaError():
                return error
            case StorageError():
                return KafkaError(ErrorCode.KAFKA_STORAGE_ERROR, str(error))
            case _:
                self.on_bug(error)
                return KafkaError(ErrorCode.UNKNOWN_SERVER_ERROR, type(error).__name__)

    def encode_reply(self, kind: int, id_: int, reply: CallResult) -> bytes:
        """Encode a reply as one message, including its whole payload.

        Raises TooLargeError, or the payload's read errors.
        """
        payload = [part if isinstance(part, bytes) else part.bytes() for part in reply.payload]
        return messages.encode(kind, id_, 0, reply.value, limits=self.limits, payload=payload)

    def render(self, kind: int, id_: int, outcome: CallOutcome, whole: int) -> bytes | Parts:
        """Encode an outcome, in parts above `whole` bytes.

        An unsendable reply counts as a handler failure.
        """
        if isinstance(outcome, CallResult):
            try:
                return self._encode_result(kind, id_, outcome, whole)
            except Exception as error:  # noqa: BLE001 - as in `begin`
                outcome = self.refusal(error)
        return self.encode_refusal(kind, id_, outcome)

    def _encode_result(self, kind: int, id_: int, reply: CallResult, whole: int) -> bytes | Parts:
        limits = self.limits
        if reply.payload:
            size = payload_size(reply.payload)
            if size > whole:
                messages.check_payload_size("reply", size, limits)
                head = messages.encode(kind, id_, 0, reply.value, limits=limits)
                return Parts(id_, head, reply.payload, limits)
        data = self.encode_reply(kind, id_, reply)
        return data if len(data) <= whole else Parts(id_, data, (), limits)

    def encode_refusal(self, kind: int, id_: int, refusal: KafkaError) -> bytes:
        """Encode an error. Never fails: long text is truncated, and invalid characters are replaced."""
        text = refusal.message[:MAX_ERROR_LENGTH].encode(errors="replace").decode()
        return messages.encode(kind, id_, int(refusal.code), text, limits=self.limits)


def unknown_method(method: Any) -> KafkaError:
    """The error for an unknown method, which a peer of another version may call."""
    return KafkaError(ErrorCode.UNSUPPORTED_VERSION, f"this node does not know {str(method)[:100]!r}")

"""The methods that a node answers, and what becomes of a handler's outcome.

A handler's failure is one of three. `KafkaError` is the caller's and travels to it. `StorageError` is the
disk's and travels as KAFKA_STORAGE_ERROR. Everything else is a mistake of this code: the caller gets
UNKNOWN_SERVER_ERROR, and `on_mistake` is called. No request ends the node: the caller would take the same
request to the next node, and end that as well.
"""

from __future__ import annotations

import asyncio
import re
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import Any

import msgspec

from kafkawire.errors import ErrorCode, KafkaError
from kraft.transport import messages
from kraft.transport.limits import Limits
from kraft.transport.messages import Attachment, CallResult, Kind, payload_size
from kraft.transport.parts import Parts
from kraft.transport.server.link import Link
from logstore.disk.storage import StorageError

CallHandler = Callable[[Link, Any], Awaitable[CallResult] | CallResult]
StreamHandler = Callable[[Link, Any], AsyncIterator[CallResult]]
NotifyHandler = Callable[[Link, Any], None]
CallOutcome = CallResult | KafkaError

MAX_REFUSAL = 4096
"""Characters of an error's message that travel: some errors repeat what they were asked for."""

METHOD_NAME = re.compile(r"[A-Za-z0-9_.-]{1,100}")


class Handlers(msgspec.Struct, frozen=True):
    """Handlers by method, and callbacks for links that open.

    `on_mistake` is called with each exception that nobody foresaw. It only reports: the node goes on.
    """

    limits: Limits
    on_mistake: Callable[[BaseException], None]
    calls: dict[str, CallHandler] = msgspec.field(default_factory=dict)
    streams: dict[str, StreamHandler] = msgspec.field(default_factory=dict)
    notifications: dict[str, NotifyHandler] = msgspec.field(default_factory=dict)
    link_opened: list[Callable[[Link], None]] = msgspec.field(default_factory=list)

    def check_name(self, method: str) -> None:
        """ValueError for a name that is taken or does not fit into a URL."""
        if not METHOD_NAME.fullmatch(method):
            raise ValueError(f"{method!r} is not a valid method name")
        if method in self.calls or method in self.streams or method in self.notifications:
            raise ValueError(f"{method!r} has a handler already")

    def handle(self, method: str, handler: CallHandler) -> None:
        """Answer `Peer.call`. A handler that returns a Reply is answered without a task; one that returns a
        future or a coroutine is answered when that is done, and it is cancelled when the caller gives up
        or the link closes.
        """
        self.check_name(method)
        self.calls[method] = handler

    def handle_stream(self, method: str, handler: StreamHandler) -> None:
        """Answer `Peer.stream`: items are asked for as the consumer takes them, until the iterator or the
        link ends.
        """
        self.check_name(method)
        self.streams[method] = handler

    def handle_notify(self, method: str, handler: NotifyHandler) -> None:
        """Take `Peer.notify`, in the order in which the peer sent it among its calls."""
        self.check_name(method)
        self.notifications[method] = handler

    def begin(self, link: Link, method: Any, value: Any) -> CallOutcome | asyncio.Future[CallResult]:
        """Call the handler of a call: what it answers at once, or the future that will have it."""
        handler = self.calls.get(method)
        if handler is None:
            return unknown_method(method)
        try:
            outcome = handler(link, value)
            return outcome if isinstance(outcome, CallResult) else asyncio.ensure_future(outcome)
        except Exception as error:  # noqa: BLE001 - the root of every handler; `refusal` tells whose failure it is
            return self.refusal(error)

    def settled(self, future: asyncio.Future[Any]) -> Any:
        """What a finished future holds; a KafkaError in place of a failure."""
        if future.cancelled():
            return KafkaError(ErrorCode.REQUEST_TIMED_OUT, "the request was cancelled")
        error = future.exception()
        return future.result() if error is None else self.refusal(error)

    def refusal(self, error: BaseException) -> KafkaError:
        """What to tell the caller of a handler's exception. Reports an exception that nobody foresaw."""
        match error:
            case KafkaError():
                return error
            case StorageError():
                return KafkaError(ErrorCode.KAFKA_STORAGE_ERROR, str(error))
            case _:
                self.on_mistake(error)
                return KafkaError(ErrorCode.UNKNOWN_SERVER_ERROR, type(error).__name__)

    def encode_reply(self, kind: int, id_: int, reply: CallResult) -> bytes:
        """The whole message that carries a reply, its payload read and joined.

        Raises what reading raises, and TooLargeError.
        """
        payload = [part if isinstance(part, bytes) else part.bytes() for part in reply.payload]
        return messages.encode(kind, id_, 0, reply.value, limits=self.limits, payload=payload)

    def render(self, kind: int, id_: int, outcome: CallOutcome, whole: int) -> bytes | Parts:
        """The message that carries an outcome, in parts if that has more than `whole` bytes. A reply that
        cannot be sent is the handler's failure."""
        if isinstance(outcome, CallResult):
            try:
                return self._encode_answer(kind, id_, outcome, whole)
            except Exception as error:  # noqa: BLE001 - as in `begin`
                outcome = self.refusal(error)
        return self._encode_refusal(kind, id_, outcome)

    def _encode_answer(self, kind: int, id_: int, reply: CallResult, whole: int) -> bytes | Parts:
        limits = self.limits
        if reply.payload:
            size = payload_size(reply.payload)
            if size > whole:
                messages.check_payload_size("reply", size, limits)
                head = messages.encode(kind, id_, 0, reply.value, limits=limits)
                return Parts(id_, head, reply.payload, limits)
        data = self.encode_reply(kind, id_, reply)
        return data if len(data) <= whole else Parts(id_, data, (), limits)

    def render_header(self, outcome: CallOutcome) -> tuple[bytes, tuple[Attachment, ...]]:
        """The message of a bulk reply up to its payload, and the payload, which is to follow unread."""
        if isinstance(outcome, CallResult):
            try:
                messages.check_payload_size("reply", payload_size(outcome.payload), self.limits)
                return messages.encode(Kind.REPLY, 0, 0, outcome.value, limits=self.limits), tuple(
                    outcome.payload
                )
            except Exception as error:  # noqa: BLE001 - as in `render`
                outcome = self.refusal(error)
        return self._encode_refusal(Kind.REPLY, 0, outcome), ()

    def _encode_refusal(self, kind: int, id_: int, refusal: KafkaError) -> bytes:
        """Cannot fail: the text is cut, and what UTF-8 cannot carry is replaced."""
        text = refusal.message[:MAX_REFUSAL].encode(errors="replace").decode()
        return messages.encode(kind, id_, int(refusal.code), text, limits=self.limits)


def unknown_method(method: Any) -> KafkaError:
    """What a peer of another version gets to hear."""
    return KafkaError(ErrorCode.UNSUPPORTED_VERSION, f"this node does not know {str(method)[:100]!r}")

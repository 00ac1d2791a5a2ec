"""The link protocol of nodes before 0.5.0, which know neither `frames` nor channels.

- Messages travel on the WebSocket itself.
- A bulk call is a separate HTTP request of a link's session, whose payload is sent by `sendfile`.
- A replica fetch is one call at a time, instead of a stream. The cores are those of streams.

Drop this module with the first release that takes no rolling upgrade from a release before 0.5.0.
"""

from __future__ import annotations

import asyncio
import contextlib
import ssl
import types
from collections import deque
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Generator, Mapping
from math import inf
from typing import Any, Final, Protocol

import aiohttp
import cbor2
from aiohttp import StreamReader, WSMsgType, web
from msgspec.structs import astuple

from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.steps import Done, advance, interrupt
from kraft.process.clock import Clock
from kraft.process.events import Events
from kraft.process.http_port import trust
from kraft.server.stepping.fair_shares import WorkClass
from kraft.server.stepping.pace import apply_in_turns
from kraft.server.system.sending import send_file
from kraft.server.transport import handshake, messages
from kraft.server.transport.client.connection import PeerConnection, kafka_error
from kraft.server.transport.errors import (
    AuthenticationError,
    PeerError,
    PeerTimeout,
    PeerUnavailable,
    ProtocolError,
)
from kraft.server.transport.keepalive import ControlFrames
from kraft.server.transport.messages import Attachment, CallReply, CallResult, FileSlice, Kind, TooLargeError
from kraft.server.transport.outbox import Outbox
from kraft.server.transport.parts import ShortFileError
from kraft.server.transport.server.dispatcher import LinkDispatcher
from kraft.server.transport.server.handlers import CallOutcome, Handlers
from kraft.server.transport.server.link import Link
from logstore.disk.storage import StorageError
from logstore.log import LogSlice
from replication.fetches.fetch_messages import (
    MAX_PARTITIONS_PER_FETCH,
    ReplicaFetch,
    ReplicaFetchReply,
    decode_as,
)
from replication.fetches.fetcher import ReplicaFetcher
from replication.fetches.sessions import ReplicaSession, ReplicaSessions
from replication.replicas import Replicas

BYTES_PER_PASS: Final = 1 << 20
"""Sent bytes after which the event loop serves others."""
_ASKED_IN_A_CALL: Final = 6
_FETCHED_IN_A_CALL: Final = 8
"""The fields of `FetchFrom` and `FetchedPartition` that brokers before 0.5.0 know."""
READ_SIZE: Final = 1 << 18
READ_BUFFER: Final = 1 << 20
"""aiohttp's read buffer for bulk replies. The default of 64 KiB pauses reading too often."""

FETCH = "replica.fetch"
NUDGE = "replica.nudge"
"""The notification by which a follower ends its waiting fetch early, to send a new request."""

BULK_FROM = 256 * 1024
"""Bytes of a reply after which the next fetch is a bulk call. On uvloop the WebSocket costs less CPU."""
RETRY_BULK_AFTER = 300.0
"""Seconds to fetch over the link after a failed bulk fetch. New connections may fail while a link works."""


class WebSocketConnection(PeerConnection):
    """The client's side of a link whose messages are those of the WebSocket."""

    has_channels = False

    @property
    def has_ended(self) -> bool:
        return self.lost.done()

    def _open_outbox(self) -> tuple[Outbox, ControlFrames]:
        return SendQueue(self._socket.send_bytes, self.limits.outgoing_bytes, self._overflowed), self._socket

    async def _read(self) -> PeerError:
        while True:
            try:
                message = await self._socket.receive()
            except (aiohttp.ClientError, ConnectionError) as error:
                # aiohttp was answering a ping while the link closed.
                return PeerUnavailable(f"the link was lost: {error}")
            if message.type is not WSMsgType.BINARY:
                failure = self._socket.exception()
                return PeerUnavailable(f"the link was lost{f': {failure}' if failure else ''}")
            try:
                self._received(message.data)
            except ProtocolError as error:
                return error


async def serve_websocket(socket: web.WebSocketResponse, dispatcher: LinkDispatcher) -> None:
    """Pass a client's messages on, until the link closes. Raises ProtocolError."""
    while True:
        try:
            message = await socket.receive()
        except ConnectionError:
            return  # aiohttp was answering a ping while the link closed
        if message.type is not WSMsgType.BINARY:
            return
        dispatcher.received(message.data)


class SendQueue:
    """The `Outbox` of a WebSocket.

    `send` is the WebSocket's `send_bytes`, which writes first and then may wait for the socket. So the common
    case needs no task. If `send` waits, a task takes over and later messages queue. Posting with more than
    `limit` bytes queued calls `overflow`, which must close the link.
    """

    def __init__(
        self, send: Callable[[bytes], Coroutine[Any, Any, None]], limit: int, overflow: Callable[[], None]
    ) -> None:
        self._send = send
        self._limit = limit
        self._overflow = overflow
        self._queue: deque[bytes] = deque()
        self._queued = 0
        self._draining: asyncio.Task[None] | None = None
        self._closed = False

    @property
    def queued_bytes(self) -> int:
        """Bytes that the socket has not taken yet."""
        return self._queued

    @property
    def is_full(self) -> bool:
        """See `Outbox`."""
        return self._draining is not None

    def post(self, *pieces: bytes) -> bool:
        """See `Outbox`."""
        if self._closed:
            return False
        data = b"".join(pieces)
        if self._draining is None:
            return self._write(data)
        if self._queued > self._limit:
            self.close()
            self._overflow()
            return False
        self._queue.append(data)
        self._queued += len(data)
        return True

    async def drained(self) -> None:
        """Return when nothing is queued, or the outbox is closed."""
        while self._draining is not None:
            await asyncio.wait((self._draining,))

    def close(self) -> None:
        """Discard queued messages, and stop writing."""
        self._closed = True
        self._queue.clear()
        self._queued = 0
        if self._draining is not None:
            self._draining.cancel()

    def _write(self, data: bytes) -> bool:
        sending = self._send(data).__await__()
        try:
            waiting_for = advance(sending)
        except ConnectionError:
            self._closed = True
            return False
        if isinstance(waiting_for, Done):
            return True
        self._draining = asyncio.get_running_loop().create_task(self._drain(sending, waiting_for))
        self._draining.add_done_callback(self._drain_ended)
        return True

    async def _drain(self, sending: Generator[Any, Any, None], waiting_for: Any) -> None:
        try:
            await _resume(sending, waiting_for)
            while self._queue:
                data = self._queue.popleft()
                self._queued -= len(data)
                await self._send(data)
            # The done callback runs one pass later: a message queued meanwhile would never be sent.
            self._draining = None
        except ConnectionError:
            self.close()

    def _drain_ended(self, task: asyncio.Task[None]) -> None:
        if self._draining is task:
            self._draining = None
        if not task.cancelled():
            task.result()


@types.coroutine
def _resume(sending: Generator[Any, Any, None], waiting_for: Any) -> Generator[Any, Any, None]:
    """Continue, in the awaiting task, a coroutine that is suspended at its first wait."""
    while not isinstance(waiting_for, Done):
        try:
            received = yield waiting_for
        except BaseException as error:  # noqa: BLE001 - thrown into the coroutine
            waiting_for = interrupt(sending, error)
        else:
            waiting_for = advance(sending, received)


async def bulk_call(link: PeerConnection, method: str, value: Any, timeout: float) -> CallReply:
    """Make a call as a separate HTTP request.

    The timeout restarts with each received byte. Raises PeerUnavailable, PeerTimeout, AuthenticationError,
    KafkaError, TooLargeError.
    """
    path, body, limits = handshake.RPC_PATH + method, cbor2.dumps(value), link.limits
    if len(body) > limits.max_header:
        raise TooLargeError(f"{method!r}: {len(body)} bytes exceed the limit of {limits.max_header}")
    if len(body) > limits.max_frame:
        return await link.call(method, value, timeout)
    counter, authorization = link.signer.sign(path, body)
    url, headers = link.url.with_path(path), {"Authorization": authorization}
    try:
        async with (
            _bulk_timeout(link, timeout) as on_progress,
            link.http.post(url, data=body, headers=headers, **link.connector.tls) as response,
        ):
            data = await _read_exactly(response.content, _body_size(link, response), on_progress)
    except TimeoutError:
        _check_link(link)
        raise PeerTimeout(f"{url.authority} did not answer {method!r} within {timeout} s") from None
    except (aiohttp.ClientError, ConnectionError, ssl.SSLError) as error:
        raise PeerUnavailable(f"{url.authority}: {str(error) or type(error).__name__}") from error
    header_end = messages.LENGTH_SIZE + int.from_bytes(data[: messages.LENGTH_SIZE], "big")
    link.signer.check_reply(counter, data[:header_end], response.headers.get(handshake.PROOF_HEADER, ""))
    reply = messages.decode(data, limits)
    if reply.name != 0:
        raise kafka_error(reply.name, reply.value)
    return CallReply(reply.value, reply.payload)


@contextlib.asynccontextmanager
async def _bulk_timeout(link: PeerConnection, timeout: float) -> AsyncIterator[Callable[[], None]]:
    """A timeout that expires early if the link is lost; yields a function that restarts the timeout.

    Closing aiohttp's session does not wake a call that waits for its body.
    """
    now, is_running = asyncio.get_running_loop().time, True

    def restart() -> None:
        _check_link(link)
        limit.reschedule(now() + timeout)

    def expire(_: object) -> None:
        if is_running and not limit.expired():
            limit.reschedule(now())

    _check_link(link)
    async with asyncio.timeout(timeout) as limit:
        link.lost.add_done_callback(expire)
        try:
            yield restart
        finally:
            is_running = False  # the callback may be scheduled already
            link.lost.remove_done_callback(expire)


def _check_link(link: PeerConnection) -> None:
    if link.lost.done():
        raise PeerUnavailable(f"{link.url.authority}: the link is lost")


def _body_size(link: PeerConnection, response: aiohttp.ClientResponse) -> int:
    if response.status == 401:
        raise PeerUnavailable(f"{link.url.authority}: the session has ended")
    size = response.content_length
    if response.status != 200 or size is None:
        raise ProtocolError(f"status {response.status} to a bulk call")
    if size > link.limits.max_message:
        raise ProtocolError(f"a reply of {size} bytes exceeds the limit of {link.limits.max_message}")
    return size


async def _read_exactly(content: StreamReader, size: int, on_progress: Callable[[], None]) -> bytes:
    """The whole body of `size` bytes; ProtocolError when there are fewer or more.

    `on_progress` is called after each chunk. Joining the chunks costs less than copying them into a zeroed
    buffer.
    """
    chunks = []
    received = 0
    async for chunk in content.iter_any():
        received += len(chunk)
        on_progress()
        if received > size:
            raise ProtocolError(f"more than the {size} bytes that were announced")
        chunks.append(chunk)
    if received < size:
        raise ProtocolError(f"{received} of {size} bytes")
    return b"".join(chunks)


class BulkServer:
    """Answers bulk calls. `links` are the open links by session id."""

    def __init__(
        self,
        links: Mapping[bytes, Link],
        handlers: Handlers,
        read_body: Callable[[web.Request, int], Awaitable[bytes]],
        events: Events,
    ) -> None:
        self._links = links
        self._handlers = handlers
        self._read_body = read_body
        self._events = events

    async def handle(self, request: web.Request) -> web.StreamResponse:
        """The route's handler. Raises AuthenticationError, ProtocolError."""
        session_id, counter, proof = handshake.parse_authorization(request.headers.get("Authorization", ""))
        link = self._links.get(session_id)
        if link is None:
            raise AuthenticationError("a bulk call of a session that has no link")
        body = await self._read_body(request, self._handlers.limits.max_frame)
        link.session.verify(request.path, counter, proof, body)
        trust(request)
        outcome = await self._outcome(link, request.match_info["method"], messages.decode_value(body))
        if link.closed:
            return web.Response(status=401, text="the session has ended")
        header, payload = self._render(outcome)
        size = len(header) + messages.payload_size(payload)
        signature = handshake.reply_proof(link.session.key, counter, header).hex()
        response = web.StreamResponse(
            headers={"Content-Length": str(size), handshake.PROOF_HEADER: signature}
        )
        sending = self._abort_with_link(link, request)
        try:
            await response.prepare(request)
            await response.write(header)
            await _write_payload(request, response, payload)
            await response.write_eof()
        except (OSError, StorageError, ShortFileError) as error:
            # Aborting the connection is the only way to signal an incomplete body.
            self._events.info("bulk.cut", peer=link.peer_id, reason=str(error))
            if request.transport is not None:
                request.transport.abort()
        finally:
            sending.cancel()
        return response

    @staticmethod
    def _abort_with_link(link: Link, request: web.Request) -> asyncio.Future[None]:
        """Abort a bulk call's connection when its link closes, since the peer may have stopped reading.

        Cancel the future once the response is sent.
        """
        sending: asyncio.Future[None] = asyncio.get_running_loop().create_future()

        def ended(_: asyncio.Future[None]) -> None:
            if link.closed and request.transport is not None:
                request.transport.abort()

        sending.add_done_callback(ended)
        link.own(sending)
        return sending

    async def _outcome(self, link: Link, method: str, value: object) -> CallOutcome:
        outcome = self._handlers.begin(link, method, value)
        if isinstance(outcome, asyncio.Future):
            link.own(outcome)
            await asyncio.wait((outcome,))
            settled: CallResult | KafkaError = self._handlers.settled(outcome)
            return settled
        return outcome

    def _render(self, outcome: CallOutcome) -> tuple[bytes, tuple[Attachment, ...]]:
        """The encoded header of a reply, and its still unread payload."""
        limits = self._handlers.limits
        if isinstance(outcome, CallResult):
            try:
                messages.check_payload_size("reply", messages.payload_size(outcome.payload), limits)
                return messages.encode(Kind.REPLY, 0, 0, outcome.value, limits=limits), tuple(outcome.payload)
            except Exception as error:  # noqa: BLE001 - an unsendable reply counts as a handler's failure
                outcome = self._handlers.refusal(error)
        return self._handlers.encode_refusal(Kind.REPLY, 0, outcome), ()


async def _write_payload(
    request: web.Request, response: web.StreamResponse, payload: tuple[Attachment, ...]
) -> None:
    """Send the parts in order.

    Raises ShortFileError, StorageError, or OSError (disconnect).
    """
    budget = BYTES_PER_PASS
    for part in payload:
        if isinstance(part, bytes):
            await response.write(part)
            continue
        done = 0
        while done < part.size:
            if budget <= 0:
                await asyncio.sleep(0)
                budget = BYTES_PER_PASS
            sent = _send_file(request, part, done) or await _copy(response, part, done)
            done += sent
            budget -= sent


def _send_file(request: web.Request, part: FileSlice, done: int) -> int:
    """Continue the slice with sendfile, without waiting. Returns the bytes sent, or 0 if `_copy` must send.

    `loop.sendfile` takes two passes of the loop for each slice. It also hangs, and keeps a stale descriptor,
    if the connection or the file closes meanwhile.
    """
    transport = request.transport
    if transport is None or transport.is_closing():
        raise ConnectionResetError("the peer has gone")
    source = part.file.fileno()
    if source < 0 or transport.get_write_buffer_size() or transport.get_extra_info("sslcontext") is not None:
        return 0
    target = transport.get_extra_info("socket").fileno()
    try:
        return send_file(target, source, part.position + done, min(BYTES_PER_PASS, part.size - done))
    except OSError:
        return 0  # `_copy` waits for a full socket, and raises any lasting error


async def _copy(response: web.StreamResponse, part: FileSlice, done: int) -> int:
    """Read and write the slice's next piece, at the peer's pace. Returns the piece's size."""
    piece = part.file.read_at(part.position + done, min(READ_SIZE, part.size - done))
    if not piece:
        raise ShortFileError(f"{done} of {part.size} bytes at {part.position}")
    await response.write(piece)
    return len(piece)


class Calls(Protocol):
    """The methods of `Peer` that a fetch needs. The module of `Peer` imports this module."""

    async def call(self, method: str, value: Any, *, timeout: float, bulk: bool = False) -> CallReply: ...

    def notify(self, method: str, value: Any) -> object: ...


class CallFetcher:
    """The follower's side of a replica fetch."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._to_nudge: dict[int, tuple[Calls, int]] = {}
        """The link and session epoch of the fetch in flight to each leader, until that fetch is nudged."""
        self._reply_sizes: dict[int, int] = {}
        self._retry_bulk_at: dict[int, float] = {}

    def nudge(self, leader_id: int) -> None:
        """End the waiting fetch to a leader, if there is such a fetch."""
        if (waiting := self._to_nudge.pop(leader_id, None)) is not None:
            peer, session_epoch = waiting
            peer.notify(NUDGE, session_epoch)

    async def exchange(
        self, fetcher: ReplicaFetcher, peer: Calls, request: ReplicaFetch, timeout: float
    ) -> None:
        """Send one fetch, and apply its reply. Raises PeerError, KafkaError, StorageError."""
        leader_id, now = fetcher.leader_id, self._clock.monotonic
        bulk = (
            self._reply_sizes.get(leader_id, 0) >= BULK_FROM
            and isinstance(asyncio.get_running_loop(), asyncio.BaseEventLoop)
            and now() >= self._retry_bulk_at.get(leader_id, -inf)
        )
        self._to_nudge[leader_id] = (peer, request.session_epoch)
        try:
            result = await peer.call(FETCH, fetch_to_wire(request), timeout=timeout, bulk=bulk)
        except PeerError:
            if bulk:
                self._retry_bulk_at[leader_id] = now() + RETRY_BULK_AFTER
            raise
        finally:
            self._to_nudge.pop(leader_id, None)
        payload = memoryview(result.payload)
        reply = fetch_reply_from_wire(result.value)
        await apply_in_turns(fetcher.apply_steps(reply, payload, now()), self._clock, WorkClass.REPLICATION)
        self._reply_sizes[leader_id] = len(payload)


class FetchCallServer:
    """The leader's side of a replica fetch, with at most one waiting call for each follower."""

    def __init__(
        self,
        sessions: ReplicaSessions,
        replicas: Replicas,
        clock: Clock,
        note_fetch: Callable[[Link, float], None],
        on_storage_failure: Callable[[BaseException], None],
    ) -> None:
        self._sessions = sessions
        self._replicas = replicas
        self._clock = clock
        self._note_fetch = note_fetch
        self._on_storage_failure = on_storage_failure
        self._waits: dict[int, _DelayedReply] = {}
        self._nudged: dict[int, object] = {}
        """Session epoch of each follower's last nudge. A nudge can overtake a bulk fetch."""

    def fetch(self, link: Link, value: Any) -> CallResult | asyncio.Future[CallResult]:
        """Handle `FETCH`: reply when there is something to send or the wait expires.

        Raises KafkaError, and StorageError if the leader's log is unreadable.
        """
        request = fetch_from_wire(value)
        if request.replica_id != link.peer_id:
            raise KafkaError(ErrorCode.INVALID_REQUEST, "a replica fetch in another node's name")
        now = self._clock.monotonic()
        self._note_fetch(link, now)
        session = self._sessions.receive(request, self._replicas.up_to_date, now)
        # A follower nudges a fetch that it wants back at once. The nudge may arrive before the fetch.
        is_nudged = self._nudged.pop(link.peer_id, None) == request.session_epoch
        may_wait = request.wait_ms > 0 and not is_nudged
        collected = self.collect(session, request.max_bytes, may_wait=may_wait)
        if collected is not None:
            return _reply(*collected)
        if not may_wait:
            return _empty_reply(session)
        previous = self._waits.pop(request.replica_id, None)
        if previous is not None:
            previous.finish()
        wait = _DelayedReply(self, session, request)
        self._waits[request.replica_id] = wait
        return wait.future

    def collect(
        self, session: ReplicaSession, max_bytes: int, *, may_wait: bool
    ) -> tuple[ReplicaFetchReply, list[LogSlice]] | None:
        """See `ReplicaSession.collect`. Raises KafkaError for a session that has ended, StorageError."""
        if session.is_closed:
            raise KafkaError(ErrorCode.FETCH_SESSION_ID_NOT_FOUND)
        try:
            return session.collect(max_bytes, may_wait=may_wait)
        except StorageError as error:
            self._on_storage_failure(error)
            raise

    def nudge(self, link: Link, session_epoch: object) -> None:
        """Handle `NUDGE` for the fetch with this session epoch."""
        self._nudged[link.peer_id] = session_epoch
        wait = self._waits.pop(link.peer_id, None)
        if wait is not None:
            wait.finish()


class _DelayedReply:
    """A follower's fetch that waits for records. The session wakes it; its timer or a nudge finishes it."""

    __slots__ = ("_loop", "_max_bytes", "_scheduled", "_server", "_session", "_timer", "future")

    def __init__(self, server: FetchCallServer, session: ReplicaSession, request: ReplicaFetch) -> None:
        self._loop = asyncio.get_running_loop()
        self.future: asyncio.Future[CallResult] = self._loop.create_future()
        self._server = server
        self._session = session
        self._max_bytes = request.max_bytes
        self._scheduled = False
        self._timer = self._loop.call_later(request.wait_ms / 1000, self.finish)
        session.wake = self._wake
        self.future.add_done_callback(self._done)

    def _wake(self) -> None:
        # All appends of this pass of the loop share one reply.
        if not self._scheduled:
            self._scheduled = True
            self._loop.call_soon(self._try_complete)

    def _try_complete(self) -> None:
        self._scheduled = False
        if not self.future.done():
            self._complete(may_wait=True)

    def finish(self) -> None:
        """Reply now, even without records."""
        if not self.future.done():
            self._complete(may_wait=False)

    def _complete(self, *, may_wait: bool) -> None:
        """Reply with what the session has. If it has nothing, go on waiting or send an empty reply."""
        try:
            collected = self._server.collect(self._session, self._max_bytes, may_wait=may_wait)
        except (KafkaError, StorageError) as error:
            self.future.set_exception(error)
            return
        if collected is not None:
            self.future.set_result(_reply(*collected))
        elif not may_wait:
            self.future.set_result(_empty_reply(self._session))

    def _done(self, future: asyncio.Future[CallResult]) -> None:  # noqa: ARG002 - it is `self.future`
        self._timer.cancel()
        if self._session.wake == self._wake:
            self._session.wake = None


def _reply(reply: ReplicaFetchReply, slices: list[LogSlice]) -> CallResult:
    return CallResult(fetch_reply_to_wire(reply), slices)


def _empty_reply(session: ReplicaSession) -> CallResult:
    return CallResult(fetch_reply_to_wire(session.empty_reply()))


def fetch_to_wire(fetch: ReplicaFetch) -> list[Any]:
    """The fetch as a CBOR list, without the fields of streams."""
    value: list[Any] = [
        fetch.replica_id,
        fetch.broker_epoch,
        fetch.session_id,
        fetch.session_epoch,
        fetch.wait_ms,
        fetch.max_bytes,
        [astuple(each)[: None if each.health else _ASKED_IN_A_CALL] for each in fetch.changed],
        list(fetch.dropped),
    ]
    if fetch.full:
        value.append(list(fetch.full))
    return value


def fetch_from_wire(value: Any) -> ReplicaFetch:
    """Parse the request; raises KafkaError INVALID_REQUEST if `value` is malformed."""
    match value:
        case [_, _, _, _, _, _, list(changed), list(dropped), *optional]:  # count before converting
            full = optional[0] if optional and isinstance(optional[0], list) else ()
            if max(len(changed) + len(dropped), len(full)) > MAX_PARTITIONS_PER_FETCH:
                raise KafkaError(ErrorCode.INVALID_REQUEST, "too many partitions in one replica fetch")
    return decode_as(value, ReplicaFetch)


def fetch_reply_to_wire(reply: ReplicaFetchReply) -> list[Any]:
    """The reply as a CBOR list, without the fields of streams."""
    return [reply.error, reply.session_id, [astuple(each)[:_FETCHED_IN_A_CALL] for each in reply.partitions]]


def fetch_reply_from_wire(value: Any) -> ReplicaFetchReply:
    """Parse the reply; raises KafkaError INVALID_REQUEST if `value` is malformed."""
    return decode_as(value, ReplicaFetchReply)

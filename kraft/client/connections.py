"""A connection to a broker, which matches responses to requests by correlation id.

A broker responds in request order, so a long poll delays later requests. Consumers therefore fetch on
dedicated connections. The network is passed in as a `Dial`, which the simulation replaces.
"""

from __future__ import annotations

import asyncio
import errno
from collections.abc import Awaitable, Callable, Mapping
from functools import lru_cache
from ssl import SSLContext
from typing import TYPE_CHECKING, Any, NamedTuple, cast

from kafkawire.apis import APIS, CLIENT_APIS, ApiKey
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.frames import FrameError, FrameReader
from kafkawire.frequent.client_messages import decode_client_response, encode_client_request
from kafkawire.frequent.client_versions import ApiVersionsRequest, ApiVersionsResponse
from kraft.client.security.options import PLAINTEXT, SaslMechanism, Security

if TYPE_CHECKING:
    from kraft.client.security.session import SaslSession

MAX_RESPONSE_BYTES = 100 * 1024 * 1024
MAX_UNANSWERED = 1000
_CROWDED = MAX_UNANSWERED // 2

Dial = Callable[[Callable[[], "Connection"], str, int], Awaitable[None]]
"""Connect a new protocol, made by the first argument, to (host, port); raises OSError."""

CONNECTION_FAILURES = (OSError, TimeoutError)
"""Exceptions of a call to an unreachable broker. The request may or may not have been executed."""


_BY_NAME = {
    ApiKey.PRODUCE: 12,
    ApiKey.FETCH: 12,
    ApiKey.OFFSET_COMMIT: 9,
    ApiKey.OFFSET_FETCH: 9,
    ApiKey.TXN_OFFSET_COMMIT: 5,
}
"""The last versions that refer to topics by name."""

WITH_TOPIC_IDS = 1 << 15
"""As `newest`, also allows the versions that refer to topics by id (KIP-516)."""

_NEGOTIATION_VERSION = 4
"""The version of ApiVersions. Version 5 names the expected broker, and needs Kafka 4.4."""

_SOFTWARE = ApiVersionsRequest("kraft-client", "1")


class DisconnectedError(ConnectionError):
    """The connection closed before the response arrived."""


def failure_reason(failure: BaseException) -> str:
    """One of CONNECTION_FAILURES in a few words, never empty."""
    if isinstance(failure, TimeoutError):
        return "timed out"
    # For a host with several addresses, asyncio reports the error numbers only as text.
    if f"[Errno {errno.ECONNREFUSED}]" in str(failure):
        return "connection refused"
    if isinstance(failure, OSError) and failure.strerror:
        return failure.strerror.lower()
    return str(failure) or type(failure).__name__


async def dial_tcp(make: Callable[[], Connection], host: str, port: int) -> None:
    """A `Dial` over the running event loop."""
    await asyncio.get_running_loop().create_connection(make, host, port)


class _Unanswered(NamedTuple):
    key: ApiKey
    version: int
    reply: asyncio.Future[Any]


class Connection(asyncio.BufferedProtocol):
    """A connection from `open_connection`, for use on one event loop.
    `features` has the cluster's finalized feature levels (KIP-584). See `kafkawire.frequent.client_messages`
    for each API's request and response types.
    """

    def __init__(self, client_id: str) -> None:
        self.features: Mapping[str, int] = {}
        self._client_id = client_id
        self._frames = FrameReader(MAX_RESPONSE_BYTES)
        self._unanswered: dict[int, _Unanswered] = {}
        self._transport: asyncio.Transport | None = None
        self._lost_by: Exception | None = None
        self._next_id = 0
        self._versions: Mapping[int, int] = {}
        self._session: SaslSession | None = None
        self._vacancies: list[asyncio.Future[None]] = []
        self.answered_at = 0.0
        """The loop's time of the last response."""

    @property
    def idle_time(self) -> float:
        """Seconds since the last response; 0 while a request is pending."""
        return 0.0 if self._unanswered else asyncio.get_running_loop().time() - self.answered_at

    @property
    def is_crowded(self) -> bool:
        """True while producers must wait for a `vacancy`, which leaves room for other requests."""
        return (len(self._unanswered) >= _CROWDED or bool(self._vacancies)) and self.is_open

    def vacancy(self) -> asyncio.Future[None]:
        """A future that is done when a crowded connection has room again, or is closed."""
        self._vacancies.append(asyncio.get_running_loop().create_future())
        return self._vacancies[-1]

    def _announce_vacancy(self) -> None:
        waiting, self._vacancies = self._vacancies, []
        for each in waiting:
            if not each.done():
                each.set_result(None)

    @property
    def is_open(self) -> bool:
        """False once either side has closed the connection."""
        return self._transport is not None and not self._transport.is_closing()

    @property
    def arrived(self) -> int:
        """Bytes of the next response that have been received."""
        return self._frames.buffered

    @property
    def renewal(self) -> asyncio.Task[None] | None:
        """The task of a running re-authentication, which `close` cancels."""
        return None if self._session is None else self._session.renewal

    def supports(self, key: ApiKey) -> bool:
        """Whether the broker and this client have a common version of an API."""
        return key in self._versions

    def close(self) -> None:
        """Close the connection; pending requests fail with DisconnectedError."""
        if self._transport is not None:
            self._transport.abort()
            self._transport = None  # some TLS transports do not count as closing after `abort`
        if self.renewal is not None:
            self.renewal.cancel()

    def send(self, key: ApiKey, request: Any, newest: int | None = None) -> asyncio.Future[Any]:
        """Send at once, in a version up to `newest`, and return the future of the reply.

        The future fails with DisconnectedError, or with KafkaError if the reply is malformed. Raises
        DisconnectedError if the connection is closed, KafkaError(UNSUPPORTED_VERSION) if the broker does not
        know the API.
        """
        if len(self._unanswered) >= MAX_UNANSWERED:
            raise DisconnectedError(f"{MAX_UNANSWERED} requests wait for an answer already")
        return self._send(key, self.version(key, newest), request)

    def version(self, key: ApiKey, newest: int | None = None) -> int:
        """The version that `send` uses; raises KafkaError(UNSUPPORTED_VERSION)."""
        version = self._versions.get(key)
        if version is None:
            raise KafkaError(ErrorCode.UNSUPPORTED_VERSION, f"the broker has no {key.name} that we know")
        if newest != WITH_TOPIC_IDS:
            version = min(version, _BY_NAME.get(key, version))
        return version if newest is None else min(version, newest)

    def _open_transport(self) -> asyncio.Transport:
        if self._transport is None or self._transport.is_closing():
            raise DisconnectedError("the connection is closed") from self._lost_by
        return self._transport

    def _send(self, key: ApiKey, version: int, request: Any) -> asyncio.Future[Any]:
        transport = self._open_transport()
        number = self._next_id = (self._next_id + 1) & 0x7FFFFFFF
        frame = encode_client_request(key, version, number, request, self._client_id)
        reply: asyncio.Future[Any] = asyncio.get_running_loop().create_future()
        self._unanswered[number] = _Unanswered(key, version, reply)
        if self._session is None:
            transport.write(frame)
        else:
            self._session.write(key, frame)
        return reply

    async def call(self, key: ApiKey, request: Any, timeout: float, newest: int | None = None) -> Any:
        """Send and wait for the reply; TimeoutError after `timeout` seconds, else as `send`.

        A timeout closes the connection, unless the request was queued behind another that is still awaited.
        """
        earlier = [each.reply for each in self._unanswered.values()]
        try:
            return await in_time(self.send(key, request, newest), timeout)
        except TimeoutError:
            if all(reply.done() for reply in earlier):
                self.close()
            raise

    async def negotiate(self) -> None:
        """Ask for the broker's API versions, and select the newest common version of each API."""
        response: ApiVersionsResponse = await self._send(ApiKey.API_VERSIONS, _NEGOTIATION_VERSION, _SOFTWARE)
        if response.error_code == ErrorCode.UNSUPPORTED_VERSION:
            # The refusal lists the broker's own versions (KIP-511). Features need version 3.
            version = _newest_versions(response.versions).get(ApiKey.API_VERSIONS, 0)
            response = await self._send(
                ApiKey.API_VERSIONS, min(version, _NEGOTIATION_VERSION - 1), _SOFTWARE
            )
        if response.error_code:
            raise KafkaError(ErrorCode(response.error_code), "the broker does not tell its versions")
        self._versions = _newest_versions(response.versions)
        self.features = dict(response.features)

    async def negotiate_over_tls(self, context: SSLContext, host: str, port: int) -> None:
        """Start TLS, then `negotiate`: with TLS 1.3, a refused client certificate fails the first request."""
        from kraft.client.security.tls import handshake_failure

        try:
            loop = asyncio.get_running_loop()
            self._transport = await loop.start_tls(
                self._open_transport(), self, context, server_hostname=host
            )
            await self.negotiate()
        except OSError as error:
            raise handshake_failure(error, f"{host}:{port}") from error

    async def authenticate(self, mechanism: SaslMechanism) -> None:
        """Begin the SASL session; raises SecurityError or one of CONNECTION_FAILURES."""
        from kraft.client.security.session import SaslSession

        self._session = SaslSession(mechanism, self._open_transport(), self.send)
        await self._session.authenticate()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Called by the event loop."""
        self._transport = cast(asyncio.Transport, transport)  # uvloop's transports are not subclasses

    def get_buffer(self, sizehint: int) -> memoryview:
        """Called by the event loop."""
        return self._frames.get_buffer(sizehint)

    def buffer_updated(self, nbytes: int) -> None:
        """Called by the event loop."""
        self._frames.received(nbytes)
        try:
            while (frame := self._frames.next_frame()) is not None:
                self._answer(frame)
        except FrameError:
            self.close()
        if self._vacancies and len(self._unanswered) <= _CROWDED // 2:
            # The producers that have just got a response run first, and queue behind the waiting producers.
            asyncio.get_running_loop().call_soon(self._announce_vacancy)

    def _answer(self, frame: memoryview) -> None:
        if len(frame) < 4:
            self.close()
            return
        unanswered = self._unanswered.pop(int.from_bytes(frame[:4], "big"), None)
        if unanswered is None:
            self.close()
            return
        self.answered_at = unanswered.reply.get_loop().time()
        if unanswered.reply.done():
            return
        try:
            response = decode_client_response(unanswered.key, unanswered.version, frame)
        except KafkaError as error:
            unanswered.reply.set_exception(error)
        else:
            unanswered.reply.set_result(response)

    def connection_lost(self, exc: Exception | None) -> None:
        """Called by the event loop."""
        self._transport, self._lost_by = None, exc
        self.close()
        self._announce_vacancy()
        unanswered, self._unanswered = self._unanswered, {}
        for each in unanswered.values():
            if not each.reply.done():
                error = DisconnectedError(failure_reason(exc) if exc else "the broker closed the connection")
                error.__cause__ = exc
                each.reply.set_exception(error)
                each.reply.exception()  # avoids asyncio's warning if the caller has stopped waiting


class StallTimer:
    """Closes a connection when `patience` seconds pass in which nothing of the next reply arrives.

    A large reply may take as long as the network needs for its bytes.
    """

    __slots__ = ("_connection", "_patience", "_timer")

    def __init__(self, connection: Connection, patience: float) -> None:
        self._connection = connection
        self._patience = patience
        self._timer = asyncio.get_running_loop().call_later(patience, self._look, 0)

    def cancel(self) -> None:
        """Stop the timer: the response has arrived or was abandoned."""
        self._timer.cancel()

    def _look(self, before: int) -> None:
        arrived = self._connection.arrived
        if arrived > before:
            self._timer = asyncio.get_running_loop().call_later(self._patience, self._look, arrived)
        else:
            self._connection.close()


async def in_time(reply: asyncio.Future[Any], timeout: float) -> Any:
    """Await a response; raises TimeoutError after `timeout` seconds."""
    timer = asyncio.get_running_loop().call_later(timeout, _give_up, reply)
    try:
        return await reply
    finally:
        timer.cancel()


async def watched(
    reply: asyncio.Future[Any], pause: float, look: Callable[[], Awaitable[BaseException | None]]
) -> Any:
    """Await a response, and call `look` every `pause` seconds meanwhile.

    `look` returns an exception to raise, or None to keep waiting. This detects a paused broker, whose
    connections stay open.
    """
    if reply.done():
        return reply.result()
    watching: list[asyncio.Task[None]] = []

    async def watch() -> None:
        while not reply.done():
            failure = await look()
            if failure is not None and not reply.done():
                reply.set_exception(failure)
            await asyncio.sleep(pause)

    timer = asyncio.get_running_loop().call_later(
        pause, lambda: watching.append(asyncio.create_task(watch()))
    )
    try:
        return await reply
    finally:
        timer.cancel()
        for task in watching:
            task.cancel()


def _give_up(reply: asyncio.Future[Any]) -> None:
    if not reply.done():
        reply.set_exception(TimeoutError())


@lru_cache(64)
def _newest_versions(theirs: tuple[tuple[int, int, int], ...]) -> Mapping[int, int]:
    """For each API the newest version that the broker and this client know."""
    versions = {}
    for key, low, high in theirs:
        ours = APIS.get(key) or CLIENT_APIS.get(key)
        if ours is not None:
            version = min(ours.max_version, high)
            if version >= max(ours.min_version, low):
                versions[key] = version
    return versions


async def open_connection(
    dial: Dial, host: str, port: int, client_id: str, timeout: float, security: Security = PLAINTEXT
) -> Connection:
    """Connect, negotiate versions and authenticate; raises one of CONNECTION_FAILURES or KafkaError."""
    if security.sasl is not None:
        await security.sasl.prepare()
    connection = Connection(client_id)
    try:
        async with asyncio.timeout(timeout):
            await dial(lambda: connection, host, port)
            if security.tls is None:
                await connection.negotiate()
            else:
                await connection.negotiate_over_tls(security.tls, host, port)
            if security.sasl is not None:
                await connection.authenticate(security.sasl)
    except BaseException:
        connection.close()
        raise
    return connection

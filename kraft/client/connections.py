"""A connection to a broker, which matches responses to requests by correlation id.

A broker responds in request order, so a long poll delays later requests. Consumers therefore fetch on
dedicated connections. The network is passed in as a `Dial`, which the simulation replaces.
"""

import asyncio
import errno
import math
import socket
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import suppress
from functools import lru_cache
from ssl import SSLContext
from typing import TYPE_CHECKING, Any, NamedTuple, cast

from kafkawire.apis import APIS, CLIENT_APIS, NEWEST_FOR_CLIENTS, OWN_SOFTWARE, PRIVATE_APIS, ApiKey
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.frames import FrameError, FrameReader
from kafkawire.frequent.client_messages import decode_client_response, encode_client_request, throttle_ms_of
from kafkawire.frequent.client_versions import ApiVersionsRequest, BrokerVersions
from kafkawire.frequent.client_versions import ApiVersionsResponse as ApiVersionsResponse  # noqa: PLC0414
from kraft.client.dialing import connect_to_host
from kraft.client.security.options import PLAINTEXT, LoginAges, SaslMechanism, Security, StaleCredentialsError
from kraft.system.sockets import KEEPALIVE_IDLE_OPTION, error_text

if TYPE_CHECKING:
    from kraft.client.security.session import SaslSession

MAX_RESPONSE_BYTES = 100 * 1024 * 1024
MAX_UNANSWERED = 1000
LONGEST_THROTTLE_PAUSE = 5.0
"""Seconds of a throttle time for which records are held back. After that a request waits at the broker, which
may end the throttle early when the quota changes."""
_NAMED_ADDRESSES = 5
_CROWDED = MAX_UNANSWERED // 2
KEEPALIVE_IDLE = 60
"""Idle seconds before TCP's keep-alive probes. Gateways drop a connection after some silent minutes."""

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
"""A value for `newest` that also allows the versions that refer to topics by id (KIP-516)."""

_NEGOTIATION_VERSION = 4
"""The version of ApiVersions. Version 5 names the expected broker, and needs Kafka 4.4."""

_SOFTWARE = ApiVersionsRequest(OWN_SOFTWARE, "1")
_AGELESS = LoginAges()
_OPENING_REQUESTS = frozenset({ApiKey.API_VERSIONS, ApiKey.SASL_HANDSHAKE, ApiKey.SASL_AUTHENTICATE})


class DisconnectedError(ConnectionError):
    """The connection closed before the response arrived."""


class ControllerAddressError(DisconnectedError):
    """A bootstrap address leads to a controller (KIP-919). Other addresses may lead to brokers."""


def failure_reason(failure: BaseException) -> str:
    """Describe one of CONNECTION_FAILURES in a few words. The text is never empty."""
    if isinstance(failure, TimeoutError):
        return "timed out"
    # For a host with several addresses, asyncio reports the error numbers only as text.
    if f"[Errno {errno.ECONNREFUSED}]" in str(failure):
        return "connection refused"
    if isinstance(failure, OSError) and failure.errno and "Connect call failed" in str(failure):
        return error_text(failure.errno).lower()
    if isinstance(failure, OSError) and failure.strerror:
        return failure.strerror.lower()
    return str(failure) or type(failure).__name__


def silence(seeds: Sequence[str], reasons: Mapping[str, str]) -> DisconnectedError:
    """The error after all addresses have failed. Each address is named with its own reason, `seeds` first."""
    by_reason: dict[str, list[str]] = {}
    for address in dict.fromkeys([*seeds, *sorted(reasons)]):
        if address in reasons:
            by_reason.setdefault(reasons[address], []).append(address)
    clauses = []
    for reason, addresses in by_reason.items():
        unnamed = len(addresses) - _NAMED_ADDRESSES
        more = f" and {unnamed} more" if unnamed > 0 else ""
        clauses.append(f"at {', '.join(addresses[:_NAMED_ADDRESSES])}{more}: {reason}")
    return DisconnectedError(f"no broker answers {'; '.join(clauses)}" if clauses else "no broker is known")


async def dial_tcp(make: Callable[[], Connection], host: str, port: int) -> None:
    """A `Dial` over the running event loop."""
    transport = await connect_to_host(make, host, port)
    if (opened := transport.get_extra_info("socket")) is not None:
        with suppress(OSError):  # the broker may have closed the connection already
            opened.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
            if KEEPALIVE_IDLE_OPTION is not None:
                opened.setsockopt(socket.IPPROTO_TCP, KEEPALIVE_IDLE_OPTION, KEEPALIVE_IDLE)


class _InFlightRequest(NamedTuple):
    key: ApiKey
    version: int
    future: asyncio.Future[Any]


class Connection(asyncio.BufferedProtocol):
    """A connection from `open_connection`, for use on one event loop.
    `features` has the cluster's finalized feature levels (KIP-584). See `kafkawire.frequent.client_messages`
    for each API's request and response types.
    """

    def __init__(self, client_id: str) -> None:
        self.features: Mapping[str, int] = {}
        self.metadata_id: str | None = None
        """The id of the broker's metadata log. Only kraft-node states that id."""
        self.on_lost: list[Callable[[], object]] = []
        """Called when the connection has ended, also without a pending request."""
        self._client_id = client_id
        self._frames = FrameReader(MAX_RESPONSE_BYTES)
        self._in_flight: dict[int, _InFlightRequest] = {}
        self._transport: asyncio.Transport | None = None
        self._close_cause: Exception | None = None
        self._next_id = 0
        self._versions: Mapping[int, int] = {}
        self._session: SaslSession | None = None
        self._vacancies: list[asyncio.Future[None]] = []
        self._unmuting: asyncio.TimerHandle | None = None
        self._was_used = False
        self.was_dropped = False
        """Whether the peer has closed a connection that had served requests, as gateways do."""
        self.answered_at = 0.0
        """The loop's time of the last response."""
        self.throttled_until = -math.inf
        """The loop's time until which the broker has muted this connection because of a quota (KIP-219)."""
        self._paused_until = -math.inf

    @property
    def throttle_left(self) -> float:
        """Seconds until the broker starts requests of this connection again."""
        return max(0.0, self.throttled_until - asyncio.get_running_loop().time())

    @property
    def idle_time(self) -> float:
        """Seconds since the last response; 0 while a request is pending."""
        return 0.0 if self._in_flight else asyncio.get_running_loop().time() - self.answered_at

    @property
    def is_crowded(self) -> bool:
        """True while records must wait for a `vacancy`: many requests are in flight, or a throttle runs."""
        is_full = len(self._in_flight) >= _CROWDED or bool(self._vacancies)
        return (is_full or asyncio.get_running_loop().time() < self._paused_until) and self.is_open

    def vacancy(self) -> asyncio.Future[None]:
        """A future that is done when a crowded connection may have room again, or is closed."""
        loop = asyncio.get_running_loop()
        if self._unmuting is None and len(self._in_flight) < _CROWDED and not self._vacancies:
            self._unmuting = loop.call_at(max(loop.time(), self._paused_until), self._announce_vacancy)
        self._vacancies.append(loop.create_future())
        return self._vacancies[-1]

    def _announce_vacancy(self) -> None:
        if self._unmuting is not None:
            self._unmuting.cancel()
            self._unmuting = None
        waiting = self._vacancies
        self._vacancies = []
        for vacancy in waiting:
            if not vacancy.done():
                vacancy.set_result(None)

    @property
    def is_open(self) -> bool:
        """False once either side has closed the connection."""
        return self._transport is not None and not self._transport.is_closing()

    @property
    def descriptor(self) -> int:
        """The socket's file descriptor, or -1 without an open socket."""
        opened = self._open_transport().get_extra_info("socket") if self.is_open else None
        return -1 if opened is None else int(opened.fileno())

    @property
    def arrived(self) -> int:
        """Bytes of the next response that have been received."""
        return self._frames.buffered

    @property
    def renewal(self) -> asyncio.Task[None] | None:
        """The task of a running re-authentication, which `close` cancels."""
        return None if self._session is None else self._session.renewal

    @property
    def login_ages(self) -> LoginAges:
        """The ages of the SASL session. They are infinite if the connection never re-authenticates."""
        return _AGELESS if self._session is None else self._session.ages

    def judge_login(self, now: float) -> None:
        """Let requests start a re-authentication only if it cannot wait at `now`, until the next such call.

        An owner that has looked at `login_ages` is then not overtaken by the clock before it sends.
        """
        if self._session is not None:
            self._session.may_renew = now >= self._session.ages.usable_until

    @property
    def peer_certificate(self) -> bytes:
        """The certificate that the broker has presented, as DER. Raises DisconnectedError; needs TLS."""
        return bytes(self._open_transport().get_extra_info("ssl_object").getpeercert(binary_form=True) or b"")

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
        """Send at once, in a version up to `newest`, and return the future of the response.

        The future fails with DisconnectedError, or with KafkaError if the response is malformed. Raises
        DisconnectedError if the connection is closed, KafkaError(UNSUPPORTED_VERSION) if the broker does not
        know the API.
        """
        if len(self._in_flight) >= MAX_UNANSWERED:
            raise DisconnectedError(f"{MAX_UNANSWERED} requests are already in flight")
        return self._send(key, self.version(key, newest), request)

    def version(self, key: ApiKey, newest: int | None = None) -> int:
        """The version that `send` uses; raises KafkaError(UNSUPPORTED_VERSION)."""
        version = self._versions.get(key)
        if version is None:
            if key is ApiKey.METADATA and ApiKey.DESCRIBE_QUORUM in self._versions:
                raise ControllerAddressError("this is the port of a controller, which serves no topics")
            raise KafkaError(
                ErrorCode.UNSUPPORTED_VERSION, f"no common version of {key.name} with the broker"
            )
        if newest != WITH_TOPIC_IDS:
            version = min(version, _BY_NAME.get(key, version))
        return version if newest is None else min(version, newest)

    def _open_transport(self) -> asyncio.Transport:
        if self._transport is None or self._transport.is_closing():
            raise DisconnectedError("the connection is closed") from self._close_cause
        return self._transport

    def _send(self, key: ApiKey, version: int, request: Any) -> asyncio.Future[Any]:
        transport = self._open_transport()
        number = (self._next_id + 1) & 0x7FFFFFFF
        self._next_id = number
        frame = encode_client_request(key, version, number, request, self._client_id)
        future: asyncio.Future[Any] = asyncio.get_running_loop().create_future()
        self._in_flight[number] = _InFlightRequest(key, version, future)
        if self._session is None:
            transport.write(frame)
        else:
            self._session.write(key, frame)
        return future

    async def call(self, key: ApiKey, request: Any, timeout: float, newest: int | None = None) -> Any:
        """Send and wait for the response; TimeoutError after `timeout` seconds, else as `send`.

        A timeout closes the connection, unless the connection is throttled, or the request was queued behind
        a request that is still awaited.
        """
        earlier = [in_flight_request.future for in_flight_request in self._in_flight.values()]
        try:
            return await in_time(self.send(key, request, newest), timeout)
        except TimeoutError:
            if all(future.done() for future in earlier) and not self.throttle_left:
                self.close()
            raise

    async def negotiate(self) -> None:
        """Ask for the broker's API versions, and select the newest common version of each API."""
        response: BrokerVersions = await self._send(ApiKey.API_VERSIONS, _NEGOTIATION_VERSION, _SOFTWARE)
        if response.error_code == ErrorCode.UNSUPPORTED_VERSION:
            # The refusal lists the broker's own versions (KIP-511). Features need version 3.
            version = _newest_versions(response.versions).get(ApiKey.API_VERSIONS, 0)
            response = await self._send(
                ApiKey.API_VERSIONS, min(version, _NEGOTIATION_VERSION - 1), _SOFTWARE
            )
        if response.error_code:
            raise KafkaError(ErrorCode.of(response.error_code), "the broker refused the ApiVersions request")
        self._versions = _newest_versions(response.versions)
        self.features = dict(response.features)
        self.metadata_id = response.metadata_id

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
                self._handle_response(frame)
        except FrameError:
            self.close()
        if self._vacancies and len(self._in_flight) <= _CROWDED // 2:
            # The producers that have just got a response run first, and queue behind the waiting producers.
            asyncio.get_running_loop().call_soon(self._announce_vacancy)

    def _handle_response(self, frame: memoryview) -> None:
        if len(frame) < 4:
            self.close()
            return
        in_flight = self._in_flight.pop(int.from_bytes(frame[:4], "big"), None)
        if in_flight is None:
            self.close()
            return
        self.answered_at = in_flight.future.get_loop().time()
        key, version, future = in_flight
        self._was_used = key not in _OPENING_REQUESTS or self._was_used
        try:
            response = decode_client_response(key, version, frame)
        except KafkaError as error:
            if not future.done():
                future.set_exception(error)
            return
        if (throttle_ms := throttle_ms_of(key, version, frame, response)) > 0:
            self.throttled_until = self.answered_at + throttle_ms / 1000
            self._paused_until = min(self.throttled_until, self.answered_at + LONGEST_THROTTLE_PAUSE)
        if not future.done():
            future.set_result(response)

    def connection_lost(self, exc: Exception | None) -> None:
        """Called by the event loop."""
        self.was_dropped = self._was_used and self._transport is not None
        self._transport = None
        self._close_cause = exc
        self.close()
        if self.renewal is None:  # otherwise the owner may still await the cancelled renewal
            self._session = None  # the cycle with the session would keep the buffers of TLS
        self._announce_vacancy()
        in_flight = self._in_flight
        self._in_flight = {}
        for request in in_flight.values():
            if not request.future.done():
                error = DisconnectedError(failure_reason(exc) if exc else "the broker closed the connection")
                error.__cause__ = exc
                request.future.set_exception(error)
                request.future.exception()  # avoids asyncio's warning if the caller has stopped waiting
        for observer in self.on_lost:
            observer()


class StallTimer:
    """Closes a connection when no byte of the next response arrives for `patience` seconds.

    A large response may take as long as the network needs for its bytes. A throttle does not count.
    """

    __slots__ = ("_connection", "_timeout", "_timer", "began", "has_expired")

    def __init__(self, connection: Connection, patience: float) -> None:
        self.began = asyncio.get_running_loop().time()
        self.has_expired = False
        self._connection = connection
        self._timeout = patience
        self._timer = asyncio.get_running_loop().call_later(
            patience + connection.throttle_left, self._check_progress, 0
        )

    def cancel(self) -> None:
        """Stop the timer: the response has arrived or was abandoned."""
        self._timer.cancel()

    def _check_progress(self, before: int) -> None:
        arrived = self._connection.arrived
        if arrived > before:
            self._timer = asyncio.get_running_loop().call_later(self._timeout, self._check_progress, arrived)
        else:
            self.has_expired = True
            self._connection.close()


async def in_time(reply: asyncio.Future[Any], timeout: float) -> Any:
    """Await a response; raises TimeoutError after `timeout` seconds."""
    timer = asyncio.get_running_loop().call_later(timeout, _time_out, reply)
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


def _time_out(future: asyncio.Future[Any]) -> None:
    if not future.done():
        future.set_exception(TimeoutError())


@lru_cache(64)
def _newest_versions(theirs: tuple[tuple[int, int, int], ...]) -> Mapping[int, int]:
    """For each API the newest version that the broker and this client know."""
    versions = {}
    for key, low, high in theirs:
        ours = APIS.get(key) or CLIENT_APIS.get(key) or PRIVATE_APIS.get(key)
        if ours is not None:
            version = min(NEWEST_FOR_CLIENTS.get(key, ours.max_version), high)
            if version >= max(ours.min_version, low):
                versions[key] = version
    return versions


async def open_connection(
    dial: Dial,
    host: str,
    port: int,
    client_id: str,
    timeout: float,
    security: Security = PLAINTEXT,
    extra_time: float = 0.0,
) -> Connection:
    """Connect, negotiate versions and authenticate; raises one of CONNECTION_FAILURES or KafkaError.

    Credentials are obtained only when a broker has responded. That time does not count towards `timeout`.
    A broker whose machine has accepted the connection gets `extra_time` more seconds.
    """
    connection = Connection(client_id)
    now = asyncio.get_running_loop().time
    deadline = now() + timeout
    try:
        async with asyncio.timeout_at(deadline) as limit:
            await dial(lambda: connection, host, port)
            if extra_time and not limit.expired():
                deadline += extra_time
                limit.reschedule(deadline)
            if security.tls is None:
                await connection.negotiate()
            else:
                await connection.negotiate_over_tls(security.tls, host, port)
        if (mechanism := security.mechanism_at(host)) is not None:
            left = deadline - now()
            await mechanism.prepare()
            async with asyncio.timeout(left):
                await connection.authenticate(mechanism)
    except StaleCredentialsError:  # a refusal of the new credentials is final
        connection.close()
        return await open_connection(dial, host, port, client_id, timeout, security, extra_time)
    except BaseException:
        connection.close()
        raise
    return connection

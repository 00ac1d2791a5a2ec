"""Maintains one client link to a peer, and reconnects when the link is lost."""

import asyncio
import contextlib
import random
import ssl
from collections import deque
from collections.abc import AsyncGenerator, Callable, Mapping
from typing import Any, Final, Self

import aiohttp
import msgspec
from yarl import URL

from kraft.process.events import Events
from kraft.process.name_lookups import CACHE_SECONDS
from kraft.server.backoff import Backoff
from kraft.server.system.sending import CAN_PROBE
from kraft.server.transport import handshake, releases
from kraft.server.transport.bug_log import BugLog
from kraft.server.transport.client.channel import Channel
from kraft.server.transport.client.connection import PeerConnection
from kraft.server.transport.client.connector import AbortableConnector
from kraft.server.transport.client.dial_timeout import DialTimeout
from kraft.server.transport.client.first_dial import FirstDial
from kraft.server.transport.client.names import SharedLookupResolver
from kraft.server.transport.errors import (
    AuthenticationError,
    NotPermittedError,
    PeerError,
    PeerUnavailable,
    ProtocolError,
)
from kraft.server.transport.handshake import ClientHandshake, Identity, Transcript
from kraft.server.transport.limits import DEFAULT_LIMITS, Limits
from kraft.server.transport.messages import CallReply
from kraft.server.transport.security import (
    SECRET_ONLY,
    TLS_ON_ALL_NODES,
    LinkSecurity,
    LinkTls,
    certificate_of,
    certificate_problem,
    tls_problem,
)
from kraft.system.shielding import shielded

_REMEMBERED_REASONS: Final = 8
RARE_REDIAL: Final = 30.0
"""Seconds between the dials of a peer that is known to be absent."""

DISTRUSTED_FOR: Final = CACHE_SECONDS
"""Seconds from the sign of a wrong peer until its link is closed.

By then, the lookup that has led to this peer has expired. The delay also spaces the dials while a name stays
wrong, and gives the two nodes time to tell each other what does not match.
"""

_NOT_TLS = ("wrong version number", "record layer failure", "packet length too long")
"""What OpenSSL's releases make of an HTTP response."""


class PlainPeerError(AuthenticationError):
    """The peer answered a TLS handshake in plain HTTP."""


def tls_failure(error: BaseException, peer: str) -> PeerError | None:
    """The error to report for `peer`, a host and port. None if TLS has no part in the failure."""
    cause = error.__cause__ if isinstance(error, aiohttp.ClientOSError) and error.__cause__ else error
    if isinstance(error, aiohttp.ClientConnectorCertificateError):
        cause = error.certificate_error
    match cause:
        case ssl.SSLCertVerificationError():
            return AuthenticationError(f"the certificate of {peer} is refused: {certificate_problem(cause)}")
        case ssl.SSLError() if tls_problem(cause) in _NOT_TLS:
            return PlainPeerError(f"{peer} does not speak TLS. {TLS_ON_ALL_NODES}")
        case ssl.SSLError():
            return AuthenticationError(f"the TLS handshake with {peer} failed: {tls_problem(cause)}")
        case aiohttp.ServerDisconnectedError() | ConnectionResetError() | BrokenPipeError():
            # The event loops close a failed handshake without sending its alert.
            return PeerUnavailable(
                f"{peer} closed the connection during the handshake. If that node runs, it may refuse this "
                "node's certificate: see peer.refused in its log."
            )
    return None


class PeerOptions(msgspec.Struct, frozen=True):
    """Options that rarely change. Times are seconds."""

    role: str = "node"
    """This node's role, which the peer sees as `Link.peer_role`."""

    incarnation: str = ""
    """This process's incarnation, which the peer sees as `Link.peer_incarnation`."""

    limits: Limits = DEFAULT_LIMITS
    backoff_min: float = 0.02
    backoff_max: float = 0.5
    """The reconnect backoff doubles up to this limit. Half of each wait is jitter from `rng`."""

    rng: random.Random = msgspec.field(default_factory=random.Random)
    security: LinkSecurity = SECRET_ONLY

    on_bug: Callable[[BaseException], None] | None = None
    """Called with unexpected exceptions from connecting, `on_up` and `on_down`.

    By default they are logged. Reconnecting continues either way.
    """


_DEFAULT_OPTIONS = PeerOptions()


class _WrongSecretError(AuthenticationError):
    """The peer refused this node's proof."""


class Up(msgspec.Struct, frozen=True):
    """The link is open."""

    connection: PeerConnection


class Down(msgspec.Struct, frozen=True):
    """The link is down, for this reason."""

    reason: PeerError


class Peer:
    """A client for another node.

    `on_up()` is called when a link is usable. `on_down()` is called after the link is lost and its pending
    calls have failed. Without a link, calls fail at once and nothing is queued. Everything runs on the loop
    that called `start`.
    """

    def __init__(
        self,
        self_id: int,
        cluster_id: str,
        secret: bytes,
        peer_id: int,
        address: tuple[str, int],
        *,
        on_up: Callable[[], None] | None = None,
        on_down: Callable[[], None] | None = None,
    ) -> None:
        self._self_id = self_id
        self._cluster_id = cluster_id
        self._secret = secret
        self._peer_id = peer_id
        self._address = address
        self._incarnation = ""
        self._version: str | None = None
        self._dialling: asyncio.Task[PeerConnection] | None = None
        self._on_up = on_up
        self._on_down = on_down
        self._options = _DEFAULT_OPTIONS
        self._dial_timeout = DialTimeout(DEFAULT_LIMITS.dead_after)
        self._state: Up | Down = Down(PeerUnavailable("not started"))
        self._task: asyncio.Task[None] | None = None
        self._skip_backoff = asyncio.Event()
        self._is_up = asyncio.Event()
        self._first_dial: FirstDial | None = None
        self._rests = False
        self._is_absent = False
        self._distrust: asyncio.TimerHandle | None = None
        self._events = Events("transport", node=self_id, peer=peer_id)
        self._bug_log = BugLog(self._events)
        self._logged: deque[str] = deque(maxlen=_REMEMBERED_REASONS)

    def configure(self, options: PeerOptions) -> Self:
        """Set the options. Call before `start`."""
        assert self._task is None, "options are fixed from start on"
        self._options = options
        self._dial_timeout = DialTimeout(options.limits.dead_after)
        return self

    @property
    def peer_id(self) -> int:
        """The peer's node id, which the server must prove in the handshake."""
        return self._peer_id

    @property
    def is_own_node(self) -> bool:
        """Whether the link leads from one role of a node to its other role."""
        return self._peer_id == self._self_id

    @property
    def connected(self) -> bool:
        """Whether there is a link now."""
        return isinstance(self._state, Up)

    @property
    def is_down(self) -> bool:
        """Whether a call would fail at once. Calls wait for the first dial of a link on demand."""
        match self._state:
            case Up(connection):
                return connection.has_ended
            case _:
                return self._first_dial is None

    @property
    def is_resting(self) -> bool:
        """Whether there is a link now, and it rests."""
        return isinstance(self._state, Up) and self._state.connection.is_resting

    @property
    def version(self) -> str | None:
        """The peer's version of kraft-node; None without a link."""
        return self._version if self.connected else None

    @property
    def last_error(self) -> PeerError | None:
        """The reason why the link is down; None while connected."""
        return self._state.reason if isinstance(self._state, Down) else None

    @property
    def address(self) -> tuple[str, int]:
        """Host and port. Setting a new address drops the link and reconnects at once."""
        return self._address

    @address.setter
    def address(self, address: tuple[str, int]) -> None:
        if address == self._address:
            return
        self._address = address
        self._reconnect_now()

    @property
    def incarnation(self) -> str:
        """The expected incarnation, in hexadecimal; empty accepts any.

        Setting a new incarnation drops a link to any other process, and reconnects at once.
        """
        return self._incarnation

    @incarnation.setter
    def incarnation(self, incarnation: str) -> None:
        if incarnation == self._incarnation:
            return
        self._incarnation = incarnation
        if not (isinstance(self._state, Up) and self._state.connection.peer.may_be(incarnation)):
            self._reconnect_now()

    @property
    def reached_incarnation(self) -> str | None:
        """The incarnation at the other end of the link; None without a link."""
        return self._state.connection.peer.incarnation if isinstance(self._state, Up) else None

    def _reconnect_now(self) -> None:
        """Drop the current link or connection attempt, and reconnect at once."""
        self._skip_backoff.set()
        if self._dialling is not None:
            self._dialling.cancel()
        if isinstance(self._state, Up):
            self._state.connection.drop(PeerUnavailable("the peer has restarted or changed its address"))

    def rest(self) -> None:
        """Let this and each later link rest, if the peer can; see `keepalive`."""
        self._rests = True
        if isinstance(self._state, Up):
            self._state.connection.rest()

    def drop_if_resting(self, reason: str) -> None:
        """Dial again, because the peer seems to hang. A resting link would not notice that for minutes."""
        if isinstance(self._state, Up) and self._state.connection.is_resting:
            self._state.connection.drop(PeerUnavailable(reason))

    def distrust(self, reason: str) -> None:
        """Dial again after a new lookup, because the link may lead to the wrong node; see DISTRUSTED_FOR."""
        if isinstance(self._state, Up) and self._distrust is None:
            drop = self._state.connection.drop
            loop = asyncio.get_running_loop()
            self._distrust = loop.call_later(DISTRUSTED_FOR, drop, PeerUnavailable(reason))

    def set_absent(self, is_absent: bool) -> None:
        """Dial rarely while the peer is known to be absent, and at once when it is back."""
        if self._is_absent and not is_absent:
            self._skip_backoff.set()
        self._is_absent = is_absent

    async def wait_connected(self, timeout: float) -> None:
        """Return when there is a link, or after `timeout` seconds."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(timeout):
                await self._is_up.wait()

    def start(self, turns: asyncio.Semaphore | None = None) -> None:
        """Connect, and keep reconnecting.

        With `turns`, the link opens on demand: its first dial waits for a turn, and calls wait for that dial.
        """
        assert self._task is None, "started twice"
        self._first_dial = None if turns is None else FirstDial(turns)
        self._task = asyncio.get_running_loop().create_task(
            self._stay_connected(), name=f"peer {self._peer_id}"
        )

    async def close(self) -> None:
        """Close permanently. Calls `on_down` if a link was open."""
        if self._task is not None:
            self._task.cancel()
            await asyncio.wait((self._task,))
        self._end_first_dial()

    def _end_first_dial(self) -> None:
        if self._first_dial is not None:
            self._first_dial.end()
            self._first_dial = None

    async def call(self, method: str, value: Any, *, timeout: float) -> CallReply:
        """Call a method, and wait up to `timeout` seconds for the reply.

        Raises PeerUnavailable, PeerTimeout, or the handler's KafkaError. Cancelling the call cancels the
        handler.
        """
        if self._first_dial is not None:
            timeout -= await self._await_first_dial(self._first_dial, timeout)
        return await self._connection().call(method, value, timeout)

    async def _await_first_dial(self, dial: FirstDial, timeout: float) -> float:
        """Returns the seconds that it has waited. Raises PeerUnavailable after `timeout` seconds."""
        now = asyncio.get_running_loop().time
        began = now()
        try:
            async with asyncio.timeout(timeout):
                await dial.ended.wait()
        except TimeoutError:
            raise PeerUnavailable(f"node {self._peer_id} is not connected yet") from None
        return now() - began

    async def stream(self, method: str, value: Any) -> AsyncGenerator[CallReply]:
        """Yield the peer's items until its handler returns. The first iteration sends the request.

        After the received items, raises the handler's KafkaError, or PeerUnavailable if the link is lost. A
        slow consumer delays only this stream. To leave early, close the generator (`contextlib.aclosing`),
        which also ends the handler.
        """
        async with contextlib.aclosing(self._connection().stream(method, value)) as items:
            async for item in items:
                yield item

    def open_channel(
        self, method: str, received: Callable[[memoryview], None], failed: Callable[[Exception], None]
    ) -> Channel:
        """Open a channel, which carries bytes in both directions and in order. Raises PeerUnavailable.

        `received` gets each message as it arrives, and may keep it. `failed` gets the handler's KafkaError,
        or PeerUnavailable if the link is lost. The two ends must limit what they send each other.
        """
        return self._connection().open_channel(method, received, failed)

    def notify(self, method: str, value: Any) -> bool:
        """Send without waiting; False without a link. True does not guarantee delivery."""
        return isinstance(self._state, Up) and self._state.connection.notify(method, value)

    def _connection(self) -> PeerConnection:
        match self._state:
            case Up(connection):
                return connection
            case Down(reason):
                raise PeerUnavailable(f"node {self._peer_id} is not connected: {reason}")

    async def _stay_connected(self) -> None:
        backoff = Backoff(self._options.backoff_min, self._options.backoff_max)
        if self._first_dial is not None:
            await self._first_dial.take_turn()
        while True:
            self._skip_backoff.clear()
            try:
                connection = await self._dial_until_moved()
                if connection is None:
                    continue
            except PeerError as error:
                self._log(error)
                self._state = Down(error)
                self._end_first_dial()
                await self._back_off(RARE_REDIAL if self._is_absent else backoff.next())
            else:
                backoff.reset()
                await self._use(connection)
                await self._back_off(self._options.backoff_min)

    async def _dial_until_moved(self) -> PeerConnection | None:
        """Connect to the peer's current address; None if the peer moved meanwhile. Raises PeerError."""
        sought = (self._address, self._incarnation)
        dialling = asyncio.get_running_loop().create_task(self._dial())
        self._dialling = dialling
        try:
            await asyncio.wait((dialling,))
        except asyncio.CancelledError:
            dialling.cancel()
            await asyncio.wait((dialling,))
            if not dialling.cancelled() and dialling.exception() is None:  # closed as the link opened
                await dialling.result().discard()
            raise
        finally:
            self._dialling = None
        if dialling.cancelled():
            return None
        connection = dialling.result()
        if sought == (self._address, self._incarnation):
            return connection
        await connection.discard()
        return None

    async def _use(self, connection: PeerConnection) -> None:
        self._events.debug("peer.up")
        self._logged.clear()
        running = asyncio.get_running_loop().create_task(connection.run())
        self._state = Up(connection)
        self._is_up.set()
        self._end_first_dial()
        if self._rests:
            connection.rest()
        reason: PeerError = PeerUnavailable("the peer was closed")
        try:
            self._run_callback(self._on_up)
            reason = await shielded(running)
        except Exception as error:  # noqa: BLE001 - the root of everything that comes over the link
            self._report(error)
            reason = PeerUnavailable(f"the link was closed: {type(error).__name__}")
        finally:
            running.cancel()
            await asyncio.wait((running,))
            self._state = Down(reason)
            self._is_up.clear()
            if self._distrust is not None:
                self._distrust.cancel()
                self._distrust = None
            self._log(reason)
            self._run_callback(self._on_down)

    def _run_callback(self, callback: Callable[[], None] | None) -> None:
        if callback is None:
            return
        try:
            callback()
        except Exception as error:  # noqa: BLE001 - a failing callback must not cost the link
            self._report(error)

    def _report(self, error: BaseException) -> None:
        (self._options.on_bug or self._bug_log)(error)

    def _log(self, error: PeerError) -> None:
        """Log each reason once in an outage. For a dead machine, a timeout and "no route" take turns."""
        text = str(error)
        if text not in self._logged:
            self._logged.append(text)
            # A search dials addresses where no node need be, and reports its own result.
            routine = self._events.debug if self._peer_id == handshake.ANY_NODE else self._events.info
            report = routine if isinstance(error, PeerUnavailable) else self._events.warning
            report("peer.down", reason=text)

    async def _back_off(self, delay: float) -> None:
        jittered = delay * (0.5 + 0.5 * self._options.rng.random())
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(jittered):
                await self._skip_backoff.wait()

    async def _dial(self) -> PeerConnection:
        tls = self._options.security.tls
        try:
            return await self._dial_with(tls)
        except PlainPeerError:
            if tls is None or not tls.is_optional:
                raise
        return await self._dial_with(None)

    async def _dial_with(self, tls: LinkTls | None) -> PeerConnection:
        url = self._url("http" if tls is None else "https")
        connector = AbortableConnector(
            tls,
            to_itself=self.is_own_node,
            connected=self._dial_timeout.progressed,
            resolver=SharedLookupResolver(),
            ttl_dns_cache=None,  # all steps of the handshake must reach the same process
        )
        http = aiohttp.ClientSession(
            connector=connector,
            cookie_jar=aiohttp.DummyCookieJar(),
            timeout=aiohttp.ClientTimeout(total=None),
            auto_decompress=False,
        )
        try:
            async with self._dial_timeout.dialling():
                return await self._authenticate(http, connector, url)
        except TimeoutError:
            connector.abort()
            await http.close()
            seconds = self._dial_timeout.seconds
            raise PeerUnavailable(f"{url.authority} did not answer within {seconds:g} s") from None
        except (aiohttp.ClientError, OSError, UnicodeError) as error:  # UnicodeError: DNS label too long
            await http.close()
            explained = None if tls is None else tls_failure(error, url.authority)
            # aiohttp's own text has the repr of the TLS context.
            cause = error.__cause__ if isinstance(error, aiohttp.ClientConnectorError) else None
            text = f"{url.authority}: {str(cause or error) or type(error).__name__}"
            raise explained or PeerUnavailable(text) from error
        except PeerError:
            await http.close()
            raise
        except Exception as error:
            await http.close()
            self._report(error)
            raise PeerUnavailable(f"{url.authority}: {type(error).__name__}") from error
        except BaseException:
            await http.close()
            raise

    def _url(self, scheme: str) -> URL:
        """The peer's URL. An invalid host raises PeerUnavailable, and so cannot crash this node."""
        host, port = self._address
        try:
            return URL.build(scheme=scheme, host=host, port=port)
        except ValueError as error:
            raise PeerUnavailable(f"{host}:{port} is not a valid address: {error}") from error

    async def _authenticate(
        self, http: aiohttp.ClientSession, connector: AbortableConnector, url: URL
    ) -> PeerConnection:
        """Perform the handshake. Raises AuthenticationError, which names the mismatch."""
        first, *others = self._options.security.secrets(self._secret)
        try:
            transcript, authorization, offers = await self._prove(http, connector, url, first)
        except _WrongSecretError:
            if not others:
                raise
            transcript, authorization, offers = await self._prove(http, connector, url, others[0])
        if connector.latest is not None and (certificate := certificate_of(connector.latest)):
            self._options.security.dialled(certificate)
        releases.check_server(transcript.server, offers.get(handshake.RELEASE_HEADER))
        limits = self._options.limits
        query = {handshake.FRAMES_QUERY: handshake.FRAMES_VERSION}
        try:
            socket = await http.ws_connect(
                url.with_path(handshake.LINK_PATH).with_query(query),
                headers={"Authorization": authorization},
                max_msg_size=limits.frame_for(transcript.server.incarnation),
                **connector.tls,
            )
        except aiohttp.WSServerHandshakeError as error:
            if error.status != 401:
                raise
            reason = f"{url.authority} rejected node {self._self_id}. Its log has the reason in peer.refused."
            raise NotPermittedError(reason) from None
        connection = PeerConnection(socket, http, connector, url, limits, transcript.server)
        connection.may_rest = CAN_PROBE and handshake.REST_HEADER in offers
        return connection

    async def _prove(
        self, http: aiohttp.ClientSession, connector: AbortableConnector, url: URL, secret: bytes
    ) -> tuple[Transcript, str, Mapping[str, str]]:
        """Steps 1 and 2 of the handshake. Returns the Authorization of step 3, and the server's offers."""
        options = self._options
        identity = Identity(self._self_id, self._cluster_id, options.role, options.incarnation)
        steps = ClientHandshake(identity, secret, self._peer_id, peer_incarnation=self._incarnation)
        challenge, _ = await self._post(http, connector, url.with_path(handshake.HELLO_PATH), steps.hello())
        transcript, proof = steps.challenged(challenge)
        accepted, offers = await self._post(http, connector, url.with_path(handshake.PROOF_PATH), proof)
        authorization = steps.accepted(transcript, accepted)
        self._version = offers.get(handshake.RELEASE_HEADER)
        return transcript, authorization, offers

    async def _post(
        self, http: aiohttp.ClientSession, connector: AbortableConnector, url: URL, body: bytes
    ) -> tuple[bytes, Mapping[str, str]]:
        """The response's body and headers."""
        async with http.post(url, data=body, allow_redirects=False, **connector.tls) as response:
            self._dial_timeout.progressed()
            if response.status == 426:
                raise AuthenticationError(
                    f"{url.authority} needs TLS, and this node has none. {TLS_ON_ALL_NODES}"
                )
            if response.status == 401:
                raise _WrongSecretError(
                    f"{url.authority} rejected node {self._self_id}: the two have different secrets. "
                    + handshake.SAME_SECRET
                )
            if response.status != 200:
                raise ProtocolError(f"{url.authority}: status {response.status} to the handshake")
            content = await handshake.read_at_most(
                response.content.iter_any(), self._options.limits.handshake_bytes
            )
            return content, response.headers


MakePeer = Callable[[int, tuple[str, int], Callable[[], None], Callable[[], None]], Peer]
"""Makes an unstarted link from a node id, an address, and callbacks for link up and link down."""

"""The login of one connection on a SASL listener.

A `Login` is its connection's dispatcher until the client has logged in. It knows three requests:

    HANDSHAKE: ApiVersions, SaslHandshake ----> EXCHANGE: SaslAuthenticate ----> SERVING
        ^                                                                           |
        +------------- the session expires, or the client logs in again -----------+

Anything else leads to ENDED. After SaslHandshake version 0, the mechanism's messages travel as bare frames.
Each frame holds the connection until its response, so requests behind a login wait for the verdict.
"""

import asyncio
from collections.abc import Callable, Sequence
from enum import Enum, auto
from functools import partial
from typing import Final

import msgspec

from kafkawire.apis import APIS, ApiKey
from kafkawire.codec.declarations import Message
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.headers import RequestHeader, parse_request_header
from kafkawire.messages import LONG_REQUEST, decode_request, encode_response, response_class
from kafkawire.protocol.cluster.metadata import MetadataResponse
from kafkawire.protocol.security.sasl_authenticate import SaslAuthenticateResponse
from kafkawire.protocol.security.sasl_handshake import SaslHandshakeResponse
from kraft.process.clock import Clock
from kraft.server.broker.network.connection import ClientConnection, Dispatch
from kraft.server.broker.network.dispatch import FrameHandler, Request, close_after, unsupported_api_versions
from kraft.server.broker.network.login_report import LoginReport
from kraft.server.broker.network.outgoing import ResponsePart
from kraft.server.broker.network.request_memory import RequestMemory
from kraft.server.broker.network.response_slot import ResponseSlot
from kraft.server.config.sasl_model import ListenerSasl
from kraft.server.security.sasl.authenticator import Authenticator
from kraft.server.security.sasl.derivations import TooManyLoginsError
from kraft.server.security.sasl.steps import (
    Accepted,
    Challenge,
    Derive,
    LoginIdentity,
    LoginRefused,
    Mechanism,
    Step,
    Verify,
)
from kraft.server.stepping.scheduler import Lane, single_step

MIN_REAUTHENTICATION_GAP: Final = 1.0
"""Seconds between two re-authentications of a connection, as in Kafka."""
_HANDSHAKE_KEY: Final = ApiKey.SASL_HANDSHAKE.to_bytes(2)
_ANSWERED: Final = (ApiKey.API_VERSIONS, ApiKey.SASL_HANDSHAKE, ApiKey.METADATA)
"""The requests with which clients go on after a refusal that they have not understood."""
STEPS_OF_LOGIN: Final = 6
"""Requests that a login may need. The time of further requests counts as the client's."""
_LONGEST_TIMER: Final = 10 * 365 * 86_400.0


class SharedByLogins(msgspec.Struct, frozen=True):
    """What the logins of one broker share. `dispatch` serves those who have logged in."""

    authenticator: Authenticator
    dispatch: Dispatch
    api_versions: FrameHandler
    clock: Clock
    lane: Lane
    """All logins share one lane, so that a storm of them does not delay other clients."""
    memory: RequestMemory
    report: LoginReport
    admitted: dict[Login, LoginIdentity] = {}
    strangers: dict[Login, None] = {}
    """The open connections that have never logged in, oldest first."""


class _Phase(Enum):
    HANDSHAKE = auto()
    EXCHANGE = auto()
    SERVING = auto()
    ENDED = auto()


class _Exchange(msgspec.Struct):
    """A mechanism at work."""

    name: str
    mechanism: Mechanism
    is_bare: bool
    began: float
    is_reported: bool = False
    """Whether the failure has been reported before the client's last message."""


class Login:
    """See `LoginGate`."""

    def __init__(self, settings: ListenerSasl, shared: SharedByLogins) -> None:
        self.max_frame = settings.max_frame
        self.memory = shared.memory
        self._settings = settings
        self._shared = shared
        self._phase = _Phase.HANDSHAKE
        self._exchange: _Exchange | None = None
        self._slot: ResponseSlot | None = None
        self._timer: asyncio.TimerHandle | None = None
        self._task: asyncio.Task[None] | None = None
        self._may_repeat_at = 0.0
        self._arrived = 0.0
        """When the frame that is being worked on arrived."""
        self._steps = 0
        self._began = 0.0
        """The time of the opening, plus the seconds in which the client has waited for the broker."""

    # -- the connection's events ------------------------------------------------------------------

    def opened(self, connection: ClientConnection) -> None:
        self._connection = connection
        self._began = self._shared.clock.monotonic()
        self._shared.strangers[self] = None
        self._start_deadline()

    def lost(self) -> None:
        """Forget the connection. An admitted client's leftovers are still served."""
        if self._phase is not _Phase.SERVING:
            self._phase = _Phase.ENDED
        self._shared.admitted.pop(self, None)
        self._shared.strangers.pop(self, None)
        self._cancel_waits()

    def bad_frame(self, reason: str) -> bool:
        if self._phase is _Phase.SERVING:
            return False
        self._end(LoginRefused(reason))
        return True

    def __call__(self, connection: ClientConnection, frame: memoryview) -> None:
        """See `Dispatch`."""
        if self._phase is _Phase.ENDED or connection.closed:
            connection.close()
        elif self._is_expired and frame[:2] != _HANDSHAKE_KEY:
            self._shared.report.expired(connection.session)
            self._close()
        elif len(frame) > self.max_frame:
            self._end(LoginRefused(f"a frame of {len(frame)} bytes; at most {self.max_frame} are allowed"))
        else:
            self._arrived = self._shared.clock.monotonic()
            self._steps += 1
            self._slot = connection.defer(hold=True)
            self._later(partial(self._take, memoryview(bytes(frame))))

    def revoke(self) -> None:
        """Close the connection, because its credential is gone."""
        self._shared.report.revoked(self._connection.session)
        self._close()

    def client_seconds(self, now: float) -> float:
        """The time that the client has taken. A busy broker does not make a client slow."""
        is_waiting = self._slot is not None and self._phase is not _Phase.ENDED
        return (self._arrived if is_waiting and self._steps <= STEPS_OF_LOGIN else now) - self._began

    def displace(self) -> None:
        """Close the connection of a stranger at once, to make room for another."""
        self._report(LoginRefused("the login is too slow while other clients are waiting"))
        self.lost()
        self._connection.abort()

    def _serve(self, connection: ClientConnection, frame: memoryview) -> Sequence[ResponsePart] | None:
        """The dispatcher of a session that expires. Other sessions get ILLEGAL_SASL_STATE, as in Kafka."""
        if frame[:2] != _HANDSHAKE_KEY or self._shared.clock.monotonic() < self._may_repeat_at:
            return self._shared.dispatch(connection, frame)
        self._suspend()
        self(connection, frame)
        return None

    def _suspend(self) -> None:
        """Serve nothing until the client has logged in again. An idle client may do that at any time."""
        self._phase = _Phase.HANDSHAKE
        self._cancel_waits()
        self._connection.route(self)

    @property
    def _is_expired(self) -> bool:
        return self._phase is _Phase.HANDSHAKE and self in self._shared.admitted

    # -- requests ---------------------------------------------------------------------------------

    def _later(self, work: Callable[[], None]) -> None:
        self._shared.lane.run_later(partial(single_step, partial(self._do, work)))

    def _do(self, work: Callable[[], None]) -> None:
        if self._phase is _Phase.ENDED:
            return
        try:
            work()
        except KafkaError:  # the error's text may quote the frame, which may hold a password
            self._fail(LoginRefused("a malformed request. Check the client's security.protocol"))
        except Exception as error:  # noqa: BLE001 - the root of a login's request
            self._phase = _Phase.ENDED
            close_after(self._connection, error)

    def _take(self, frame: memoryview) -> None:
        exchange = self._exchange if self._phase is _Phase.EXCHANGE else None
        if exchange is not None and exchange.is_bare:
            self._step(exchange, None, exchange.mechanism.respond(bytes(frame)))
            return
        header = parse_request_header(frame)
        key = header.api_key
        version = header.api_version
        body = frame[header.body :]
        if len(body) > LONG_REQUEST and key in _ANSWERED:  # a session keeps the names in ApiVersions
            self._fail(
                LoginRefused(f"{len(frame)} bytes before the login; only SaslAuthenticate may be long")
            )
        elif key == ApiKey.API_VERSIONS and exchange is None:
            if APIS[key].accepts(version):
                self._send(self._shared.api_versions(Request(self._connection, header, body)) or ())
            else:
                self._send([unsupported_api_versions(header.correlation_id)])
        elif key == ApiKey.SASL_HANDSHAKE and exchange is None:
            self._handshake(header, decode_request(key, version, body).mechanism)
        elif key == ApiKey.SASL_AUTHENTICATE and exchange is not None:
            message = bytes(decode_request(key, version, body).auth_bytes)
            self._step(exchange, header, exchange.mechanism.respond(message))
        else:
            self._fail(_out_of_turn(header), _illegal_state(header, body) if exchange else b"")

    def _handshake(self, header: RequestHeader, name: str) -> None:
        enabled = list(self._settings.mechanisms)
        if name not in enabled:
            reason = f"{name:.20} is not enabled. The listener has {', '.join(enabled)}"
            response = SaslHandshakeResponse(ErrorCode.UNSUPPORTED_SASL_MECHANISM, enabled)
            self._fail(LoginRefused(reason), _encode(header, response))
            return
        response = SaslHandshakeResponse(ErrorCode.NONE, enabled)
        if self._exchange is not None:
            if name != self._exchange.name:
                self._fail(LoginRefused(f"the mechanism has changed to {name}"), _encode(header, response))
                return
            self._may_repeat_at = self._arrived + MIN_REAUTHENTICATION_GAP
            self._start_deadline()
        mechanism = self._shared.authenticator.mechanism(self._settings, name)
        self._exchange = _Exchange(name, mechanism, header.api_version == 0, self._arrived)
        self._phase = _Phase.EXCHANGE
        self._send([_encode(header, response)])

    def _step(self, exchange: _Exchange, header: RequestHeader | None, step: Step) -> None:
        """Act on what the mechanism says. `header` is None for a bare frame."""
        match step:
            case Challenge(reply, refusal):
                if refusal is not None:  # some clients leave without the acknowledgement
                    self._report(refusal)
                    exchange.is_reported = True
                self._send([_reply(header, reply)])
            case Accepted(identity, reply):
                self._admit(exchange, header, identity, reply)
            case LoginRefused(is_temporary=True):
                self._fail(step)
            case LoginRefused():
                self._refuse(exchange, header, step)
            case _:
                self._task = asyncio.create_task(self._finish(exchange, header, step))

    async def _finish(self, exchange: _Exchange, header: RequestHeader | None, step: Derive | Verify) -> None:
        try:
            decide = await self._shared.authenticator.finish(self._settings, step)
        except TooManyLoginsError as error:
            self._end(LoginRefused(str(error)))  # without an error code, clients try again
        except Exception as error:  # noqa: BLE001 - the root of a login's task
            close_after(self._connection, error)
        else:
            self._later(lambda: self._step(exchange, header, decide()))

    # -- verdicts ---------------------------------------------------------------------------------

    def _admit(
        self, exchange: _Exchange, header: RequestHeader | None, identity: LoginIdentity, reply: bytes | None
    ) -> None:
        shared = self._shared
        session = self._connection.session
        earlier = shared.admitted.get(self)
        if earlier is not None and earlier.principal != identity.principal:
            change = f"from {earlier.principal}: {identity.principal}"
            told = f"Cannot change principals during re-authentication {change}"
            self._refuse(
                exchange,
                header,
                LoginRefused(f"the principal has changed to {identity.principal}", told=told),
            )
            return
        lifetime_ms = self._settings.mechanisms[exchange.name]
        if identity.expires_ms is not None:
            left_ms = max(1, identity.expires_ms - shared.clock.wall_ms())
            lifetime_ms = min(lifetime_ms or left_ms, left_ms)
        self._phase = _Phase.SERVING
        self._cancel_waits()
        if lifetime_ms:
            self._set_timer(lifetime_ms / 1000, self._suspend)
        shared.admitted[self] = identity
        shared.strangers.pop(self, None)
        session.principal = identity.principal
        session.has_delegation_token = identity.token_id is not None
        self._connection.route(self._serve if lifetime_ms else shared.dispatch)
        if earlier is None:
            can_repeat = header is not None and header.api_version > 0
            shared.report.succeeded(session, exchange.name, can_repeat=can_repeat)
        else:
            shared.report.repeated(session, exchange.name, shared.clock.monotonic() - exchange.began)
        has_response = header is not None or reply is not None
        self._send([_reply(header, reply or b"", lifetime_ms)] if has_response else ())

    def _refuse(self, exchange: _Exchange, header: RequestHeader | None, refusal: LoginRefused) -> None:
        during = "re-authentication" if self in self._shared.admitted else "authentication"
        told = refusal.told or (
            f"Authentication failed during {during} due to invalid credentials "
            f"with SASL mechanism {exchange.name}"
        )
        response = SaslAuthenticateResponse(ErrorCode.SASL_AUTHENTICATION_FAILED, told)
        self._fail(refusal, b"" if header is None else _encode(header, response))

    def _fail(self, refusal: LoginRefused, response: bytes = b"") -> None:
        """Respond and close after the delay, which counts from the request and so hides the work's time."""
        self._report(refusal)
        self._phase = _Phase.ENDED
        self._cancel_waits()
        left = (
            self._arrived + self._shared.authenticator.config.failure_delay - self._shared.clock.monotonic()
        )
        self._set_timer(max(0.0, left), partial(self._close, response))

    def _end(self, refusal: LoginRefused) -> None:
        """Fail at once, and without a response."""
        self._report(refusal)
        self._close()

    def _report(self, refusal: LoginRefused) -> None:
        exchange = self._exchange
        if self._phase is not _Phase.ENDED and not (exchange and exchange.is_reported):
            self._shared.report.failed(
                self._connection.session,
                exchange.name if exchange else "",
                refusal,
                is_repeat=self in self._shared.admitted,
            )

    def _close(self, response: bytes = b"") -> None:
        self._phase = _Phase.ENDED
        self._cancel_waits()
        self._shared.admitted.pop(self, None)
        if response:
            self._send([response])
        self._connection.close()
        if not self._connection.closed:  # a client that does not read would keep its socket
            self._set_timer(self._settings.timeout, self._connection.abort)

    def _send(self, parts: Sequence[ResponsePart]) -> None:
        now = self._shared.clock.monotonic()
        self._began = now - self.client_seconds(now)
        slot = self._slot
        self._slot = None
        assert slot is not None, "each frame has one response"
        slot.send(parts)

    def _start_deadline(self) -> None:
        timeout = self._settings.timeout
        self._set_timer(timeout, partial(self._end, LoginRefused(f"no login within {timeout:g} s")))

    def _set_timer(self, seconds: float, then: Callable[[], None]) -> None:
        self._cancel_waits()
        self._timer = asyncio.get_running_loop().call_later(min(seconds, _LONGEST_TIMER), then)

    def _cancel_waits(self) -> None:
        for wait in (self._timer, self._task):
            if wait is not None:
                wait.cancel()
        self._timer = None
        self._task = None


def _encode(header: RequestHeader, response: Message) -> bytes:
    return encode_response(header.api_key, header.api_version, header.correlation_id, response)


def _reply(header: RequestHeader | None, reply: bytes, lifetime_ms: int = 0) -> bytes:
    if header is None:
        return len(reply).to_bytes(4) + reply
    return _encode(header, SaslAuthenticateResponse(ErrorCode.NONE, "", reply, lifetime_ms))


def _out_of_turn(header: RequestHeader) -> LoginRefused:
    api = APIS.get(header.api_key)
    name = "an unknown request" if api is None else api.name
    return LoginRefused(f"{name} before the login. Check the client's security.protocol")


def _illegal_state(header: RequestHeader, body: memoryview) -> bytes:
    """The response to a request in mid-login. Unlike Kafka, the broker decodes few kinds for a stranger."""
    key = header.api_key
    version = header.api_version
    code = ErrorCode.ILLEGAL_SASL_STATE
    if key not in _ANSWERED or not APIS[key].accepts(version):
        return b""
    if key != ApiKey.METADATA:
        return _encode(header, response_class(key)(error_code=code))
    asked = decode_request(key, version, body).topics or ()
    topics = [
        MetadataResponse.MetadataResponseTopic(code, topic.name or "", topic.topic_id) for topic in asked
    ]
    return _encode(header, MetadataResponse(topics=topics, error_code=code))

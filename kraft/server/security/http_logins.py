"""Admits the callers of `/status` and `/metrics`: a login, and then DESCRIBE on the cluster.

A caller logs in with a SASL user's password (Basic), an OAuth token (Bearer) or a client certificate. Only
`anonymous.access` admits anonymous callers: the ACLs may grant `User:ANONYMOUS` much for the sake of a plain
listener, which fewer machines reach.

Users, tokens and ACLs are metadata. While its metadata may be missing or old, a node cannot know that a
password is wrong or a permission absent. It then answers 503 in place of 401 and 403, and callers try again.
"""

import asyncio
import base64
import hmac
import secrets
from collections import Counter
from collections.abc import Callable
from typing import Final, NamedTuple

from aiohttp import web

from kafkawire.access.acls import ANONYMOUS, CLUSTER_NAME, AclOperation, ResourceType
from kraft.process.clock import Clock
from kraft.server.config import SecurityProtocol
from kraft.server.security.access_control import AccessControl
from kraft.server.security.audit import AuditedAction, AuditedCaller
from kraft.server.security.sasl.authenticator import Authenticator
from kraft.server.security.sasl.derivations import TooManyLoginsError
from kraft.server.security.sasl.steps import LoginIdentity, LoginRefused
from kraft.server.security.tls.clients import RefusedClientError, certificate_user
from kraft.server.security.tls.node_tls import NodeTls
from metadata.image import MetadataImage

REMEMBER_SECONDS: Final = 300.0
"""Time for which a login spares the next requests their check. A changed password ends it at once."""
MAX_REMEMBERED: Final = 4096
MAX_PER_ADDRESS: Final = 8
"""Logins of one address that are being checked, or whose refusal is being delayed."""
MAX_CHECKS: Final = 32
"""Logins of all addresses that are being checked. HTTP callers must leave room for Kafka's clients."""

_DESCRIBE_CLUSTER: Final = AuditedAction(AclOperation.DESCRIBE, ResourceType.CLUSTER, CLUSTER_NAME)
CHALLENGE: Final = {"WWW-Authenticate": 'Basic realm="kraft-node", charset="UTF-8"'}
_LOG_IN: Final = "Log in: send a user and password (Basic), a token (Bearer) or a client certificate.\n"
_REFUSED: Final = "The login was refused. Check the user and the password, the token or the certificate.\n"
_NOT_CURRENT: Final = "the password cannot be confirmed, since this node's metadata is out of date"
_CERTIFICATE: Final = "certificate"


class KnownMetadata(NamedTuple):
    """A node's newest metadata, and whether the node has caught up with its cluster and still follows."""

    image: Callable[[], MetadataImage]
    is_current: Callable[[], bool]


class _Remembered(NamedTuple):
    """A login, the SCRAM credentials that it was checked against, and its end in monotonic seconds."""

    identity: LoginIdentity
    credentials: object
    until: float


class HttpLogins:
    """The logins on one node's `listener`. As on a client listener, a certificate is no login with SASL."""

    def __init__(
        self,
        listener: str,
        authenticator: Authenticator,
        control: AccessControl,
        metadata: KnownMetadata,
        tls: NodeTls,
        clock: Clock,
    ) -> None:
        self._listener = listener
        self._authenticator = authenticator
        self._control = control
        self._image, self._is_current = metadata
        self._tls = tls
        self._now = clock.monotonic
        self._key = secrets.token_bytes(32)
        self._remembered: dict[bytes, _Remembered] = {}
        """By a keyed hash of the proof, oldest first."""
        self._by_address: Counter[str] = Counter()
        self._checks = 0
        self._checking: dict[bytes, asyncio.Event] = {}
        """Proofs under a check. A client's parallel first requests wait for one verdict."""

    async def may_describe_cluster(self, request: web.Request, *, admits_anonymous: bool = False) -> None:
        """Raise status 401, 403, 429 or 503 unless the caller is admitted and has the permission."""
        address = peer_of(request)
        is_anonymous = admits_anonymous and not self._has_credentials(request)
        identity = LoginIdentity(ANONYMOUS) if is_anonymous else await self._log_in(request, address)
        caller = AuditedCaller(
            identity.principal, address, self._listener, f"{request.method} {request.path}"
        )
        is_allowed = self._control.would_allow(identity.principal, address[0], _DESCRIBE_CLUSTER)
        if not is_allowed and not self._is_current():
            raise _undecided()
        if not self._control.allows(caller, _DESCRIBE_CLUSTER):
            text = f"{identity.principal} needs the permission DESCRIBE on the cluster.\n"
            if is_anonymous:  # some clients send their password only after a challenge
                raise web.HTTPUnauthorized(text=text, headers=CHALLENGE)
            raise web.HTTPForbidden(text=text)

    def _has_credentials(self, request: web.Request) -> bool:
        """Whether the caller tries to log in. A failed login never falls back to `User:ANONYMOUS`."""
        try:
            return bool(request.headers.get("Authorization") or self._certificate_user(request))
        except RefusedClientError:
            return True

    async def _log_in(self, request: web.Request, address: tuple[str, int]) -> LoginIdentity:
        # Before the look at remembered logins, which would otherwise confirm a guess without a delay.
        if self._by_address[address[0]] >= MAX_PER_ADDRESS:
            raise _busy()
        try:
            scheme, proof = self._proof(request)
        except RefusedClientError as error:  # without a delay, since a certificate cannot be guessed
            self._control.audit.login_failed(address, self._listener, _CERTIFICATE, str(error))
            raise web.HTTPUnauthorized(text=_LOG_IN, headers=CHALLENGE) from None
        closed = self._closed_listeners(request)
        digest = hmac.digest(self._key, f"{scheme} {closed} ".encode() + proof, "sha256")
        if (checked := self._checking.get(digest)) is not None:
            await checked.wait()
        if (known := self._recall(digest)) is not None:
            return known
        if self._by_address[address[0]] >= MAX_PER_ADDRESS:
            raise _busy()
        refuse_at = self._now() + self._authenticator.config.failure_delay
        self._by_address[address[0]] += 1
        was_current = self._is_current()
        try:
            verdict = await self._check_if_room(digest, scheme, proof, closed)
            if isinstance(verdict, LoginIdentity):
                self._remember(digest, verdict)
                self._control.audit.logged_in(verdict.principal, address, self._listener, scheme)
                return verdict
            refusal = verdict or LoginRefused("too many logins are waiting to be verified")
            if verdict is not None and scheme == "Basic" and not (was_current and self._is_current()):
                refusal = LoginRefused(_NOT_CURRENT, refusal.user, is_temporary=True)
            self._control.audit.login_failed(address, self._listener, scheme, refusal.reason, refusal.user)
            await asyncio.sleep(refuse_at - self._now())
        finally:
            self._by_address -= Counter(address[:1])
        if refusal.is_temporary:
            raise _undecided()
        text = _REFUSED if proof else _LOG_IN
        raise _busy() if verdict is None else web.HTTPUnauthorized(text=text, headers=CHALLENGE)

    def _closed_listeners(self, request: web.Request) -> list[str]:
        """The listeners that would need a certificate beside the caller's login. They lend no login."""
        if request.get_extra_info("peercert"):
            return []
        return list(filter(self._tls.requires_certificate, self._authenticator.config.listeners))

    def _proof(self, request: web.Request) -> tuple[str, bytes]:
        """The kind of the caller's proof, and the proof. The header wins over a certificate.

        A certificate's proof is its user under the current rules. Raises RefusedClientError.
        """
        if header := request.headers.get("Authorization"):
            scheme, _, proof = header.partition(" ")
            known = scheme.lower() in {"basic", "bearer"}  # any other word may be a bare secret
            return scheme.title() if known else "unknown", proof.strip().encode(errors="replace")
        user = self._certificate_user(request)
        return (_CERTIFICATE, user.encode()) if user else ("none", b"")

    def _certificate_user(self, request: web.Request) -> str | None:
        connection = request.get_extra_info("ssl_object")
        if connection is None or self._tls.of_file.get(self._listener) is not SecurityProtocol.SSL:
            return None
        return certificate_user(connection, self._tls.serving(self._listener))

    def _recall(self, digest: bytes) -> LoginIdentity | None:
        known = self._remembered.get(digest)
        if known is None or known.until <= self._now():
            return None
        is_current = known.identity.credential is None or known.credentials is self._image().scram_credentials
        return known.identity if is_current and self._authenticator.is_valid(known.identity) else None

    def _remember(self, digest: bytes, identity: LoginIdentity) -> None:
        self._remembered.pop(digest, None)
        until = self._now() + REMEMBER_SECONDS
        self._remembered[digest] = _Remembered(identity, self._image().scram_credentials, until)
        if len(self._remembered) > MAX_REMEMBERED:
            del self._remembered[next(iter(self._remembered))]

    async def _check_if_room(
        self, digest: bytes, scheme: str, proof: bytes, closed: list[str]
    ) -> LoginIdentity | LoginRefused | None:
        if self._checks >= MAX_CHECKS:
            return None
        self._checks += 1
        checked = asyncio.Event()
        self._checking[digest] = checked
        try:
            return await self._check(scheme, proof, closed)
        except TooManyLoginsError:
            return None
        finally:
            self._checks -= 1
            self._checking.pop(digest, None)
            checked.set()

    async def _check(self, scheme: str, proof: bytes, closed: list[str]) -> LoginIdentity | LoginRefused:
        if scheme == "Bearer":
            return await self._check_bearer(proof.decode(), closed)
        if scheme == _CERTIFICATE:
            return LoginIdentity(f"User:{proof.decode()}")
        if scheme != "Basic":
            return LoginRefused("no password, token or certificate")
        try:
            user, password = base64.b64decode(proof, validate=True).decode().split(":", 1)
        except ValueError:
            return LoginRefused("the header is not user:password in UTF-8 and base64")
        return await self._check_password(user, password, closed)

    async def _check_password(
        self, user: str, secret: str, closed: list[str]
    ) -> LoginIdentity | LoginRefused:
        return await self._authenticator.check_password(user, secret, closed)

    async def _check_bearer(self, token: str, closed: list[str]) -> LoginIdentity | LoginRefused:
        return await self._authenticator.check_bearer(token, closed)


def peer_of(request: web.BaseRequest) -> tuple[str, int]:
    """The caller's host and port. Raises ConnectionError if the caller has left: ACLs need the host."""
    if not (peer := request.get_extra_info("peername")):
        raise ConnectionResetError
    return peer[0], peer[1]


def _undecided() -> web.HTTPError:
    text = "This node cannot check the login or its permissions now. Try again, or ask another node.\n"
    return web.HTTPServiceUnavailable(text=text, headers={"Retry-After": "1"})


def _busy() -> web.HTTPError:
    text = "Too many logins are in progress. Try again in a second.\n"
    return web.HTTPTooManyRequests(text=text, headers={"Retry-After": "1"})

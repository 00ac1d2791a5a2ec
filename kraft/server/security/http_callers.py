"""Admits the HTTP callers of a broker's data: its schemas, records and queues.

A caller gets the principal that the same proof gets on the Kafka port. A proof that no client listener takes
is no login here. Callers are anonymous only if the cluster has no logins at all, or `anonymous.access` says
so, since a listener without a login may be reachable for fewer machines than the HTTP port.
"""

import asyncio
from collections import Counter
from collections.abc import Callable, Mapping
from typing import Final, NamedTuple, cast

from aiohttp import web

from kraft.process.clock import Clock
from kraft.process.http_requests import HttpRefusalError, is_from_other_origin
from kraft.server.config import NodeConfig, Secret
from kraft.server.config.model import ANONYMOUS_USERS, Service
from kraft.server.config.sasl_model import ListenerSasl
from kraft.server.security.access_control import AccessControl
from kraft.server.security.audit import AuditedAction, AuditedCaller
from kraft.server.security.http_logins import CHALLENGE, MAX_PER_ADDRESS, HttpLogins, KnownMetadata, peer_of
from kraft.server.security.http_origins import AllowedOrigins
from kraft.server.security.registry_users import registry_user
from kraft.server.security.sasl.authenticator import Authenticator
from kraft.server.security.sasl.steps import LoginIdentity, LoginRefused
from kraft.server.security.tls.clients import certificate_user
from kraft.server.security.tls.node_tls import NodeTls

_ORIGINS: Final = "access.control.allow.origin"


class HttpCaller(NamedTuple):
    """An admitted caller. `audited` has the principal and the address."""

    identity: LoginIdentity
    audited: AuditedCaller


class HttpCallers(HttpLogins):
    """The callers of a broker's HTTP ports. `has_started` tells whether the Kafka listeners are open."""

    def __init__(
        self,
        config: NodeConfig,
        authenticator: Authenticator,
        control: AccessControl,
        metadata: KnownMetadata,
        tls: NodeTls,
        clock: Clock,
        has_started: Callable[[], bool],
    ) -> None:
        self._node_listener = config.network.node_listener_name
        super().__init__(self._node_listener, authenticator, control, metadata, tls, clock)
        self._config = config
        self._has_started = has_started
        self.origins = AllowedOrigins(
            cast("tuple[str, ...]", config.settings[_ORIGINS] or ()), self.has_logins
        )

    def has_logins(self) -> bool:
        """Whether any broker has a SASL listener, or this broker asks its clients for certificates."""
        if self._authenticator.config.listeners or self._certificate_listeners():
            return True
        brokers = self._image().brokers.values()
        return any(name.startswith("SASL") for broker in brokers for _, name in broker.secured_listeners)

    def needs_login(self, service: Service) -> bool:
        """Whether the service refuses anonymous callers."""
        return self.has_logins() and not self._config.admits_anonymous(service)

    def lacks_tls(self) -> bool:
        """Whether this port is plain, although a broker has TLS for its clients."""
        protocols = (
            name for broker in self._image().brokers.values() for _, name in broker.secured_listeners
        )
        return self._listener not in self._tls.of_file and any(
            protocol.endswith("SSL") for protocol in protocols
        )

    async def admit(self, request: web.Request, service: Service) -> HttpCaller:
        """Check origin and login, before the body is read. Raises HttpRefusalError: 401, 403, 429, 503."""
        if not self._has_started():  # until then, the cluster seems to have no logins, topics or schemas
            raise HttpRefusalError(503, "This broker is starting. Try another.", {"Retry-After": "1"})
        if is_from_other_origin(request) and not self.origins.allows(request):
            reason = f"The request comes from a page of another origin, which {_ORIGINS} does not name."
            raise HttpRefusalError(403, reason)
        address = peer_of(request)
        logs_in = self.needs_login(service) or (self.has_logins() and self._has_credentials(request))
        anonymous = LoginIdentity(f"User:{self._config.settings[ANONYMOUS_USERS[service]] or 'ANONYMOUS'}")
        if service == "registry" and (users := self._config.sasl.registry_users) is not None:
            await self._check_registry_user(request, address, users)
            identity = anonymous
        elif logs_in:
            try:
                identity = await self._log_in(request, address)
            except web.HTTPError as error:
                headers = {name: text for name, text in error.headers.items() if name != "Content-Type"}
                raise HttpRefusalError(error.status, (error.text or "").strip(), headers) from None
        else:
            identity = anonymous
        line = f"{request.method} {request.path}"
        return HttpCaller(identity, AuditedCaller(identity.principal, address, self._listener, line))

    async def _check_registry_user(
        self, request: web.Request, address: tuple[str, int], users: Mapping[str, Secret]
    ) -> None:
        """Raises HttpRefusalError: 401 or 429. Guesses are as slow as with any other login."""
        if self._by_address[address[0]] >= MAX_PER_ADDRESS:
            raise HttpRefusalError(429, "Too many logins are in progress.", {"Retry-After": "1"})
        if registry_user(request.headers.get("Authorization", ""), users) is not None:
            return
        self._control.audit.login_failed(address, self._listener, "Basic", "not a user of the registry")
        self._by_address[address[0]] += 1
        try:
            await asyncio.sleep(self._config.sasl.failure_delay)
        finally:
            self._by_address -= Counter(address[:1])
        raise HttpRefusalError(401, "Unauthorized", dict(CHALLENGE))

    def is_current(self, caller: HttpCaller) -> bool:
        """Whether the login of a long request still holds: its user exists, and its token has not expired."""
        return self._authenticator.is_valid(caller.identity)

    def require(self, caller: HttpCaller, action: AuditedAction, change: str | None = None) -> None:
        """Decide and audit. Raises HttpRefusalError: 403. `change` describes a change for the audit log."""
        if not self._control.allows(caller.audited, action, change):
            needed = f"{action.operation.name} on {action.resource_type.name} {action.name}"
            raise HttpRefusalError(403, f"{caller.identity.principal} needs the permission {needed}.")

    def would_allow(self, caller: HttpCaller, action: AuditedAction) -> bool:
        """Decide without an audit line, for lists that leave out what the caller may not see."""
        return self._control.would_allow(caller.identity.principal, caller.audited.address[0], action)

    def _certificate_listeners(self) -> list[str]:
        return [
            listener for listener in self._tls.asking_for_certificates() if listener != self._node_listener
        ]

    def _accepting_certificate(self, request: web.Request) -> list[str]:
        """The client listeners that would accept the certificate that this port has verified."""
        if not request.get_extra_info("peercert"):
            return []
        return [
            listener
            for listener in self._certificate_listeners()
            if self._tls.trust_alike(listener, self._listener)
        ]

    def _closed_listeners(self, request: web.Request) -> list[str]:
        accepting = self._accepting_certificate(request)
        requiring = filter(self._tls.requires_certificate, self._authenticator.config.listeners)
        return [listener for listener in requiring if listener not in accepting]

    def _certificate_user(self, request: web.Request) -> str | None:
        connection = request.get_extra_info("ssl_object")
        served = map(self._tls.serving, self._accepting_certificate(request))
        return next(filter(None, (certificate_user(connection, listener) for listener in served)), None)

    def _open_listeners(self, closed: list[str]) -> list[ListenerSasl]:
        """The client listeners that lend their logins. The users of node.listener get no data."""
        return [
            listener for name, listener in self._authenticator.config.listeners.items() if name not in closed
        ]

    async def _check_password(
        self, user: str, secret: str, closed: list[str]
    ) -> LoginIdentity | LoginRefused:
        listeners = self._open_listeners(closed)
        return await self._authenticator.check_password_at(listeners, user, secret, takes_tokens=True)

    async def _check_bearer(self, token: str, closed: list[str]) -> LoginIdentity | LoginRefused:
        return await self._authenticator.check_bearer_at(self._open_listeners(closed), token)

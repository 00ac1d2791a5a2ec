"""Takes over the connections of Kafka clients on a controller's port, with a broker's gates."""

import asyncio
from collections.abc import Callable, Sequence
from functools import partial
from typing import Final

import msgspec
from msgspec.structs import replace

from kafkawire.access.acls import ANONYMOUS
from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode, KafkaError
from kraft.process.clock import Clock
from kraft.server.admin_clients.admission import AdminCaller, Admission
from kraft.server.admin_clients.requests import AdminRequests
from kraft.server.broker.access.rights import ClientRights
from kraft.server.broker.cluster.controller_client import ControllerClient
from kraft.server.broker.configuration import BrokerConfiguration
from kraft.server.broker.context import AdminContext
from kraft.server.broker.metadata.cache import MetadataCache
from kraft.server.broker.network.connection import ClientConnection, SharedByConnections
from kraft.server.broker.network.connection_limits import ConnectionLimits
from kraft.server.broker.network.logins import Logins
from kraft.server.broker.network.outgoing import ResponsePart
from kraft.server.broker.network.request_memory import RequestMemory
from kraft.server.config import NodeConfig
from kraft.server.controller.quorum_member import QuorumMember
from kraft.server.security.access_control import AccessControl
from kraft.server.security.audit import AuditLog
from kraft.server.security.sasl.authenticator import Authenticator
from kraft.server.security.tls.clients import RefusedClientError, certificate_user
from kraft.server.security.tls.node_tls import NodeTls
from kraft.server.stepping.turns import Turns
from kraft.server.transport.server.opening import Opening
from metadata.delta import MetadataDelta

MAX_CONNECTIONS: Final = 64
"""A further client displaces the longest idle one. Clients that have logged in go last."""
LIMITS: Final = ConnectionLimits(max_frame=4 << 20, max_request_memory=32 << 20)
CATCH_UP_TIMEOUT: Final = 5.0
"""Seconds for which a client waits for a starting controller's metadata."""
_CATCH_UP_CHECK: Final = 0.02
_ALTER_CONFIGS: Final = ApiKey.INCREMENTAL_ALTER_CONFIGS.to_bytes(2)


class ControllerParts(msgspec.Struct, frozen=True):
    """The parts of a node that serve its admin clients. `controller` reaches the active controller.

    `is_wider_address` judges an IP address of this machine; see `AdminCaller`.
    """

    config: NodeConfig
    cluster_id: str
    member: QuorumMember
    controller: ControllerClient
    tls: NodeTls
    audit: AuditLog
    clock: Clock
    on_failure: Callable[[BaseException], None]
    is_wider_address: Callable[[str], bool]


def _context(parts: ControllerParts, metadata: MetadataCache) -> AdminContext:
    config = parts.config
    now = parts.clock.monotonic
    control = AccessControl(config.settings.__getitem__, lambda: metadata.image, now)
    control.audit = parts.audit
    return AdminContext(
        node_id=config.node_id,
        cluster_id=parts.cluster_id,
        clock=parts.clock,
        configuration=BrokerConfiguration(config.node_id, config.static, parts.tls),
        metadata=metadata,
        controller=parts.controller,
        turns=Turns(now),
        rights=ClientRights(control, metadata, lambda: metadata.image.topics),
    )


class AdminClients:
    """The admin clients of one controller. They see the controller's metadata, also beside a broker."""

    def __init__(self, parts: ControllerParts) -> None:
        config = parts.config
        clock = parts.clock
        self._parts = parts
        self._listener = config.network.node_listener_name
        self._admission = Admission(config, parts.tls)
        metadata = MetadataCache()
        self._metadata = metadata
        self._requests = AdminRequests(
            _context(parts, metadata), lambda: parts.member.voter_addresses, parts.on_failure
        )
        logins = self._admission.logins
        sasl = replace(config.sasl, listeners={} if logins is None else {self._listener: logins})
        self._authenticator = Authenticator(sasl, lambda: metadata.image, clock, config.cluster.seed)
        self._logins = Logins(
            self._authenticator,
            self._requests.dispatcher.dispatch,
            self._requests.api_versions,
            clock,
            parts.audit,
        )
        memory = RequestMemory(LIMITS.max_request_memory)
        self._shared = SharedByConnections(clock.monotonic, memory)
        self._has_caught_up = False
        self._is_closed = False
        self._follow_metadata()
        parts.member.service.observe(self._follow_metadata)

    async def run(self) -> None:
        """Serve until cancelled, then close all connections."""
        try:
            await self._authenticator.run()
        finally:
            self._is_closed = True
            for connection in tuple(self._shared.open):
                connection.abort()
            await self._requests.dispatcher.close()

    async def admit(self, opening: Opening) -> str | None:
        """Take over a connection, or return the reason for its refusal."""
        try:
            caller = self._caller(opening.transport)
        except RefusedClientError as error:
            return str(error)
        if reason := self._refusal(caller) or await self._catch_up() or self._refusal(caller):
            return reason
        if opening.is_open and not self._is_closed:
            self._make_room()
            opening.hand_over(connection := self._connection(caller))
            if caller.user is not None:
                session = connection.session
                session.principal = f"User:{caller.user}"
                self._parts.audit.logged_in(session.principal, session.address, self._listener, "TLS")
        return None

    def _caller(self, transport: asyncio.Transport) -> AdminCaller:
        host = (transport.get_extra_info("peername") or ("",))[0]
        dialled = (transport.get_extra_info("sockname") or ("",))[0]
        caller = AdminCaller(host, is_at_wider_address=self._parts.is_wider_address(dialled))
        if (encrypted := transport.get_extra_info("ssl_object")) is None:
            return caller
        user = certificate_user(encrypted, self._parts.tls.serving(self._listener))
        has_certificate = encrypted.getpeercert(binary_form=True) is not None
        return caller._replace(is_encrypted=True, has_certificate=has_certificate, user=user)

    def _refusal(self, caller: AdminCaller) -> str | None:
        return self._admission.refusal(caller, self._metadata.image)

    async def _catch_up(self) -> str | None:
        """Wait until the metadata have been current once. Older metadata may hold revoked users and ACLs."""
        if self._has_caught_up:
            return None
        driver = self._parts.member.driver
        try:
            async with asyncio.timeout(CATCH_UP_TIMEOUT):
                quorum = await self._parts.controller.describe_quorum(CATCH_UP_TIMEOUT)
                while driver.applied_index + 1 < quorum.high_watermark:  # noqa: ASYNC110 - has no event
                    await asyncio.sleep(_CATCH_UP_CHECK)
        except TimeoutError, KafkaError:
            return "this controller has not caught up with an active controller since its start"
        self._has_caught_up = True
        return None

    def _make_room(self) -> None:
        staying = [
            connection
            for connection in self._shared.open
            if not connection.closed_by_broker and not connection.closed
        ]
        if len(staying) >= MAX_CONNECTIONS:
            min(
                staying,
                key=lambda connection: (connection.session.principal != ANONYMOUS, connection.idle_since()),
            ).abort()

    def _connection(self, caller: AdminCaller) -> ClientConnection:
        must_log_in = caller.user is None and self._admission.logins is not None
        gate = self._logins.begin(self._listener) if must_log_in else None
        return ClientConnection(self._listener, partial(self._dispatch, caller), LIMITS, self._shared, gate)

    def _dispatch(
        self, caller: AdminCaller, connection: ClientConnection, frame: memoryview
    ) -> Sequence[ResponsePart] | None:
        """Serve a client without a SASL login. The cluster may have been secured since its last request."""
        reason = self._refusal(caller)
        if frame[:2] == _ALTER_CONFIGS and not self._admission.may_change_configs(self._metadata.image):
            reason = "anonymous clients cannot change configs before a broker has registered"
        if reason is None:
            return self._requests.dispatcher.dispatch(connection, frame)
        connection.refuse(KafkaError(ErrorCode.CLUSTER_AUTHORIZATION_FAILED, reason))
        return None

    def _follow_metadata(self) -> None:
        old = self._metadata.image
        new = self._parts.member.service.image
        if new is not old:
            self._metadata.publish(new)
            self._logins.metadata_changed(MetadataDelta(old, new))

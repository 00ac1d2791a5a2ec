"""The part of a broker that serves clients: listeners, logins, permissions, quotas and handlers."""

import asyncio
import contextlib
from collections.abc import Mapping
from functools import partial

import msgspec

from kraft.server.broker.access.gate import PermissionGate
from kraft.server.broker.access.permissions import PERMISSIONS
from kraft.server.broker.access.stored_acls import check_stored_acls
from kraft.server.broker.context import BrokerContext
from kraft.server.broker.disks.log_syncs import LogSyncs
from kraft.server.broker.handlers import frame_handlers, message_handlers
from kraft.server.broker.handlers.cluster.api_versions import api_versions
from kraft.server.broker.handlers.records.fetch import FetchHandler
from kraft.server.broker.handlers.records.fetch_sessions import FetchSessionCache
from kraft.server.broker.handlers.stale_metadata import withhold_when_disconnected
from kraft.server.broker.network.connection_limits import connection_limits
from kraft.server.broker.network.connection_quota import ConfiguredQuotas
from kraft.server.broker.network.dispatch import Dispatcher
from kraft.server.broker.network.dynamic_listeners import serve_added_listeners
from kraft.server.broker.network.flow_control import Pause
from kraft.server.broker.network.listener import Listeners, ListenerSecurity
from kraft.server.broker.network.logins import Logins
from kraft.server.broker.part import Part, Stage
from kraft.server.broker.transactions.producer_ids import ProducerIds
from kraft.server.config.model import PublishedPort
from kraft.server.config.values import SecurityProtocol
from kraft.server.security.sasl.authenticator import Authenticator
from kraft.server.stepping.log_waits import until_ready
from logstore.disk.storage import StorageError
from metadata.delta import MetadataDelta

WRITES_TIMEOUT = 5.0
"""Seconds for which a stop keeps the connections open for running writes."""
_RESPONSE_PAUSE = 0.01
"""Seconds in which the requests of finished writes respond, or begin their next writes."""


class ClientSecurity(msgspec.Struct, frozen=True):
    """The protocols of the file's listeners. Only SASL listeners need an `authenticator`."""

    protocols: Mapping[str, SecurityProtocol] = {}
    authenticator: Authenticator | None = None
    published_port: PublishedPort | None = None


class ClientService(Part):
    """The node binds `listeners` early. The broker lets them listen just before `run`."""

    runs_from = Stage.SERVING

    def __init__(
        self, context: BrokerContext, producer_ids: ProducerIds, security: ClientSecurity, syncs: LogSyncs
    ) -> None:
        self._context = context
        self._syncs = syncs
        configuration = context.configuration
        clock = context.clock
        audit = context.rights.audit
        self.fetch_sessions = FetchSessionCache(
            configuration.number("max.incremental.fetch.session.cache.slots"), clock.wall_ms()
        )
        fetch = FetchHandler(context, self.fetch_sessions, configuration.number("fetch.max.bytes"))
        self.dispatcher = Dispatcher(
            frame_handlers(context, fetch),
            withhold_when_disconnected(context, message_handlers(context, producer_ids)),
            PermissionGate(context, PERMISSIONS),
            context.turns,
            context.on_storage_failure,
            unsupported_clients=context.unsupported_clients,
        )
        logins = None
        if security.authenticator is not None:
            versions = partial(api_versions, context)
            logins = Logins(security.authenticator, self.dispatcher.dispatch, versions, clock, audit)
        self.listeners = Listeners(
            dispatch=self.dispatcher.dispatch,
            limits=connection_limits(configuration),
            quota=ConfiguredQuotas(configuration, lambda: context.metadata.image),
            now=clock.monotonic,
            within_rate=context.quotas.connection_rates.admits,
            security=ListenerSecurity(security.protocols, configuration.tls, audit, logins),
            listener_of=None
            if security.published_port is None
            else partial(self._listener_of, security.published_port),
        )
        context.load.memory_waits = self.listeners.memory_waits

    def _listener_of(self, published: PublishedPort, listener: str, client: str, own: str) -> str:
        """Only a single broker is reached through a published port. Other brokers lack that address."""
        is_alone = len(self._context.metadata.image.brokers) == 1
        return published.name_for(client, own) if is_alone and listener == published.listener else listener

    async def run(self) -> None:
        """Accept clients, and close idle connections, until cancelled."""
        context = self._context
        async with asyncio.TaskGroup() as group:
            group.create_task(self.listeners.accept())
            group.create_task(serve_added_listeners(self.listeners, context.configuration, context.metadata))
            group.create_task(self.listeners.close_idle())

    def tick(self, now: float) -> None:
        """See `Part`."""
        self._context.quotas.forget_idle(now)

    def metadata_changed(self, delta: MetadataDelta) -> None:
        """Follow quotas, ACLs, deleted topics and revoked logins."""
        self._context.quotas.update(delta.new.client_quotas, self.dispatcher, self.listeners.connections)
        check_stored_acls(self._context.rights.control, delta)
        self._context.traffic.forget_deleted(delta)
        if self.listeners.logins is not None:
            self.listeners.logins.metadata_changed(delta)

    async def close(self) -> None:
        """Close the listeners and every connection."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(WRITES_TIMEOUT):
                await self._finish_writes()
                await self._finish_syncs()
        await self.listeners.close()
        self._context.quotas.connection_rates.close()
        self._context.rights.audit.flush()

    async def _finish_syncs(self) -> None:
        """Sync the logs whose stored batches wait for that, so that their producers get a response too."""
        waiting = [
            replica for replica in self._context.replicas if replica.awaits_syncs and replica.purgatory
        ]
        if not waiting:
            return
        for connection in self.listeners.connections:
            connection.pause(Pause.STOPPING)
        try:
            await self._syncs.sync(waiting)
        except StorageError as error:
            self._context.on_storage_failure(error)
        await asyncio.sleep(_RESPONSE_PAUSE)

    async def _finish_writes(self) -> None:
        """Start no more requests, and wait for the batches that threads are writing.

        Those batches are stored in any case. Without a response, their producers would send them again.
        """
        replicas = self._context.replicas
        while writes := [
            busy for replica in replicas if (busy := replica.log.busy_for_appends()) is not None
        ]:
            for connection in self.listeners.connections:
                connection.pause(Pause.STOPPING)
            for write in writes:
                await until_ready(write)
            await asyncio.sleep(_RESPONSE_PAUSE)

"""Admits each request, and passes the request to its route."""

import asyncio
from contextlib import ExitStack, suppress
from typing import Final

import msgspec
from aiohttp import web

from kraft.process.http_port import admitted
from kraft.process.http_requests import HttpRefusalError
from kraft.server.broker.broker import BrokerServer
from kraft.server.http_api.budget import RequestBudget
from kraft.server.http_api.call import HEADERS, JSON, RestCall
from kraft.server.http_api.clients import CallerClients
from kraft.server.http_api.consumers.service import HttpConsumers
from kraft.server.http_api.errors import FAILURES, RestError, failure_of, status_of
from kraft.server.http_api.opening import check_open
from kraft.server.http_api.page import DOCUMENTS
from kraft.server.http_api.producing.schemas import SchemaWriters
from kraft.server.http_api.queues.service import HttpQueues
from kraft.server.http_api.relay.dialing import Relay
from kraft.server.http_api.relay.serving import RelayedCaller
from kraft.server.http_api.table import RestServices, find_route
from kraft.server.security.http_callers import HttpCallers
from kraft.server.stepping.fair_shares import RequestQueue, WorkClass
from kraft.server.stepping.owned_tasks import OwnedTasks
from kraft.server.stepping.scheduler import Lane

DRAIN_SECONDS: Final = 3.0


class HttpApi:
    """The API of one broker."""

    def __init__(self, broker: BrokerServer, callers: HttpCallers) -> None:
        self._broker = broker
        self._callers = callers
        self._budget = RequestBudget(broker.listeners.budget.http)
        relay = Relay(broker, callers)
        writers = SchemaWriters()
        self._clients = CallerClients(broker.context, relay)
        consumers = HttpConsumers(broker.context, relay, writers.parser)
        self.services = RestServices(writers, HttpQueues(broker, self._clients), consumers, asyncio.Event())
        self._awaited: set[asyncio.Future[None]] = set()
        """The ends of the open requests that do not poll."""
        self._upkeep = OwnedTasks()
        self._upkeep.start(self._clients.end_idle())

    async def respond(self, request: web.Request) -> web.StreamResponse:
        """Serve a request. The page and the description are the same on every cluster, and need no login."""
        if request.method in ("GET", "HEAD") and (document := DOCUMENTS.get(request.path.rstrip("/"))):
            return document()
        if (preflight := self._callers.origins.preflight(request)) is not None:
            return preflight
        try:
            return await self._serve(request)
        except FAILURES as error:
            failure = failure_of(error)
            return web.Response(
                body=msgspec.json.encode(failure) + b"\n",
                status=status_of(failure.error_code),
                content_type=JSON,
                headers=HEADERS
                | self._callers.origins.headers(request)
                | (error.headers if isinstance(error, HttpRefusalError) else {}),
            )

    async def _serve(self, request: web.Request) -> web.StreamResponse:
        route, path = find_route(request.method, request.rel_url.raw_path)
        self._check_available()  # a closed API asks for no password
        await Lane(WorkClass.REQUESTS, self._broker.context.clock.monotonic, RequestQueue.OTHER).next_turn()
        caller = await self._callers.admit(request, "http")
        self._check_available()  # the broker may have begun to stop meanwhile
        context = self._broker.context
        principal = caller.identity.principal
        if path.get("cluster_id", context.cluster_id) != context.cluster_id:
            raise RestError(404, f"This is the cluster {context.cluster_id}.")
        self._budget.requests.check(principal)
        with (
            self._budget.requests.holding(principal, 1),
            self._clients.of(RelayedCaller(principal, caller.audited.address[0])) as client,
            admitted(request, cancels=route.polls),
            ExitStack() as held,
        ):
            call = RestCall(
                request=request,
                path=path,
                caller=caller,
                callers=self._callers,
                client=client,
                context=context,
                memory=self._budget.memory,
                held=held,
            )
            end = asyncio.get_running_loop().create_future()
            if not route.polls:
                self._awaited.add(end)
            try:
                return await route.serve(self.services, call)
            finally:
                self._awaited.discard(end)
                end.set_result(None)

    def _check_available(self) -> None:
        check_open(self._broker, self._callers, is_stopping=self.services.stopping.is_set())

    async def drain(self) -> None:
        """Refuse new requests, and give open requests DRAIN_SECONDS, so that no outcome stays unknown."""
        self.services.stopping.set()
        with suppress(TimeoutError):
            async with asyncio.timeout(DRAIN_SECONDS):
                await self.services.consumers.drain()
                if self._awaited:
                    await asyncio.wait(self._awaited)

    async def close(self) -> None:
        """End all clients. Other brokers can still finish the tasks that callers have taken here."""
        self.services.stopping.set()
        await self._upkeep.close()
        await self.services.consumers.close()
        await self._clients.close()
        await self.services.queues.close()
        await self.services.writers.close()

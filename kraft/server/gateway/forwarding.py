"""Serves the console on a node's HTTP port.

Searches and large tables would hold the node's event loop and its GIL. So the node only checks each request,
and forwards the request to a child process. The first request starts the child, and an idle child is ended.
The node sends the page's files itself, so a browser loads them while the child starts.
"""

import asyncio
import io
import os
from collections.abc import Mapping
from ipaddress import ip_network
from typing import Final, cast

import aiohttp
import msgspec
from aiohttp import web

from kraft.admin.console.guard import (
    WRITE_SECONDS,
    AccessRules,
    ApiError,
    RequestSlots,
    disconnect,
    read_body,
)
from kraft.admin.console.handover import (
    CALLER_HEADER,
    CLUSTER_PATH,
    CONSOLES_HEADER,
    ELECTIONS_HEADER,
    MAX_OTHER_CONSOLES,
    SESSION_PATH,
    ChildSettings,
    NodeConsole,
)
from kraft.process.events import Events
from kraft.server.config import NodeConfig
from kraft.server.gateway.broker_listener import ListenerChoice
from kraft.server.gateway.node_view import LocalClusterView
from kraft.server.gateway.process import ConsoleProcess
from kraft.server.security.tls.node_tls import NodeTls

FINISH_SECONDS: Final = 600.0
"""Time for an idle console to finish plans whose callers have left. A stopping node does not wait."""
_NETWORKS: Final = "console.allowed.networks"
_HOSTS: Final = "console.allowed.hosts"

_REQUEST_HEADERS: Final = ("Authorization", "Cookie", "Content-Type", "Host")
_CONNECTION_HEADERS: Final = ("Connection", "Transfer-Encoding")
_CALLER_CHECK_INTERVAL: Final = 0.5


def access_rules(config: NodeConfig) -> AccessRules:
    """The rules of a node's console. The node's advertised host names are always allowed."""
    networks = cast("tuple[str, ...]", config.settings[_NETWORKS] or ())
    return AccessRules(tuple(map(ip_network, networks)), config.host_names, _NETWORKS, _HOSTS)


class ConsoleGateway:
    """Owns the console's process. No failure of that process reaches the node."""

    def __init__(self, config: NodeConfig, cluster_id: str, view: LocalClusterView, tls: NodeTls) -> None:
        self._view = view
        self._tls = tls
        self._access = access_rules(config)
        self._listeners = ListenerChoice(config, tls)
        self._certificates: object = None
        self._idle_seconds = cast("int", config.settings["console.max.idle.ms"]) / 1000
        writable = bool(config.settings["console.writes.enable"])
        self._settings = ChildSettings(
            config.node_id, cluster_id, writable, config.process.log_format, os.getpid()
        )
        self._slots = RequestSlots()
        self._process: ConsoleProcess | None = None
        self._supervisors: dict[asyncio.Task[None], ConsoleProcess] = {}
        self._idle_timer: asyncio.TimerHandle | None = None
        self._events = Events("console")

    async def respond(self, request: web.Request) -> web.StreamResponse:
        """Check a request, and forward the request to the process."""
        try:
            self._access.check(request)
            return await self._forward(request)
        except ApiError as error:
            return error.response()

    async def _forward(self, request: web.Request) -> web.StreamResponse:
        origin = request.headers.get("Origin", f"{request.scheme}://{request.host}")
        headers = {CALLER_HEADER: request.remote or "", "Origin": origin}
        if request.path == CLUSTER_PATH:
            headers[ELECTIONS_HEADER] = msgspec.json.encode(list(self._view.memory.elections)).decode()
        elif request.path == SESSION_PATH:
            headers[CONSOLES_HEADER] = msgspec.json.encode(self._consoles(request)).decode()
        try:
            with self._slots:
                body = await read_body(request)
                process = self._running_process()
                if (file := process.files.respond(request)) is not None:
                    return file
                return await relay(process.http, request, body, headers)
        finally:
            if self._idle_timer is not None:
                self._idle_timer.cancel()
            self._idle_timer = asyncio.get_running_loop().call_later(self._idle_seconds, self._end_if_idle)

    def _consoles(self, request: web.Request) -> list[NodeConsole]:
        own = NodeConsole(self._settings.node_id, request.host)
        others = [console for console in self._view.consoles() if console.node_id != own.node_id]
        return [own, *others[:MAX_OTHER_CONSOLES]]

    def _running_process(self) -> ConsoleProcess:
        """The console's process, started on demand.

        A process is replaced once all its bootstrap addresses are stale, or its certificates have changed.
        """
        protocols = self._view.listener_protocols()
        if not protocols:
            advice = "Start a broker, and a majority of the controllers. /status shows this node."
            raise ApiError(503, "unavailable", "this node knows no broker yet", advice)
        listener = self._listeners.choose(protocols)
        brokers = self._view.broker_addresses(listener.name)
        certificates = self._tls.certificates()
        if self._process is not None and self._process.is_serving:
            known = self._process.settings
            is_same = (known.listener, self._certificates) == (listener, certificates)
            if not is_same or set(brokers).isdisjoint(known.brokers):
                self._process.stop(FINISH_SECONDS)
        if self._process is None or not self._process.is_serving:
            settings = msgspec.structs.replace(self._settings, brokers=brokers, listener=listener)
            self._certificates = certificates
            try:
                self._process = ConsoleProcess(settings, self._listeners.trusted(listener))
            except OSError as error:
                reason = f"cannot start the console's process: {error.strerror}"
                raise ApiError(
                    503, "unavailable", reason, "Run `kraft console` on another machine."
                ) from None
            supervisor = asyncio.create_task(self._supervise(self._process))
            self._supervisors[supervisor] = self._process
            supervisor.add_done_callback(self._supervisors.pop)
        return self._process

    async def _supervise(self, process: ConsoleProcess) -> None:
        self._events.info("console.started", pid=process.pid)
        status = await process.reap()
        self._events.info("console.ended", pid=process.pid, status=status)

    def _end_if_idle(self) -> None:
        if self._process is not None and not self._slots.taken:
            self._process.stop(FINISH_SECONDS)

    async def close(self) -> None:
        """End the process."""
        for process in self._supervisors.values():
            process.stop(0)
        await asyncio.gather(*self._supervisors)


async def relay(
    http: aiohttp.ClientSession, request: web.Request, body: bytes, added: Mapping[str, str]
) -> web.StreamResponse:
    """Forward a request with `added` headers. Raises ApiError, or ConnectionError if the caller leaves."""
    exchange = asyncio.create_task(_exchange(http, request, body, added))
    try:
        # A node's server does not cancel handlers, and a search must end when its caller has left.
        while not (await asyncio.wait([exchange], timeout=_CALLER_CHECK_INTERVAL))[0]:
            if request.transport is None:
                raise ConnectionResetError
        return exchange.result()
    finally:
        exchange.cancel()


async def _exchange(
    http: aiohttp.ClientSession, request: web.Request, body: bytes, added: Mapping[str, str]
) -> web.StreamResponse:
    headers = {name: request.headers[name] for name in _REQUEST_HEADERS if name in request.headers}
    given = request.rel_url
    url = given.build(
        scheme="http", host="console", path=given.raw_path, query_string=given.raw_query_string, encoded=True
    )
    response = web.StreamResponse()
    try:
        async with http.request(
            request.method, url, headers={**headers, **added}, data=io.BytesIO(body)
        ) as upstream:
            response.set_status(upstream.status)
            response.headers.update(
                {k: v for k, v in upstream.headers.items() if k not in _CONNECTION_HEADERS}
            )
            await response.prepare(request)
            async for chunk in upstream.content.iter_any():
                async with asyncio.timeout(WRITE_SECONDS):
                    await response.write(chunk)
    except aiohttp.ClientError, OSError:
        if not response.prepared:
            advice = (
                "A change may have taken effect. See the node's log; the next request starts a new process."
            )
            raise ApiError(502, "unavailable", "the console's process has exited", advice) from None
        disconnect(request)
    return response

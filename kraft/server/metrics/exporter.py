"""Answers `GET /metrics`, with the collectors of the node's roles."""

import asyncio
import zlib
from collections.abc import Iterable
from functools import partial
from itertools import chain
from typing import Final, cast

from aiohttp import web

from kafkawire.compression import GZIP_WINDOW
from kraft.server.broker.broker import BrokerServer
from kraft.server.config import NodeConfig
from kraft.server.controller.quorum_member import QuorumMember
from kraft.server.metrics.catalogue import NodeMetrics
from kraft.server.metrics.collectors.audit import collect_audit
from kraft.server.metrics.collectors.autopilot import collect_autopilot
from kraft.server.metrics.collectors.broker import BrokerCollector
from kraft.server.metrics.collectors.bucket import collect_bucket, collect_remote_logs
from kraft.server.metrics.collectors.certificates import collect_certificates
from kraft.server.metrics.collectors.cleaner import collect_cleaner
from kraft.server.metrics.collectors.clients import collect_clients
from kraft.server.metrics.collectors.connections import ConnectionCollector
from kraft.server.metrics.collectors.controller import ControllerCollector, DecisionCollector, collect_cluster
from kraft.server.metrics.collectors.coordinators import collect_coordinators, collect_group_counts
from kraft.server.metrics.collectors.followers import FollowerCollector
from kraft.server.metrics.collectors.groups import collect_groups, collect_share_groups
from kraft.server.metrics.collectors.iceberg import collect_iceberg
from kraft.server.metrics.collectors.load import SchedulerCollector, collect_broker_load
from kraft.server.metrics.collectors.logins import collect_logins
from kraft.server.metrics.collectors.mirrors import collect_mirrors
from kraft.server.metrics.collectors.process import LoopCollector, collect_process
from kraft.server.metrics.collectors.purgatories import collect_purgatories
from kraft.server.metrics.collectors.quorum import ObserverCollector, VoterCollector
from kraft.server.metrics.collectors.quotas import collect_client_rates, collect_quotas
from kraft.server.metrics.collectors.registry import collect_registry
from kraft.server.metrics.collectors.replicas import (
    collect_offsets,
    collect_partitions,
    collect_replica_totals,
)
from kraft.server.metrics.collectors.requests import RequestCollector
from kraft.server.metrics.exposition import Exposition, scrape_pace
from kraft.server.metrics.naming import NameFamily
from kraft.server.metrics.scopes import MetricsScope
from kraft.server.security.audit import AuditLog
from kraft.server.security.tls.node_tls import NodeTls
from kraft.server.system.loop_watch import LoopWatch
from kraft.version import __version__

MAX_SCRAPES: Final = 8
"""Scrapes in progress. Each may hold its own text in memory."""
SEND_TIMEOUT: Final = 30.0
"""Seconds for a scraper to read its response."""
_SELECTIONS: Final = {
    "node": ("node",),
    "partitions": ("partitions", "topics"),
    "replicas": ("partitions",),
    "topics": ("topics",),
    "groups": ("groups", "queues"),
    "queues": ("queues",),
    "clients": ("clients",),
}
"""The scopes for each name in a query. Only the scopes `topics` and `groups` have kafka_exporter's names."""
_CONTENT_TYPE: Final = "text/plain; version=0.0.4; charset=utf-8"


class Exporter:
    """The metrics of one node. Creating the exporter starts the counting of requests and events."""

    def __init__(
        self,
        config: NodeConfig,
        cluster_id: str,
        member: QuorumMember | None,
        broker: BrokerServer | None,
        watch: LoopWatch,
        tls: NodeTls,
        audit: AuditLog,
    ) -> None:
        names = cast("NameFamily", config.settings["metrics.names"])
        self._identity = (config.node_id, cluster_id, ",".join(sorted(role.value for role in config.roles)))
        self._slots = asyncio.Semaphore(MAX_SCRAPES)
        node = MetricsScope(names, longest_cache=0)
        self._scopes = {name: MetricsScope(names) for name in chain(*_SELECTIONS.values())} | {"node": node}
        node.collectors += [self._collect_own, collect_process, LoopCollector(watch), SchedulerCollector()]
        node.collectors.append(partial(collect_certificates, tls))
        node.collectors.append(partial(collect_audit, audit))
        if member is not None:
            node.collectors += [ControllerCollector(member.service), VoterCollector(member)]
            node.collectors.append(partial(collect_autopilot, member))
            node.collectors.append(DecisionCollector(member.service))
            self._scopes["topics"].collectors.append(partial(collect_cluster, member.service))
        elif broker is not None:
            node.collectors.append(ObserverCollector(broker))
        if broker is not None:
            node.collectors += [
                BrokerCollector(broker),
                partial(collect_broker_load, broker),
                partial(collect_bucket, broker),
                partial(collect_cleaner, broker),
                partial(collect_purgatories, broker),
                partial(collect_coordinators, broker),
                partial(collect_quotas, broker),
                partial(collect_replica_totals, broker.replicas),
                partial(collect_group_counts, broker),
                ConnectionCollector(broker),
                FollowerCollector(broker),
                RequestCollector(broker),
            ]
            if broker.listeners.logins is not None:
                node.collectors.append(partial(collect_logins, broker.listeners.logins.report))
            node.collectors.append(partial(collect_registry, broker.context.registry))
            self._scopes["partitions"].collectors += [
                partial(collect_partitions, broker.replicas),
                partial(collect_mirrors, broker),
                partial(collect_remote_logs, broker),
                partial(collect_iceberg, broker),
            ]
            self._scopes["topics"].collectors.append(partial(collect_offsets, broker.replicas))
            self._scopes["groups"].collectors.append(partial(collect_groups, broker))
            self._scopes["queues"].collectors.append(partial(collect_share_groups, broker))
            self._scopes["clients"].collectors.append(partial(collect_client_rates, broker))
            self._scopes["clients"].collectors.append(partial(collect_clients, broker.context))

    async def _collect_own(self, out: Exposition) -> None:
        out.add(NodeMetrics.INFO, 1, *self._identity)
        out.add(NodeMetrics.BUILD, 1, __version__)
        for name, scope in self._scopes.items():
            out.add(NodeMetrics.DROPPED, scope.dropped, name)

    async def __call__(self, request: web.Request) -> web.StreamResponse:
        """Respond with the scopes that the query names, by default with all scopes."""
        asked = request.query.getall("scope", list(_SELECTIONS))
        if not set(asked) <= _SELECTIONS.keys():
            return web.Response(status=400, text=f"Unknown scope. Choose from: {', '.join(_SELECTIONS)}.\n")
        wanted = dict.fromkeys(scope for name in asked for scope in _SELECTIONS[name])
        if self._slots.locked():
            return web.Response(status=503, text=f"{MAX_SCRAPES} scrapes are in progress. Try again later.\n")
        async with self._slots:
            pieces: list[bytes] = []
            for name in wanted:
                pieces += await self._scopes[name].text()
                await asyncio.sleep(0)
            return await _send(request, pieces)


async def _send(request: web.Request, pieces: Iterable[bytes]) -> web.StreamResponse:
    response = web.StreamResponse(headers={"Content-Type": _CONTENT_TYPE, "Vary": "Accept-Encoding"})
    if "gzip" in request.headers.get("Accept-Encoding", ""):
        response.headers["Content-Encoding"] = "gzip"
        pieces = _gzipped(pieces)
    try:
        async with asyncio.timeout(SEND_TIMEOUT):
            await response.prepare(request)
            pace = scrape_pace()
            for piece in pieces:
                if piece and request.method != "HEAD":
                    await response.write(piece)
                await pace.pause()
            await response.write_eof()
    except ConnectionError, TimeoutError:
        if request.transport is not None:
            request.transport.abort()
    return response


def _gzipped(pieces: Iterable[bytes]) -> Iterable[bytes]:
    """Compress at the fastest level, which aiohttp's own compression does not offer."""
    compressor = zlib.compressobj(zlib.Z_BEST_SPEED, wbits=GZIP_WINDOW)
    yield from map(compressor.compress, pieces)
    yield compressor.flush()

"""A node's HTTP routes for operators: `/health` for probes, `/status` as JSON, `/metrics` for Prometheus."""

import asyncio
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Any, Final, NamedTuple

import msgspec
from aiohttp import web
from aiohttp.typedefs import Handler

from kraft.process.clock import Clock
from kraft.server.broker.broker import BrokerServer
from kraft.server.config import NodeConfig
from kraft.server.config.model import Service
from kraft.server.controller.quorum_member import QuorumMember
from kraft.server.late import Late
from kraft.server.security.access_control import AccessControl
from kraft.server.security.audit import AuditLog
from kraft.server.security.sasl.authenticator import Authenticator
from kraft.server.security.tls.node_tls import NodeTls
from kraft.server.system.loop_watch import LoopWatch
from kraft.server.transport.server.routes import PROBES, RoutePermission, Routes
from kraft.version import __version__
from metadata.image import MetadataImage
from replication.follower import FollowerRole, OfflineRole
from replication.leader import LeaderRole
from replication.partition import LocalReplica

if TYPE_CHECKING:
    from kraft.server.processes.further import FurtherProcesses

STATUS_PARTITIONS_PER_STEP: Final = 500
_ROLE_NAMES: Final = {LeaderRole: "leader", FollowerRole: "follower", OfflineRole: "offline"}


class OperatorsPermissions(NamedTuple):
    """Who may call `/status` and `/metrics`."""

    status: RoutePermission
    metrics: RoutePermission


def operators_permissions(
    config: NodeConfig,
    authenticator: Authenticator,
    tls: NodeTls,
    image: Callable[[], MetadataImage],
    is_current: Callable[[], bool],
    control: AccessControl,
    clock: Clock,
) -> OperatorsPermissions:
    """The permissions of `/status` and `/metrics`."""
    if not config.needs_login:
        anybody = RoutePermission("anybody, since this node does not tell callers apart")
        return OperatorsPermissions(anybody, anybody)
    from kraft.server.security.http_logins import HttpLogins, KnownMetadata

    metadata = KnownMetadata(image, is_current)
    logins = HttpLogins(config.network.node_listener_name, authenticator, control, metadata, tls, clock)

    def permission(service: Service) -> RoutePermission:
        check = partial(logins.may_describe_cluster, admits_anonymous=config.admits_anonymous(service))
        return RoutePermission("users with DESCRIBE on the cluster", check)

    return OperatorsPermissions(permission("status"), permission("metrics"))


def add_health_route(
    routes: Routes,
    config: NodeConfig,
    broker: BrokerServer | None,
    tls: NodeTls,
    further: FurtherProcesses | None,
) -> None:
    """Add `/health`. A broker does not serve if clients refuse the certificate of each of its listeners."""
    listeners = {name for name, _ in config.network.advertised_listeners}

    async def health(_: web.Request) -> web.Response:
        serving = broker is None or (broker.serving and not listeners <= tls.out_of_date())
        serving = serving and (further is None or not further.not_serving())
        return web.json_response({"serving": serving}, status=200 if serving else 503)

    routes.add("GET", "/health", health, PROBES)


def add_status_routes(
    routes: Routes,
    permission: RoutePermission,
    node_id: int,
    cluster_id: str,
    member: QuorumMember | None,
    broker: BrokerServer | None,
    watch: LoopWatch,
    further: FurtherProcesses | None = None,
) -> None:
    """Add `/status`; a node has one role or both."""

    async def status(_: web.Request) -> web.Response:
        shown: dict[str, Any] = {
            "node_id": node_id,
            "cluster_id": cluster_id,
            "version": __version__,
            "loop": _loop(watch),
        }
        if member is not None:
            shown["controller"] = _controller(member)
        if broker is not None:
            shown["broker"] = await _broker(broker)
        if further is not None:
            shown["processes"] = further.described()
        # msgspec blocks the event loop for a sixth of the standard library's time.
        return web.Response(text=msgspec.json.encode(shown).decode(), content_type="application/json")

    routes.add("GET", "/status", status, permission)


def add_metrics_route(
    routes: Routes,
    permission: RoutePermission,
    config: NodeConfig,
    cluster_id: str,
    member: QuorumMember | None,
    broker: BrokerServer | None,
    watch: LoopWatch,
    tls: NodeTls,
    audit: AuditLog,
) -> None:
    """Add `/metrics`. The first scrape imports the exporter, on a thread."""

    def build() -> Handler:
        from kraft.server.metrics.exporter import Exporter

        return Exporter(
            config=config,
            cluster_id=cluster_id,
            member=member,
            broker=broker,
            watch=watch,
            tls=tls,
            audit=audit,
        )

    exporter = Late("kraft.server.metrics.exporter", build)

    async def metrics(request: web.Request) -> web.StreamResponse:
        return await (await exporter.get())(request)

    routes.add("GET", "/metrics", metrics, permission)


def _loop(watch: LoopWatch) -> dict[str, Any]:
    return {
        "longest_hold_ms": round(watch.longest * 1000, 1),
        "longest_hold_ms_recently": round(watch.recent * 1000, 1),
    }


def _controller(member: QuorumMember) -> dict[str, Any]:
    status = member.driver.status()
    return {
        "active": member.service.active,
        "leader_id": status.leader_id,
        "term": status.term,
        "is_voter": member.is_voter,
        "voters": list(member.driver.voters.ids),
        "metadata_offset": member.service.image.offset,
    }


async def _broker(broker: BrokerServer) -> dict[str, Any]:
    partitions = []
    for number, partition in enumerate(broker.replicas, 1):
        partitions.append(_partition(partition))
        if number % STATUS_PARTITIONS_PER_STEP == 0:
            await asyncio.sleep(0)
    return {
        "serving": broker.serving,
        "epoch": broker.controller.broker_epoch,
        "metadata_offset": broker.metadata.image.offset,
        "partitions": partitions,
    }


def _partition(partition: LocalReplica) -> dict[str, Any]:
    return {
        "topic": partition.topic,
        "partition": partition.index,
        "role": _ROLE_NAMES[type(partition.role)],
        "leader_epoch": partition.leader_epoch,
        "log_start_offset": partition.log.start_offset,
        "high_watermark": partition.high_watermark,
        "log_end_offset": partition.log.end_offset,
    }

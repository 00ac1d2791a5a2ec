"""The catalog's routes and the writer's supervisor. Each imports its code at first use."""

from collections.abc import Callable
from typing import TYPE_CHECKING, Final

from aiohttp import web
from aiohttp.typedefs import Handler

from kraft.server.broker.broker import BrokerServer
from kraft.server.config import NodeConfig
from kraft.server.late import Late
from kraft.server.transport.server.routes import RoutePermission
from kraft.server.transport.server.server import NodeServer

if TYPE_CHECKING:
    from kraft.server.iceberg.catalog import RestCatalog
    from kraft.server.security.http_callers import HttpCallers

_PATH: Final = r"/iceberg/{path:[\s\S]*}"


def add_catalog(
    server: NodeServer,
    permission: RoutePermission,
    broker: BrokerServer,
    callers: Callable[[], HttpCallers],
    http_api: Handler,
) -> Handler:
    """Add the catalog. Returns the handler for `http.api.listener`, which serves the API and the catalog."""

    def build() -> RestCatalog:
        from kraft.server.iceberg.catalog import RestCatalog

        return RestCatalog(broker, callers())

    catalog = Late("kraft.server.iceberg.catalog", build)

    async def respond(request: web.Request) -> web.StreamResponse:
        if not request.path.startswith("/iceberg/"):
            return await http_api(request)
        return await (await catalog.get()).respond(request)

    server.routes.add("*", _PATH, respond, permission)
    return respond


async def supervise_writer(
    broker: BrokerServer, callers: Callable[[], HttpCallers], config: NodeConfig
) -> None:
    """Run the writer of this broker's tables, until cancelled."""
    service = await broker.context.iceberg.when_loaded()
    from kraft.server.http_api.relay.dialing import Relay
    from kraft.server.iceberg.supervisor import Supervisor

    await Supervisor(broker, service, Relay(broker, callers()), config.process.log_format).run()

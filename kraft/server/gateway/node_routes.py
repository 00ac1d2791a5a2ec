"""The console's routes on a node. The first request imports the code that forwards requests."""

from typing import TYPE_CHECKING, Final

from aiohttp import web

from kraft.server.config import NodeConfig
from kraft.server.gateway.node_view import LocalClusterView
from kraft.server.security.tls.node_tls import NodeTls
from kraft.server.transport.server.routes import OWN_LOGIN
from kraft.server.transport.server.server import NodeServer

if TYPE_CHECKING:
    from kraft.server.gateway.forwarding import ConsoleGateway

_PATHS: Final = ("/", "/api", r"/api/{rest:[\s\S]*}", "/static/{rest:.*}")


def add_console_routes(
    server: NodeServer, config: NodeConfig, cluster_id: str, view: LocalClusterView, tls: NodeTls
) -> None:
    """Add the routes. The console's process ends with the application."""
    gateway: ConsoleGateway | None = None

    async def respond(request: web.Request) -> web.StreamResponse:
        nonlocal gateway
        if gateway is None:
            from kraft.server.gateway.forwarding import ConsoleGateway

            gateway = ConsoleGateway(config, cluster_id, view, tls)
        return await gateway.respond(request)

    async def close(_: web.Application) -> None:
        if gateway is not None:
            await gateway.close()

    for path in _PATHS:
        server.routes.add("*", path, respond, OWN_LOGIN)
    server.app.on_shutdown.append(close)  # ends live tails, for which the server would wait
    server.app.on_cleanup.append(close)

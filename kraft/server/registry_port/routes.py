"""The registry's routes on a broker. The first request imports the code that answers."""

from collections.abc import Callable
from typing import TYPE_CHECKING, Final

from aiohttp import web
from aiohttp.typedefs import Handler

from kraft.server.broker.network.memory_budget import MemoryAccount
from kraft.server.broker.registry.registry import Registry
from kraft.server.late import Late
from kraft.server.transport.server.routes import RoutePermission, Routes

if TYPE_CHECKING:
    from kraft.server.security.http_callers import HttpCallers

_ROOTS: Final = (
    "subjects|schemas|compatibility|config|mode|contexts|associations|v1/metadata|master_available"
)
_PATH: Final = r"/{path:/?(?:" + _ROOTS + r")(?:/[\s\S]*)?}"


def add_registry_routes(
    routes: Routes,
    permission: RoutePermission,
    registry: Registry,
    callers: Callable[[], HttpCallers],
    memory: MemoryAccount,
) -> Handler:
    """Add the routes, and return their handler."""

    def build() -> Handler:
        from kraft.server.registry_port.responder import Responder

        return Responder(registry.service, callers(), memory).respond

    responder = Late("kraft.server.registry_port.responder", build)

    async def respond(request: web.Request) -> web.StreamResponse:
        return await (await responder.get())(request)

    routes.add("*", _PATH, respond, permission)
    return respond

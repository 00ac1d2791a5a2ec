"""The API's routes on a broker, and its handlers for other brokers. Each imports its code at first use."""

from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING, Any, Final

from aiohttp import web
from aiohttp.typedefs import Handler

from kraft.server.broker.broker import BrokerServer
from kraft.server.http_api import FINISH_CALL, RELAY_CHANNEL
from kraft.server.late import Late
from kraft.server.transport.messages import CallResult
from kraft.server.transport.server.channel import ChannelReceiver, ServedChannel
from kraft.server.transport.server.link import Link
from kraft.server.transport.server.routes import RoutePermission
from kraft.server.transport.server.server import NodeServer

if TYPE_CHECKING:
    from kraft.server.http_api.api import HttpApi
    from kraft.server.security.http_callers import HttpCallers

Drain = Callable[[], Awaitable[None]]

_PATH: Final = r"/{path:(?:topics|brokers|consumers|queues|v3|http)(?:/[\s\S]*)?}"


def add_http_api(
    server: NodeServer, permission: RoutePermission, broker: BrokerServer, callers: Callable[[], HttpCallers]
) -> tuple[Handler, Drain]:
    """Add the API, which ends with the server. Returns the handler of its routes, and `HttpApi.drain`."""

    def build() -> HttpApi:
        from kraft.server.http_api.api import HttpApi

        return HttpApi(broker, callers())

    api = Late("kraft.server.http_api.api", build)

    async def respond(request: web.Request) -> web.StreamResponse:
        return await (await api.get()).respond(request)

    def relay(channel: ServedChannel) -> ChannelReceiver:
        from kraft.server.http_api.relay.serving import RelayReceiver

        return RelayReceiver(broker, callers(), channel)

    async def finish(_: Link, value: Any) -> CallResult:
        return CallResult(api.built and await api.built.services.queues.finish_for_peer(value))

    async def drain() -> None:
        if api.built is not None:
            await api.built.drain()

    async def close(_: web.Application) -> None:
        if api.built is not None:
            await api.built.close()

    server.routes.add("*", _PATH, respond, permission)
    server.handlers.handle_channel(RELAY_CHANNEL, relay)
    server.handlers.handle(FINISH_CALL, broker.broker_links.registered_only(finish))
    server.app.on_shutdown.append(close)  # ends long polls, for which the server would wait
    server.app.on_cleanup.append(close)
    return respond, drain

"""The console as an aiohttp application: the page, its files and the API, behind the guard."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, closing
from functools import partial
from typing import Final

from aiohttp import web
from aiohttp.typedefs import Handler, Middleware

from kraft.admin.console.api.dispatch import api_error, dispatch
from kraft.admin.console.guard import AccessRules, ApiError, RequestSlots
from kraft.admin.console.login.sessions import SessionStore
from kraft.admin.console.page_files import PageFiles
from kraft.admin.console.routes import ROUTES
from kraft.admin.console.state import ConsoleOptions, ConsoleState
from kraft.admin.operations.target import Target
from kraft.process.http_port import HttpPort

MAX_CONNECTIONS: Final = 256
"""A further caller displaces the oldest."""


def create_console(target: Target, options: ConsoleOptions) -> web.Application:
    """The application. The first request opens `target` if necessary, and the caller closes `target`."""
    console = ConsoleState(target, options)
    sessions = SessionStore(options.login, options) if options.login else None
    app = web.Application(middlewares=[_guarding(options.access)])
    app.on_cleanup.append(lambda _: console.close())
    if sessions is not None:
        app.on_cleanup.append(lambda _: sessions.close())
    for route in ROUTES:
        pattern = route.path.replace("}", ":[^/]+}")  # aiohttp's default excludes names with braces
        app.router.add_route(route.method, pattern, partial(dispatch, console, sessions, route))
    send_file = partial(_send_file, PageFiles())
    app.router.add_get("/", send_file)
    app.router.add_get("/static/{name:.+}", send_file)
    return app


async def _send_file(files: PageFiles, request: web.Request) -> web.StreamResponse:
    if (response := files.respond(request)) is None:
        raise web.HTTPNotFound
    return response


def _guarding(access: AccessRules | None) -> Middleware:
    slots = RequestSlots()

    @web.middleware
    async def guard(request: web.Request, handler: Handler) -> web.StreamResponse:
        try:
            if access is not None:
                access.check(request)
            with slots:
                return await handler(request)
        except (web.HTTPNotFound, web.HTTPMethodNotAllowed) as refusal:
            reason = f"there is no route {request.method} {request.path}"
            unknown = ApiError(refusal.status, "not_found", reason, "GET /api lists the routes.")
            if "Allow" in refusal.headers:
                unknown.headers["Allow"] = refusal.headers["Allow"]
            return unknown.response()
        except Exception as error:  # noqa: BLE001 - the root of every request
            return api_error(error).response()

    return guard


@asynccontextmanager
async def running(app: web.Application) -> AsyncIterator[HttpPort]:
    """Run the application without a listener. A caller that disconnects cancels its request."""
    port = HttpPort(app, lambda: MAX_CONNECTIONS, silent_seconds=60.0, shutdown_seconds=0.1, cancels=True)
    await port.start()
    try:
        yield port
    finally:
        await port.close()


@asynccontextmanager
async def serving(app: web.Application, host: str, port: int) -> AsyncIterator[str]:
    """Listen, and give the page's URL. Port 0 takes a free port. Raises OSError."""
    async with running(app) as http:
        with closing(await asyncio.get_running_loop().create_server(http.accept, host, port)) as server:
            bound, port, *_ = server.sockets[0].getsockname()
            reached = {"0.0.0.0": "127.0.0.1", "::": "::1"}.get(bound, bound)
            yield f"http://[{reached}]:{port}/" if ":" in reached else f"http://{reached}:{port}/"

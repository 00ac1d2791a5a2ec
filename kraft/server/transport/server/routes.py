"""The HTTP routes of a node, each with the permission that its callers need.

Whatever the permission, a browser must use a known host name. A page of another site can point its own name
at the node (DNS rebinding), and the browser would then let that page read the responses.
"""

from collections.abc import Awaitable, Callable, Sequence
from typing import Final

import msgspec
from aiohttp import web
from aiohttp.typedefs import Handler

from kraft.process.http_requests import is_from_browser, is_known_host
from kraft.server.transport.security import TLS_ON_ALL_NODES, LinkTls


class RoutePermission(msgspec.Struct, frozen=True, eq=False):
    """Who may call a route. `check` raises an HTTP error for all others.

    `allows_page` tells whether the user has opened the route to the request's page, under any host name.
    """

    name: str
    check: Callable[[web.Request], Awaitable[None]] | None = None
    allows_page: Callable[[web.Request], bool] = lambda _: False


PROBES: Final = RoutePermission("anybody, even without TLS or a certificate")
NODES: Final = RoutePermission("holders of the cluster's secret, which the handler verifies")
OWN_LOGIN: Final = RoutePermission("the users of the handler's own login")


def forbidden(reason: str) -> web.HTTPForbidden:
    """A refusal in the form that clients of the registry and of the HTTP API can show."""
    body = msgspec.json.encode({"error_code": 40301, "message": reason}).decode()
    return web.HTTPForbidden(text=body, content_type="application/json")


class Routes:
    """Registers routes, and admits requests. `refused` gets a reason and the caller's address.

    Browsers may use `localhost`, an IP address, and the `host_names`.
    """

    def __init__(
        self,
        app: web.Application,
        tls: LinkTls | None,
        refused: Callable[[str, str], None],
        host_names: Sequence[str] = (),
    ) -> None:
        self._host_names = host_names
        self._router = app.router
        self._tls = tls
        self._refused = refused
        self._permissions: dict[web.AbstractRoute, RoutePermission] = {}

    def add(self, method: str, path: str, handler: Handler, permission: RoutePermission) -> None:
        """Add a route. GET includes HEAD, and `*` is every method."""
        for verb in ("HEAD", "GET") if method == "GET" else (method,):
            self._permissions[self._router.add_route(verb, path, handler)] = permission

    def check_declared(self) -> None:
        """Raise TypeError if a route has reached the application by another way than `add`."""
        for route in self._router.routes():
            if route not in self._permissions:
                raise TypeError(f"{route} declares no permission: register the route with Routes.add")

    async def admit(self, request: web.Request) -> None:
        """Raise an HTTP error unless the caller has the route's permission."""
        permission = self._permissions.get(request.match_info.route)  # None: the router answers 404 or 405
        self._check_host_name(request, permission)
        if permission is PROBES:
            return
        if self._tls is not None:
            self._check_connection(request, self._tls)
        elif request.secure and permission is not NODES:  # see `LinkSecurity.lent_tls`
            raise web.HTTPBadRequest(text="This port has TLS only between nodes. Use http.\n")
        if permission is not None and permission.check is not None:
            await permission.check(request)

    def _check_host_name(self, request: web.Request, permission: RoutePermission | None) -> None:
        if not is_from_browser(request) or is_known_host(request.host.lower(), self._host_names):
            return
        if permission is None or not permission.allows_page(request):
            raise forbidden(
                "Browsers cannot use this host name. "
                "Use an IP address, or add the name to console.allowed.hosts."
            )

    def _check_connection(self, request: web.Request, tls: LinkTls) -> None:
        remote = request.remote or ""
        if not request.secure and not tls.is_optional:
            advice = TLS_ON_ALL_NODES if request.path.startswith("/kraft/") else "Use https."
            self._refused(f"{remote} speaks plain HTTP, and node.listener needs TLS. {advice}", remote)
            raise web.HTTPUpgradeRequired(
                text="This port needs TLS for everything except /health. Use https.\n"
            )
        if request.secure and tls.needs_certificate() and not request.get_extra_info("peercert"):
            self._refused(f"{remote} presented no certificate, and ssl.client.auth is required", remote)
            raise web.HTTPForbidden(
                text="This port needs a client certificate for everything except /health.\n"
            )

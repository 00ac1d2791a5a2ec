"""Who may call a broker's HTTP services for clients: the registry, the HTTP API and the Iceberg catalog.

These services share `node.listener` with the links between nodes, probes and Prometheus, which may need a
wider address than the user has chosen for the records. So on that port they answer only at the addresses of
the client listeners, and at loopback. A listener that the user names for one of them has no such limit.
"""

from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING, NamedTuple

from aiohttp import web

from kraft.process.http_requests import parsed_address
from kraft.server.broker.network.listener import Listeners
from kraft.server.transport.server.routes import RoutePermission, forbidden

if TYPE_CHECKING:
    from kraft.server.security.http_callers import HttpCallers


class ClientsPermissions(NamedTuple):
    """The permissions on `node.listener`, and on `schema.registry.listener` or `http.api.listener`."""

    on_node_listener: RoutePermission
    on_own_listener: RoutePermission


def clients_permissions(listeners: Listeners, callers: Callable[[], HttpCallers]) -> ClientsPermissions:
    """The handlers check the logins themselves."""

    def allows_page(request: web.Request) -> bool:
        return callers().origins.allows(request)

    async def check_address(request: web.Request) -> None:
        dialled, *_ = request.get_extra_info("sockname") or ("",)
        if not serves_clients_at(dialled, listeners.bound_hosts):
            raise forbidden(
                "This broker serves no clients at this address. Use an address of its listeners, "
                "or set schema.registry.listener or http.api.listener."
            )

    return ClientsPermissions(
        RoutePermission("clients at an address of the client listeners", check_address, allows_page),
        RoutePermission("clients at any address of the listener", None, allows_page),
    )


def serves_clients_at(dialled: str, bound_hosts: Iterable[str]) -> bool:
    """Whether an IP address of this machine is loopback, or reaches a socket on one of the `bound_hosts`."""
    address = parsed_address(dialled)
    if address is None:
        return False
    if address.is_loopback:
        return True
    for bound in filter(None, map(parsed_address, bound_hosts)):
        if bound == address or (bound.is_unspecified and bound.version == address.version):
            return True
    return False

"""Says in one line which listeners serve other machines without a login."""

from collections.abc import Iterable

from kraft.process.events import Events
from kraft.server.config import ListenerAddress, NodeConfig
from kraft.server.config.model import ANONYMOUS_ACCESS
from kraft.server.security.tls.node_tls import NodeTls


def without_login(config: NodeConfig, tls: NodeTls) -> list[ListenerAddress]:
    """The bound addresses of the file's listeners that serve anonymous callers."""
    network = config.network
    found = [
        listener
        for listener in network.listeners
        if not network.protocols[listener.name].uses_sasl and not tls.requires_certificate(listener.name)
    ]
    if config.needs_login and not config.settings[ANONYMOUS_ACCESS]:
        return found
    own = network.node_listener
    hosts = (own.host, *network.further_node_hosts)
    return found + [ListenerAddress(network.node_listener_name, own._replace(host=host)) for host in hosts]


def warn_if_reachable(listeners: Iterable[ListenerAddress]) -> None:
    """Log those of these listeners without a login that are not bound to loopback."""
    reachable = [
        f"{name}://{address._replace(host=address.host or '0.0.0.0')}"
        for name, address in listeners
        if not address.is_loopback
    ]
    if reachable:
        Events("listener").warning(
            "listener.open",
            listeners=",".join(reachable),
            reason="no authentication: anyone who can reach these addresses has access",
            advice="Listen on localhost, or see docs/security.md.",
        )

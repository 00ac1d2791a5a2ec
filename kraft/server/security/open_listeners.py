"""Says in one line which listeners serve other machines without a login."""

from collections.abc import Mapping

from kraft.process.events import Events
from kraft.server.config import Address, NodeConfig
from kraft.server.config.model import ANONYMOUS_ACCESS
from kraft.server.security.tls.node_tls import NodeTls


def without_login(config: NodeConfig, tls: NodeTls) -> dict[str, Address]:
    """The bound addresses of the file's listeners that serve anonymous callers, by name."""
    network = config.network
    found = {
        name: address
        for name, address in network.listeners
        if not network.protocols[name].uses_sasl and not tls.requires_certificate(name)
    }
    if config.needs_login and not config.settings[ANONYMOUS_ACCESS]:
        return found
    return found | {network.node_listener_name: network.node_listener}


def warn_if_reachable(listeners: Mapping[str, Address]) -> None:
    """Log those of these listeners without a login that are not bound to loopback."""
    reachable = [
        f"{name}://{address._replace(host=address.host or '0.0.0.0')}"
        for name, address in listeners.items()
        if not address.is_loopback
    ]
    if reachable:
        Events("listener").warning(
            "listener.open",
            listeners=",".join(reachable),
            reason="no authentication: anyone who can reach these addresses has access",
            advice="Listen on localhost, or see docs/security.md.",
        )

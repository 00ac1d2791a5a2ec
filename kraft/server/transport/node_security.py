"""Builds the security of a node's links from its configuration, and tries the node's own certificate."""

import ssl
from typing import TYPE_CHECKING

from kraft.process.events import Events
from kraft.server.config import NodeConfig
from kraft.server.security.tls.chains import shake_hands
from kraft.server.security.tls.node_tls import NodeTls
from kraft.server.transport.security import LinkSecurity, LinkTls, certificate_problem, tls_problem

if TYPE_CHECKING:
    from kraft.server.security.tls.contexts import ListenerTls


class _NodeListenerTls:
    """The `LinkTls` of a node's settings and current stores."""

    def __init__(self, config: NodeConfig, tls: NodeTls, listener: str | None = None) -> None:
        self._tls = tls
        self._name = listener or config.network.node_listener_name
        self._host = config.network.advertised_node_listener.host
        self._latest = tls.serving(self._name)
        self.is_optional = listener is None and bool(config.settings["node.tls.optional"])

    def server_context(self) -> ssl.SSLContext:
        context = self._current().server
        if context.verify_mode is ssl.CERT_REQUIRED:
            context.verify_mode = ssl.CERT_OPTIONAL  # `Routes` refuses such callers, except for probes
        return context

    def client_context(self) -> ssl.SSLContext:
        return self._current().client

    def needs_certificate(self) -> bool:
        return self._current().settings["ssl.client.auth"].lower() == "required"

    def own_name(self) -> str:
        return min(self._current().certificates[0].hosts, default=self._host).replace("*", "self")

    def _current(self) -> ListenerTls:
        self._latest = self._tls.current(self._name) or self._latest  # a client listener can be removed
        return self._latest


class LentTls(_NodeListenerTls):
    """The TLS of the inter-broker listener. Its clients share the contexts, which must stay as they are."""

    def server_context(self) -> ssl.SSLContext:
        return self._current().server


def link_security(config: NodeConfig, tls: NodeTls) -> LinkSecurity:
    """The security of `node.listener`. Warns if other nodes with the same settings would refuse this node."""
    previous = config.cluster.previous_secret
    links = _NodeListenerTls(config, tls) if config.network.node_protocol.uses_tls else None
    if reason := warning_about_peers(config, tls):
        Events("node").warning("config.warning", reason=reason)
    return LinkSecurity(links, None if previous is None else previous.reveal)


def warning_about_peers(config: NodeConfig, tls: NodeTls) -> str | None:
    """The warning, if other nodes with the same settings would refuse this node's certificate."""
    proofs = config.cluster.proofs
    address = config.network.advertised_node_listener
    if config.network.node_protocol.uses_tls:
        problem = problem_with_peers(_NodeListenerTls(config, tls), address.host)
    elif proofs is not None and (listener := proofs.between_brokers.tls_listener):
        problem = problem_with_peers(LentTls(config, tls, listener), address.host)
    else:
        return None
    return problem and f"other nodes may refuse this node at {address}: {problem}"


def problem_with_peers(tls: LinkTls, host: str) -> str | None:
    """The reason why a handshake of this node with itself at `host` fails, or None. Opens no connection."""
    try:
        shake_hands(tls.client_context(), tls.server_context(), host.rstrip("."))
    except ssl.SSLCertVerificationError as error:
        return certificate_problem(error)
    except ssl.SSLError as error:
        return f"{tls_problem(error)}."
    except ValueError:
        return "this name is not valid in a certificate."
    return None

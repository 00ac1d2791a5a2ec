"""Decides which Kafka clients a controller serves. The port must give nobody more than the brokers give.

- A node with an authorizer serves clients that log in, by certificate or by SASL. The ACLs decide the rest.
  There are no anonymous clients, whatever the ACLs grant `User:ANONYMOUS` for the sake of a plain listener.
- A node without an authorizer serves anybody, but only while nothing suggests that the cluster is secured.
  A controller's own file may lack all security, so the brokers' registrations, ACLs and users count too.
- With `anonymous.access=controller`, the port is like a listener of Kafka with the same protocol. So it asks
  for a SASL login only if its protocol has SASL, and the ACLs judge all others as `User:ANONYMOUS`. The same
  holds in the container image if the file leaves its controllers open.
"""

from typing import Final, NamedTuple

from msgspec.structs import replace

from kraft.server.config import Address, NodeConfig, SecurityProtocol
from kraft.server.config.sasl_model import OAUTHBEARER, PLAIN, SCRAM_SHA_256, SCRAM_SHA_512, ListenerSasl
from kraft.server.security.tls.node_tls import NodeTls
from metadata.configs.foreign_keys import listener_key_name
from metadata.image import MetadataImage

_MECHANISMS: Final = "sasl.enabled.mechanisms"


class AdminCaller(NamedTuple):
    """A client, as its connection shows it. `user` is the user of its certificate.

    `is_at_wider_address` tells that the client has dialled an address that the node binds only for other
    nodes, and that none of its client listeners has.
    """

    host: str
    is_encrypted: bool = False
    has_certificate: bool = False
    user: str | None = None
    is_at_wider_address: bool = False


class Admission:
    """The rules of one controller. `logins` are the SASL settings of its port, if the port has any."""

    def __init__(self, config: NodeConfig, tls: NodeTls) -> None:
        self._config = config
        self._tls = tls
        self._has_authorizer = bool(config.settings["authorizer.class.name"])
        has_sasl = config.network.node_protocol.uses_sasl
        is_open_in_file = config.cluster.is_secret_of_file and config.cluster.is_open
        self._admits_anonymous = (config.admits_anonymous("controller") or is_open_in_file) and not has_sasl
        self.logins = self._logins() if self._has_authorizer and not self._admits_anonymous else None

    def refusal(self, caller: AdminCaller, image: MetadataImage) -> str | None:
        """The reason why the caller is not served, with the remedy; None if the caller is served."""
        if not self._config.settings["controller.admin.enable"]:
            return "controller.admin.enable is false. Connect to a broker instead"
        if self._admits_anonymous:
            return self._refusal_of_connection(caller)
        if self._has_authorizer:
            return self._refusal_of_connection(caller) or self._refusal_of_login(caller, image)
        if self._is_secured(image):
            remedy = "Set authorizer.class.name, or anonymous.access=controller"
            return f"the cluster is secured, and this node has no authorizer. {remedy}"
        if self._brokers_are_local(image) and not Address(caller.host, 0).is_loopback:
            return "the brokers serve only their own machine. Run the client there"
        if caller.is_at_wider_address:
            return "no client listener has this address. Use one of theirs, or set node.listener"
        return None

    def may_change_configs(self, image: MetadataImage) -> bool:
        """False for anonymous clients before the first broker registers: that broker may be secured."""
        return self._has_authorizer or self._config.is_broker or bool(image.brokers)

    def _refusal_of_connection(self, caller: AdminCaller) -> str | None:
        network = self._config.network
        if not caller.is_encrypted and network.node_protocol.uses_tls:
            return "node.listener needs TLS. Set the client's security.protocol to SSL or SASL_SSL"
        if self._tls.requires_certificate(network.node_listener_name) and not caller.has_certificate:
            return "the client has no certificate, and ssl.client.auth is required"
        return None

    def _refusal_of_login(self, caller: AdminCaller, image: MetadataImage) -> str | None:
        network = self._config.network
        if not caller.is_encrypted and any(protocol.uses_tls for protocol in self._protocols(image)):
            return "the brokers have TLS, and node.listener has none. Encrypt the links between nodes"
        if caller.user is None and self.logins is None:
            key = listener_key_name(network.node_listener_name, _MECHANISMS)
            return f"this node has an authorizer, and no way to log in. Set {key} or ssl.client.auth"
        return None

    def _protocols(self, image: MetadataImage) -> set[SecurityProtocol]:
        """The protocols of this node's listeners, and of all brokers' secured listeners."""
        names = {name for broker in image.brokers.values() for _, name in broker.secured_listeners}
        return {*self._config.network.protocols.values(), *(SecurityProtocol[name] for name in names)}

    def _is_secured(self, image: MetadataImage) -> bool:
        has_accounts = len(image.acls) > 0 or bool(image.scram_credentials)
        return has_accounts or self._protocols(image) != {SecurityProtocol.PLAINTEXT}

    def _brokers_are_local(self, image: MetadataImage) -> bool:
        if self._config.is_broker:
            addresses = [address for _, address in self._config.network.listeners]
        else:
            brokers = image.brokers.values()
            addresses = [
                Address(endpoint.host, endpoint.port) for broker in brokers for endpoint in broker.endpoints
            ]
        return bool(addresses) and all(address.is_loopback for address in addresses)

    def _logins(self) -> ListenerSasl | None:
        """The logins that are enabled for this port, else those of a client listener.

        A client listener that needs a certificate beside the login lends its login to no other port.
        """
        config = self._config
        own = config.static.get(listener_key_name(config.network.node_listener_name, _MECHANISMS))
        if own is None and config.is_broker:
            listeners = config.sasl.listeners.items()
            lent = (
                listener.for_other_port()
                for name, listener in listeners
                if not self._tls.requires_certificate(name)
            )
            return next(lent, None)
        asked = {
            mechanism.strip()
            for mechanism in (config.static.get(_MECHANISMS, "") if own is None else own).split(",")
        }
        http = config.sasl.http
        lifetime_ms = config.settings["connections.max.reauth.ms"]
        assert isinstance(lifetime_ms, int)
        usable = {SCRAM_SHA_256: True, SCRAM_SHA_512: True, PLAIN: http.plain_users, OAUTHBEARER: http.oauth}
        mechanisms = {name: max(0, lifetime_ms) for name in usable if usable[name] and name in asked}
        return replace(http, mechanisms=mechanisms) if mechanisms else None

"""Checks that the links between nodes have the security that a configuration asks for.

Kafka's brokers replicate over a client listener. Here they replicate over `node.listener`, so that listener
must keep the promises of Kafka's inter-broker listener. `cluster.secret` stands in for SASL between nodes.
The container image can also take both from the file; see `file_proofs`.
"""

from typing import Final

from kraft.server.config.cluster import NodeRoles
from kraft.server.config.model import FileProofs, NetworkConfig
from kraft.server.config.reader import SettingsReader
from kraft.server.config.values import SecurityProtocol
from metadata.configs.foreign_keys import listener_key_name

_PROTOCOLS: Final = "listener.security.protocol.map"
_INTER_BROKER: Final = "security.inter.broker.protocol"
_OPTIONAL: Final = "node.tls.optional"


def _text(reader: SettingsReader, name: str) -> str:
    return reader.given[name].text.strip().upper() if name in reader.given else ""


def is_secured(reader: SettingsReader, network: NetworkConfig) -> bool:
    """Whether the node has an authorizer, or any listener with TLS or SASL."""
    plain = {SecurityProtocol.PLAINTEXT}
    asks_for_login = _text(reader, _INTER_BROKER).startswith("SASL") or _text(reader, "authorizer.class.name")
    return set(network.protocols.values()) != plain or bool(asks_for_login)


def needs_login(reader: SettingsReader, network: NetworkConfig) -> bool:
    """Whether the node tells callers apart: by an authorizer, by SASL, or by client certificates."""

    def asks_for_certificates(listener: str) -> bool:
        own = _text(reader, listener_key_name(listener, "ssl.client.auth"))
        return (own or _text(reader, "ssl.client.auth")) in {"REQUIRED", "REQUESTED"}

    return bool(_text(reader, "authorizer.class.name")) or any(
        protocol.uses_sasl or (protocol.uses_tls and asks_for_certificates(name))
        for name, protocol in network.protocols.items()
    )


def check_links(
    reader: SettingsReader, membership: NodeRoles, network: NetworkConfig, proofs: FileProofs | None
) -> None:
    """Refuse links that are weaker than the configuration asks for, and warn of all other weak links."""
    if _text(reader, _INTER_BROKER) not in {"", *SecurityProtocol.__members__}:
        reader.refuse(_INTER_BROKER, f"not a protocol. Use one of {', '.join(SecurityProtocol.__members__)}")
    if not reader.valid(_PROTOCOLS, "listeners", _INTER_BROKER):
        return
    name = network.node_listener_name
    is_optional = _text(reader, _OPTIONAL) == "TRUE"
    remedy = f"Set {name}:SSL in {_PROTOCOLS} on all nodes; docs/security.md has the steps"
    if name in dict(network.listeners) and network.node_protocol is not SecurityProtocol.PLAINTEXT:
        reader.refuse("listeners", f"{name} is the name of node.listener. Give this listener another name")
    elif network.node_protocol.uses_tls:
        if is_optional:
            reader.warn(
                _OPTIONAL, "links without TLS are still accepted. Remove the setting once all nodes have TLS"
            )
    elif proofs is not None and proofs.between_brokers.tls_listener:
        return  # each kind of link is encrypted if Kafka's would be
    elif (key := _asks_for_tls(reader, network)) and not _is_on_one_machine(membership, network):
        reader.refuse(key, f"requires TLS between brokers, which replicate over node.listener. {remedy}")
    elif is_optional:
        reader.warn(_OPTIONAL, f"has no effect, since node.listener has no TLS. {remedy}")
    elif is_secured(reader, network):
        reader.warn(
            _PROTOCOLS,
            "links between nodes are NOT ENCRYPTED: records, stored credentials and HTTP logins cross "
            f"node.listener in plain text. {remedy}",
        )


def _is_on_one_machine(membership: NodeRoles, network: NetworkConfig) -> bool:
    """Whether this is a local cluster with TLS for its clients. Its replication crosses no network."""
    has_tls = any(protocol.uses_tls for protocol in network.protocols.values())
    return has_tls and (membership.has_local_quorum or membership.is_whole_cluster)


def _asks_for_tls(reader: SettingsReader, network: NetworkConfig) -> str | None:
    """The key that asks for TLS between brokers, or None."""
    of_listener = network.protocols.get(_text(reader, "inter.broker.listener.name"))
    if of_listener is not None and of_listener.uses_tls:
        return "inter.broker.listener.name"
    return _INTER_BROKER if _text(reader, _INTER_BROKER).endswith("SSL") else None

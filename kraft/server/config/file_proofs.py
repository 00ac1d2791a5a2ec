"""Reads how nodes prove who they are if their file was written for Kafka, and so has no `cluster.secret`.

Kafka guards two kinds of traffic separately: calls to controllers by the controller listener, and replication
by the inter-broker listener. A controller's file need not have the brokers' certificates or passwords, so no
single proof fits all links. Each kind of link therefore asks for what its listener in Kafka asks for. A file
without a controller listener, as with ZooKeeper, has the rules of the inter-broker listener on all links.

A login is proven as a secret is, by the handshake of `kraft.server.transport`, and the password is never
sent. `kraft.server.transport.link_gate` enforces the proofs, and docs/containers.md has them as a table.
"""

import hashlib
from contextlib import suppress
from functools import lru_cache
from typing import Final

from msgspec.structs import replace

from kafkawire.access.acls import ANONYMOUS
from kafkawire.access.authorizer import parse_super_users
from kraft.client.security.jaas import LoginModule, parse_modules, parse_sections
from kraft.server.config.cluster import NodeRoles, is_of_image
from kraft.server.config.files import read_text
from kraft.server.config.machine import MachineDefaults
from kraft.server.config.model import FileProofs, LinkProof, NetworkConfig
from kraft.server.config.network import NODE
from kraft.server.config.reader import SettingsReader
from kraft.server.config.setting import ConfigError
from kraft.server.config.values import PUBLIC_SECRET, Role, Secret
from metadata.configs.foreign_keys import listener_key_name
from metadata.configs.sasl_keys import JAAS_FILE

_MECHANISM_KEYS: Final = {
    Role.CONTROLLER: "sasl.mechanism.controller.protocol",
    Role.BROKER: "sasl.mechanism.inter.broker.protocol",
}
_PASSWORD_OPTIONS: Final = {"plain": "password", "scram": "password", "oauthbearer": "clientSecret"}
"""The JAAS option that each family of mechanisms logs in with. Kafka's default, GSSAPI, uses none."""


class _NoProofError(Exception):
    """The file asks for a proof that nodes cannot give each other."""


def read_proofs(
    reader: SettingsReader,
    membership: NodeRoles,
    network: NetworkConfig,
    machine: MachineDefaults,
    secret: Secret | None,
) -> FileProofs | None:
    """The proofs of a secured node. None if only `cluster.secret` can protect its links.

    A given `secret` replaces the logins and certificates, and the file then only supplies the encryption.
    """
    if not machine.stands_in_for_kafka or not is_of_image(reader, membership, machine):
        return None
    file = _File(reader, network, machine)
    if secret is not None:
        is_on_one_machine = membership.has_local_quorum or membership.is_whole_cluster
        may_cross_network = machine.meets_in_zookeeper or not is_on_one_machine
        return file.encryption(secret) if may_cross_network else None
    try:
        proofs = file.proofs()
    except _NoProofError:
        return None
    # Most files with one controller have one node. Nothing is gained by opening that node to others.
    seems_alone = membership.is_whole_cluster and not (machine.meets_in_zookeeper or file.has_replicas())
    return None if seems_alone and proofs.to_controllers.is_open else proofs


class _File:
    """Looks at settings that other readers take and check."""

    def __init__(self, reader: SettingsReader, network: NetworkConfig, machine: MachineDefaults) -> None:
        self._given = reader.given
        self._network = network
        self._passwords = machine.node_passwords
        self._own = network.node_listener_name
        self._has_controller_listener = self._own != NODE or network.node_protocol.uses_tls
        name = self._text("inter.broker.listener.name") or self._text("security.inter.broker.protocol")
        self._inter_broker = (name or "PLAINTEXT").upper()

    def has_replicas(self) -> bool:
        """Whether a replication factor shows that the file has further brokers."""
        factors = (self._text(key) for key in self._given if key.endswith("replication.factor"))
        return any(factor.isdecimal() and int(factor) > 1 for factor in factors)

    def encryption(self, secret: Secret) -> FileProofs | None:
        """The inter-broker listener's TLS, if `node.listener` has none."""
        protocol = self._network.protocols.get(self._inter_broker)
        if self._network.node_protocol.uses_tls or protocol is None or not protocol.uses_tls:
            return None
        encrypted = LinkProof(secret, self._inter_broker)
        return FileProofs(LinkProof(secret) if self._has_controller_listener else encrypted, encrypted)

    def proofs(self) -> FileProofs:
        """Raises _NoProofError."""
        if not self._has_controller_listener:
            proof = self._proof(self._inter_broker, Role.BROKER)
            return FileProofs(proof, proof)
        to_controllers = self._proof(self._own, Role.CONTROLLER)
        if not self._network.listeners:
            return FileProofs(to_controllers, to_controllers)
        return FileProofs(to_controllers, self._between_brokers(to_controllers))

    def _between_brokers(self, to_controllers: LinkProof) -> LinkProof:
        """The controllers' proof, and whatever the inter-broker listener adds. One port has one kind of TLS.

        Kafka's controllers let a caller change every listener, so their proof also suffices for replication.
        """
        if not to_controllers.is_open:
            lent = self.encryption(to_controllers.secret)
            return to_controllers if lent is None else lent.between_brokers
        wanted = self._proof(self._inter_broker, Role.BROKER)
        if to_controllers.tls_listener is None:
            return wanted
        if wanted.needs_certificate:
            raise _NoProofError
        return replace(to_controllers, secret=wanted.secret)

    def _proof(self, listener: str, role: Role) -> LinkProof:
        protocol = self._network.protocols.get(listener)
        if protocol is None:
            raise _NoProofError
        shared = "" if protocol.uses_sasl else self._text("ssl.client.auth")  # KIP-684
        client_auth = (self._text(listener_key_name(listener, "ssl.client.auth")) or shared).lower()
        denies_anonymous = self._denies_anonymous() and not protocol.uses_sasl
        proof = LinkProof(
            self._login(listener, role) if protocol.uses_sasl else PUBLIC_SECRET,
            listener if protocol.uses_tls else None,
            protocol.uses_tls
            and (client_auth == "required" or (client_auth == "requested" and denies_anonymous)),
        )
        if proof.is_open and self._denies_anonymous():
            raise _NoProofError
        return proof

    def _denies_anonymous(self) -> bool:
        return (
            bool(self._text("authorizer.class.name"))
            and ANONYMOUS not in parse_super_users(self._text("super.users"))
            and self._text("allow.everyone.if.no.acl.found").lower() != "true"
        )

    def _login(self, listener: str, role: Role) -> Secret:
        """The secret that stands for the password with which a node logs in at this listener."""
        mechanism = self._text(_MECHANISM_KEYS[role]).lower()
        family = mechanism.partition("-")[0]
        # A section may also have the password of a mechanism that only clients use.
        modules = self._modules(listener, mechanism) if family in _PASSWORD_OPTIONS else []
        for module in sorted(modules, key=lambda module: not module.name.lower().startswith(family)):
            if password := module.options.get(_PASSWORD_OPTIONS[family]):
                return _stretched(password.encode(errors="replace"))
        if (of_script := self._passwords.get(role)) is None:
            raise _NoProofError
        return of_script if of_script == PUBLIC_SECRET else _stretched(of_script.reveal())

    def _modules(self, listener: str, mechanism: str) -> list[LoginModule]:
        """The JAAS entry, in the order of Kafka's `JaasContext.loadServerContext`."""
        with suppress(ValueError, ConfigError):
            if entry := self._text(listener_key_name(listener, f"{mechanism}.sasl.jaas.config")):
                return parse_modules(entry)
            if path := self._text(JAAS_FILE):
                sections = parse_sections(read_text(path))
                return sections.get(f"{listener.lower()}.KafkaServer") or sections.get("KafkaServer", [])
        return []

    def _text(self, key: str) -> str:
        return self._given[key].text.strip() if key in self._given else ""


@lru_cache(2)
def _stretched(password: bytes) -> Secret:
    """A slow hash, since an eavesdropper can test guesses against a handshake, as against SCRAM's."""
    return Secret(hashlib.scrypt(password, salt=b"kraft node login", n=1 << 14, r=8, p=1, dklen=32).hex())

"""The parsed configuration of a node."""

from collections.abc import Callable, Mapping
from ipaddress import IPv4Address, IPv4Network
from typing import Final, Literal

import msgspec

from kraft.process.events import LogFormat
from kraft.server.config.sasl_model import SaslConfig
from kraft.server.config.values import (
    PUBLIC_SECRET,
    Address,
    ListenerAddress,
    Role,
    Secret,
    SecurityProtocol,
    VoterAddress,
)
from metadata.configs.keys import ConfigValue

ANONYMOUS_ACCESS: Final = "anonymous.access"
Service = Literal["metrics", "status", "registry", "http", "controller"]
"""The services that `anonymous.access` can name."""
ANONYMOUS_USERS: Final[Mapping[Service, str]] = {
    "registry": "anonymous.registry.user",
    "http": "anonymous.http.user",
}
"""The keys that name the user of a service's anonymous callers."""


class LinkProof(msgspec.Struct, frozen=True):
    """What one kind of link must prove: a secret, the TLS of a listener, and a certificate for it."""

    secret: Secret
    tls_listener: str | None = None
    needs_certificate: bool = False

    @property
    def is_open(self) -> bool:
        """Whether anybody can give the proof."""
        return self.secret == PUBLIC_SECRET and not self.needs_certificate


class FileProofs(msgspec.Struct, frozen=True):
    """The proofs that a file for Kafka supplies; see `kraft.server.config.file_proofs`."""

    to_controllers: LinkProof
    between_brokers: LinkProof


class ClusterConfig(msgspec.Struct, frozen=True):
    """The settings that all nodes share. `data_directories` supplies a missing `cluster_id`."""

    voters: tuple[VoterAddress, ...]
    secret: Secret
    cluster_id: str | None = None
    bootstrap_servers: tuple[Address, ...] = ()
    """Controllers that a node asks for the voters. A controller with empty `voters` starts as a learner."""
    previous_secret: Secret | None = None
    proofs: FileProofs | None = None
    is_secret_of_file: bool = False
    """Whether `secret` comes from `proofs`, and not from `cluster.secret`."""
    keeps_voters_odd: bool = False
    """Whether learners that ask to vote must wait until they make three or five voters."""
    later_servers: Callable[[], tuple[Address, ...]] = tuple
    """Further `bootstrap_servers`, which become known while the node runs."""

    @property
    def is_open(self) -> bool:
        """Whether anybody can pass for a node."""
        needs_certificate = self.proofs is not None and self.proofs.to_controllers.needs_certificate
        return PUBLIC_SECRET in (self.secret, self.previous_secret) and not needs_certificate

    @property
    def seed(self) -> Secret:
        """The source of values that strangers see, such as the cluster id. They must reveal no password."""
        return PUBLIC_SECRET if self.is_secret_of_file else self.secret


PUBLISHED_LISTENER: Final = "PUBLISHED_PORT"
"""The name under which a broker registers the address of its `PublishedPort`."""


class PublishedPort(msgspec.Struct, frozen=True):
    """Further advertised addresses of a container's listener: for the host, and for each network."""

    listener: str
    advertised: Address
    networks: tuple[IPv4Network, ...]
    gateways: frozenset[IPv4Address]
    further_hosts: tuple[str, ...] = ()
    """The container's addresses in its other networks, besides the one that the listener advertises."""

    @property
    def addresses(self) -> dict[str, Address]:
        """The addresses to register beside the listener's own, each under a name of its own."""
        further = enumerate(self.further_hosts, 2)
        in_networks = {f"NETWORK_{number}": Address(host, self.advertised.port) for number, host in further}
        return {PUBLISHED_LISTENER: self.advertised, **in_networks}

    def name_for(self, client: str, own: str) -> str:
        """The name of the address for a connection from the address `client` to the address `own`."""
        if self.is_used_by(client, own):
            return PUBLISHED_LISTENER
        dialled = own.removeprefix("::ffff:")
        return next((name for name, at in self.addresses.items() if at.host == dialled), self.listener)

    def is_used_by(self, client: str, own: str) -> bool:
        """Whether a connection from the address `client` to the address `own` has come through the host.

        Such a connection comes from a gateway or from beyond, or from a forwarder inside the container.
        """
        try:
            address = IPv4Address(client.removeprefix("::ffff:"))
        except ValueError:
            return client == own
        is_neighbour = address not in self.gateways and any(address in network for network in self.networks)
        return client == own or not is_neighbour


class NetworkConfig(msgspec.Struct, frozen=True):
    """A node's bound and advertised addresses. A pure controller has no `listeners`."""

    listeners: tuple[ListenerAddress, ...]
    advertised_listeners: tuple[ListenerAddress, ...]
    node_listener: Address
    advertised_node_listener: Address
    protocols: Mapping[str, SecurityProtocol]
    """The protocol of each listener by name, `node_listener_name` included."""
    node_listener_name: str
    """The name of `node_listener`: NODE, or its name in `controller.listener.names`."""
    registry_listener: Address | None = None
    http_api_listener: Address | None = None
    published_port: PublishedPort | None = None
    is_in_container: bool = False
    further_node_hosts: tuple[str, ...] = ()
    """The hosts that a `node.listener` which the user has not named binds beside its own."""
    has_widened_node_listener: bool = False
    """Whether `node.listener` binds all interfaces, although the user has not named it."""

    @property
    def node_protocol(self) -> SecurityProtocol:
        return self.protocols[self.node_listener_name]

    @property
    def advertised_hosts(self) -> tuple[str, ...]:
        return (self.advertised_node_listener.host, *(at.host for _, at in self.advertised_listeners))


class ProcessConfig(msgspec.Struct, frozen=True):
    """The settings by which the process reports to its supervisor."""

    log_format: LogFormat = LogFormat.HUMAN
    ready_fd: int | None = None
    notify_socket: str | None = None
    """systemd's `$NOTIFY_SOCKET`."""
    processes: int = 1
    """The broker processes of the node, the first included."""


class NodeConfig(msgspec.Struct, frozen=True):
    """A node's configuration.

    `settings` has every key of the table, typed. `static` has the text of explicitly set, non-secret keys,
    for `metadata.configs.keys.ConfigLayers`. `ignored` lists Kafka's keys with no effect here.
    """

    node_id: int
    roles: frozenset[Role]
    cluster: ClusterConfig
    network: NetworkConfig
    log_dirs: tuple[str, ...]
    metadata_dir: str
    rack: str | None
    settings: Mapping[str, ConfigValue]
    static: Mapping[str, str]
    ignored: tuple[str, ...] = ()
    warnings: tuple[str, ...] = ()
    process: ProcessConfig = msgspec.field(default_factory=ProcessConfig)
    sasl: SaslConfig = SaslConfig()
    secrets: Mapping[str, Secret] = {}
    """The given passwords and keys, by the full name of their key. `settings` and `static` lack them."""
    needs_login: bool = False
    """Whether the node has an authorizer, or any listener with SASL or client certificates."""
    is_member: bool = False
    """Whether the node has founded or joined its cluster by `--init` or `--join`."""
    is_set_up_single: bool = False
    """Whether a member would create a cluster on an empty disk, and its settings say that it stays alone."""
    former_address: Address | None = None
    """The node listener that a member advertised before this start."""
    anchor: tuple[int, int] | None = None
    """See `MembershipFile.anchor`."""
    requires_tls: bool = False
    """Whether every listener must have TLS, as in a cluster made with `--secure`."""
    process_of: int | None = None
    """The id of the node that runs this broker as a further process."""
    disposable_log_dirs: tuple[str, ...] = ()
    """Those of `log_dirs` that end with the node's container. Only the image knows any."""

    @property
    def is_broker(self) -> bool:
        return Role.BROKER in self.roles

    @property
    def is_controller(self) -> bool:
        return Role.CONTROLLER in self.roles

    @property
    def host_names(self) -> tuple[str, ...]:
        """The names that a browser may use for this node, besides `localhost` and IP addresses."""
        allowed = self.settings["console.allowed.hosts"]
        assert isinstance(allowed, tuple | None)
        return (*(allowed or ()), *self.network.advertised_hosts)

    def admits_anonymous(self, service: Service) -> bool:
        """Whether `anonymous.access` names the service."""
        named = self.settings[ANONYMOUS_ACCESS]
        return isinstance(named, tuple) and service in named

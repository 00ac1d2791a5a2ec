"""Reads a node's cluster membership: id, roles, controllers and the secret."""

from collections.abc import Callable, Sequence
from typing import Final, NamedTuple

from kraft.server.config.machine import MachineDefaults, random_secret, read_secret
from kraft.server.config.model import ClusterConfig, FileProofs
from kraft.server.config.reader import SettingsReader
from kraft.server.config.setting import SettingSource
from kraft.server.config.values import (
    PUBLIC_SECRET,
    Address,
    Role,
    Secret,
    VoterAddress,
    parse_items,
    parse_node_id,
    parse_roles,
    parse_secret,
    parse_servers,
    parse_text,
    parse_voters,
)

_VOTERS: Final = "controller.quorum.voters"
_BOOTSTRAP: Final = "controller.quorum.bootstrap.servers"
_STANDALONE: Final = "controller.quorum.standalone"
_PREVIOUS: Final = "cluster.secret.previous"
MEMBERSHIP_KEYS: Final = ("node.id", "broker.id", "process.roles", _VOTERS, _BOOTSTRAP)

_SET_SECRET: Final = "to the same 16 or more characters on all nodes"


class NodeRoles(NamedTuple):
    """A node's id and roles, and the controllers that its configuration names."""

    node_id: int
    roles: frozenset[Role]
    voters: tuple[VoterAddress, ...]
    bootstrap_servers: tuple[Address, ...]
    written_for_kafka: bool
    """Whether `cluster.secret` is missing or comes from a `KAFKA_…` variable."""

    @property
    def controllers(self) -> Sequence[Address]:
        """The addresses of the voters, or else of the bootstrap servers."""
        return [voter.address for voter in self.voters] or self.bootstrap_servers

    @property
    def voter_address(self) -> Address | None:
        """This node's address among the voters."""
        return dict(self.voters).get(self.node_id)

    @property
    def is_whole_cluster(self) -> bool:
        """Whether the node is a broker, and may be the only controller."""
        return self.roles == frozenset(Role) and len(self.controllers) <= 1

    @property
    def has_local_quorum(self) -> bool:
        """Whether controllers are named, and all by loopback addresses."""
        return bool(self.controllers) and all(address.is_loopback for address in self.controllers)


def read_membership(reader: SettingsReader) -> NodeRoles:
    """Read the node's id, roles and controllers, and check that they agree."""
    roles = reader.take("process.roles", parse_roles) or frozenset(Role)
    voters = reader.take(_VOTERS, parse_voters) or ()
    several = _BOOTSTRAP in reader.given and len(parse_items(reader.given[_BOOTSTRAP].text)) > 1
    if voters or (Role.CONTROLLER in roles and not several):
        servers = reader.take_or_warn(_BOOTSTRAP, parse_servers)
    else:
        servers = reader.take(_BOOTSTRAP, parse_servers)
    secrets = reader.given.keys() & {"cluster.secret", "cluster.secret.file"}
    for_kafka = all(reader.given[name].source is SettingSource.KAFKA_VARIABLE for name in secrets)
    membership = NodeRoles(_node_id(reader), roles, voters, servers or (), for_kafka)
    if reader.valid(*MEMBERSHIP_KEYS) and (problem := _problem_with_voters(membership)):
        reader.refuse(_VOTERS, problem)
    return membership


def _node_id(reader: SettingsReader) -> int:
    node_id = reader.take("node.id", parse_node_id)
    broker_id = reader.take("broker.id", lambda text: None if text == "-1" else parse_node_id(text))
    if node_id is None and broker_id is None and reader.valid("node.id", "broker.id"):
        reader.refuse("node.id", "not set. Set it in the file, with --set node.id=1 or with KRAFT_NODE_ID")
    if node_id is not None and broker_id not in {None, node_id}:
        reader.refuse("broker.id", f"differs from node.id={node_id}. Remove broker.id")
    return (broker_id or 0) if node_id is None else node_id


def _problem_with_voters(membership: NodeRoles) -> str | None:
    if Role.CONTROLLER in membership.roles:
        if membership.voters and membership.voter_address is None:
            return f"controller {membership.node_id} is not listed. Add it, or set process.roles=broker"
    elif membership.voter_address is not None:
        return f"node {membership.node_id} is listed but is not a controller. Change node.id or process.roles"
    elif not membership.voters and not membership.bootstrap_servers:
        return f"not set, so the broker cannot find its controllers. Set either this setting or {_BOOTSTRAP}"
    return None


def read_cluster(
    reader: SettingsReader,
    membership: NodeRoles,
    own: Address,
    machine: MachineDefaults,
    proofs_beside: Callable[[Secret | None], FileProofs | None],
    *,
    is_secured: bool,
) -> ClusterConfig:
    """Read the cluster's id, its secret, and the first voters. `own` is this node's address.

    A node that `is_secured` is refused a secret that everybody knows, unless its file supplies the proofs.
    `proofs_beside` reads them, and takes the given secret.
    """
    voters = _first_voters(reader, membership, own)
    secret = reader.take("cluster.secret", parse_secret, secret=True) or reader.take(
        "cluster.secret.file", read_secret
    )
    is_valid = reader.valid(*MEMBERSHIP_KEYS, "cluster.secret", "cluster.secret.file")
    proofs = proofs_beside(secret) if is_secured and is_valid else None
    of_file = proofs.to_controllers if proofs is not None and secret is None else None
    if of_file is not None and of_file.is_open:
        _warn_of_open_nodes(reader)
    elif of_file is None and secret is None and is_valid:
        secret = _default_secret(reader, membership, machine, is_secured=is_secured)
    cluster_id = reader.take("cluster.id", parse_text)
    previous = reader.take(_PREVIOUS, parse_secret, secret=True)
    if is_secured and PUBLIC_SECRET in (secret, previous):
        key = "cluster.secret" if secret == PUBLIC_SECRET else _PREVIOUS
        reader.refuse(
            key, "this secret is public, and opens a secured node to anybody. Change the secret first"
        )
    elif previous is not None:
        reader.warn(
            _PREVIOUS,
            "still grants access to this node. Remove the setting once all nodes have the new secret",
        )
    return ClusterConfig(
        voters,
        of_file.secret if of_file is not None else secret or random_secret(),
        cluster_id,
        membership.bootstrap_servers,
        previous,
        proofs,
        is_secret_of_file=of_file is not None,
        keeps_voters_odd=machine.meets_in_zookeeper,
    )


def _first_voters(reader: SettingsReader, membership: NodeRoles, own: Address) -> tuple[VoterAddress, ...]:
    """The configured voters. A controller that names no other controller is a quorum of one."""
    if Role.CONTROLLER not in membership.roles:
        return membership.voters
    is_standalone = _STANDALONE in reader.given and reader.given[_STANDALONE].text.strip().lower() == "true"
    if is_standalone and len(membership.voters) > 1:
        reader.refuse(
            _STANDALONE,
            f"creates a quorum with one voter, but {_VOTERS} lists several. Remove one of the settings",
        )
    is_alone = all(named == own for named in membership.bootstrap_servers)
    if not membership.voters and (is_standalone or is_alone):
        return (VoterAddress(membership.node_id, own),)
    return membership.voters


def _default_secret(
    reader: SettingsReader,
    membership: NodeRoles,
    machine: MachineDefaults,
    *,
    is_secured: bool,
) -> Secret | None:
    """The default of `cluster.secret`. None if the node needs no peer, or the configuration is refused."""
    why = "nodes need it to authenticate each other"
    may_be_open = is_of_image(reader, membership, machine) and not is_secured
    # Containers share no home folder, even on the host's network. And a compose file may have further brokers
    # beside its only controller.
    is_open_container = may_be_open and machine.stands_in_for_kafka
    if membership.has_local_quorum and not is_open_container and not machine.meets_in_zookeeper:
        try:
            return machine.local_secret()
        except (OSError, ValueError) as error:
            why = f"a generated secret cannot be shared ({error})"
            may_be_open = False
    if membership.is_whole_cluster and not is_open_container and not machine.meets_in_zookeeper:
        return None
    if may_be_open:  # the compose files of Kafka's image ask for plaintext between nodes, and have no secret
        _warn_of_open_nodes(reader)
        return PUBLIC_SECRET
    if is_secured and machine.stands_in_for_kafka:
        why = f"{why}: the listeners between nodes have no password or certificate that can replace it"
    elif is_secured:
        why = f"{why}: certificates and SASL logins do not replace the secret"
    reader.refuse("cluster.secret", f"not set, and {why}. Set it {_SET_SECRET}, or use cluster.secret.file")
    return None


def is_of_image(reader: SettingsReader, membership: NodeRoles, machine: MachineDefaults) -> bool:
    """Whether the node's peers are named as for Kafka's image: by its variables, or by a file in ours."""
    quorum = reader.given.get(_VOTERS if membership.voters else _BOOTSTRAP)
    if machine.meets_in_zookeeper or quorum is None or not membership.controllers:
        return machine.meets_in_zookeeper
    return quorum.source is SettingSource.KAFKA_VARIABLE or (
        quorum.source is SettingSource.FILE and machine.stands_in_for_kafka
    )


def _warn_of_open_nodes(reader: SettingsReader) -> None:
    reader.warn(
        "cluster.secret",
        "not set, so NODES ARE NOT AUTHENTICATED: anyone who reaches node.listener can join the cluster "
        f"and change its data. Set KAFKA_CLUSTER_SECRET {_SET_SECRET}",
    )

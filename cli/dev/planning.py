"""Turns the options of `dev` into a cluster that has not started yet."""

import re
from pathlib import Path

import msgspec

from cli.dev.assignments import read_assignments
from cli.dev.brokers import BROKER_KEYS, with_own_settings
from cli.dev.kafka_data import with_kafkas_data
from cli.dev.options import DevOptions
from cli.dev.prepared import PreparedCluster
from cli.dev.report import Say
from kraft.launch.children import StartError, reserve_port
from kraft.launch.development import timing_settings
from kraft.launch.forking import ForkServer
from kraft.launch.local_cluster import (
    HOST,
    MAX_NODES,
    PER_NODE_KEYS,
    ClusterPlan,
    LocalCluster,
    plan_cluster,
    with_container_listeners,
    with_http_api,
    with_registry,
)
from kraft.launch.secure import ADMIN, PASSWORD_FILE
from kraft.process.bind_errors import bind_failure
from kraft.process.random_ids import random_id
from kraft.server.binding import LOOPBACKS, bind_addresses
from kraft.server.config import ConfigError
from kraft.server.config.model import ANONYMOUS_ACCESS
from kraft.server.config.start import identity_exists
from logstore.checkpoints import META_PROPERTIES, MetaPropertiesError, read_meta_properties
from logstore.disk.storage import LocalStorage
from metadata.configs.takeover_keys import TAKE_OVER

CONSOLE_PORT_DISTANCE = 1000
"""The console's port is this far below `--port`. The ports above belong to further brokers."""
CONTAINER_PORT_DISTANCE = 10_000
"""The first port for containers is this far above `--port`, if such a port exists."""
CONSOLE_WRITES = {"console.writes.enable": "true"}
"""The console listens only on loopback, where every client of the brokers may change the same things."""
_REGISTRY_PORT = 8081
_FIRST_USER_PORT = 1024
_PORTS = range(65536)
_LISTENER_KEYS = frozenset({"advertised.listeners", "listener.security.protocol.map"})


def prepare_cluster(
    options: DevOptions, directory: Path, say: Say, forks: ForkServer | None = None
) -> PreparedCluster:
    """Check the options against the ports and the kept data. Raises ValueError, ConfigError or StartError."""
    of_compose = {
        "--profile": options.profiles,
        "--env-file": options.env_files,
        "--service": options.services,
    }
    for flag in filter(of_compose.__getitem__, of_compose):
        raise ConfigError(f"{flag}: belongs to a Compose file. Add --compose FILE.")
    numbers = [str(number) for number in range(1, min(options.brokers, MAX_NODES) + 1)]
    assignments = read_assignments(options.assignments, numbers, PER_NODE_KEYS - BROKER_KEYS)
    given = {key: text for key, text in assignments.shared.items() if key not in BROKER_KEYS}
    plan = plan_cluster(options.controllers, options.brokers, directory.absolute(), options.port or None)
    plan = with_own_settings(plan, assignments, options)
    if (on_kafkas := with_kafkas_data(plan, is_asked=options.take_over)) is not None:
        plan = on_kafkas
        given = {TAKE_OVER: "true", **given}
    if options.registry_port is not None:
        plan = with_registry(plan, options.registry_port)
    elif options.has_schemas:
        plan = with_registry(plan, _REGISTRY_PORT if options.port else 0)
    if options.rest_port is not None:
        plan = with_http_api(plan, options.rest_port)
        given = {"http.api.enable": "true", **given}
    if options.container_host is not None:
        for number in numbers:
            check_container_host(options.container_host, assignments.of(number))
        first_port = options.port + CONTAINER_PORT_DISTANCE
        is_fixed = options.port != 0 and first_port + options.brokers - 1 in _PORTS
        plan = with_container_listeners(plan, options.container_host, first_port if is_fixed else None)
    kept = _kept_cluster(plan)
    _check_ports(plan)
    plan = _with_console_port(plan, options.port - CONSOLE_PORT_DISTANCE)
    plan = msgspec.structs.replace(plan, listening_host="localhost")
    _check_security(plan, say, secure=options.secure, is_kept=bool(kept))
    plan.directory.mkdir(parents=True, exist_ok=True)
    settings = {**timing_settings(kafka_timings=options.kafka_timings), **CONSOLE_WRITES, **kept, **given}
    if on_kafkas is None:
        # Without an id, each new node would derive one from the secret by a slow password hash.
        settings.setdefault("cluster.id", random_id())
    if not options.secure:
        settings.setdefault(ANONYMOUS_ACCESS, _anonymous_services(settings))
    cluster = LocalCluster(plan, settings, secure=options.secure, forks=forks)
    login = None if cluster.security is None else cluster.security.clients / f"{ADMIN}.properties"
    return PreparedCluster(cluster, plan.bootstrap, login)


def _anonymous_services(settings: dict[str, str]) -> str:
    """The services that Kafka and its registry offer without a login. A controller keeps its SASL logins."""
    has_sasl = any(key.endswith("sasl.enabled.mechanisms") for key in settings)
    return "metrics,status,registry" + ("" if has_sasl else ",controller")


def has_data(directory: Path) -> bool:
    """Whether a cluster has run in the directory before."""
    return any(identity_exists(home / META_PROPERTIES) for home in (directory, *directory.glob("*")))


def check_container_host(host: str, given: dict[str, str]) -> None:
    """Raise ConfigError unless the brokers can advertise `host`."""
    if not re.fullmatch(r"[\w.-]+", host, re.ASCII) or host == "0.0.0.0":
        raise ConfigError(
            f"--container-host {host}: not a host name or an IPv4 address that a client can connect to. "
            "Give the name by which containers reach this machine, such as host.docker.internal."
        )
    for key in sorted(_LISTENER_KEYS & given.keys()):
        raise ConfigError(
            f"--set {key}: --container-host already sets this for each broker. Remove one of them."
        )


def _kept_cluster(plan: ClusterPlan) -> dict[str, str]:
    """The setting that keeps the cluster id of existing data.

    Raises ConfigError for unreadable data or a changed set of controllers. A majority of new controllers
    would lack the metadata.
    """
    homes = (home for home in plan.directory.glob("*") if identity_exists(home / META_PROPERTIES))
    found = {home.name for home in homes}
    voters = {name for name in found if name.startswith("controller")}
    if voters and voters != {node.name for node in plan.nodes if node.votes}:
        raise ConfigError(
            f"{plan.directory}: has data of {', '.join(sorted(voters))}, "
            "and the set of controllers is fixed at the start. Use the earlier counts, or another --data-dir."
        )
    cluster_id = next(filter(None, (kept_cluster_id(plan.directory / name) for name in sorted(voters))), None)
    return {} if cluster_id is None else {"cluster.id": cluster_id}


def kept_cluster_id(home: Path) -> str | None:
    """The cluster id in a node's directory, or None for a new node. Raises ConfigError."""
    if not identity_exists(home / META_PROPERTIES):
        return None
    try:
        meta = read_meta_properties(LocalStorage(), str(home))
    except MetaPropertiesError as error:
        raise ConfigError(f"{home}/{META_PROPERTIES}: {error}") from None
    return None if meta is None else meta.cluster_id


def _check_security(plan: ClusterPlan, say: Say, *, secure: bool, is_kept: bool) -> None:
    """Announce that existing data become secure. Raises ConfigError if a forgotten flag would open them."""
    passwords = plan.directory / PASSWORD_FILE
    if is_kept and not secure and passwords.exists():
        raise ConfigError(
            f"{plan.directory}: has data of a secure cluster. Add --secure. "
            f"To open the data to everybody, remove {passwords.parent} and start again."
        )
    if is_kept and secure and not passwords.exists():
        say(
            "security is being enabled for the cluster: "
            "its data is kept, and clients need the new files in clients/"
        )


def _check_ports(plan: ClusterPlan) -> None:
    """Raise StartError if a port is in use on either loopback address, before any node starts."""
    ports = [(port, "--port") for node in plan.nodes for port in (node.kafka_port, node.container_port)]
    ports += [(node.registry_port, "--registry-port") for node in plan.nodes]
    ports += [(node.rest_port, "--rest-port") for node in plan.nodes]
    for port, flag in ports:
        if port is None:
            continue
        if port not in _PORTS:
            raise ValueError(f"port {port}: out of range. Choose a {flag} up to 65535.")
        try:
            for probe in bind_addresses(LOOPBACKS, port):
                probe.close()
        except OSError as error:
            reason = bind_failure(f"port {port}", error)
            raise StartError(f"{reason}. Choose another with {flag}.") from None


def _with_console_port(plan: ClusterPlan, port: int) -> ClusterPlan:
    """Move the first node's HTTP port to `port` if that is free, so that a bookmark outlasts a restart."""
    planned = {
        node_port for node in plan.nodes for node_port in (node.node_port, node.registry_port, node.rest_port)
    }
    if port < _FIRST_USER_PORT or port in planned:
        return plan
    try:
        first = msgspec.structs.replace(plan.nodes[0], node_port=reserve_port(HOST, port))
    except OSError:
        return plan
    return msgspec.structs.replace(plan, nodes=(first, *plan.nodes[1:]))

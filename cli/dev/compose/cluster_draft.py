"""Builds the plan of one cluster from its services."""

import secrets
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Final

from cli.dev.compose.clusters import ServiceCluster
from cli.dev.compose.container_listeners import twins_of
from cli.dev.compose.http_services import HttpService
from cli.dev.compose.kinds import Kind
from cli.dev.compose.listeners import HostPorts, Listener, host_to_advertise
from cli.dev.compose.node_settings import listener_settings, settings_for
from cli.dev.compose.nodes import ServiceNode
from cli.dev.options import DEFAULT_PORT, DevOptions
from cli.dev.planning import CONSOLE_PORT_DISTANCE, CONSOLE_WRITES, kept_cluster_id
from cli.dev.prepared import PreparedCluster
from cli.image.first_topics import FirstTopic
from cli.image.settings import text_of
from kafkawire.access.acls import ANONYMOUS
from kafkawire.access.authorizer import parse_super_users
from kraft.admin.operations.errors import OperationError
from kraft.admin.operations.schemas.settings import checked_setting
from kraft.credentials.initial_users import InitialUser, write_initial_users
from kraft.credentials.private_files import replace_file
from kraft.launch.development import timing_settings
from kraft.launch.forking import ForkServer
from kraft.launch.local_cluster import HOST, ClusterPlan, LocalCluster, NodePlan
from kraft.process.random_ids import random_id
from kraft.server.config import ConfigError, SecurityProtocol
from kraft.server.config.model import ANONYMOUS_ACCESS, ANONYMOUS_USERS
from kraft.server.config.start import identity_exists
from kraft.server.config.values import parse_items
from logstore.checkpoints import META_PROPERTIES
from metadata.configs.foreign_keys import listener_key_name
from metadata.configs.registry_keys import REGISTRY_ID_ONLY, REGISTRY_LISTENER, REGISTRY_USERS

_OWN_LISTENER: Final = "KRAFT_DEV"
_OWN_USER: Final = "kraft-dev"
_PLAIN_LOGIN: Final = "org.apache.kafka.common.security.plain.PlainLoginModule required"


class ClusterDraft:
    """A cluster that is being planned. The constructor claims the published ports.

    Only `finish` takes other ports, so no listener gets a port that a later service publishes. It also
    fills `opened` and `kept_local` with what `--container-host` opens beyond loopback, and what it does not.
    """

    def __init__(
        self,
        cluster: ServiceCluster,
        listeners: Mapping[int, list[Listener]],
        ports: HostPorts,
        options: DevOptions,
    ) -> None:
        self.cluster = cluster
        self.opened: list[str] = []
        self.kept_local: list[str] = []
        self._container_host = options.container_host
        self._ports = ports
        self._listeners: dict[int, list[Listener]] = {}
        """The client listeners of each node. Each `published` port is claimed."""
        self._controller_ports: dict[int, int] = {}
        self._http: dict[Kind, dict[int, HttpService]] = {Kind.REGISTRY: {}, Kind.PROXY: {}}
        self._defaults = {**timing_settings(kafka_timings=options.kafka_timings), **CONSOLE_WRITES}
        self._open_to_anonymous = ["metrics", "status"]
        self._topics = [topic for node in cluster.nodes.values() for topic in node.topics]
        self._users = [user for node in cluster.nodes.values() for user in node.users]
        self._compatibility = ""
        for node_id, node in cluster.nodes.items():
            self._claim_ports(node_id, node, listeners[node_id])

    def _claim_ports(self, node_id: int, node: ServiceNode, listeners: list[Listener]) -> None:
        clients: list[Listener] = []
        self._listeners[node_id] = clients
        for listener in (listener for listener in listeners if not listener.is_secured_controller):
            port = None if listener.published is None else self._ports.claim(listener.published, node.name)
            if not listener.is_for_controllers:
                clients.append(listener._replace(published=port))
            elif port is not None:
                self._controller_ports[node_id] = port
                self._open_to_anonymous.append("controller")

    def add_http_service(self, service: HttpService) -> Iterator[str]:
        """Let a broker do the work of a registry or a proxy. Yields a line if the service differs here."""
        services = self._http[service.kind]
        broker = next((broker_id for broker_id in self.cluster.brokers if broker_id not in services), None)
        if broker is None:
            yield service.closed_line("each broker stands in for only one such service.")
            return
        if service.published or self._container_host is None:
            port = self._ports.claim(service.published, service.name)
        else:  # containers know the service by this port
            port = self._ports.prefer(service.port, service.name)
        services[broker] = service._replace(published=port)
        if service.origins:
            self._defaults["access.control.allow.origin"] = service.origins
        if service.kind is Kind.REGISTRY:
            self._open_to_anonymous.append("registry")
            self._defaults["schema.registry.first.id"] = "1"
            if any(text_of(node.given, "authorizer.class.name") for node in self.cluster.nodes.values()):
                self._defaults[ANONYMOUS_USERS["registry"]] = _OWN_USER  # no ACL guards Confluent's subjects
            self._compatibility = _checked_compatibility(service) or self._compatibility
        else:
            self._open_to_anonymous.append("http")
            self._defaults["http.api.enable"] = "true"
            if not service.user and not self._allows_anonymous():
                remedy = f"For another user, add --set {ANONYMOUS_USERS['http']}=NAME"
                yield f"{service.name}: the cluster's ACLs judge its callers as {ANONYMOUS}. {remedy}"

    def declare(self, resource: FirstTopic | InitialUser) -> None:
        """Add a topic or a user that a command would create."""
        if isinstance(resource, FirstTopic):
            self._topics.append(resource)
        else:
            self._users.append(resource)

    def finish(self, directory: Path, forks: ForkServer | None, *, is_applied: bool) -> PreparedCluster:
        """`is_applied` says that `--apply` will change this cluster."""
        has_work = is_applied or bool(self._topics or self._compatibility)
        admin_listener = self._plain_listener() if self._allows_anonymous() else None
        login_file = None
        password = None
        if has_work and admin_listener is None:
            admin_listener = _OWN_LISTENER
            password = secrets.token_hex(16)
            login_file = directory / f"{self._first_broker.name}.files" / "dev.properties"
            _write_login(login_file, password)
        placed = {node_id: self._placed_listeners(node_id, password) for node_id in self.cluster.nodes}
        usual = self._usual_listener()
        nodes = tuple(
            self._node_plan(node_id, placed[node_id], usual.name, password) for node_id in self.cluster.nodes
        )
        plan = ClusterPlan(
            nodes,
            directory,
            listening_host="localhost",
            container_host=self._container_host,
            client_protocol=usual.protocol.name,
        )
        variables = {"KRB5RCACHEDIR": str(directory)}  # for the file of the Kerberos tickets that were used
        cluster = LocalCluster(plan, self._cluster_id(plan), forks=forks, variables=variables)
        self._store_users(plan)
        admin_ports = [
            listener.published
            for listener in placed[self.cluster.brokers[0]]
            if listener.name == admin_listener
        ]
        admin_address = f"{HOST}:{admin_ports[0]}" if admin_ports else plan.bootstrap
        return PreparedCluster(cluster, admin_address, login_file, tuple(self._topics), self._compatibility)

    @property
    def _first_broker(self) -> ServiceNode:
        return self.cluster.nodes[self.cluster.brokers[0]]

    def _allows_anonymous(self) -> bool:
        """Whether a new cluster, which has no ACLs, lets callers without a login do everything."""
        return all(
            not text_of(node.given, "authorizer.class.name")
            or text_of(node.given, "allow.everyone.if.no.acl.found").lower() == "true"
            or ANONYMOUS in parse_super_users(text_of(node.given, "super.users"))
            for node in self.cluster.nodes.values()
        )

    def _usual_listener(self) -> Listener:
        """The listener to bootstrap at. A client sees only the brokers that have a listener of that name."""
        first, *others = (self._listeners[broker] for broker in self.cluster.brokers)
        shared = [
            candidate
            for candidate in first
            if all(candidate.name in {listener.name for listener in other} for other in others)
        ]
        return min(shared or first, key=lambda listener: listener.rank)

    def _plain_listener(self) -> str | None:
        """The name of a listener without TLS and logins that every broker has."""
        names = [
            {
                listener.name
                for listener in self._listeners[broker]
                if listener.protocol is SecurityProtocol.PLAINTEXT
            }
            for broker in self.cluster.brokers
        ]
        return min(set.intersection(*names), default=None)

    def _placed_listeners(self, node_id: int, password: str | None) -> list[Listener]:
        """The client listeners, each with its port on this machine. With `password`, dev's own is added."""
        listeners = list(self._listeners[node_id])
        name = self.cluster.nodes[node_id].name
        if password and listeners:
            anywhere = listeners[0].advertised._replace(host=HOST, port=0)
            listeners.append(Listener(_OWN_LISTENER, SecurityProtocol.SASL_PLAINTEXT, anywhere, None))
        placed = []
        for listener in listeners:
            port = listener.published or self._ports.prefer(
                listener.advertised.port * listener.advertised.is_loopback, name
            )
            advertised = listener.advertised._replace(host=host_to_advertise(listener), port=port)
            placed.append(listener._replace(published=port, advertised=advertised))
        return placed

    def _node_plan(
        self, node_id: int, listeners: list[Listener], usual_listener: str, password: str | None
    ) -> NodePlan:
        node = self.cluster.nodes[node_id]
        registry, proxy = (self._http[kind].get(node_id) for kind in (Kind.REGISTRY, Kind.PROXY))
        settings = self._defaults | self._registry_settings(registry)
        settings |= settings_for(node, self._listeners[node_id]) | listener_settings(listeners)
        opened = [*self._open_to_anonymous, *parse_items(settings.get(ANONYMOUS_ACCESS, ""))]
        settings[ANONYMOUS_ACCESS] = ",".join(dict.fromkeys(opened))
        if proxy and proxy.user:
            settings.setdefault(ANONYMOUS_USERS["http"], proxy.user)
        if password and listeners:
            settings |= _own_login(password)
        if settings.get("authorizer.class.name") and (password or self._http[Kind.REGISTRY]):
            super_users = (settings.get("super.users"), f"User:{_OWN_USER}")
            settings["super.users"] = ";".join(filter(None, super_users))
        twin = self._open_to_containers(node_id, listeners, settings)
        usual = min(listeners, key=lambda listener: listener.name != usual_listener, default=None)
        console_port = (
            DEFAULT_PORT - CONSOLE_PORT_DISTANCE if node_id == next(iter(self.cluster.nodes)) else 0
        )
        is_voter = node_id in self.cluster.voters
        return NodePlan(
            node_id,
            ",".join((["controller"] if is_voter else []) + (["broker"] if listeners else [])),
            self._controller_ports.get(node_id) or self._ports.prefer(console_port, node.name),
            usual and usual.published,
            registry_port=registry and registry.published,
            rest_port=proxy and proxy.published,
            container_port=twin and twin.published,
            label=node.name,
            client_host=usual and usual.advertised.host,
            container_host=twin and twin.advertised.host,
            settings=settings,
        )

    def _registry_settings(self, own: HttpService | None) -> dict[str, str]:
        """Each broker has the registry at its HTTP address too, where it must demand the same logins."""
        if (registry := own or next(iter(self._http[Kind.REGISTRY].values()), None)) is None:
            return {}
        settings = {REGISTRY_USERS: registry.logins} if registry.logins else {}
        return settings | ({REGISTRY_ID_ONLY: "true"} if registry.returns_id_only else {})

    def _open_to_containers(
        self, node_id: int, listeners: list[Listener], settings: dict[str, str]
    ) -> Listener | None:
        """Add the ports of `--container-host` to `settings`; returns the listener to bootstrap at."""
        if self._container_host is None or not listeners:
            return None
        node = self.cluster.nodes[node_id]
        twins = twins_of(node, self._listeners[node_id], settings, self._container_host, self._ports)
        settings |= twins.settings | listener_settings([*listeners, *twins.listeners])
        self.opened += [
            f"{listener.published} ({node.name}, {listener.protocol.name})" for listener in twins.listeners
        ]
        self.kept_local += [f"the unsigned tokens of listener {name}" for name in twins.kept_local]
        is_open = any(listener.protocol is SecurityProtocol.PLAINTEXT for listener in twins.listeners)
        for kind, key in ((Kind.REGISTRY, REGISTRY_LISTENER), (Kind.PROXY, "http.api.listener")):
            if (service := self._http[kind].get(node_id)) is None:
                continue
            if service.obstacle or not (service.port or is_open):  # only a flag has opened it without logins
                settings[key] = f"localhost:{service.published}"
                self.kept_local.append(f"port {service.published} ({service.name})")
            else:
                logins = "HTTP with logins" if service.logins else "HTTP"
                self.opened.append(f"{service.published} ({service.name}, {logins})")
        return min(twins.listeners, key=lambda listener: listener.rank, default=None)

    def _cluster_id(self, plan: ClusterPlan) -> dict[str, str]:
        """The id of kept data, of the file, or a new id. Raises ConfigError if a new voter lacks the data."""
        kept = {node.name: kept_cluster_id(plan.directory / node.name) for node in plan.nodes}
        for node in plan.nodes:
            if node.votes and kept[node.name] is None and any(kept.values()):
                raise ConfigError(
                    f"{node.name}: would be a new controller of the cluster in {plan.directory}, "
                    "and the set of controllers is fixed at the start. Use another --data-dir."
                )
        given = [text_of(node.given, "cluster.id") for node in self.cluster.nodes.values()]
        return {"cluster.id": next(filter(None, (*kept.values(), *given)), None) or random_id()}

    def _store_users(self, plan: ClusterPlan) -> None:
        """Let a new cluster begin with the declared users. A later password replaces an earlier one."""
        users = {(user.name, user.mechanism): user for user in self._users}.values()
        for node in plan.nodes:
            home = plan.log_dirs(node)[0]
            if users and node.votes and not identity_exists(home / META_PROPERTIES):
                write_initial_users(home, users)


def _own_login(password: str) -> dict[str, str]:
    """The settings that let `dev` create topics, without opening any listener of the file."""
    entry = f'{_PLAIN_LOGIN} "user_{_OWN_USER}"="{password}";'
    return {
        listener_key_name(_OWN_LISTENER, "sasl.enabled.mechanisms"): "PLAIN",
        listener_key_name(_OWN_LISTENER, "plain.sasl.jaas.config"): entry,
    }


def _write_login(path: Path, password: str) -> None:
    entry = f'{_PLAIN_LOGIN} username="{_OWN_USER}" password="{password}";'
    replace_file(path, f"security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config={entry}\n")


def _checked_compatibility(service: HttpService) -> str:
    try:
        return service.compatibility and checked_setting("compatibility", service.compatibility)
    except OperationError as error:
        raise ConfigError(f"{service.name}: {error}") from None

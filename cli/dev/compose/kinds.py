"""Tells which services are Kafka's nodes, ZooKeeper, schema registries and REST proxies."""

import re
from collections.abc import Collection, Mapping, Sequence
from enum import Enum, auto
from typing import Final, NamedTuple

from cli.dev.compose.file.service import Service
from cli.dev.compose.file.shell import Command, commands_of
from cli.dev.compose.scripts import Script, read_script
from kraft.admin.operations.errors import OperationError, invalid


class Kind(Enum):
    """The job of a service. A helper, such as an init container, calls Kafka's tools."""

    NODE = auto()
    ZOOKEEPER = auto()
    REGISTRY = auto()
    PROXY = auto()
    HELPER = auto()
    OTHER = auto()


_IMAGES: Final = {
    Kind.NODE: r"(.*[-_])?kafka([-_](native|kraft|broker))?|cp-server|confluent-local|kraft-node",
    Kind.ZOOKEEPER: r"(.*[-_])?zookeeper",
    Kind.REGISTRY: r"(cp-)?schema-registry",
    Kind.PROXY: r"(cp-)?kafka-rest(-proxy)?",
}
"""The names of images, without their owner and tag. A vendor's words may precede the name."""
_NOT_KAFKA: Final = re.compile(r"exporter|(^|-)(ui|for|connect|console|manager)-")
_NODE_VARIABLE: Final = re.compile(
    r"KAFKA_(CFG_)?((ADVERTISED_)?LISTENERS|PROCESS_ROLES|ADVERTISED_HOST_NAME)"
)


class KnownService(NamedTuple):
    """A service, its kind, and the declarations of its commands."""

    service: Service
    kind: Kind
    script: Script

    @property
    def variables(self) -> Mapping[str, str]:
        """The variables with which the server starts. A value may have UNKNOWN."""
        return self.service.environment if self.script.start is None else self.script.start.variables


def active_services(
    services: Sequence[Service], profiles: Collection[str], chosen: Collection[str] = ()
) -> list[KnownService]:
    """The services that `docker compose up CHOSEN…` would start. Raises OperationError if none is a node."""
    active = (
        _with_needs(services, chosen)
        if chosen
        else [service for service in services if _is_active(service, profiles)]
    )
    known = _sorted_out(active)
    if any(service.kind is Kind.NODE for service in known):
        return known
    if chosen:
        raise invalid(
            f"--service: none of {', '.join(service.name for service in active)} runs Kafka", "Add a broker."
        )
    for service, kind, _ in _sorted_out([service for service in services if service not in active]):
        if kind is Kind.NODE and service.profiles:
            profile = min(service.profiles)
            raise invalid(f"{service.name}: runs only in the profile {profile}", f"Add --profile {profile}.")
    names = ", ".join(service.name for service in active) or "none"
    raise invalid(
        f"no service runs Apache Kafka; the services are: {names}",
        "dev knows a broker by its image, or by KAFKA_LISTENERS or KAFKA_ADVERTISED_LISTENERS.",
    )


def _with_needs(services: Sequence[Service], chosen: Collection[str]) -> list[Service]:
    by_name = {service.name: service for service in services}
    for name in (name for name in chosen if name not in by_name):
        raise invalid(f"--service {name}: there is no such service", f"Choose from {', '.join(by_name)}.")
    names = list(chosen)
    for name in names:
        names += [needed for needed in by_name[name].needs if needed in by_name and needed not in names]
    return [service for service in services if service.name in names and service.replicas != "0"]


def _is_active(service: Service, profiles: Collection[str]) -> bool:
    is_chosen = not service.profiles or "*" in profiles or not service.profiles.isdisjoint(profiles)
    return is_chosen and service.replicas != "0"


def _sorted_out(services: Sequence[Service]) -> list[KnownService]:
    """Variables count only if no image tells, since all services may share one `env_file`."""
    known = [_known(service, by_variables=False) for service in services]
    if any(service.kind is Kind.NODE for service in known):
        return known
    return [_known(service, by_variables=True) for service in services]


def _known(service: Service, *, by_variables: bool) -> KnownService:
    kind = None
    try:
        kind = _kind_of_image(service.image)
        commands = commands_of(service)
        script = read_script(commands)
        if kind is None and by_variables and _has_node_variables(service):
            kind = Kind.NODE
        return KnownService(service, _kind_by_commands(service, kind, commands, script), script)
    except OperationError:
        if kind not in {None, Kind.ZOOKEEPER} or (by_variables and "kafka" in service.name.lower()):
            raise
        return KnownService(service, kind or Kind.OTHER, Script())  # its mistakes do not concern Kafka


def _kind_of_image(image: str) -> Kind | None:
    name = re.split("[:@]", image.partition("@")[0].rpartition("/")[2])[0].lower()
    if _NOT_KAFKA.search(name):
        return None
    return next((kind for kind, pattern in _IMAGES.items() if re.fullmatch(pattern, name)), None)


def _kind_by_commands(
    service: Service, kind: Kind | None, commands: Sequence[Command], script: Script
) -> Kind:
    """Kafka's image also runs ZooKeeper and init containers, which may share the brokers' variables."""
    programs = {command.program for command in commands}
    if "zookeeper-server-start" in programs and script.start is None:
        return Kind.ZOOKEEPER
    uses_tools = any(program.startswith("kafka-") for program in programs)
    if script.start is not None and (kind is Kind.NODE or script.start.program == "kafka-server-start"):
        return Kind.NODE
    if kind is Kind.NODE and service.command_line:
        # An unknown program may be the image's own start script.
        is_reached = _has_node_variables(service) or bool(service.published_ports)
        may_serve = is_reached and bool(script.left_out) and not uses_tools
        return Kind.NODE if may_serve else Kind.HELPER
    return kind or (Kind.HELPER if uses_tools else Kind.OTHER)


def _has_node_variables(service: Service) -> bool:
    return any(map(_NODE_VARIABLE.fullmatch, service.environment))

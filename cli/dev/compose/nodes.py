"""Reads the settings of a Kafka service, by the rules of the container image."""

import posixpath
import re
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Final

import msgspec
from msgspec.structs import replace

from cli.dev.compose.file.container_files import ContainerFiles, mount_point
from cli.dev.compose.file.service import Service, container_path
from cli.dev.compose.file.shell import UNKNOWN, Command
from cli.dev.compose.images import Vendor, ignored_variables, keys_of, vendor_of
from cli.dev.compose.kinds import KnownService
from cli.dev.compose.paths import with_own_paths, with_resolved_references
from cli.dev.compose.scripts import flags_of
from cli.dev.compose.unread import SETTINGS_FILES, unread_commands, unread_files
from cli.image import bitnami
from cli.image.container import StartRequest, read_container
from cli.image.first_topics import FirstTopic, parse_topics
from cli.image.settings import DEFAULT_ORIGIN, text_of
from kraft.credentials.initial_users import InitialUser, initial_user
from kraft.server.config import ConfigError, Role, Setting
from kraft.server.config.sources import IMAGE_ROOT, from_assignments, from_environment
from kraft.server.config.values import parse_node_id, parse_roles
from metadata.configs.foreign_keys import find_broker_key
from metadata.configs.types import ConfigType

_SECRETS: Final = "/etc/kafka/secrets"
_CONFIG_FOLDERS: Final = tuple(
    f"{folder}/{inner}" for folder in bitnami.CONFIG_FOLDERS for inner in ("", "certs")
)
"""Bitnami's image looks for stores and a JAAS file in these folders."""
_STOCK_FILE: Final = re.compile(
    r"((/opt(/bitnami)?)?/kafka/config|/etc/kafka)/((kraft|docker)/)?server\.properties"
)
_DIRECTORIES: Final = ("log.dirs", "log.dir", "metadata.log.dir")
_UNKNOWN_HOST: Final = re.compile(rf"(?<=://)[\w.-]*{UNKNOWN}[\w.{UNKNOWN}-]*(?=:\d)")
_LISTENERS: Final = ("listeners", "advertised.listeners")


class ServiceNode(msgspec.Struct):
    """A Kafka service. `given` has only keys that a node knows, and paths of this machine.

    `node_id` is None if Kafka would generate the id. `ignored` names the other variables and keys. A node
    with `problems` must not start, and its other fields only tell which cluster it belongs to.
    """

    service: Service
    files: ContainerFiles
    given: dict[str, Setting] = {}
    node_id: int | None = None
    roles: frozenset[Role] = frozenset(Role)
    zookeeper: str = ""
    topics: list[FirstTopic] = []
    users: list[InitialUser] = []
    ignored: list[str] = []
    warnings: list[str] = []
    monitoring: list[str] = []
    problems: list[str] = []

    @property
    def name(self) -> str:
        return self.service.name


def read_node(
    known: KnownService, others: Sequence[KnownService], directory: Path, overrides: Mapping[str, Setting]
) -> ServiceNode:
    """Copy the service's files below `directory`, and read its settings. `overrides` are those of `--set`."""
    service = known.service
    start = known.script.start
    node = ServiceNode(service, ContainerFiles(service, directory, known.script.files))
    if service.replicas != "1":
        node.problems.append(f"it has {service.replicas} replicas. Give each broker a service of its own.")
    variables = {name: _with_host(text, node) for name, text in known.variables.items()}
    node.ignored = ignored_variables(vendor_of(service.image), variables)
    variables = {name: text for name, text in variables.items() if name not in node.ignored}
    unread = [*unread_commands(known), *unread_files(known, node.files, others)]
    try:
        request = _request(start, node, unread)
        unread += _unknown_values(variables, request, overrides, node)
        known_overrides = {
            key: setting for key, setting in request.overrides.items() if UNKNOWN not in setting.text
        }
        _read_settings(node, replace(request, overrides=known_overrides), _known_only(variables), overrides)
    except (ConfigError, ValueError) as error:
        node.problems += node.files.explained(error)
        node.given = from_environment(_known_only(variables), for_broker=True)
        node.zookeeper = text_of(node.given, "zookeeper.connect")
    states_listeners = any(
        node.given[key].origin != DEFAULT_ORIGIN for key in _LISTENERS if key in node.given
    )
    if vendor_of(service.image) is None and not states_listeners:
        unread.append(f"the settings in the image {service.image}".strip())
    if parts := ", ".join(dict.fromkeys(unread)):
        if "listeners" in overrides:
            node.warnings.append(f"{node.name}: --set stands in for what dev has not read: {parts}")
        else:
            node.problems.append(
                f"dev has not read {parts}. State the listeners, as in --set {node.name}:listeners="
                "SASL_PLAINTEXT://:9092, and in the same way each other setting that comes from there."
            )
    return node


def _read_settings(
    node: ServiceNode, request: StartRequest, variables: Mapping[str, str], overrides: Mapping[str, Setting]
) -> None:
    """Raises ConfigError or ValueError."""
    files = node.files
    for folder in _CONFIG_FOLDERS:
        files.copy_folder(folder)
    # The image's reading fills in logins and stores for the listeners, so it must see those of `--set`.
    stated = {
        key: setting
        for key, setting in overrides.items()
        if key in {*_LISTENERS, "listener.security.protocol.map"}
    }
    # It would also look for data in the container's directory, which may exist on this machine.
    nowhere = dict.fromkeys(_DIRECTORIES, Setting(str(files.root / "data"), "dev"))
    request = replace(request, overrides={**request.overrides, **stated, **nowhere})
    container = read_container(request, _environment(variables, files))
    given = {key: setting for key, setting in container.start.given.items() if key not in overrides}
    given = with_resolved_references(given, variables, files)
    node.ignored += [_name_of(key, setting) for key, setting in given.items() if not _is_known(key)]
    node.given = with_own_paths(
        {key: setting for key, setting in given.items() if _is_known(key)}, files
    ) | dict(overrides)
    node.zookeeper = container.zookeeper
    node.node_id = _node_id(node.given)
    node.roles = parse_roles(text_of(node.given, "process.roles") or "broker,controller")
    node.topics = parse_topics(variables)
    mechanisms = bitnami.scram_mechanisms(node.given)
    node.users = [
        initial_user(*user, mechanism) for user in container.users.items() for mechanism in mechanisms
    ]
    node.warnings += map(files.inside, container.warnings)
    node.monitoring += map(files.inside, container.monitoring)


def _with_host(text: str, node: ServiceNode) -> str:
    """A listener's host may be `$(hostname -i)`. That needs no reading, since `dev` replaces each host."""
    return _UNKNOWN_HOST.sub(node.name, text)


def _known_only(variables: Mapping[str, str]) -> dict[str, str]:
    """Java's options keep their known words. They name only files, and a missing file opens nothing."""
    options = " ".join(option for option in variables.get("KAFKA_OPTS", "").split() if UNKNOWN not in option)
    return {name: text for name, text in variables.items() if UNKNOWN not in text} | {"KAFKA_OPTS": options}


def _unknown_values(
    variables: Mapping[str, str], request: StartRequest, overrides: Mapping[str, Setting], node: ServiceNode
) -> Iterator[str]:
    """Add a problem for each key that only a run could tell. Yields the unknown variables without a key."""
    unknown = {
        key: f"--override {key}" for key, setting in request.overrides.items() if UNKNOWN in setting.text
    }
    for name in (name for name, text in variables.items() if UNKNOWN in text):
        unknown |= dict.fromkeys(keys_of(name), name)
        if bitnami.is_own_variable(name) or re.fullmatch(r"KAFKA_(SSL_\w+_(FILENAME|CREDENTIALS))", name):
            yield f"the value of {name}"
    for key, origin in unknown.items():
        if (
            key not in {*overrides, *_DIRECTORIES, "cluster.id"}
            and (it := find_broker_key(key))
            and it.obeyed
        ):
            remedy = f"State it with --set {node.name}:{key}=VALUE."
            node.problems.append(f"only a run of its command could tell {origin}. {remedy}")


def _environment(variables: Mapping[str, str], files: ContainerFiles) -> dict[str, str]:
    """The variables for the image's reading, which itself opens the files with passwords."""
    environment = {**variables, IMAGE_ROOT: str(files.root)}
    for name, text in variables.items():
        if text and re.fullmatch(r"KAFKA_SSL_\w+_(FILENAME|CREDENTIALS)", name):
            files.copy(path := container_path(f"{_SECRETS}/{text}"))
            environment[name] = posixpath.relpath(path, _SECRETS)
        elif text and bitnami.is_own_variable(name) and name.endswith("_FILE"):
            environment[name] = str(files.locate(text, name))
    return environment


def _request(start: Command | None, node: ServiceNode, unread: list[str]) -> StartRequest:
    """The file and the overrides of `kafka-server-start`. Adds to `unread` what only a run could tell."""
    if start is None or start.program != "kafka-server-start":
        return StartRequest()
    arguments = [_with_host(argument, node) for argument in start.arguments if argument != "-daemon"]
    written, *flags = arguments or [UNKNOWN]
    if any(UNKNOWN in flag.partition("=")[0] for flag in flags):
        unread.append("some arguments of kafka-server-start")
    assignments = [
        override
        for override in flags_of(flags).get("override", [])
        if UNKNOWN not in override.partition("=")[0]
    ]
    overrides = from_assignments(assignments, "--override")
    vendor = vendor_of(node.service.image)
    directory = "/opt/kafka" if vendor is Vendor.STRIMZI and not start.directory else start.directory
    path = posixpath.join(directory, written)
    if path.startswith("/") and UNKNOWN not in path:
        path = container_path(path)
        if copy := node.files.copy(path):
            return StartRequest(str(copy), overrides)
        is_of_image = vendor is not None and mount_point(node.service, path) is None
        if is_of_image and (path in SETTINGS_FILES or _STOCK_FILE.fullmatch(path)):
            return StartRequest(overrides=overrides)
    unread.append(f"the file {path.replace(UNKNOWN, '…')}")
    return StartRequest(overrides=overrides)


def _is_known(key: str) -> bool:
    """Kafka ignores any other key, also after the prefix of a listener."""
    return (found := find_broker_key(key)) is not None and found.type is not ConfigType.UNKNOWN


def _name_of(key: str, setting: Setting) -> str:
    return setting.origin if re.fullmatch(r"\w+", setting.origin) else key


def _node_id(given: Mapping[str, Setting]) -> int | None:
    for key in ("node.id", "broker.id"):
        if text_of(given, key) not in {"", "-1"} and given[key].origin != DEFAULT_ORIGIN:
            try:
                return parse_node_id(text_of(given, key))
            except ValueError as error:
                raise ConfigError(f"{given[key].origin}: {error}.") from None
    return None

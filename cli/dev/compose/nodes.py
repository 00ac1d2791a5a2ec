"""Reads the settings of a Kafka service, by the rules of the container image."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Final

import msgspec
from msgspec.structs import replace

from cli.dev.compose.file.container_files import ContainerFiles
from cli.dev.compose.file.service import Service
from cli.dev.compose.file.shell import UNKNOWN, Command
from cli.dev.compose.kinds import KnownService
from cli.dev.compose.scripts import flags_of
from cli.image import bitnami
from cli.image.container import StartRequest, read_container
from cli.image.first_topics import FirstTopic, parse_topics
from cli.image.settings import DEFAULT_ORIGIN, listener_protocols, text_of
from kraft.credentials.initial_users import InitialUser, initial_user
from kraft.server.config import ConfigError, Role, Setting
from kraft.server.config.providers import resolve_references
from kraft.server.config.reader import SettingsReader
from kraft.server.config.sources import IMAGE_ROOT, from_assignments
from kraft.server.config.values import parse_node_id, parse_roles
from metadata.configs.foreign_keys import find_broker_key
from metadata.configs.sasl_keys import JAAS_FILE

_SECRETS: Final = "/etc/kafka/secrets"
_SETTINGS_FOLDERS: Final = (
    "etc/kafka",
    "etc/kafka/docker",
    "mnt/shared/config",
    "opt/kafka/config",
    *(f"{folder}/{inner}" for folder in bitnami.CONFIG_FOLDERS for inner in ("", "kraft", "certs")),
)
"""The image looks for files in these folders, without a variable that names them."""
_PATH_IN_VALUE: Final = re.compile(r"""(?:^|(?<==)|(?<=\w:)|(?<=file://))/(?!/)[^\s"':;,}]+""")
_STOCK_FILE: Final = "opt/kafka/config/server.properties"


class ServiceNode(msgspec.Struct):
    """A Kafka service. `given` has only keys that a node knows, and paths of this machine.

    `node_id` is None if Kafka would generate the id. `ignored` names the other variables and keys.
    """

    service: Service
    files: ContainerFiles
    given: dict[str, Setting]
    node_id: int | None
    roles: frozenset[Role]
    zookeeper: str
    topics: list[FirstTopic]
    users: list[InitialUser]
    ignored: list[str]
    warnings: tuple[str, ...]
    monitoring: tuple[str, ...]

    @property
    def name(self) -> str:
        return self.service.name


@contextmanager
def mistakes_of(name: str, files: ContainerFiles) -> Iterator[None]:
    """Turn the first mistake in a node's settings into a line that names the service."""
    try:
        yield
    except (ConfigError, ValueError) as error:
        mistake = error.mistakes[0] if isinstance(error, ConfigError) else str(error)
        raise ConfigError(f"{name}: {files.inside(mistake)}") from None


def read_node(known: KnownService, directory: Path, overrides: Mapping[str, Setting]) -> ServiceNode:
    """Copy the service's files below `directory`, and read its settings. Raises ConfigError."""
    service, start = known.service, known.script.start
    files = ContainerFiles(service, directory / f"{service.name}.files", known.script.files)
    with mistakes_of(service.name, files):
        if service.replicas != "1":
            raise ConfigError(f"has {service.replicas} replicas. Give each broker a service of its own.")
        for folder in _SETTINGS_FOLDERS:
            files.copy_folder(folder)
        exported = {name: it for name, it in (start.variables if start else {}).items() if UNKNOWN not in it}
        variables = service.environment | exported
        container = read_container(_request(start, files), _environment(variables, files))
        given = _resolved(container.start.given, variables, files)
        given = _with_needed_files({key: it for key, it in given.items() if find_broker_key(key)}, files)
        ignored = [_name_of(key, it) for key, it in container.start.given.items() if not _is_known(key)]
        given |= overrides
        mechanisms = bitnami.scram_mechanisms(given)
        return ServiceNode(
            service,
            files,
            given,
            _node_id(given),
            parse_roles(text_of(given, "process.roles") or "broker,controller"),
            container.zookeeper,
            parse_topics(variables),
            [initial_user(*user, each) for user in container.users.items() for each in mechanisms],
            ignored,
            tuple(map(files.inside, container.warnings)),
            tuple(map(files.inside, container.monitoring)),
        )


def _environment(variables: Mapping[str, str], files: ContainerFiles) -> dict[str, str]:
    """The variables for the image's reading, which itself opens the files with passwords."""
    environment = {**variables, IMAGE_ROOT: str(files.root)}
    for name, text in variables.items():
        if name.endswith("_CREDENTIALS"):
            files.copy(f"{_SECRETS}/{text}")
        elif bitnami.is_own_variable(name) and name.endswith("_FILE") and text:
            if (copy := files.copy(text)) is None:
                raise ConfigError(f"{name}: {files.absence(text)}")
            environment[name] = str(copy)
    return environment


def _with_copies(text: str, files: ContainerFiles) -> str:
    """The value, with each path of a mounted file replaced by the path of its copy."""
    return _PATH_IN_VALUE.sub(lambda path: str(files.copy(path[0]) or path[0]), text)


def _request(start: Command | None, files: ContainerFiles) -> StartRequest:
    """The file and the overrides of `kafka-server-start`. A file that is not mounted is a stock file."""
    # The image would look for data in the container's directory, which may also exist on this machine.
    nowhere = {key: Setting(str(files.root / "data"), "dev") for key in ("log.dirs", "metadata.log.dir")}
    if start is None or start.program != "kafka-server-start":
        return StartRequest(overrides=nowhere)
    overrides = flags_of(start.arguments).get("override", [])
    if unknown := next((each for each in overrides if UNKNOWN in each), None):
        key = unknown.partition("=")[0]
        raise ConfigError(f"--override {key}: only its command could compute the value. Write the value.")
    paths = [each for each in start.arguments if each.endswith(".properties") and "=" not in each]
    copy = files.copy(paths[0]) if paths else None
    file = copy or files.root / _STOCK_FILE
    return StartRequest(str(file), from_assignments(overrides, "--override") | nowhere)


def _resolved(
    given: Mapping[str, Setting], variables: Mapping[str, str], files: ContainerFiles
) -> dict[str, Setting]:
    """The settings with the values of config providers, which need the container's variables and files."""
    reader = SettingsReader(
        {key: replace(it, text=_with_copies(it.text, files)) for key, it in given.items()}
    )
    resolve_references(reader, variables)
    reader.finish()
    return reader.unread


def _with_needed_files(given: dict[str, Setting], files: ContainerFiles) -> dict[str, Setting]:
    """Refuse a store or a JAAS file that is missing, unless no listener needs it. Raises ConfigError."""
    protocols = listener_protocols(given).values()
    for key, setting in list(given.items()):
        if not (key == JAAS_FILE or key.endswith("store.location")) or not setting.text:
            continue
        path = files.inside(setting.text)
        if copy := files.copy(path):
            given[key] = replace(setting, text=str(copy))
        elif any(each.uses_sasl if key == JAAS_FILE else each.uses_tls for each in protocols):
            raise ConfigError(f"{setting.origin}: {files.absence(path)}")
        else:
            del given[key]
    return given


def _is_known(key: str) -> bool:
    return key.startswith("config.providers") or find_broker_key(key) is not None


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

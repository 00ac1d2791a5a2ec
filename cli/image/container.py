"""Reads what a container says about its node, from its variables and its mounted files. Changes nothing."""

import os
from collections.abc import Mapping
from pathlib import Path
from typing import Final

import msgspec

from cli.image import bitnami, first_voters, java, membership
from cli.image.older_values import with_current_limits
from cli.image.settings import (
    Settings,
    Sources,
    is_written_for_kafka,
    layered,
    listener_defaults,
    replaced_variables,
    text_of,
    variables_ask_for_security,
)
from cli.image.stock_files import edited_settings, is_unedited
from cli.kafka_data import follows_kafka
from cli.run import start_of
from kafkawire.codec.properties import decode_properties
from kafkawire.codec.text_files import decode_ascii_format
from kraft.server.config import ConfigError, ProcessConfig, Setting
from kraft.server.config.files import read_file, read_text
from kraft.server.config.machine import is_own_host
from kraft.server.config.sources import IMAGE_ROOT
from kraft.server.config.start import Start, StartFlags, identity_exists

_GENERATED: Final = (
    "opt/kafka/config/server.properties",
    "opt/bitnami/kafka/config/server.properties",
    "opt/bitnami/kafka/config/kraft/server.properties",
)
"""Kafka's images write these files from the variables, so scripts name them without mounting them."""
_BELOW_VARIABLES: Final = (
    "mnt/shared/config/server.properties",
    "etc/kafka/docker/server.properties",
    *_GENERATED,
)
_INSTEAD_OF_VARIABLES: Final = (
    "bitnami/kafka/config/server.properties",
    "bitnami/kafka/config/kraft/server.properties",
)
"""Bitnami's image ignores its variables beside these files."""
_APPENDED: Final = "etc/kafka/kafka.properties"
"""Confluent's image writes this file from the variables, and scripts append lines to it."""
_OF_WHOLE_FILE: Final = frozenset({"process.roles", "zookeeper.connect"})
"""Kafka starts from no file without one of these keys."""
_START_SCRIPTS: Final = "docker-entrypoint-initdb.d"


class StartRequest(msgspec.Struct, frozen=True):
    """The arguments of a program that starts or formats a node.

    With `keeps_cluster_id`, a formatted directory wins over CLUSTER_ID, as in Kafka after `kafka-storage`.
    """

    file: str | None = None
    overrides: Settings = {}
    keeps_cluster_id: bool = False


class ContainerNode(msgspec.Struct, frozen=True):
    """A container's node. `zookeeper` is set if only that service can tell which brokers there are."""

    start: Start
    users: Mapping[str, str] = {}
    zookeeper: str = ""
    has_default_listener: bool = False
    warnings: tuple[str, ...] = ()
    is_zookeeper_guarded: bool = False
    monitoring: tuple[str, ...] = ()
    """See `java.monitoring_options`. Their warning needs the node's port."""


def read_container(request: StartRequest, environment: Mapping[str, str]) -> ContainerNode:
    """Raises ConfigError."""
    root = Path(environment.get(IMAGE_ROOT, "/"))
    _refuse_start_scripts(root)
    sources = _sources(request, environment, root)
    of_bitnami = bitnami.own_variables(environment, _read_value)
    start = _start_of(sources, bitnami.voter_defaults(of_bitnami), environment)
    given = first_voters.stored(start.directory) | dict(start.given)
    zookeeper = membership.zookeeper_of(given)
    has_cluster = follows_kafka(given, environment)  # Kafka's, whose metadata name the other nodes
    is_member = _is_member(start) or (not has_cluster and membership.founds_cluster(given))
    is_alone = not (is_member or has_cluster) and membership.is_alone_by_default(given)
    if is_alone and not zookeeper:
        membership.refuse_one_of_several(given)
    if not is_member:  # a member has the ports of `--init` and `--join`
        given = listener_defaults(given) | given
        given = membership.quorum_defaults(given, is_own_host) | given
    users = bitnami.client_users(of_bitnami)
    machine = start.machine._replace(stands_in_for_kafka=not is_member)
    if bitnami.is_bitnami(environment):
        machine = machine._replace(node_passwords=bitnami.node_passwords(of_bitnami))
        files = _bitnami_files(root)
        given = bitnami.without_generated_jaas(given, files)
        given |= _unless_given(bitnami.sasl_defaults(given, users, files), given)
        given |= _unless_given(bitnami.tls_defaults(given, of_bitnami, files, _read_pem), given)
    if request.keeps_cluster_id and identity_exists(f"{start.directory}/meta.properties"):
        given = {key: setting for key, setting in given.items() if setting.origin != "CLUSTER_ID"}
    given, warnings = with_current_limits(given)
    given = java.logging_defaults(environment) | given
    warnings += java.tuning_warnings(environment)
    if replaced := replaced_variables(sources):
        warnings.append(f"{', '.join(replaced)}: ignored, as in Kafka, because a file has the settings.")
    if users and not bitnami.sasl_listeners(given) and text_of(given, "process.roles") != "controller":
        warnings.append(f"{bitnami.USERS}: no listener has SASL, so clients do not log in.")
    return ContainerNode(
        start=msgspec.structs.replace(
            start,
            flags=StartFlags(init=is_member),
            given=java.without_reporters(given if has_cluster else membership.without_zookeeper(given)),
            machine=machine,
        ),
        users=users,
        zookeeper=zookeeper if is_alone else "",
        has_default_listener=not any(text_of(given, key) for key in ("listeners", "advertised.listeners")),
        warnings=tuple(warnings),
        is_zookeeper_guarded=text_of(given, "zookeeper.set.acl").lower() == "true",
        monitoring=java.monitoring_options(environment, given),
    )


def _start_of(sources: Sources, defaults: Settings, environment: Mapping[str, str]) -> Start:
    """The start with the variables that count.

    Images before 0.15.0 ran `kraft-node run --init`, which ignores `KAFKA_…` variables without a node's id or
    roles, and warns of each. A member keeps that rule, unless the node would be more open for it.
    """
    start = start_of({**defaults, **layered(sources)}, StartFlags(), ProcessConfig(), environment)
    if variables_ask_for_security(start.given):
        return start
    directories = {key: start.given[key] for key in ("log.dirs", "log.dir") if key in start.given}
    obeyed = {setting.origin for setting in directories.values()}
    given = {key: setting for key, setting in layered(sources, for_member=True).items() if key not in obeyed}
    as_member = start_of({**defaults, **given, **directories}, StartFlags(), ProcessConfig(), environment)
    return as_member if _is_member(as_member) else start


def _is_member(start: Start) -> bool:
    return start.has_membership or start.has_identity


def _unless_given(defaults: Settings, given: Settings) -> dict[str, Setting]:
    return {key: setting for key, setting in defaults.items() if key not in given}


def _sources(request: StartRequest, environment: Mapping[str, str], root: Path) -> Sources:
    variables = {name: text for name, text in environment.items() if not bitnami.is_own_variable(name)}
    appended = read_file(str(root / _APPENDED)) if os.path.lexists(root / _APPENDED) else {}
    has_variables = is_written_for_kafka(layered(Sources(variables, {}, appended)))
    if request.file is not None:
        named = Path(os.path.abspath(request.file))
        if named == root / _APPENDED:
            is_whole = bool(appended.keys() & _OF_WHOLE_FILE)
        elif is_unedited(named):
            is_whole = not has_variables
        else:
            is_whole = named.exists() or named not in {root / path for path in _GENERATED}
        if is_whole:
            return Sources(variables, {}, read_file(str(named)), request.overrides, replaces_variables=True)
    mounted = _mounted_file(root)
    replaces = mounted in {root / path for path in _INSTEAD_OF_VARIABLES}
    below: Settings = {}
    if mounted:
        below = edited_settings(mounted) if has_variables and not replaces else read_file(str(mounted))
    return Sources(variables, below, appended, request.overrides, replaces)


def _mounted_file(root: Path) -> Path | None:
    """The `server.properties` in any place where one of Kafka's images looks. Raises ConfigError."""
    places = (root / path for path in (*_INSTEAD_OF_VARIABLES, *_BELOW_VARIABLES))
    files = [place for place in places if os.path.lexists(place) and not is_unedited(place)]
    for other in files[1:]:
        if _read_properties(other) != _read_properties(files[0]):
            raise ConfigError(
                f"{files[0]} and {other} differ, and a node reads only one file. Remove the other."
            )
    return files[0] if files else None


def _refuse_start_scripts(root: Path) -> None:
    if script := next((root / _START_SCRIPTS).glob("*.sh"), None):
        raise ConfigError(
            f"{script}: this image runs no start scripts, and the script may change the node's settings. "
            "Remove the script, and use variables or an init container."
        )


def _bitnami_files(root: Path) -> dict[str, Path]:
    folders = [
        root / folder / inner for folder in reversed(bitnami.CONFIG_FOLDERS) for inner in ("", "certs")
    ]
    return {path.name: path for folder in folders for path in folder.glob("*")}


def _read_value(path: Path) -> str:
    return read_text(str(path))


def _read_properties(path: Path) -> str:
    return read_text(str(path), decode_properties)


def _read_pem(path: Path) -> str:
    return read_text(str(path), decode_ascii_format)

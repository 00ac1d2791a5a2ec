"""Reads what a container says about its node, from its variables and its mounted files. Changes nothing."""

from __future__ import annotations

import os
import socket
from collections.abc import Mapping
from pathlib import Path
from typing import Final

import msgspec

from cli.image import bitnami, membership
from cli.image.settings import Settings, Sources, layered, listener_defaults, text_of
from cli.run import start_of
from kraft.server.config import ConfigError, ProcessConfig, Setting
from kraft.server.config.files import read_file, read_text
from kraft.server.config.sources import IMAGE_ROOT
from kraft.server.config.start import Start, StartFlags

_BELOW_VARIABLES: Final = (
    "mnt/shared/config/server.properties",
    "opt/kafka/config/server.properties",
    "opt/bitnami/kafka/config/server.properties",
)
_ABOVE_VARIABLES: Final = "bitnami/kafka/config/server.properties"
"""Bitnami's image ignores its variables beside this file."""
_GENERATED: Final = ("etc/kafka/kafka.properties", *_BELOW_VARIABLES[1:])
"""Kafka's images write these files from the variables, so scripts name them without mounting them."""
_START_SCRIPTS: Final = "docker-entrypoint-initdb.d"


class StartRequest(msgspec.Struct, frozen=True):
    """The arguments of a program that starts or formats a node.

    With `keeps_cluster_id`, a formatted directory wins over CLUSTER_ID, as in Kafka after `kafka-storage`.
    """

    file: str | None = None
    overrides: Settings = {}
    keeps_cluster_id: bool = False


class ContainerNode(msgspec.Struct, frozen=True):
    """A container's node. `zookeeper` is set if only that service can tell whether the node is alone."""

    start: Start
    users: Mapping[str, str] = {}
    zookeeper: str = ""
    has_default_listener: bool = False
    warnings: tuple[str, ...] = ()


def read_container(request: StartRequest, environment: Mapping[str, str]) -> ContainerNode:
    """Raises ConfigError."""
    root = Path(environment.get(IMAGE_ROOT, "/"))
    _refuse_start_scripts(root)
    given = layered(_sources(request, environment, root))
    zookeeper = membership.zookeeper_of(given)
    of_bitnami = bitnami.own_variables(environment, _read)
    given = bitnami.voter_defaults(of_bitnami) | given
    start = start_of(given, StartFlags(), ProcessConfig(), environment)
    given = dict(start.given)
    is_member = start.has_membership or start.has_token or membership.founds_cluster(given)
    is_alone = not is_member and membership.is_alone_by_default(given)
    if is_alone:
        membership.refuse_one_of_several(given)
    if not is_member:  # a member has the ports of `--init` and `--join`
        given = listener_defaults(given) | given
        given = membership.quorum_defaults(given, _is_own_host) | given
    users = bitnami.client_users(of_bitnami)
    if bitnami.is_bitnami(environment):
        files = _bitnami_files(root)
        given |= _unless_given(bitnami.sasl_defaults(given, users, files), given)
        given |= _unless_given(bitnami.tls_defaults(given, of_bitnami, files, _read), given)
    if request.keeps_cluster_id and os.path.exists(f"{start.directory}/meta.properties"):
        given = {key: each for key, each in given.items() if each.origin != "CLUSTER_ID"}
    warnings = []
    if users and not bitnami.sasl_listeners(given) and text_of(given, "process.roles") != "controller":
        warnings.append(f"{bitnami.USERS}: no listener has SASL, so clients do not log in.")
    return ContainerNode(
        msgspec.structs.replace(
            start,
            flags=StartFlags(init=is_member),
            given=membership.without_zookeeper(given),
            machine=start.machine._replace(stands_in_for_kafka=not is_member),
        ),
        users,
        zookeeper if is_alone else "",
        not any(text_of(given, key) for key in ("listeners", "advertised.listeners")),
        tuple(warnings),
    )


def _unless_given(defaults: Settings, given: Settings) -> dict[str, Setting]:
    return {key: each for key, each in defaults.items() if key not in given}


def _sources(request: StartRequest, environment: Mapping[str, str], root: Path) -> Sources:
    variables = {name: text for name, text in environment.items() if not bitnami.is_own_variable(name)}
    below = next((root / each for each in _BELOW_VARIABLES if os.path.lexists(root / each)), None)
    above = root / _ABOVE_VARIABLES if os.path.lexists(root / _ABOVE_VARIABLES) else None
    if request.file is not None:
        named = Path(os.path.abspath(request.file))
        if named.exists() or named not in {root / each for each in _GENERATED}:
            above = named
    lower, upper = (read_file(str(each)) if each else {} for each in (below, above))
    return Sources(variables, lower, upper, request.overrides)


def _refuse_start_scripts(root: Path) -> None:
    if script := next((root / _START_SCRIPTS).glob("*.sh"), None):
        raise ConfigError(
            f"{script}: this image runs no start scripts, and the script may change the node's settings. "
            "Remove the script, and use variables or an init container."
        )


def _bitnami_files(root: Path) -> dict[str, Path]:
    folders = [root / each / inner for each in reversed(bitnami.CONFIG_FOLDERS) for inner in ("", "certs")]
    return {path.name: path for folder in folders for path in folder.glob("*")}


def _read(path: Path) -> str:
    return read_text(str(path))


def _is_own_host(host: str) -> bool:
    try:
        family, kind, _, _, address = socket.getaddrinfo(host, 0, type=socket.SOCK_DGRAM)[0]
        with socket.socket(family, kind) as probe:
            probe.bind(address)
    except (OSError, UnicodeError):
        return False
    return True

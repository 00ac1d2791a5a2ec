"""Decides which cluster a container's node belongs to: its own, or the cluster that its settings name."""

from collections.abc import Callable
from contextlib import suppress
from itertools import count
from typing import Final

from msgspec.structs import replace

from cli.image.settings import Settings, default, is_written_for_kafka, listeners_in, text_of
from kraft.server.config import ConfigError, Setting
from kraft.server.config.network import DEFAULT_NODE_PORT
from kraft.server.config.start import Start
from kraft.server.config.values import parse_items, parse_servers

_VOTERS: Final = "controller.quorum.voters"
_BOOTSTRAP: Final = "controller.quorum.bootstrap.servers"
_STANDALONE: Final = "controller.quorum.standalone"
_ZOOKEEPER: Final = "zookeeper.connect"
_ID_KEYS: Final = ("node.id", "broker.id")
_FACTOR_KEYS: Final = ("offsets.topic.replication.factor", "default.replication.factor")


def founds_cluster(given: Settings) -> bool:
    """Whether a new node starts as with `--init`, because nothing says that it is a part of more."""
    has_one_role = len(parse_items(text_of(given, "process.roles"))) == 1
    has_other_voters = len(parse_items(text_of(given, _VOTERS))) > 1 or bool(text_of(given, _BOOTSTRAP))
    return not (is_written_for_kafka(given) or has_one_role or has_other_voters)


def single_by_default(start: Start) -> Start:
    """A container that starts as with `--init`, and has no token, expects no other node."""
    if not start.flags.init or start.has_identity:
        return start
    return replace(start, given={_STANDALONE: default("true"), **start.given})


def is_alone_by_default(given: Settings) -> bool:
    """Whether the node is its own quorum only because the settings name no controller."""
    return not any(text_of(given, key) for key in (_VOTERS, _BOOTSTRAP)) and not _is_standalone(given)


def refuse_one_of_several(given: Settings) -> None:
    """Raise ConfigError if a node that `is_alone_by_default` seems to be one of several brokers."""
    for key in (*_ID_KEYS, *_FACTOR_KEYS):
        if (text := text_of(given, key)).isdecimal() and int(text) > 1:
            raise ConfigError(
                f"{given[key].origin}: {key}={text} suggests several brokers, and no controller is "
                "configured. Each broker would be a cluster of its own. List the brokers in "
                "KAFKA_CONTROLLER_QUORUM_VOTERS, as docs/containers.md shows. For a single broker, set "
                "KAFKA_CONTROLLER_QUORUM_STANDALONE=true."
            )


def zookeeper_of(given: Settings) -> str:
    """The value of `zookeeper.connect`."""
    return text_of(given, _ZOOKEEPER)


def without_zookeeper(given: Settings) -> dict[str, Setting]:
    """The settings without the keys for ZooKeeper. A migration stays, and is refused with its reason."""
    return {
        key: setting
        for key, setting in given.items()
        if (not key.startswith("zookeeper.") or "migration" in key)
        and (key, setting.text.strip()) != ("broker.id", "-1")
    }


def quorum_defaults(given: Settings, is_own_host: Callable[[str], bool]) -> dict[str, Setting]:
    """The settings that make a single broker its own controller."""
    defaults = {}
    if not text_of(given, _VOTERS) and not text_of(given, _BOOTSTRAP):
        if not any(text_of(given, key) not in {"", "-1"} for key in _ID_KEYS):
            defaults["node.id"] = default("1")
        if not text_of(given, "controller.listener.names"):
            taken = {address.port for _, address in listeners_in(given, "listeners")}
            port = next(candidate for candidate in count(DEFAULT_NODE_PORT) if candidate not in taken)
            defaults["node.listener"] = default(f"127.0.0.1:{port}")
    elif not text_of(given, _VOTERS) and "controller" in text_of(given, "process.roles"):
        # Kafka's images format the only controller of a dynamic quorum with `--standalone`.
        with suppress(ValueError):
            (server,) = parse_servers(text_of(given, _BOOTSTRAP))
            ports = {address.port for _, address in listeners_in(given, "listeners")}
            if server.port in ports and is_own_host(server.host):
                defaults["advertised.node.listener"] = default(str(server))
    return defaults


def _is_standalone(given: Settings) -> bool:
    return text_of(given, _STANDALONE).lower() == "true"

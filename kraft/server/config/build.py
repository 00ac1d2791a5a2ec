"""Builds a node's configuration from its settings."""

import os
from collections.abc import Mapping
from functools import partial
from typing import Final

from kraft.credentials.secret_keys import is_secret_key, variable_of
from kraft.server.config.acls import check_acls
from kraft.server.config.bucket import check_bucket
from kraft.server.config.cluster import read_cluster, read_membership
from kraft.server.config.cordons import check_cordoned
from kraft.server.config.file_proofs import read_proofs
from kraft.server.config.links import check_links, is_secured, needs_login
from kraft.server.config.machine import MachineDefaults
from kraft.server.config.model import NetworkConfig, NodeConfig, ProcessConfig
from kraft.server.config.network import read_network
from kraft.server.config.providers import resolve_references
from kraft.server.config.reader import SettingsReader
from kraft.server.config.sasl import drop_invalid_tunings, read_sasl
from kraft.server.config.setting import Setting, SettingSource
from kraft.server.config.taken_over import own_directory
from kraft.server.config.unknown_keys import report_unknown
from kraft.server.config.values import Secret, parse_items, parse_text
from metadata.configs.broker_keys import CORDONED_LOG_DIRS
from metadata.configs.foreign_keys import find_broker_key, listener_key_name
from metadata.configs.keys import BROKER_KEYS, ConfigKey
from metadata.configs.types import ConfigValue, Unsupported, checked_value

DEFAULT_LOG_DIR: Final = "/tmp/kafka-logs"


def build_config(
    given: Mapping[str, Setting], process: ProcessConfig | None = None, machine: MachineDefaults | None = None
) -> NodeConfig:
    """The configuration of one node. Raises ConfigError with all mistakes."""
    machine = machine or MachineDefaults()
    reader = SettingsReader(given)
    resolve_references(reader, machine.environment)
    _guard_secrets(reader)
    given = {name: setting for name, setting in reader.given.items() if name in reader.unread}
    keys = {name: key for name in given if (key := find_broker_key(name))}
    reader.warnings += machine.kafkas_file or ()
    report = partial(report_unknown, reader, as_kafka=machine.kafkas_file is not None)
    of_plugins = [name for name in given if name not in keys and report(name)]
    membership = read_membership(reader)
    network = read_network(reader, membership, machine)
    own = network.advertised_node_listener
    secured = is_secured(reader, network)
    proofs_beside = partial(read_proofs, reader, membership, network, machine)
    cluster = read_cluster(reader, membership, own, machine, proofs_beside, is_secured=secured)
    if reader.valid("cluster.secret") or not machine.stands_in_for_kafka:  # else the secret brings the TLS
        check_links(reader, membership, network, cluster.proofs)
    named_dirs, named_metadata_dir = _read_directories(reader)
    log_dirs = tuple(map(own_directory, named_dirs))
    metadata_dir = own_directory(named_metadata_dir)
    rack = reader.take("broker.rack", str) or None
    drop_invalid_tunings(reader)
    values = {name: _take_value(reader, key) for name, key in keys.items() if name in reader.unread}
    sasl = read_sasl(reader, values, network)
    secrets = {name: Secret(str(values.pop(name))) for name in tuple(values) if keys[name].sensitive}
    check_acls(reader, values, network)
    _check_cordons(reader, values.get(CORDONED_LOG_DIRS), log_dirs)
    check_bucket(reader, values, (*log_dirs, metadata_dir))
    _check_listener_keys(reader, keys, network)
    reader.finish()
    return NodeConfig(
        node_id=membership.node_id,
        roles=membership.roles,
        cluster=cluster,
        network=network,
        log_dirs=log_dirs,
        metadata_dir=metadata_dir,
        rack=rack,
        settings={name: values.get(name, key.default) for name, key in BROKER_KEYS.items()},
        static={
            **{name: given[name].text for name, key in keys.items() if _is_kept(key, given[name])},
            **dict.fromkeys(of_plugins, ""),  # the values may be passwords, and are never shown
            **dict.fromkeys(("node.id", "broker.id"), str(membership.node_id)),
        },
        ignored=tuple(sorted(name for name, key in keys.items() if not key.obeyed)),
        warnings=tuple(reader.warnings),
        process=process or ProcessConfig(),
        sasl=sasl,
        secrets=secrets,
        needs_login=needs_login(reader, network),
    )


def directories_in(
    given: Mapping[str, Setting], environment: Mapping[str, str]
) -> tuple[tuple[str, ...], str]:
    """The log directories and the metadata directory. `build_config` reports the mistakes in them."""
    wanted = ("log.dir", "metadata.log.dir", "config.providers")
    reader = SettingsReader({name: setting for name, setting in given.items() if name.startswith(wanted)})
    resolve_references(reader, environment)
    return _read_directories(reader)


def _read_directories(reader: SettingsReader) -> tuple[tuple[str, ...], str]:
    log_dirs = (
        reader.take("log.dirs", _parse_directories)
        or reader.take("log.dir", _parse_fallback)
        or (DEFAULT_LOG_DIR,)
    )
    return log_dirs, reader.take("metadata.log.dir", parse_text) or log_dirs[0]


def _take_value(reader: SettingsReader, key: ConfigKey) -> ConfigValue:
    if key.name in BROKER_KEYS or key.obeyed or isinstance(key.limits, Unsupported):
        return reader.take_key(key)
    return reader.take_or_warn(key.name, lambda text: checked_value(key, text))


def _is_kept(key: ConfigKey, setting: Setting) -> bool:
    """Leaves out secrets, and spellings that DescribeConfigs cannot parse, such as an empty `listeners`."""
    try:
        checked_value(key, setting.text)
    except ValueError:
        return False
    return not key.sensitive


def _check_cordons(reader: SettingsReader, names: ConfigValue, log_dirs: tuple[str, ...]) -> None:
    if isinstance(names, tuple) and reader.valid("log.dirs", "log.dir"):
        try:
            check_cordoned(names, log_dirs)
        except ValueError as error:
            reader.refuse(CORDONED_LOG_DIRS, str(error))


def _check_listener_keys(
    reader: SettingsReader, keys: Mapping[str, ConfigKey], network: NetworkConfig
) -> None:
    prefixes = tuple(listener_key_name(listener.name, "") for listener in network.listeners)
    known = (*prefixes, listener_key_name(network.node_listener_name, ""))
    for name, key in keys.items():
        if prefixes and key.obeyed and name.startswith("listener.name.") and not name.startswith(known):
            advice = f"Begin the setting's name with {' or '.join(prefixes)}"
            if any("_" in prefix for prefix in prefixes):
                advice += " (in the name of a variable, write an underscore as __)"
            reader.warn(name, f"does not name a client listener. {advice}")


def _parse_fallback(text: str) -> tuple[str, ...]:
    """An empty `log.dirs` counts as unset, and an empty `log.dir` as a mistake."""
    return _parse_directories(parse_text(text))


def _parse_directories(text: str) -> tuple[str, ...]:
    directories = tuple(item.rstrip("/") or "/" for item in parse_items(text))
    if len(set(map(os.path.normpath, directories))) < len(directories):
        raise ValueError("a directory is listed twice. List each directory once")
    return directories


def _guard_secrets(reader: SettingsReader) -> None:
    """Warn of secrets on the command line, and refuse the lines of a broken secret without quoting them.

    Without its backslashes, each further line of a private key or a JAAS entry reads as an unknown key.
    """
    secret_above = None
    for name, setting in list(reader.given.items()):
        key = find_broker_key(name)
        if key is None and secret_above and setting.source is SettingSource.FILE and "." not in name:
            reader.withhold(
                name,
                secret_above,
                f"{setting.origin} is not a known setting, and may be a part of this value. "
                "End each line of a value but the last with a backslash",
            )
            continue
        secret_above = name if key is not None and key.sensitive else None
        if setting.origin == "--set" and is_secret_key(name) and not setting.written:
            advice = f"Use a file, or set {variable_of(name)}"
            reader.warn(name, f"every user of this machine can read a command line. {advice}")

"""`kraft-node configs check` and `configs show`: read a configuration as `run` does, and start nothing."""

import socket
import sys
from collections.abc import Iterable, Mapping, Sequence
from typing import Final, NamedTuple

from cli.output import announce
from kafkawire.errors import KafkaError
from kraft.admin.operations.safe_text import counted
from kraft.process.complaints import MISUSE, complain
from kraft.process.printable import printable
from kraft.server.config import ConfigError, ListenerAddress, NodeConfig, Setting, build_config
from kraft.server.config.machine import MachineDefaults
from kraft.server.config.reader import SettingsReader
from kraft.server.config.sources import IMAGE_ROOT, collect_settings
from metadata.configs.keys import (
    TOPIC_KEYS,
    ConfigLayers,
    ResolvedConfig,
    near_topic_key,
    resolve_broker,
    resolve_topic,
    validate_topic_configs,
)

_ORIGIN_COLUMN: Final = 64


class ConfigsOptions(NamedTuple):
    """The inputs of both commands. With `topic`, the keys are a topic's, and the environment is not read."""

    file: str | None
    environment: Mapping[str, str]
    assignments: Sequence[str] = ()
    topic: bool = False


def check(options: ConfigsOptions) -> int:
    """Print all mistakes and warnings; returns the exit status."""
    try:
        given = _settings(options)
        if options.topic:
            _check_topic(given)
            ignored = tuple(name for name in given if not TOPIC_KEYS[name].obeyed)
        else:
            config = _check_node(given, MachineDefaults(host_name=socket.gethostname))
            _check_stores(config)
            ignored = config.ignored
    except ConfigError as error:
        return report_mistakes(error)
    announce(f"{options.file or 'The configuration'} is valid.")
    if ignored:
        announce(f"{counted(len(ignored), 'key')} without effect: {', '.join(ignored)}")
    return 0


def show(options: ConfigsOptions) -> int:
    """Print each key's effective value and origin, defaults last; returns the exit status."""
    try:
        given = _settings(options)
        if options.topic:
            resolved = resolve_topic(ConfigLayers(_check_topic(given)))
            derived = {}
        else:
            config = _check_node(given, MachineDefaults())
            resolved = resolve_broker(ConfigLayers(static=config.static))
            derived = _derived(config)
    except ConfigError as error:
        return report_mistakes(error)
    for name in sorted(resolved, key=lambda name: (name not in given, name not in derived, name)):
        announce(_row(resolved[name], given.get(name), derived.get(name)))
    return 0


def report_mistakes(error: ConfigError) -> int:
    """Print a line for each warning and each mistake; returns the exit status."""
    _warn(error.warnings)
    for mistake in error.mistakes:
        complain(mistake)
    return MISUSE


def _warn(warnings: Iterable[str]) -> None:
    for warning in warnings:
        print(printable(f"warning: {warning}"), file=sys.stderr)


def _settings(options: ConfigsOptions) -> dict[str, Setting]:
    environment = {} if options.topic else options.environment
    return with_defaults_of_image(
        collect_settings(options.file, environment, options.assignments), environment
    )


def with_defaults_of_image(
    given: Mapping[str, Setting], environment: Mapping[str, str]
) -> dict[str, Setting]:
    """In the container image, the settings with the image's data directory. Raises ConfigError."""
    if IMAGE_ROOT not in environment:
        return dict(given)
    from cli.image.directories import with_image_directory

    return with_image_directory(given, environment)


def _check_node(given: Mapping[str, Setting], machine: MachineDefaults) -> NodeConfig:
    config = build_config(given, machine=machine)
    _warn(config.warnings)
    return config


def _check_stores(config: NodeConfig) -> None:
    """Load the keytabs, key stores and trust stores, as a starting node does."""
    from kraft.server.security.kerberos.start import prepare_kerberos

    prepare_kerberos(config)
    if not any(protocol.uses_tls for protocol in config.network.protocols.values()):
        return
    from kraft.server.security.tls.node_tls import NodeTls
    from kraft.server.security.tls.settings import TlsError
    from kraft.server.transport.node_security import warning_about_peers

    try:
        tls = NodeTls(config, lambda reason: _warn([reason]))
    except TlsError as error:
        raise ConfigError(str(error)) from None
    _warn(filter(None, [warning_about_peers(config, tls)]))


def _check_topic(given: Mapping[str, Setting]) -> dict[str, str]:
    reader = SettingsReader(given)
    for name in given:
        if name in TOPIC_KEYS:
            reader.take_key(TOPIC_KEYS[name])
        elif near := near_topic_key(name):
            reader.refuse(name, f"unknown topic setting. Did you mean {near}?")
        else:
            reader.refuse(name, "unknown topic setting. `configs show --topic` lists all settings")
    reader.finish()
    _warn(reader.warnings)
    overrides = {name: setting.text for name, setting in given.items()}
    try:
        validate_topic_configs(overrides)
    except KafkaError as error:
        raise ConfigError(error.message) from None
    return overrides


def _derived(config: NodeConfig) -> dict[str, str]:
    """The effective values of keys that depend on other keys or on the machine."""
    network = config.network
    topic_defaults = resolve_topic(ConfigLayers(static=config.static)).values()
    return {
        "node.id": str(config.node_id),
        "broker.id": str(config.node_id),
        "controller.quorum.voters": ",".join(f"{node}@{address}" for node, address in config.cluster.voters),
        "listeners": _listed(network.listeners),
        "advertised.listeners": _listed(network.advertised_listeners),
        "node.listener": str(network.node_listener),
        "advertised.node.listener": str(network.advertised_node_listener),
        "log.dirs": ",".join(config.log_dirs),
        "metadata.log.dir": config.metadata_dir,
        **{
            default.key.synonyms[0].name: str(default.value)
            for default in topic_defaults
            if default.key.synonyms[1:]
        },
    }


def _listed(listeners: Iterable[ListenerAddress]) -> str:
    return ",".join(f"{name}://{address}" for name, address in listeners)


def _row(config: ResolvedConfig, setting: Setting | None, derived: str | None) -> str:
    text, origin = (config.text or "", "default") if derived is None else (derived, "derived")
    if setting is not None:
        text = "***" if config.key.sensitive else text
        origin = setting.origin
    if not config.key.obeyed:
        origin += ", without effect"
    return f"{config.name}={text}".ljust(_ORIGIN_COLUMN) + f"  {origin}"

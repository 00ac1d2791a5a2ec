"""Decides what a start does with a directory that Apache Kafka has written: refuse it, or take it over.

The files have the same names as a node's own. A broker would not find the topics in its cluster's metadata,
and would serve as an empty broker. `kraft.server.takeover` is loaded only where it has work.
"""

import os
from collections.abc import Iterable, Mapping
from contextlib import suppress
from typing import Final

from msgspec.structs import replace

from cli.directory_owner import Owner, owner_of
from cli.node_import import import_node
from kraft.server.config import ConfigError, NodeConfig, Setting, build_config
from kraft.server.config.build import directories_in
from kraft.server.config.files import read_file
from kraft.server.config.start import Start, StartFlags
from kraft.server.config.taken_over import KAFKA_FILES, OWN_FOLDER, is_taken_over, own_directory
from kraft.server.data_directories import FormatError
from kraft.system import CAN_FORK
from logstore.checkpoints import META_PROPERTIES
from metadata.configs.takeover_keys import TAKE_OVER

ZOOKEEPER: Final = "zookeeper.connect"
_ID_KEYS: Final = ("node.id", "broker.id")


def refuse_kafka_data(directories: Iterable[str]) -> None:
    """Raise FormatError for the first directory with logs of Apache Kafka."""
    for directory in directories:
        if has_kafka_logs(directory):
            raise FormatError(
                f"{directory}: holds the data of Apache Kafka. To start on that data, stop Kafka, and add "
                "--take-over, or KAFKA_TAKEOVER_ENABLE=true in the image. `kraft-node takeover check` is a "
                "dry run. Otherwise use an empty volume or directory."
            )


def named_directories(given: Mapping[str, Setting], environment: Mapping[str, str]) -> tuple[str, ...]:
    """The data directories as the settings name them."""
    log_dirs, metadata_dir = directories_in(given, environment)
    return tuple(dict.fromkeys((*log_dirs, metadata_dir)))


def follows_kafka(given: Mapping[str, Setting], environment: Mapping[str, str]) -> bool:
    """Whether the node has taken over, or is about to. The request means nothing to a node's own data."""
    directories = named_directories(given, environment)
    if any(map(is_taken_over, directories)):
        return True
    is_asked = TAKE_OVER in given and given[TAKE_OVER].text.strip().lower() == "true"
    return is_asked and Owner.NODE not in map(owner_of, directories)


def with_kafkas_node_id(given: Mapping[str, Setting], environment: Mapping[str, str]) -> dict[str, Setting]:
    """The settings with the id of Kafka's node, if they have no id. ZooKeeper may have chosen that id."""
    has_id = any(key in given and given[key].text.strip() not in ("", "-1") for key in _ID_KEYS)
    if not has_id:
        for directory in named_directories(given, environment):
            with suppress(ConfigError, ValueError):
                stored = read_file(f"{own_directory(directory)}/{META_PROPERTIES}")
                if found := next((stored[key] for key in _ID_KEYS if key in stored), None):
                    return {**given, "node.id": found} if found.text.isdecimal() else dict(given)
    return dict(given)


def as_in_kafkas_place(start: Start) -> Start:
    """The start of a node that `follows_kafka`, whose file may be Kafka's. Raises ConfigError."""
    from cli.kafka_settings import with_kafkas_settings

    return with_kafkas_settings(start)


def config_before_takeover(start: Start) -> NodeConfig:
    """Raises ConfigError, FormatError."""
    if not CAN_FORK:
        raise FormatError("a takeover does not run on Windows. Use Linux, for example in WSL.")
    if start.flags != StartFlags() or start.has_identity:
        raise start.mistake(
            TAKE_OVER, "keeps Kafka's cluster, so the node cannot create or join one. Remove --init or --join"
        )
    start = as_in_kafkas_place(start)
    return build_config(start.given, start.process, start.machine)


def after_takeover(start: Start) -> Start:
    """Take over, or check an earlier takeover, for a node that `follows_kafka`.

    Raises ConfigError, FormatError.
    """
    directories = named_directories(start.given, start.machine.environment)
    is_done = any(map(is_taken_over, directories))
    if not is_done or any(os.path.exists(f"{log_dir}/{OWN_FOLDER}/{KAFKA_FILES}") for log_dir in directories):
        config = None if is_done else config_before_takeover(start)
        import_node()
        from kraft.server.takeover.model import TakeoverError
        from kraft.server.takeover.start import resume, take_over

        try:
            if config is None:
                resume(directories)
            else:
                take_over(config, start.text(ZOOKEEPER))
        except TakeoverError as error:
            raise FormatError(str(error)) from None
    for directory in directories:
        if has_kafka_logs(directory):
            raise FormatError(
                f"{directory}: holds data of Apache Kafka that the node has not taken over with its other "
                "directories. Remove it from log.dirs, or begin again after `kraft-node takeover discard`."
            )
    log_dirs = tuple(map(own_directory, start.log_dirs))
    directory = own_directory(start.directory)
    return replace(as_in_kafkas_place(start), log_dirs=log_dirs, directory=directory)


def has_kafka_logs(directory: str) -> bool:
    """Whether Kafka has run in the directory. `kafka-storage.sh format` alone leaves no log.

    Raises FormatError as `owner_of` does.
    """
    return not is_taken_over(directory) and owner_of(directory) is Owner.KAFKA

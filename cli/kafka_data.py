"""Decides what a start does with a directory that Apache Kafka has written: refuse it, or take it over.

The files have the same names as a node's own. A broker would not find the topics in its cluster's metadata,
and would serve as an empty broker. `kraft.server.takeover` is loaded only where it has work.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

from msgspec.structs import replace

from cli.node_import import import_node
from kraft.server.config import NodeConfig, Setting, build_config
from kraft.server.config.build import directories_in
from kraft.server.config.setting import SettingSource
from kraft.server.config.start import Start, StartFlags
from kraft.server.config.taken_over import KAFKA_FILES, OWN_FOLDER, is_taken_over, own_directory
from kraft.server.data_directories import FormatError
from kraft.system import CAN_FORK
from logstore.checkpoints import META_PROPERTIES
from logstore.disk.files import LOG
from metadata.configs.takeover_keys import TAKE_OVER

ZOOKEEPER: Final = "zookeeper.connect"
_OWN_CHECKSUM: Final = b'"checksum"'
_NODE_ID: Final = re.compile(r"^(?:node|broker)\.id=([0-9]+)\s*$", re.MULTILINE)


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
    return is_asked and not any(map(_has_own_data, directories))


def with_kafkas_node_id(given: Mapping[str, Setting], environment: Mapping[str, str]) -> dict[str, Setting]:
    """The settings with the id of Kafka's node, if they have no id. ZooKeeper may have chosen that id."""
    has_id = any(
        key in given and given[key].text.strip() not in ("", "-1") for key in ("node.id", "broker.id")
    )
    for directory in () if has_id else named_directories(given, environment):
        path = Path(own_directory(directory), META_PROPERTIES)
        with suppress(OSError, ValueError):
            if found := _NODE_ID.search(path.read_text("latin-1")):
                return {**given, "node.id": Setting(found[1], str(path), SettingSource.FILE)}
    return dict(given)


def without_zookeeper(start: Start) -> Start:
    """The start of a node that `follows_kafka`. Its file may still have Kafka's keys for ZooKeeper."""
    return replace(
        start, given={key: it for key, it in start.given.items() if not key.startswith("zookeeper.")}
    )


def config_before_takeover(start: Start) -> NodeConfig:
    """Raises ConfigError, FormatError."""
    if not CAN_FORK:
        raise FormatError("a takeover does not run on Windows. Use Linux, for example in WSL.")
    if start.flags != StartFlags() or start.has_identity:
        raise start.mistake(
            TAKE_OVER, "keeps Kafka's cluster, so the node cannot create or join one. Remove --init or --join"
        )
    return build_config(without_zookeeper(start).given, start.process, start.machine)


def after_takeover(start: Start) -> Start:
    """Take over, or check an earlier takeover, for a node that `follows_kafka`.

    Raises ConfigError, FormatError.
    """
    directories = named_directories(start.given, start.machine.environment)
    is_done = any(map(is_taken_over, directories))
    if not is_done or any(os.path.exists(f"{each}/{OWN_FOLDER}/{KAFKA_FILES}") for each in directories):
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
        if not is_taken_over(directory) and has_kafka_logs(directory):
            raise FormatError(
                f"{directory}: holds data of Apache Kafka that the node has not taken over with its other "
                "directories. Remove it from log.dirs, or begin again after `kraft-node takeover discard`."
            )
    log_dirs, directory = tuple(map(own_directory, start.log_dirs)), own_directory(start.directory)
    return replace(without_zookeeper(start), log_dirs=log_dirs, directory=directory)


def has_kafka_logs(directory: str) -> bool:
    """Whether Kafka has run in the directory. `kafka-storage.sh format` alone leaves no log.

    Raises FormatError if Kafka has formatted the directory, and the rest cannot be read.
    """
    if not _is_written_by_java(directory):
        return False
    with _reading(directory):
        if _has_own_files(directory):
            return False
        with os.scandir(directory) as entries:
            folders = [each.path for each in entries if "-" in each.name and each.is_dir()]
        return any(name.endswith(LOG) for folder in folders for name in os.listdir(folder))


def _has_own_data(directory: str) -> bool:
    """Whether a node has run in the directory. Raises FormatError as `has_kafka_logs` does."""
    if not _is_written_by_java(directory):
        return _first_byte(directory) is not None
    with _reading(directory):
        return _has_own_files(directory)


def _is_written_by_java(directory: str) -> bool:
    """Java begins a properties file with a comment, and a node never does."""
    return _first_byte(directory) == b"#"


def _first_byte(directory: str) -> bytes | None:
    """The start of `meta.properties`. None, if the file is missing or unreadable, says nothing of its owner.

    The node reads that file again, and then stops, or goes on without the failed directory.
    """
    with suppress(OSError, ValueError), Path(directory, META_PROPERTIES).open("rb") as file:
        return file.read(1)
    return None


def _has_own_files(directory: str) -> bool:
    """A node also uses a directory that Kafka has only formatted, and adds files that Kafka never writes."""
    if "cluster.properties" in os.listdir(directory):
        return True
    with suppress(FileNotFoundError):
        return _OWN_CHECKSUM in Path(directory, "__cluster_metadata-0/quorum-state").read_bytes()
    return False


@contextmanager
def _reading(directory: str) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        raise FormatError(f"{error.filename or directory}: {error.strerror}") from error

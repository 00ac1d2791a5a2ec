"""Examines Kafka's log directories, and keeps Kafka from using them meanwhile."""

import contextlib
import errno
import os
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Final, NamedTuple

import msgspec
from msgspec.structs import replace

from kraft.server.broker.disks.offset_checkpoints import CHECKPOINTS
from kraft.server.config.files import parse_properties
from kraft.server.data_directories import LOCK_FILE
from kraft.server.quorum.storage.stored import LOG_DIRECTORY
from kraft.server.takeover.logs import LET_KAFKA_FINISH, KafkaLog, examine_live_log, examine_log
from kraft.server.takeover.model import KafkaRunsError, TakeoverError
from kraft.system import files, posix
from logstore.checkpoints import (
    CLEAN_SHUTDOWN,
    CLEANED_OFFSETS,
    HIGH_WATERMARKS,
    LOG_STARTS,
    META_PROPERTIES,
    RECOVERY_POINTS,
    read_offsets,
)
from logstore.disk.storage import LocalStorage, StorageError

_METADATA_TOPIC: Final = LOG_DIRECTORY.rpartition("-")[0]
_LOG_FOLDER: Final = re.compile(r"([\w.-]+)-[0-9]+(?:\.[0-9a-f]{32}-(delete|stray|future))?", re.ASCII)


class KafkaIdentity(NamedTuple):
    """The content of Kafka's `meta.properties`. An early broker with ZooKeeper may lack the cluster id."""

    node_id: int
    cluster_id: str | None
    is_from_zookeeper: bool
    """Stays true after a migration to KRaft."""


class KafkaDirectory(msgspec.Struct, frozen=True):
    """A configured directory. Without an `identity`, Kafka has never used the directory."""

    path: Path
    identity: KafkaIdentity | None
    logs: tuple[KafkaLog, ...] = ()
    is_clean: bool = True
    """Whether Kafka has synced and closed all logs."""


def read_identity(directory: Path) -> KafkaIdentity | None:
    """None if the directory is not formatted. Raises TakeoverError, OSError."""
    path = directory / META_PROPERTIES
    try:
        text = path.read_text("latin-1")
    except FileNotFoundError, NotADirectoryError:
        return None
    values = {key: setting.text for key, setting in parse_properties(text, str(path)).items()}
    node_id = values.get("node.id") or values.get("broker.id") or ""
    if values.get("version") not in ("0", "1") or not node_id.isdecimal():
        raise TakeoverError(f"{path}: has no node id, or an unknown version. Restore the file from a backup.")
    return KafkaIdentity(int(node_id), values.get("cluster.id"), values["version"] == "0")


def partition_folders(directory: Path) -> Iterator[tuple[Path, str, str | None]]:
    """The logs of partitions, each with its topic and its suffix, such as "delete". Raises OSError."""
    for name in sorted(os.listdir(directory)):
        parts = _LOG_FOLDER.fullmatch(name)
        if parts is not None and parts[1] != _METADATA_TOPIC and files.is_folder(directory / name):
            yield directory / name, parts[1], parts[2]


def kafka_folders(directory: Path) -> list[Path]:
    """Kafka's logs with the metadata log. Raises OSError."""
    metadata = [directory / LOG_DIRECTORY] if files.is_folder(directory / LOG_DIRECTORY) else []
    return sorted([*metadata, *(folder for folder, _, _ in partition_folders(directory))], key=str)


def examine_directory(directory: Path, *, is_live: bool = False) -> KafkaDirectory:
    """Raises TakeoverError, OSError, StorageError. With `is_live`, as if Kafka stopped cleanly now."""
    identity = read_identity(directory)
    if not files.exists(directory):
        return KafkaDirectory(directory, None)
    offsets = {name: read_offsets(LocalStorage(), str(directory), name) or {} for name in CHECKPOINTS}
    if identity is None and kafka_folders(directory):
        raise TakeoverError(
            f"{directory}: has logs, but no {META_PROPERTIES}. Restore that file from a backup, or let Kafka "
            "write it anew, and stop Kafka again."
        )
    logs = []
    examine = examine_live_log if is_live else examine_log
    for folder, _, suffix in partition_folders(directory):
        if suffix == "future":
            raise TakeoverError(f"{folder}: a move between log directories is unfinished. {LET_KAFKA_FINISH}")
        if suffix is None and (log := examine(folder)) is not None:
            known = {name: offsets[name].get((log.topic, log.partition), 0) for name in CHECKPOINTS}
            # Kafka ignores a stale offset of the cleaner, which never touches the last segment.
            cleaned_to = known[CLEANED_OFFSETS] if known[CLEANED_OFFSETS] <= log.segments[-1].base else 0
            logs.append(
                replace(
                    log,
                    start=max(known[LOG_STARTS], log.segments[0].base),
                    recovery_point=known[RECOVERY_POINTS],
                    high_watermark=known[HIGH_WATERMARKS],
                    cleaned_to=cleaned_to,
                )
            )
    is_clean = is_live or not logs or files.exists(directory / CLEAN_SHUTDOWN)
    return KafkaDirectory(directory, identity, tuple(logs), is_clean)


def lock_out_kafka(directory: Path, *, create: bool) -> None:
    """Keep Kafka from loading the directory's logs until this process ends. Raises TakeoverError, OSError.

    Java locks `.lock` with `fcntl`, which `flock` does not see. This lock is shared, so a command can take it
    beside the running node. Kafka removes the file at a clean stop. With `create`, the file is put back.
    """
    path = directory / LOCK_FILE
    if create and not path.exists():
        descriptor = os.open(path, os.O_CREAT | os.O_RDONLY)
        posix.os.fchmod(descriptor, 0o666)  # Kafka must be able to write it, and may be another user
        os.close(descriptor)
    try:
        descriptor = os.open(path, os.O_RDONLY)
    except FileNotFoundError:
        return
    try:
        posix.fcntl.lockf(descriptor, posix.fcntl.LOCK_SH | posix.fcntl.LOCK_NB)
    except OSError as error:
        os.close(descriptor)
        if error.errno not in (errno.EAGAIN, errno.EACCES):
            raise
        raise KafkaRunsError(f"{directory}: Kafka still runs on this directory. Stop Kafka first.") from None


def nearest_existing(path: Path) -> Path:
    """The path, or the folder in which it would be created."""
    return next(folder for folder in (path, *path.absolute().parents) if os.path.exists(folder))


def check_permissions(directory: KafkaDirectory) -> None:
    """Raise TakeoverError unless this user may create a folder, and link and open each segment."""
    segments = (segment.path for log in directory.logs for segment in log.segments)
    for path in (nearest_existing(directory.path), *segments):
        if not os.access(path, os.R_OK | os.W_OK) and files.exists(path):  # a running Kafka deletes segments
            raise _no_permission(path)


def _no_permission(path: Path) -> TakeoverError:
    visible = nearest_existing(path)
    if posix.os.statvfs(visible).f_flag & posix.os.ST_RDONLY:
        return TakeoverError(f"{path}: is on a read-only file system. Mount it writable.")
    owner = visible.stat()
    if owner.st_uid == posix.os.geteuid():
        return TakeoverError(f"{path}: its owner may not read and write it. Run `chmod -R u+rwX` on it.")
    return TakeoverError(
        f"{path}: user {files.user_label()} may not read and write it. Run the node as its owner; "
        f'in a Compose file, add `user: "{owner.st_uid}:{owner.st_gid}"`.'
    )


@contextlib.contextmanager
def explaining_failures() -> Iterator[None]:
    """Turn a failed file operation into a TakeoverError."""
    try:
        yield
    except (OSError, StorageError) as error:
        cause = error if isinstance(error, OSError) else error.__cause__
        if not isinstance(cause, OSError):
            raise TakeoverError(f"{error}. Check the disk, and try again.") from error
        path = error.path if isinstance(error, StorageError) else cause.filename
        if isinstance(cause, PermissionError) and path is not None:
            raise _no_permission(Path(path)) from error
        is_full = cause.errno in (errno.ENOSPC, errno.EDQUOT)
        remedy = "Free some space" if is_full else "Check the path and its disk"
        raise TakeoverError(f"{path or 'a file'}: {cause.strerror}. {remedy}, and try again.") from error

"""Guards Kafka's files after a takeover, and ends the choice: removes Kafka's files, or the node's own."""

from __future__ import annotations

import contextlib
import os
import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from msgspec.structs import replace

from kafkawire.errors import KafkaError
from kafkawire.records import BATCH_OVERHEAD, BatchHeader, read_header
from kraft.server.broker.disks.offset_checkpoints import CHECKPOINTS
from kraft.server.config.taken_over import DISCARDED_FOLDER, KAFKA_FILES, OWN_FOLDER, PLAN_FILE
from kraft.server.takeover.directories import kafka_folders, lock_out_kafka
from kraft.server.takeover.fingerprints import KafkaFiles, fingerprint_of, read_record, write_record
from kraft.server.takeover.logs import reading, segment_files
from kraft.server.takeover.model import TakeoverError
from kraft.system import files
from logstore.checkpoints import CLEAN_SHUTDOWN, META_PROPERTIES, read_meta_properties, write_meta_properties
from logstore.disk.storage import LocalStorage

RELEASED_FOLDER: Final = "released_by_kraft_node"
"""An empty folder whose name keeps Kafka from starting on the remains."""
_SMALL_FILES: Final = (*CHECKPOINTS, CLEAN_SHUTDOWN, "bootstrap.checkpoint")


def has_kafka_run(directory: Path, record: KafkaFiles) -> bool:
    """Whether Kafka's files have changed since the takeover. Raises OSError."""
    return not record.is_releasing and fingerprint_of(directory) != record.fingerprint


def guard(directory: Path) -> None:
    """Lock Kafka out for the life of the node. Raises TakeoverError if Kafka has run. Raises OSError."""
    if (record := read_record(directory / OWN_FOLDER)) is None:
        return
    lock_out_kafka(directory, create=True)
    if has_kafka_run(directory, record):
        raise TakeoverError(
            f"{directory}: Kafka has run since the takeover, or its files were changed. To take over "
            "Kafka's present data, run `kraft-node takeover discard`. To go on with this node's data "
            "instead, run `kraft-node takeover release`."
        )


def grown_segments(directory: Path, record: KafkaFiles) -> Iterator[tuple[Path, int]]:
    """The node's segments to which Kafka has appended, each with its size at the takeover.

    The node may have replaced such a file since. But no batch of the node's lies at or past the base offset
    of the next segment, so a batch there is Kafka's. Raises TakeoverError if Kafka has truncated a file that
    is still shared. Raises OSError.
    """
    for end in record.ends:
        path = directory / OWN_FOLDER / end.folder / end.name
        if not files.exists(path):
            continue
        is_shared = path.stat().st_nlink > 1
        if _header_at(path, end.size - end.last.size) != end.last or path.stat().st_size < end.size:
            if is_shared:
                raise TakeoverError(
                    f"{path}: Kafka has removed records from this file since the takeover. Run `kraft-node "
                    "takeover discard`. If other nodes have the records, start this node with empty "
                    "directories instead."
                )
        elif path.stat().st_size > end.size:
            added, bases = _header_at(path, end.size), segment_files(path.parent)
            following = next((base for base in bases if base > end.last.base_offset), None)
            is_kafkas = added is not None and following is not None and added.base_offset >= following
            if is_shared or is_kafkas:
                yield path, end.size


def _header_at(path: Path, position: int) -> BatchHeader | None:
    with reading(path) as file, contextlib.suppress(KafkaError):
        return read_header(file.read_at(position, BATCH_OVERHEAD))
    return None


def release(directory: Path, record: KafkaFiles) -> None:
    """Remove Kafka's files. After a kill, a second call goes on. Raises TakeoverError, OSError, StorageError.

    If Kafka has run since the takeover, the node must be stopped.
    """
    own, storage = directory / OWN_FOLDER, LocalStorage()
    grown = list(grown_segments(directory, record)) if has_kafka_run(directory, record) else []
    (directory / RELEASED_FOLDER).mkdir(exist_ok=True)
    files.sync_folder(directory)
    for path, size in grown:
        with path.open("r+b") as file:
            file.truncate(size)
            files.sync_file(file.fileno())
    write_record(own, replace(record, is_releasing=True))
    for folder, _ in kafka_folders(directory):
        _remove_log(folder)
    for name in _SMALL_FILES:
        (directory / name).unlink(missing_ok=True)
    # A release that does not know OWN_FOLDER refuses this file's level, and does not start empty.
    if (meta := read_meta_properties(storage, str(own))) is not None:
        write_meta_properties(storage, str(directory), meta)
    for name in (PLAN_FILE, KAFKA_FILES):
        (own / name).unlink(missing_ok=True)
    files.sync_folder(own)


def is_log(folder: Path) -> bool:
    """Whether a folder with the name of a partition has nothing but the files of a log. Raises OSError."""
    entries = list(folder.iterdir())
    of_log = ("0", "partition.metadata", "leader-epoch-checkpoint", "quorum-state")
    return all(each.is_file() for each in entries) and (
        not entries or any(each.name.startswith(of_log) for each in entries)
    )


def _remove_log(folder: Path) -> None:
    if not is_log(folder):
        return
    for path in sorted(folder.iterdir(), reverse=True):  # the segments last, which mark it as a log
        path.unlink()
    if folder.is_symlink():
        folder.unlink()
    else:
        folder.rmdir()


def check_may_discard(directory: Path, record: KafkaFiles | None) -> None:
    """Raise TakeoverError if the node's files may be the only copy of the records. Raises OSError."""
    if record is None or record.is_releasing or files.exists(directory / RELEASED_FOLDER):
        raise TakeoverError(
            f"{directory}: Kafka's files were released, so this node has the only data. Keep them, and "
            "use `kraft copy` to move back to Kafka."
        )
    has_logs = any(segment_files(folder) for folder, _ in kafka_folders(directory))
    if record.size and not (has_logs and (directory / META_PROPERTIES).exists()):
        raise TakeoverError(
            f"{directory}: Kafka's files are gone, so this node has the only data. "
            "Run `kraft-node takeover release` to go on with them."
        )


def discard(directory: Path) -> None:
    """Remove the files of the stopped node. They all stop counting at once. Raises OSError."""
    with contextlib.suppress(FileNotFoundError):
        shutil.rmtree(directory / DISCARDED_FOLDER)
    with contextlib.suppress(FileNotFoundError):
        os.rename(directory / OWN_FOLDER, directory / DISCARDED_FOLDER)
        files.sync_folder(directory)
        shutil.rmtree(directory / DISCARDED_FOLDER)

"""Guards Kafka's files after a takeover, and ends the choice: removes Kafka's files, or the node's own."""

import contextlib
import os
import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from kafkawire.errors import KafkaError
from kafkawire.records import BATCH_OVERHEAD, BatchHeader, read_header
from kraft.server.broker.disks.offset_checkpoints import CHECKPOINTS
from kraft.server.config.taken_over import DISCARDED_FOLDER, KAFKA_FILES, OWN_FOLDER, PLAN_FILE
from kraft.server.takeover.directories import kafka_folders, lock_out_kafka
from kraft.server.takeover.fingerprints import KafkaFiles, read_record
from kraft.server.takeover.linking import try_link
from kraft.server.takeover.logs import reading, segment_files
from kraft.server.takeover.model import TakeoverError
from kraft.system import files
from logstore.checkpoints import CLEAN_SHUTDOWN, META_PROPERTIES

RELEASED_FOLDER: Final = "released_by_kraft_node"
"""An empty folder whose name keeps Kafka from starting on the remains."""
_SMALL_FILES: Final = (*CHECKPOINTS, CLEAN_SHUTDOWN, "bootstrap.checkpoint")


def has_kafka_run(directory: Path, record: KafkaFiles) -> bool:
    """Whether Kafka has changed a partition's log since the takeover. Raises TakeoverError, OSError.

    Once a release has begun, only the shared segments still matter.
    """
    if files.exists(directory / RELEASED_FOLDER):
        return any(grown_segments(directory, record))
    return not record.describes(directory)


def guard(directory: Path) -> None:
    """Lock Kafka out for the life of the node. Raises TakeoverError if Kafka has run. Raises OSError."""
    if (record := read_record(directory / OWN_FOLDER)) is None:
        return
    lock_out_kafka(directory, create=True)
    if has_kafka_run(directory, record):
        raise TakeoverError(
            f"{directory}: Kafka has run since the takeover, or its logs were changed. To go on with this "
            "node and keep all its records, disable Kafka, and run `kraft-node takeover release`. Only if "
            "you have gone back to Kafka, run `kraft-node takeover discard`, which destroys what this node "
            "has written. Without --execute, both commands only list what would be lost."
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
            added = _header_at(path, end.size)
            bases = segment_files(path.parent)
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

    If Kafka has run since the takeover, the node must be stopped. The disk may be full, so the steps rename,
    link and remove, and write nothing.
    """
    own = directory / OWN_FOLDER
    grown = list(grown_segments(directory, record)) if has_kafka_run(directory, record) else []
    _bar_kafka(directory)
    for path, size in grown:
        with path.open("r+b") as file:
            file.truncate(size)
            files.sync_file(file.fileno())
    for path in (directory / RELEASED_FOLDER).iterdir():
        path.unlink()
    for folder in kafka_folders(directory):
        _remove_log(folder)
    for name in _SMALL_FILES:
        (directory / name).unlink(missing_ok=True)
    _replace_identity(directory)
    for name in (PLAN_FILE, KAFKA_FILES):
        (own / name).unlink(missing_ok=True)
    files.sync_folder(own)


def _bar_kafka(directory: Path) -> None:
    """Create RELEASED_FOLDER. A new folder would need space, so one of Kafka's logs gets that name."""
    if not files.exists(bar := directory / RELEASED_FOLDER):
        logs = (folder for folder in kafka_folders(directory) if is_log(folder))
        if log := next(
            (folder for folder in logs if not (folder.is_symlink() or os.path.ismount(folder))), None
        ):
            log.rename(bar)
        else:
            bar.mkdir()
    files.sync_folder(directory)


def _replace_identity(directory: Path) -> None:
    """A release that does not know OWN_FOLDER refuses the level in our file, and does not start empty."""
    own = directory / OWN_FOLDER / META_PROPERTIES
    draft = directory / f"{META_PROPERTIES}.tmp"
    draft.unlink(missing_ok=True)
    if not try_link(own, draft):
        shutil.copyfile(own, draft)
    draft.replace(directory / META_PROPERTIES)
    files.sync_folder(directory)


def is_log(folder: Path) -> bool:
    """Whether a folder with the name of a partition has nothing but the files of a log. Raises OSError."""
    entries = list(folder.iterdir())
    of_log = ("0", "partition.metadata", "leader-epoch-checkpoint", "quorum-state")
    return all(entry.is_file() for entry in entries) and (
        not entries or any(entry.name.startswith(of_log) for entry in entries)
    )


def _remove_log(folder: Path) -> None:
    if not is_log(folder):
        return
    for path in sorted(folder.iterdir(), reverse=True):  # the segments last, which mark it as a log
        path.unlink()
    if folder.is_symlink():
        folder.unlink()
    elif not os.path.ismount(folder):
        folder.rmdir()


def check_may_discard(directory: Path, record: KafkaFiles | None) -> None:
    """Raise TakeoverError if the node's files may be the only copy of the records. Raises OSError."""
    if record is None or files.exists(directory / RELEASED_FOLDER):
        raise TakeoverError(
            f"{directory}: Kafka's files were released, so this node has the only data. Keep them, and "
            "use `kraft copy` to move back to Kafka."
        )
    has_logs = any(segment_files(folder) for folder in kafka_folders(directory))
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

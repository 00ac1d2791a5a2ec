"""Builds a node's data directories inside Kafka's, all or none.

1. Each directory gets a draft, which is synced. Its last file describes Kafka's files, and names the plan.
2. The drafts are renamed. The first rename is the takeover.

A start that finds no renamed draft begins again. A start that finds one renames the others of that plan.
"""

import contextlib
import os
import shutil
import uuid
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Final

import msgspec

from kraft.server.broker.disks.cluster_memory import CLUSTER_PROPERTIES
from kraft.server.config import NodeConfig
from kraft.server.config.taken_over import DRAFT_FOLDER, OWN_FOLDER, PLAN_FILE
from kraft.server.data_directories import id_text
from kraft.server.quorum.commands import NO_OP
from kraft.server.quorum.storage.journal import QuorumIdentity, Vote
from kraft.server.quorum.storage.repair import QuorumContents, replace_files
from kraft.server.quorum.storage.snapshots import Snapshot
from kraft.server.takeover.directories import KafkaDirectory
from kraft.server.takeover.fingerprints import describe_files, fingerprint_of, read_record, write_record
from kraft.server.takeover.linking import link_log
from kraft.server.takeover.logs import KafkaLog
from kraft.server.takeover.model import TakeoverError
from kraft.server.takeover.planning import Plan
from kraft.system import files
from kraft.system.modes import under_rule
from logstore.checkpoints import (
    CLEANED_OFFSETS,
    HIGH_WATERMARKS,
    LOG_STARTS,
    RECOVERY_POINTS,
    MetaProperties,
    mark_clean_shutdown,
    write_meta_properties,
    write_offsets,
)
from logstore.disk.storage import LocalStorage
from metadata.image import MetadataImage
from metadata.levels import FIRST_RELEASES, NEWEST_LEVEL

_FEW_LOGS: Final = 50


class Takeover(msgspec.Struct, frozen=True):
    """All that one node builds. `directories` have only the logs that `image` assigns to the node."""

    config: NodeConfig
    cluster_id: str
    directories: Sequence[KafkaDirectory]
    fingerprints: Mapping[Path, str]
    plan: Plan
    image: MetadataImage


@contextlib.contextmanager
def exclusively(directories: Sequence[Path]) -> Iterator[None]:
    """Let any other takeover, release or discard wait. Creates missing directories. Raises OSError."""
    with contextlib.ExitStack() as stack:
        for directory in sorted({directory.resolve() for directory in directories}):
            if not directory.is_dir():
                directory.mkdir(parents=True, exist_ok=True)
            stack.enter_context(files.locked_folder(directory))
        yield


def remove_drafts(directories: Sequence[Path]) -> None:
    """Remove what an interrupted takeover has left. Raises OSError."""
    for directory in directories:
        with contextlib.suppress(FileNotFoundError):
            shutil.rmtree(directory / DRAFT_FOLDER)


def build(takeover: Takeover) -> None:
    """Raises TakeoverError, OSError, StorageError. A failure before the first rename leaves nothing."""
    paths = [directory.path for directory in takeover.directories]
    remove_drafts(paths)
    with contextlib.ExitStack() as undo:
        undo.callback(remove_drafts, paths)
        for directory in takeover.directories:
            _build_draft(takeover, directory)
        for path in paths:
            if fingerprint_of(path) != takeover.fingerprints[path]:
                raise TakeoverError(f"{path}: Kafka has written to it during the takeover. Stop Kafka first.")
        undo.pop_all()
    for path in paths:
        _put_in_place(path)


def finish_renames(directories: Sequence[Path]) -> None:
    """Go on with a takeover that was killed between its renames. Raises TakeoverError, OSError."""
    records = [read_record(directory / OWN_FOLDER) for directory in directories]
    plans = {record.metadata_id for record in records if record is not None}
    for directory in directories:
        if not files.exists(directory / OWN_FOLDER):
            draft = read_record(directory / DRAFT_FOLDER)
            if draft is not None and draft.metadata_id in plans:
                _put_in_place(directory)


def _put_in_place(directory: Path) -> None:
    os.rename(directory / DRAFT_FOLDER, directory / OWN_FOLDER)
    files.sync_folder(directory)


def _build_draft(takeover: Takeover, directory: KafkaDirectory) -> None:
    config = takeover.config
    image = takeover.image
    draft = directory.path / DRAFT_FOLDER
    draft.mkdir()
    for log in directory.logs:
        has_lost_segments = (config.node_id, log.topic, log.partition) in takeover.plan.with_lost_segments
        topic_id = image.topics.by_name[log.topic].topic_id
        link_log(log, topic_id, draft / log.folder.name, fills_gaps=not has_lost_segments)
    # The id is new, so the controllers never mistake the logs of a second takeover for those of the first.
    meta = MetaProperties(
        config.node_id,
        takeover.cluster_id,
        id_text(uuid.uuid4().bytes),
        NEWEST_LEVEL,
        FIRST_RELEASES[NEWEST_LEVEL],
    )
    write_meta_properties(LocalStorage(), str(draft), meta)
    if config.is_broker and any(directory.path.samefile(log_dir) for log_dir in config.log_dirs):
        _write_broker_files(takeover, directory, draft)
    if config.is_controller and directory.path.samefile(config.metadata_dir):
        _write_controller_files(takeover, draft)
    _sync_all(draft, is_large=len(directory.logs) > _FEW_LOGS)
    write_record(draft, describe_files(directory, takeover.fingerprints[directory.path], image.metadata_id))
    files.sync_folder(directory.path)


def _write_broker_files(takeover: Takeover, directory: KafkaDirectory, draft: Path) -> None:
    storage = LocalStorage()
    (draft / CLUSTER_PROPERTIES).write_text(f"metadata.id={takeover.image.metadata_id}\n", "ascii")
    offsets = {(log.topic, log.partition): _offsets_of(log, directory) for log in directory.logs}
    for name in (RECOVERY_POINTS, HIGH_WATERMARKS, LOG_STARTS, CLEANED_OFFSETS):
        # No power loss needs this sync: the whole draft is synced before it counts.
        write_offsets(
            storage, str(draft), name, {key: log_offsets[name] for key, log_offsets in offsets.items()}
        )
    if directory.is_clean:
        broker = takeover.image.brokers.get(takeover.config.node_id)
        mark_clean_shutdown(storage, str(draft), -1 if broker is None else broker.epoch)


def _offsets_of(log: KafkaLog, directory: KafkaDirectory) -> dict[str, int]:
    """Kafka's checkpoints. Compacted segments are synced, and so are all segments after a clean stop."""
    synced = max(log.recovery_point, log.end if directory.is_clean else log.cleaned_to)
    return {
        RECOVERY_POINTS: synced,
        HIGH_WATERMARKS: min(log.high_watermark, log.end),
        LOG_STARTS: log.start,
        CLEANED_OFFSETS: log.cleaned_to,
    }


def _write_controller_files(takeover: Takeover, draft: Path) -> None:
    """Give the journal the plan's metadata as its first snapshot.

    All voters get the same snapshot, so it counts as committed. A voter that has started with an empty disk
    is behind, and wins no election against them.
    """
    image = takeover.image
    term = 1
    entries = (NO_OP, 1, 0), (NO_OP, 2, term)
    snapshot = Snapshot(entries, image.next_offset, takeover.plan.snapshot)
    identity = QuorumIdentity((), str(image.metadata_id))
    contents = QuorumContents(Vote(term, None), identity, snapshot, list(entries))
    replace_files(LocalStorage(), str(draft), contents)
    (draft / PLAN_FILE).touch(under_rule(files.PRIVATE))  # the plan has passwords and SCRAM keys
    (draft / PLAN_FILE).write_bytes(msgspec.msgpack.encode(takeover.plan))


def _fail(error: OSError) -> None:
    raise error


def _sync_all(draft: Path, *, is_large: bool) -> None:
    """A sync of the whole volume saves thousands of calls, but also waits for other programs' files."""
    if is_large and LocalStorage().sync_volume(str(draft)) is not None:
        return
    for folder, _, names in os.walk(draft, onerror=_fail):
        for name in names:
            with Path(folder, name).open("rb") as file:
                files.sync_file(file.fileno())
        files.sync_folder(folder)

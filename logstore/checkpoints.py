"""The small text files of log directories and logs, in Kafka's formats.

An offset checkpoint has a version line (0), a count line, and a line `topic partition offset` per entry.
`leader-epoch-checkpoint` has `epoch start-offset` instead. No reader sees half a change: an unreadable
checkpoint counts as missing, since its content can be rebuilt from the logs.

A wrong digit in an offset would delete records, or let unsynced records pass for synced. So the last entry of
an offset checkpoint is `#crc32c <checksum> 0`, with 31 bits of the CRC-32C of the other entries' lines. A
reader that knows no checksum sees a partition that does not exist. From level 15 on, the leader epochs end
with such an entry too, `#crc32c <checksum>`.

The offset checkpoints look alike, so a misplaced page could turn high watermarks into log starts. The entry
before the checksum, `#<file name> 0 0`, tells them apart.
"""

import re
from collections.abc import Iterable, Mapping
from itertools import pairwise

import msgspec
from crc32c import crc32c

from kafkawire.aliases import PartitionName
from logstore.disk.storage import Storage, StorageFullError
from logstore.epochs import EpochStart
from logstore.identity_files import read_identity, write_identity
from logstore.steps import LogSteps, run

META_PROPERTIES = "meta.properties"
CLEAN_SHUTDOWN = ".kafka_cleanshutdown"
RECOVERY_POINTS = "recovery-point-offset-checkpoint"
HIGH_WATERMARKS = "replication-offset-checkpoint"
LOG_STARTS = "log-start-offset-checkpoint"
CLEANED_OFFSETS = "cleaner-offset-checkpoint"
LEADER_EPOCHS = "leader-epoch-checkpoint"

OFFSETS_PER_STEP = 500

_VERSION = "0"
_CHECKSUM = "#crc32c"


class CorruptCheckpointError(Exception):
    """The text is not a valid checkpoint."""


def encode_entries(entries: Iterable[tuple[object, ...]]) -> str:
    """The text of a checkpoint."""
    return _text([" ".join(map(str, entry)) for entry in entries])


def _text(lines: list[str]) -> str:
    return "\n".join([_VERSION, str(len(lines)), *lines, ""])


def decode_entries(text: str, fields: int) -> list[list[str]]:
    """The entries of a checkpoint, `fields` words each; raises CorruptCheckpointError."""
    lines = text.split("\n")
    if len(lines) < 3 or lines[0] != _VERSION or lines.pop():
        raise CorruptCheckpointError("not version 0, or truncated")
    entries = [line.split(" ") for line in lines[2:]]
    if lines[1] != str(len(entries)) or any(len(entry) != fields for entry in entries):
        raise CorruptCheckpointError(f"{lines[1]} entries declared in {len(entries)} lines")
    return entries


def _number(word: str) -> int:
    # int() alone would accept "1_0", " 1" and non-ASCII digits.
    if not (word.isascii() and word.isdigit()):
        raise CorruptCheckpointError(f"{word!r} is not a valid offset")
    return int(word)


def read_offsets(storage: Storage, log_directory: str, name: str) -> dict[PartitionName, int] | None:
    """An offset checkpoint: RECOVERY_POINTS, HIGH_WATERMARKS, LOG_STARTS or CLEANED_OFFSETS.

    None if it is missing or damaged, which calls for recovery from the start. Raises StorageError.
    """
    text = storage.read_text(f"{log_directory}/{name}")
    if text is None:
        return None
    try:
        entries = _verified(text, 3)
        if entries and entries[-1][0].startswith("#") and entries.pop()[0] != f"#{name}":
            return None
        return {(topic, _number(partition)): _number(offset) for topic, partition, offset in entries}
    except CorruptCheckpointError:
        return None


def _verified(text: str, fields: int) -> list[list[str]]:
    """As `decode_entries`, without the entry of the checksum. Raises CorruptCheckpointError."""
    entries = decode_entries(text, fields)
    if entries and entries[-1][0] == _CHECKSUM:
        stored = " ".join(entries.pop())
        if stored != _checksum_line(map(" ".join, entries), fields):
            raise CorruptCheckpointError("wrong checksum")
    return entries


def _checksum_line(lines: Iterable[str], fields: int) -> str:
    text = "\n".join([*lines, ""])
    return f"{_CHECKSUM} {crc32c(text.encode()) % 2**31}" + " 0" * (fields - 2)


def encode_offsets(name: str, offsets: Mapping[PartitionName, int]) -> LogSteps[str]:
    """The text of an offset checkpoint, in the order of `offsets`. Readers accept any order."""
    lines = []
    for (topic, partition), offset in offsets.items():
        lines.append(f"{topic} {partition} {offset}")
        if len(lines) % OFFSETS_PER_STEP == 0:
            yield None
    lines.append(f"#{name} 0 0")
    return _text([*lines, _checksum_line(lines, 3)] if offsets else [])


def write_offsets(
    storage: Storage,
    log_directory: str,
    name: str,
    offsets: Mapping[PartitionName, int],
    *,
    durable: bool = True,
) -> None:
    """Replace an offset checkpoint; raises StorageError."""
    storage.write_text_atomically(f"{log_directory}/{name}", offsets_text(name, offsets), durable=durable)


def offsets_text(name: str, offsets: Mapping[PartitionName, int]) -> str:
    """The text of an offset checkpoint, sorted by partition."""
    return run(encode_offsets(name, {key: offsets[key] for key in sorted(offsets)}))


def read_epochs(storage: Storage, directory: str) -> list[EpochStart] | None:
    """The leader epochs of one log; None if the file is missing or damaged. Raises StorageError."""
    text = storage.read_text(f"{directory}/{LEADER_EPOCHS}")
    if text is None:
        return None
    try:
        entries = [EpochStart(_number(epoch), _number(start)) for epoch, start in _verified(text, 2)]
    except CorruptCheckpointError:
        return None
    ascending = all(
        earlier.epoch < later.epoch and earlier.start_offset < later.start_offset
        for earlier, later in pairwise(entries)
    )
    return entries if ascending else None


def have_epochs_checksum(storage: Storage, directory: str) -> bool:
    """Whether the leader epoch checkpoint has a checksum. Raises StorageError."""
    return _CHECKSUM in (storage.read_text(f"{directory}/{LEADER_EPOCHS}") or "")


def epochs_text(entries: Iterable[EpochStart], *, with_checksum: bool) -> str:
    """The text of a leader epoch checkpoint."""
    lines = [f"{epoch} {start}" for epoch, start in entries]
    return _text([*lines, _checksum_line(lines, 2)] if lines and with_checksum else lines)


def write_epochs(
    storage: Storage,
    directory: str,
    entries: Iterable[EpochStart],
    *,
    durable: bool,
    with_checksum: bool = False,
) -> str:
    """Replace the leader epochs of one log and return the file's path; raises StorageError."""
    path = f"{directory}/{LEADER_EPOCHS}"
    text = epochs_text(entries, with_checksum=with_checksum)
    if durable or not _extend(storage, path, text.encode()):
        storage.write_text_atomically(path, text, durable=durable)
    return path


def write_epochs_if_room(
    storage: Storage, directory: str, entries: Iterable[EpochStart], with_checksum: bool, durable: bool
) -> bool:
    """As `write_epochs`. On a full disk the checkpoint is removed, and the result is False.

    Recovery rebuilds a missing checkpoint from the batches.
    """
    try:
        write_epochs(storage, directory, entries, durable=durable, with_checksum=with_checksum)
    except StorageFullError:
        storage.remove(f"{directory}/{LEADER_EPOCHS}")
        return False
    return True


def _extend(storage: Storage, path: str, data: bytes) -> bool:
    """Overwrite a checkpoint in place if it only gains entries, which costs a fraction of a new file.

    After a torn write the count differs from the entries, so the checkpoint counts as missing.
    """
    try:
        file = storage.open(path, create=True)
    except FileNotFoundError:
        return False
    try:
        old = file.read_at(0, len(data) + 1)
        old_entries = old.split(b"\n", 2)[-1]  # behind the lines of the version and the count
        new_entries = data.split(b"\n", 2)[-1]
        gains = len(old) <= len(data) and new_entries.startswith(old_entries.partition(b"#")[0])
        if gains:
            file.write_at(0, data)
        return gains
    finally:
        file.close()


class MetaProperties(msgspec.Struct, frozen=True):
    """The owner of a log directory: `meta.properties`, version 1 (KIP-631, KIP-858).

    `level` is the `cluster.version` that a node must support to use the directory, and `first_release` the
    first release with that level. Level 0 admits every release.
    """

    node_id: int
    cluster_id: str
    directory_id: str
    level: int = 0
    first_release: str = ""


class MetaPropertiesError(ValueError):
    """`meta.properties` is unreadable, so the directory's owner is unknown."""


def read_meta_properties(storage: Storage, log_directory: str) -> MetaProperties | None:
    """Read `meta.properties`; None if the directory was never formatted.

    Raises MetaPropertiesError, StorageError.
    """
    return read_identity(storage, f"{log_directory}/{META_PROPERTIES}", parse_meta_properties)


def parse_meta_properties(text: str) -> MetaProperties:
    """Raises MetaPropertiesError."""
    lines = (line.strip() for line in text.replace("\\\n", "").splitlines())
    values = dict(line.partition("=")[::2] for line in lines if line and not line.startswith("#"))
    if text.startswith("#"):  # Java has written the file, with escapes
        values = {key: re.sub(r"\\(\W)", r"\1", value) for key, value in values.items()}
    if values.get("version") != "1":
        raise MetaPropertiesError(f"version {values.get('version')!r} instead of 1")
    missing = [key for key in ("node.id", "cluster.id", "directory.id") if not values.get(key)]
    if missing:
        raise MetaPropertiesError(f"{', '.join(missing)} missing")
    values.setdefault("cluster.version", "0")
    for key in ("node.id", "cluster.version"):
        if not values[key].isdecimal():
            raise MetaPropertiesError(f"{key} {values[key]!r}")
    return MetaProperties(
        int(values["node.id"]),
        values["cluster.id"],
        values["directory.id"],
        int(values["cluster.version"]),
        values.get("first.release", ""),
    )


def write_meta_properties(storage: Storage, log_directory: str, meta: MetaProperties) -> None:
    """Format the directory; raises StorageError."""
    lines = [
        f"cluster.id={meta.cluster_id}",
        f"directory.id={meta.directory_id}",
        f"node.id={meta.node_id}",
        "version=1",
    ]
    if meta.level:
        lines += [
            f"cluster.version={meta.level}",
            f"first.release={meta.first_release}",
            "# Releases before 0.4.0 take the continued line for the version, and refuse the directory.",
            "refusal=\\",
            f"version={meta.level}, which needs kraft-node {meta.first_release} or later",
        ]
    write_identity(storage, f"{log_directory}/{META_PROPERTIES}", "\n".join([*lines, ""]))


def mark_clean_shutdown(storage: Storage, log_directory: str, broker_epoch: int) -> None:
    """Record that every log was synced and closed; raises StorageError.

    The broker epoch lets the controller check that the last incarnation stopped cleanly (KIP-966).
    """
    text = f'{{"version":0,"brokerEpoch":{broker_epoch}}}'
    storage.write_text_atomically(f"{log_directory}/{CLEAN_SHUTDOWN}", text)


def clean_shutdown_epoch(storage: Storage, log_directory: str) -> int | None:
    """The broker epoch of the last clean shutdown, -1 if it is not known, None after an unclean stop."""
    text = storage.read_text(f"{log_directory}/{CLEAN_SHUTDOWN}")
    if text is None:
        return None
    _, _, epoch = text.partition('"brokerEpoch":')
    digits = epoch.strip().rstrip("}").strip()
    return int(digits) if digits.isascii() and digits.isdigit() else -1


def clear_clean_shutdown(storage: Storage, log_directory: str) -> None:
    """Remove the marker durably, before the first append; raises StorageError."""
    storage.remove(f"{log_directory}/{CLEAN_SHUTDOWN}")
    storage.sync_directory(log_directory)

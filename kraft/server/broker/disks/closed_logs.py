"""The checkpoint `closed-logs`: the summaries of a log directory's logs, written by a clean stop.

The file is the CRC-32C of its remaining bytes as uint32, and a `_Checkpoint` in MessagePack. The file counts
only beside the very clean shutdown marker that the same stop wrote. Every release removes that marker durably
before its first change, which outdates the checkpoint. Each summary counts only while its log's directory has
the same stamp.
"""

import contextlib
from typing import Final, NamedTuple

import msgspec
from crc32c import crc32c

from logstore.checkpoints import CLEAN_SHUTDOWN
from logstore.disk.files import read_whole, write_whole
from logstore.disk.storage import Stamp, Storage, StorageFullError
from logstore.recovery.summary import LogSummary

CLOSED_LOGS: Final = "closed-logs"
_VERSION: Final = 2
_CHECKSUM_BYTES: Final = 4


class ClosedLog(NamedTuple):
    """A log's summary, with the id of its topic."""

    topic_id: bytes
    summary: LogSummary


class _Checkpoint(NamedTuple):
    version: int
    marker: Stamp | None
    broker_epoch: int
    logs: dict[str, ClosedLog]


def write_closed_logs(storage: Storage, path: str, broker_epoch: int, logs: dict[str, ClosedLog]) -> None:
    """Write the summaries by their logs' names, after the marker. Raises StorageError."""
    marker = storage.stamp(f"{path}/{CLEAN_SHUTDOWN}")
    body = msgspec.msgpack.encode(_Checkpoint(_VERSION, marker, broker_epoch, logs))
    with contextlib.suppress(StorageFullError):  # the next start then takes longer
        write_whole(storage, f"{path}/{CLOSED_LOGS}", _checksum(body) + body, durable=True)
        storage.sync_directory(path)


def read_closed_logs(storage: Storage, path: str, broker_epoch: int) -> dict[str, ClosedLog]:
    """The summaries that still count, by name. `broker_epoch` is the marker's. Raises StorageError."""
    data = read_whole(storage, f"{path}/{CLOSED_LOGS}") or b""
    body = data[_CHECKSUM_BYTES:]
    if not body or data[:_CHECKSUM_BYTES] != _checksum(body):
        return {}
    try:
        *origin, logs = msgspec.msgpack.decode(body, type=_Checkpoint)
    except msgspec.DecodeError:
        return {}
    if origin != [_VERSION, storage.stamp(f"{path}/{CLEAN_SHUTDOWN}"), broker_epoch]:
        return {}
    return {name: log for name, log in logs.items() if storage.stamp(f"{path}/{name}") == log.summary.stamp}


def _checksum(body: bytes) -> bytes:
    return int.to_bytes(crc32c(body), _CHECKSUM_BYTES)

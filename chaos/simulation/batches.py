"""Finds record batches on a simulated disk, and alters batches as bit rot and older producers do."""

import contextlib
import random
from collections.abc import Iterator
from typing import NamedTuple

from crc32c import crc32c

from kafkawire.batches.header import headers
from kafkawire.errors import KafkaError
from logstore.disk.memory import MemoryStorage

_BASE_OFFSET = range(8)
_LEADER_EPOCH = range(12, 16)
_CRC = slice(17, 21)
_MAX_TIMESTAMP = slice(35, 43)


class BatchOnDisk(NamedTuple):
    """The position of a batch in a segment file. `is_newest` marks the last batch of its log."""

    path: str
    position: int
    size: int
    base_offset: int
    is_newest: bool = False


def stored_batches(storage: MemoryStorage, directory: str) -> list[BatchOnDisk]:
    """The batches of the log in `directory`."""
    segments = [f"{directory}/{name}" for name in storage.list(directory) if name.endswith(".log")]
    batches = [batch for path in segments for batch in _batches_in(storage, path)]
    return [*batches[:-1], batches[-1]._replace(is_newest=True)] if batches else []


def _batches_in(storage: MemoryStorage, path: str) -> Iterator[BatchOnDisk]:
    file = storage.open(path)
    with contextlib.suppress(KafkaError):  # the segment may be corrupt already
        for position, header in headers(file.read_at(0, file.size())):
            yield BatchOnDisk(path, position, header.size, header.base_offset)


def corrupt(storage: MemoryStorage, batch: BatchOnDisk, rng: random.Random, *, was_killed: bool) -> str:
    """Flip a bit in the batch where a broker can detect the flip, and return the file and the bit.

    Recovery after a kill relies on the checksum, which covers neither base offset nor leader epoch. After a
    clean stop a batch must also fit its neighbours, but the newest batch has no successor to fit.
    """
    undetected = set(_BASE_OFFSET if was_killed or batch.is_newest else ())
    if was_killed:
        undetected.update(_LEADER_EPOCH)
    byte = rng.choice([position for position in range(batch.size) if position not in undetected])
    bit = (batch.position + byte) * 8 + rng.randrange(8)
    storage.flip_bit(batch.path, bit)
    return f"{batch.path} {bit}"


def without_time(records: bytes | memoryview) -> memoryview:
    """The batch with `max_timestamp` -1, as sarama before 1.45.1 sends it."""
    batch = bytearray(records)
    batch[_MAX_TIMESTAMP] = b"\xff" * 8
    batch[_CRC] = crc32c(batch[_CRC.stop :]).to_bytes(4, "big")
    return memoryview(batch)

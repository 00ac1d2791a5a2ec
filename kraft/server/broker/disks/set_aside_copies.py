"""Lets repairs take batches from stray logs, which may have the last intact copy.

A stray log proves nothing about itself: its topic id may be lost, and it may be of another history. So a
repair takes from it only a batch that equals the entry of the lost batch, checksum included.
"""

import contextlib
from bisect import bisect_right
from collections.abc import Awaitable, Callable, Iterator, Mapping
from functools import partial
from itertools import count
from typing import Any, Final, NamedTuple
from uuid import UUID

from kafkawire.aliases import Buffer
from kafkawire.errors import KafkaError
from kafkawire.records import BATCH_OVERHEAD, BatchHeader, headers, read_header
from kraft.server.broker.disks.log_directories import LogDirectories
from kraft.server.stepping.disk_threads import in_disk_thread
from kraft.server.transport.client.client import Peer
from kraft.server.transport.errors import PeerError
from kraft.server.transport.messages import CallResult
from logstore.disk.files import LOG, offset_in_name, path_of
from logstore.disk.storage import File, Storage, StorageError
from logstore.recovery.repair import Wanted
from logstore.segments.salvage import find_valid_batch
from logstore.segments.scan import scan_valid
from logstore.segments.walk import NO_LIMIT
from replication.fetches.fetch_messages import decode_as
from replication.partition import LocalReplica

SET_ASIDE: Final = "replica.set_aside"
_CALL_TIMEOUT: Final = 10.0
_MAX_BYTES: Final = 1 << 20


class SetAsideRequest(NamedTuple):
    """Asks for the batches from `offset` on. `number` counts a broker's stray logs of the partition."""

    topic: str
    partition: int
    number: int
    offset: int


_Read = Callable[[SetAsideRequest], Awaitable[Buffer | None]]


class SetAsideCopies:
    """Reads this broker's stray logs for its own repairs and for those of other brokers."""

    def __init__(self, directories: LogDirectories) -> None:
        self._directories = directories

    async def answer(self, _link: object, value: Any) -> CallResult:
        """Handle `SET_ASIDE`. The reply says whether there is such a stray log. Raises KafkaError."""
        batches = await self.read(decode_as(value, SetAsideRequest))
        return CallResult(batches is not None, [batches] if batches else [])

    async def read(self, asked: SetAsideRequest) -> bytes | None:
        """About 1 MiB of intact batches; None if there is no such stray log."""
        by_path = await self._directories.stray_logs()
        directories = sorted(
            stray.directory
            for strays in by_path.values()
            for stray in strays
            if stray.topic == asked.topic and stray.partition == asked.partition
        )
        if not 0 <= asked.number < len(directories):
            return None
        read = partial(_batches_from, self._directories.storage, directories[asked.number], asked.offset)
        with contextlib.suppress(StorageError, FileNotFoundError):  # the next attempt reads it again
            return await in_disk_thread(read)
        return b""

    async def keep(self, replica: LocalReplica, offsets: range, pieces: Iterator[tuple[Buffer, int]]) -> None:
        """Set aside what a discard drops. Each piece comes with its end offset. Raises StorageError."""
        keep = self._directories.truncated_records.keep_discarded
        await in_disk_thread(
            partial(keep, replica.log.directory, UUID(bytes=replica.key[0]), offsets, pieces)
        )


class _Run(NamedTuple):
    """All intact batches that a stray log has in `offsets`, by base offset."""

    offsets: range
    batches: dict[int, bytes]


class SetAsideSearch:
    """Searches the stray logs of a partition's brokers, for one attempt at a repair.

    `has_failed` means that some stray log could not be asked.
    """

    def __init__(self, replica: LocalReplica, own: SetAsideCopies, peers: Mapping[int, Peer]) -> None:
        self._replica = replica
        self._readers: dict[int, _Read] = {replica.local_id: own.read}
        if replica.log.config.renews_side_files:  # the call came with the same feature level
            self._readers |= {broker_id: partial(_read_from, peer) for broker_id, peer in peers.items()}
        self._runs: dict[tuple[int, int], _Run | None] = {}
        """The last reply of each stray log, by broker and number. None if the broker has fewer stray logs."""
        self.has_failed = False

    async def answer(self, wanted: Wanted) -> int | None:
        """Offer the batch of `wanted.entry`, and return the broker that had it."""
        if (entry := wanted.entry) is None:
            return None
        for broker_id in tuple(self._readers):
            for number in count():
                if (run := await self._run_with(broker_id, number, entry.base_offset)) is None:
                    break
                batch = run.batches.get(entry.base_offset)
                if batch is not None and read_header(batch) == entry and wanted.offer(batch):
                    return broker_id
        return None

    async def _run_with(self, broker_id: int, number: int, offset: int) -> _Run | None:
        place = broker_id, number
        if place in self._runs and ((known := self._runs[place]) is None or offset in known.offsets):
            return known
        asked = SetAsideRequest(self._replica.topic, self._replica.index, number, offset)
        try:
            data = await self._readers[broker_id](asked)
            self._runs[place] = None if data is None else _run_of(data, offset)
        except KafkaError, PeerError:
            self.has_failed = True
            self._runs[place] = None
        return self._runs[place]


def _run_of(data: Buffer, offset: int) -> _Run:
    found = list(headers(data))
    end = found[-1][1].next_offset if found else NO_LIMIT
    batches = {header.base_offset: bytes(data[at : at + header.size]) for at, header in found}
    return _Run(range(offset, end), batches)


async def _read_from(peer: Peer, asked: SetAsideRequest) -> Buffer | None:
    result = await peer.call(SET_ASIDE, list(asked), timeout=_CALL_TIMEOUT)
    return result.payload if result.value is True else None


def _batches_from(storage: Storage, directory: str, offset: int) -> bytes:
    """The first intact batches that end after `offset`. Raises StorageError, FileNotFoundError."""
    found = (offset_in_name(name, LOG) for name in storage.list(directory))
    bases = sorted(base for base in found if base is not None)
    data = bytearray()
    for base in bases[max(0, bisect_right(bases, offset) - 1) :]:
        with contextlib.closing(storage.open(path_of(directory, base, LOG))) as file:
            for position, header in _intact_batches(file, _position_before(file, offset)):
                if header.next_offset > offset:
                    data += file.read_at(position, header.size)
                if len(data) >= _MAX_BYTES:
                    return bytes(data)
    return bytes(data)


def _position_before(file: File, offset: int) -> int:
    """The position of a batch shortly before `offset`. A stray log's indexes may be missing or wrong."""
    low = 0
    high = file.size()
    while high - low > _MAX_BYTES:
        middle = (low + high) // 2
        position = find_valid_batch(file, middle, high, after=0, limit=NO_LIMIT)
        if position is not None and read_header(file.read_at(position, BATCH_OVERHEAD)).base_offset <= offset:
            low = position
        else:
            high = middle
    return low


def _intact_batches(file: File, start: int) -> Iterator[tuple[int, BatchHeader]]:
    size = file.size()
    position: int | None = start
    while position is not None:
        end = position
        for at, header in scan_valid(file, position, size):
            yield at, header
            end = at + header.size
        position = find_valid_batch(file, end, size, after=0, limit=NO_LIMIT)

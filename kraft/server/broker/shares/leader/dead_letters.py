"""Makes dead letters from the records of a log (KIP-1191)."""

import contextlib
from collections import deque
from collections.abc import Iterable, Iterator
from functools import partial
from typing import Final, NamedTuple

from coordinator.share.partition import DeadRecord
from kafkawire.batches.reader import parse_records
from kafkawire.compression import Compression
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.kernels.cursor import RecordCursor
from kafkawire.kernels.search import seek
from kafkawire.records import BatchHeader, DecodedRecord, read_header
from kafkawire.task_errors import ERROR_HEADER, TRACEBACK_HEADER, error_headers
from kraft.server.broker.shares.leader.unreadable import can_be_repaired, end_of_unreadable
from logstore.segments.stored_records import walk_records
from logstore.steps import LogSteps
from replication.committed_reader import CommittedReader, is_remote
from replication.partition import LocalReplica

PREFIX: Final = "__dlq.errors."
REJECTED: Final = "Offset rejected by client."
EXHAUSTED: Final = "Offset delivery count exceeded the threshold."
"""Kafka's texts of the header `message`."""

_LETTERS_PER_STEP: Final = 64
MAX_READ_BYTES: Final = 1024 * 1024
"""Bytes of dead letters after which a read ends."""
_RECORD_OVERHEAD: Final = 32
_HEADER_OVERHEAD: Final = 10
"""Upper bounds of the bytes that encode lengths and deltas."""


class DeadLetter(NamedTuple):
    """The dead letter of the record at `offset`. It encodes to at most `size` bytes."""

    offset: int
    key: bytes | None
    value: bytes | None
    headers: list[tuple[str, bytes | None]]
    size: int
    compression: Compression
    """The codec of the record's batch."""

    def shorter_forms(self) -> Iterator[DeadLetter]:
        """The dead letter without its traceback, and then without its error too. `size` stays a bound."""
        headers = self.headers
        for name in (TRACEBACK_HEADER, ERROR_HEADER):
            if headers[-1][0] == name:
                headers = headers[:-1]
                yield self._replace(headers=headers)


class DeadLetterReader:
    """Makes the dead letters of ascending records. With `copies`, the dead letters get keys and values.

    With `read_committed`, no dead letter has a record that may be aborted: a replay would commit the record.
    """

    def __init__(
        self,
        replica: LocalReplica,
        group_id: str,
        dead: Iterable[DeadRecord],
        *,
        copies: bool,
        read_committed: bool,
    ) -> None:
        self.next_offset = 0
        """The records before this offset have their dead letters, or await a repair."""
        self.damage: KafkaError | None = None
        """The reason why records await a repair."""
        self._reader = CommittedReader(replica, read_committed=read_committed)
        self._replica = replica
        self._group_id = group_id
        self._copies = copies
        self._dead = deque(dead)
        self._dead_letters: list[DeadLetter] = []
        self._size = 0

    def read(self) -> LogSteps[list[DeadLetter]]:
        """Deal with one or more of the first records. Raises KafkaError, StorageError."""
        replica = self._replica
        while self._dead and self._size < MAX_READ_BYTES:
            offset = self._dead[0].offset
            if offset >= replica.high_watermark:
                raise KafkaError(ErrorCode.OFFSET_NOT_AVAILABLE, f"offset {offset} is not committed yet")
            try:
                batch = yield from self._reader.in_steps(partial(self._batch_at, offset))
            except KafkaError as error:
                self._reader.check_role()  # a lost leadership is no damage
                self._pass_unreadable(offset, error)
            else:
                if batch is None:
                    self._add_missing(offset + 1)
                else:
                    yield from self._read_batch(batch)
            yield None
        return self._dead_letters

    def _batch_at(self, offset: int) -> bytes | None:
        """None if the record is gone. Raises KafkaError if the record is unreadable; StorageError."""
        replica = self._replica
        if offset < replica.log.start_offset:
            return None
        for batch in self._reader.batches_at(offset, 1, up_to=replica.high_watermark).batches:
            if not batch.header.is_control and not batch.is_aborted:
                return bytes(batch.data)
        return None

    def _pass_unreadable(self, offset: int, error: KafkaError) -> None:
        in_bucket = is_remote(self._replica.log, offset)
        end = offset + 1 if in_bucket else end_of_unreadable(self._replica.log, offset)
        if in_bucket or can_be_repaired(self._replica):
            self.damage = error
            while self._dead and self._dead[0].offset < end:
                self.next_offset = self._dead.popleft().offset + 1
        else:
            self._add_missing(end)

    def _read_batch(self, batch: bytes) -> LogSteps[None]:
        header = read_header(batch)
        dead = self._dead
        single = header._replace(record_count=1)

        def add_some(cursor: RecordCursor) -> bool:
            for _ in range(_LETTERS_PER_STEP):
                if not seek(cursor, dead[0].offset - header.base_offset):
                    break
                offset = header.base_offset + cursor.offset_delta
                self._add_missing(offset)
                if dead and dead[0].offset == offset:
                    (record,) = parse_records(cursor.piece(cursor.start, cursor.end), single)
                    self._add(record, header)
                if not dead or dead[0].offset >= header.next_offset or self._size >= MAX_READ_BYTES:
                    return True
            return False

        # A producer has sent records that nobody can decode. Their dead letters still name them.
        with contextlib.suppress(KafkaError):
            if (yield from walk_records(header, batch, add_some)):
                return
        self._add_missing(header.next_offset)

    def _add_missing(self, end: int) -> None:
        while self._dead and self._dead[0].offset < end:
            self._add(None, None)

    def _add(self, record: DecodedRecord | None, batch: BatchHeader | None) -> None:
        offset, deliveries, is_rejected, error = self._dead.popleft()
        self.next_offset = offset + 1
        facts = {
            "topic": self._replica.topic,
            "partition": self._replica.index,
            "offset": offset,
            "group": self._group_id,
            "delivery.count": deliveries,
            "message": REJECTED if is_rejected else EXHAUSTED,
        }
        if record is None:
            facts["record.missing"] = "true"
        headers = [header for header in record.headers if not header[0].startswith(PREFIX)] if record else []
        headers += [(PREFIX + name, str(value).encode()) for name, value in facts.items()]
        headers += error_headers(error)
        key, value = (record.key, record.value) if record and self._copies else (None, None)
        size = _RECORD_OVERHEAD + len(key or b"") + len(value or b"")
        size += sum(_HEADER_OVERHEAD + len(name.encode()) + len(text or b"") for name, text in headers)
        codec = batch.compression if batch else Compression.NONE
        self._dead_letters.append(DeadLetter(offset, key, value, headers, size, codec))
        self._size += size


def grouped(dead_letters: Iterable[DeadLetter], room: int) -> Iterator[list[DeadLetter]]:
    """Groups of at most `room` bytes. A larger dead letter is a group of its own."""
    group: list[DeadLetter] = []
    size = 0
    for letter in dead_letters:
        if group and size + letter.size > room:
            yield group
            group = []
            size = 0
        group.append(letter)
        size += letter.size
    if group:
        yield group

"""Reads the records of a source's topic with one partition, such as the log of a schema registry."""

from collections.abc import Callable
from typing import Final

from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.private.mirrors import ProblemKind
from kafkawire.records import check_crc, records
from kafkawire.steps import Steps
from kraft.server.broker.base import BrokerBase
from kraft.server.broker.mirrors.source import EARLIEST, LATEST, SourceCluster, SourceError, check, records_of
from replication.mirrors.comparison import source_headers

FETCH_BYTES: Final = 1 << 20
MAX_BATCH_BYTES: Final = 16 << 20


class SourceLog:
    """The topic up to `offset`. `take` gets each record's offset, key and value, and may raise KafkaError."""

    def __init__(
        self,
        base: BrokerBase,
        source: SourceCluster,
        topic: str,
        take: Callable[[int, bytes | None, bytes | None], None],
    ) -> None:
        self.offset = -1
        self.has_all_records = True
        """False if the source has deleted records before they were read. Compaction does not count."""
        self.last_gap_end = -1
        """The offset behind the last record that compaction had removed before it was read."""
        self._base = base
        self._source = source
        self._topic = topic
        self._take = take

    async def catch_up(self) -> None:
        """Read up to the present end. Raises SourceError, or another KafkaError for a bad record."""
        end = await self._offset_at(LATEST)
        if self.offset < end:
            start = await self._offset_at(EARLIEST)
            if start > max(self.offset, 0):
                self.has_all_records = False
            self.offset = max(self.offset, start)
        while self.offset < end:
            before = self.offset
            result = await self._source.read(self._topic, 0, before, FETCH_BYTES)
            check(result.error_code, f"the topic {self._topic}")
            await self._base.turns.finish(self._replay(records_of(result)))
            if self.offset == before:
                raise SourceError(ProblemKind.UNREACHABLE, f"{self._topic} has no batch at offset {before}")

    async def _offset_at(self, timestamp: int) -> int:
        for offset in (await self._source.offsets([(self._topic, 0)], timestamp)).values():
            return offset
        raise SourceError(ProblemKind.UNREACHABLE, f"no leader of the source answers for {self._topic}")

    def _replay(self, batches: memoryview) -> Steps[None]:
        for at, header in source_headers(batches):
            if not check_crc(batches, at, header):
                raise KafkaError(ErrorCode.CORRUPT_MESSAGE, f"the batch at {header.base_offset} is damaged")
            if not header.is_control:
                for record in records(batches, at, limit=MAX_BATCH_BYTES):
                    if record.offset >= self.offset:
                        self._skip_to(record.offset)
                        self._take(record.offset, record.key, record.value)
                        self.offset = record.offset + 1
                    yield
            self._skip_to(header.base_offset if header.is_control else header.next_offset)
            self.offset = max(self.offset, header.next_offset)

    def _skip_to(self, offset: int) -> None:
        if offset > self.offset:
            self.offset = offset
            self.last_gap_end = offset

"""A share partition, a log of batch boundaries, and a store that merges writes as the coordinator does."""

from dataclasses import dataclass, field
from typing import Any
from uuid import UUID

from coordinator.share.acquisition import Acquisition, Allowance
from coordinator.share.partition import SharePartition
from coordinator.share_state.batches import merge
from coordinator.share_state.values import ShareKey, StateBatch, StateWrite, StoredState
from kafkawire.errors import ErrorCode, KafkaError
from metadata.configs.share_settings import ShareSettings

KEY = ShareKey("a:group", UUID(int=1), 0)


@dataclass
class Batch:
    first: int
    end: int
    size: int = 100
    is_deliverable: bool = True
    is_readable: bool = True


@dataclass
class Log:
    batches: list[Batch] = field(default_factory=list)
    start: int = 0
    end: int = 0
    can_be_repaired: bool = False

    def append(self, records: int, *, is_deliverable: bool = True) -> None:
        self.batches.append(Batch(self.end, self.end + records, is_deliverable=is_deliverable))
        self.end += records

    def at(self, offset: int) -> Batch | None:
        assert self.start <= offset < self.end
        batch = next((each for each in self.batches if each.end > offset), None)
        if batch is not None and not batch.is_readable:
            raise KafkaError(ErrorCode.CORRUPT_MESSAGE)
        return batch

    def end_of_unreadable(self, offset: int) -> int:
        return next(each.end for each in self.batches if each.end > offset)


class Bench:
    """`sizes` are the records of the log's batches."""

    def __init__(
        self, *sizes: int, start: int = 0, stored: tuple[StateBatch, ...] = (), **settings: Any
    ) -> None:
        self.log = Log()
        for size in sizes:
            self.log.append(size)
        self.settings = ShareSettings(**settings)
        self.stored = StoredState(1, 0, start, 0, stored)
        self.now = 0.0
        self.load()

    def load(self) -> None:
        """Become a new leader."""
        start = max(self.stored.start_offset, 0)
        self.core = SharePartition(KEY, 0, self.settings, self.stored, start, self.now)

    def acquire(
        self, member: str = "a", records: int = 500, *, exact: bool = False, size: int = 10**6
    ) -> list[tuple[int, int, int]]:
        self.last = Acquisition(self.log, Allowance(records, size, exact))
        self.core.acquire(member, self.last, self.now)
        sent = [at for _, spans in self.last.pieces for first, end in spans for at in range(first, end)]
        assert sent == [at for first, last, _ in self.last.ranges for at in range(first, last + 1)]
        assert all(batch.first <= a < b <= batch.end for batch, spans in self.last.pieces for a, b in spans)
        return self.last.ranges

    def acknowledge(self, first: int, last: int, kind: int, member: str = "a") -> None:
        """Acknowledge a range, and store the change."""
        self.core.acknowledge(member, [(first, last + 1, kind)], self.now)
        self.flush()

    def store(self, write: StateWrite) -> None:
        start = max(write.start_offset, self.stored.start_offset)
        batches = merge([*self.stored.batches, *write.batches], start)
        self.stored = StoredState(1, 0, start, write.delivery_complete_count, batches)

    def flush(self) -> None:
        if self.core.needs_write:
            self.store(self.core.begin_write())
            self.core.write_succeeded(self.now)

    def wait(self, seconds: float) -> None:
        self.now += seconds
        if self.core.next_deadline <= self.now:
            self.core.expire(self.now)
        self.flush()

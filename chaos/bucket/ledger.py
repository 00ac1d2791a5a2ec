"""Records each batch that a cluster commits, with its instant, before anything can remove the batch."""

import math
from bisect import bisect_right
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from operator import attrgetter
from typing import NamedTuple

from chaos.cluster.checks.convergence import StoredRecord, stored_records, visible_batches, wrong_keys
from chaos.cluster.checks.invariants import ViolationError
from chaos.mirrors.ledger import batches_of
from kafkawire.aliases import Buffer
from kafkawire.records import BatchHeader, headers, read_header
from logstore.log import Log
from logstore.remote.remote_log import RemoteLog
from metadata.image import CONSUMER_OFFSETS, SHARE_GROUP_STATE, TRANSACTION_STATE
from replication.partition import LocalReplica


class Instant(NamedTuple):
    """The virtual time, and the number of the callback."""

    time: float
    callback: int = 0


NEVER = Instant(math.inf)
UNCOMMITTED_BYTES = 800
"""The batches that the writers have in flight. These count towards `retention.bytes`."""


class Entry(NamedTuple):
    """A batch, and the instant at which a high watermark first passed the batch."""

    header: BatchHeader
    content: bytes
    committed: Instant


def split(data: Buffer) -> list[bytes]:
    """The complete batches in some bytes."""
    return [bytes(data[position : position + header.size]) for position, header in headers(data)]


def _is_remainder(batch: bytes, original: bytes, start: int) -> bool:
    """Whether `batch` is `original` without some records below `start`, as repacking leaves it."""
    if batch == original or read_header(batch).next_offset != read_header(original).next_offset:
        return False
    left = stored_records([batch])
    records = stored_records([original])
    is_tail = left == records[len(records) - len(left) :]
    return is_tail and all(record in left for record in records if record.offset >= start)


def local_batches(log: Log, offset: int, end: int) -> list[bytes]:
    """The batches on a disk, from `offset` or the local start."""
    return list(batches_of(log, max(offset, log.local_start_offset), end).values())


@dataclass(eq=False)
class Branch:
    """The committed batches, as the leaders from `first_epoch` on have them."""

    entries: list[Entry] = field(default_factory=list)
    first_epoch: int = 0
    replaced: Instant = NEVER

    @property
    def end(self) -> int:
        return self.entries[-1].header.next_offset if self.entries else 0

    def count_below(self, offset: int) -> int:
        """The number of batches that end at or before `offset`."""
        return bisect_right(self.entries, offset, key=lambda entry: entry.header.next_offset)

    def between(self, start: int, end: int) -> list[bytes]:
        """The batches from the one that contains `start`, up to `end`."""
        found = self.entries[self.count_below(start) : self.count_below(end)] if start < end else ()
        return [entry.content for entry in found]

    def ended_at(self, end: int) -> tuple[Instant, Instant]:
        """The instants from which and until which `end` was the committed end."""
        count = self.count_below(end)
        since = self.entries[count - 1].committed if count else Instant(0.0)
        return since, min([self.replaced, *(entry.committed for entry in self.entries[count : count + 1])])

    def visible(self) -> list[StoredRecord]:
        """The records under `read_committed`."""
        return stored_records(visible_batches(self.between(0, self.end)))

    def has(self, batch: bytes) -> bool:
        """Whether a batch is committed, or is the remainder of such a batch after compaction."""
        header = read_header(batch)
        if header.next_offset > self.end:
            return False
        original = self.entries[self.count_below(header.last_offset)]
        return batch == original.content or (
            header.partition_leader_epoch == original.header.partition_leader_epoch
            and set(stored_records([batch])) <= set(stored_records([original.content]))
        )

    def shared_with(self, log: Log) -> list[Entry]:
        """The batches that a log has too, by their epochs."""
        entries = self.entries[: self.count_below(log.end_offset)]
        while entries and (last := entries[-1].header).next_offset > log.start_offset:
            if log.epoch_at(last.last_offset) == last.partition_leader_epoch:
                break
            entries.pop()
        return entries


@dataclass(eq=False)
class PartitionLedger:
    """One partition's past. Only an unclean election begins a new branch. Methods raise ViolationError."""

    topic: str
    index: int
    branches: list[Branch] = field(default_factory=lambda: [Branch()])
    configs: Mapping[str, str] = field(default_factory=dict)
    is_deleted: bool = False
    was_compacted: bool = False
    may_have_gaps: bool = False
    """Whether an unclean election has brought back records whose copy in the bucket may be replaced."""
    may_split_transactions: bool = False
    """Whether the partition stems from a restore that has warned of split transactions."""
    trimmed: int = 0
    """The highest offset that a client has named in DeleteRecords."""
    released: int = 0
    """The offset below which records may leave a disk: they are uploaded, or older than the bucket."""
    catalog_start: int = 0
    """The highest log start of a committed catalog."""
    first_led: Instant = NEVER
    """Before its first leader, no high watermark has passed the batches of a restored partition."""
    newest_epoch: int = 0
    """The highest epoch in which a leader has taken office."""
    of_late_leaders: dict[int, Branch] = field(default_factory=dict)
    """By epoch, the branches of leaders that took office after a successor, as after a pause."""

    @property
    def last(self) -> Branch:
        return self.branches[-1]

    @property
    def name(self) -> str:
        return f"{self.topic}-{self.index}"

    @property
    def may_fork(self) -> bool:
        return "unclean.leader.election.enable" in self.configs

    @property
    def is_tiered(self) -> bool:
        return "remote.storage.enable" in self.configs

    def configure(self, configs: Mapping[str, str]) -> None:
        """Take the topic's own configs."""
        self.configs = configs
        is_internal = self.topic in (CONSUMER_OFFSETS, TRANSACTION_STATE)
        self.was_compacted |= is_internal or configs.get("cleanup.policy") == "compact"

    def inherit(self, source: PartitionLedger, branch: Branch, remote: RemoteLog, now: Instant) -> None:
        """Begin as the restore of `remote`, which is a copy of the source's `branch`."""
        entries = branch.entries[: branch.count_below(remote.end_offset)]
        self.last.entries = [entry._replace(committed=now) for entry in entries]
        self.was_compacted = source.was_compacted
        self.may_have_gaps = source.may_have_gaps
        self.may_split_transactions |= source.may_split_transactions
        self.trimmed = remote.start_offset
        self.catalog_start = self.trimmed
        self.released = remote.end_offset if self.is_tiered else remote.compacted_to

    def deletable(self, now_ms: int) -> int:
        """The highest log start that DeleteRecords or the topic's retention explains."""
        age, size = (int(self.configs.get(key, 1 << 62)) for key in ("retention.ms", "retention.bytes"))
        start = self.trimmed
        for branch in (*self.branches, *self.of_late_leaders.values()):
            entries = branch.entries[branch.count_below(self.trimmed) :]
            left = sum(len(entry.content) for entry in entries) + UNCOMMITTED_BYTES
            for header, content, _ in entries:
                if (left := left - len(content)) < size and header.max_timestamp >= now_ms - age:
                    break
                start = max(start, header.next_offset)
        return start

    def check_start(self, start: int, now_ms: int, place: object) -> None:
        """Check a log start. The share coordinator prunes its own log."""
        is_judged = start and self.topic != SHARE_GROUP_STATE and not self.may_have_gaps
        if is_judged and start > (limit := self.deletable(now_ms)):
            raise ViolationError(
                f"{self.name} must keep the records from {limit} on, and starts at {start} in {place}"
            )

    def check_disk(self, replica: LocalReplica, now_ms: int) -> None:
        """Check that a replica has deleted and compacted only what it may."""
        log = replica.log
        self.check_start(log.start_offset, now_ms, replica)
        released = max(self.released, self.trimmed)
        touched = max(log.local_start_offset, log.compaction.cleaned_to)
        if (purged_to := log.compaction.purged_to) > released and not self._has_all(log, released, purged_to):
            touched = max(touched, purged_to)
        if touched > released and self.topic != SHARE_GROUP_STATE:
            raise ViolationError(
                f"{self.released} is uploaded, and {replica!r} has deleted or compacted up to {touched}"
            )

    def _has_all(self, log: Log, start: int, end: int) -> bool:
        """Whether a log has each committed batch of a range. A repair marks all that it copies as purged."""
        return set(self.last.between(start, end)) <= set(local_batches(log, start, end))

    def uploaded(self, branch: Branch, remote: RemoteLog) -> None:
        """Take the remote log of a committed catalog."""
        self.released = max(self.released, remote.end_offset)
        if branch is self.last and not self.may_fork and remote.end_offset:
            if self.is_tiered and remote.start_offset < self.catalog_start:
                raise ViolationError(
                    f"the start of {self.name} falls from {self.catalog_start} to {remote.start_offset}"
                )
            self.catalog_start = remote.start_offset

    def ended_at(self, branch: Branch, end: int) -> tuple[Instant, Instant]:
        """As `Branch.ended_at`, over all branches that equal `branch` up to `end`."""
        count = branch.count_below(end)
        alike = (
            other
            for other in self.branches
            if other is branch or other.entries[:count] == branch.entries[:count]
        )
        return branch.ended_at(end)[0], max(other.ended_at(end)[1] for other in alike)

    def elected(self, leader: LocalReplica, now: Instant, *, is_current: bool) -> None:
        """Check a new leader. `is_current` unless the metadata name a later leader already."""
        last = self.last
        log = leader.log
        self.first_led = min(now, self.first_led)
        if not self.may_fork:
            if is_current and log.end_offset < last.end:
                raise ViolationError(f"{last.end} is committed, and the new leader is {leader!r}")
        elif leader.leader_epoch < self.newest_epoch:
            if leader.leader_epoch not in self.of_late_leaders:
                branch = Branch(self._shared_with(log), leader.leader_epoch, replaced=now)
                self.of_late_leaders[leader.leader_epoch] = branch
        elif all(entry.header.partition_leader_epoch < leader.leader_epoch for entry in last.entries[-1:]):
            shared = self._shared_with(log)
            if shared != last.entries and leader.leader_epoch > last.first_epoch:
                last.replaced = now
                self.catalog_start = 0
                self.may_have_gaps |= shared != last.entries[: len(shared)]
                self.branches.append(Branch(shared, leader.leader_epoch))
        self.newest_epoch = max(self.newest_epoch, leader.leader_epoch)

    def _shared_with(self, log: Log) -> list[Entry]:
        """The longest beginning of any branch that a log has too."""
        known = (*reversed(self.branches), *self.of_late_leaders.values())
        return max((Branch(branch.shared_with(log)) for branch in known), key=attrgetter("end")).entries

    def committed(self, leader: LocalReplica, now: Instant) -> list[Entry]:
        """Take the new batches below a leader's high watermark."""
        branch = self.of_late_leaders.get(leader.leader_epoch) or next(
            earlier for earlier in reversed(self.branches) if earlier.first_epoch <= leader.leader_epoch
        )
        batches = local_batches(leader.log, branch.end, leader.high_watermark)
        entries = [Entry(read_header(data), data, now) for data in batches]
        branch.entries += entries
        return entries

    def branch_of(self, batches: Sequence[bytes], start: int, end: int, place: str) -> Branch:
        """The newest branch of which `batches` are the range from `start` to `end`."""
        for branch in reversed(self.branches):
            if not any(self.differences(branch, batches, start, end)):
                return branch
        raise ViolationError(f"{self.name} {place} {next(self.differences(self.last, batches, start, end))}")

    def differences(self, branch: Branch, batches: Sequence[bytes], start: int, end: int) -> Iterator[str]:
        """The mistakes in a copy of a range. See `lost_keys` for the gaps of a compacted log."""
        if end > branch.end:
            yield f"ends at {end}, and only {branch.end} is committed"
            return
        expected = branch.between(start, end)
        if batches and expected and _is_remainder(batches[0], expected[0], start):
            expected[0] = batches[0]
        if list(batches) != expected:
            offsets = [read_header(data).base_offset for data in batches]
            if offsets != sorted(set(offsets)):
                yield f"has batches out of order: {offsets}"
            for offset, batch in zip(offsets, batches, strict=True):
                if not branch.has(batch):
                    yield f"has a batch at {offset} that is not committed"
            if not (self.was_compacted or self.may_have_gaps):
                wrong = sorted(read_header(data).base_offset for data in set(expected) ^ set(batches))
                yield f"lacks or adds the batches at {wrong} in the range from {start} to {end}"

    def lost_keys(self, branch: Branch, batches: Sequence[bytes], end: int) -> Iterator[str]:
        """The keys whose last value at `end` a copy of an entire compacted log does not show."""
        if self.was_compacted and batches != (expected := branch.between(0, end)):
            yield from wrong_keys(
                *(stored_records(visible_batches(list(copy))) for copy in (batches, expected))
            )

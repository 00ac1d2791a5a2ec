"""The share coordinator's core, for the share partitions in one partition of `__share_group_state`.

The topic is not compacted. A share partition is its last snapshot and the updates after that snapshot, so
the log may lose everything before the oldest of these snapshots. A round of pruning therefore has two steps:

1. Write the snapshots again that hold the log back.
2. Reply with the offset of the oldest snapshot. The shell truncates the log there after the commit.

Kafka's counterpart is `ShareCoordinatorShard`.
"""

from collections.abc import Callable, Iterator
from typing import Final

import msgspec

from coordinator.decision import FOREVER, LogRecord, ShardDecision, TransactionMarker
from coordinator.share_state.batches import has_archiving, merge, pack, unpack
from coordinator.share_state.commands import Archiving, PackedState, StoredStart
from coordinator.share_state.dead_errors import pack_errors, unpack_errors
from coordinator.share_state.formats import (
    SNAPSHOT_KEY,
    UPDATE_KEY,
    Snapshot,
    Update,
    decode_snapshot,
    decode_update,
    encode_snapshot,
    encode_update,
    topic_of,
)
from coordinator.share_state.values import ARCHIVING, AVAILABLE, UNSET
from kafkawire.errors import ErrorCode, KafkaError

UPDATED_BYTES: Final = 65_536
"""Bytes of batches and errors in updates after which a snapshot is written, however few the updates are."""
_EPOCHS: Final = 2**31


class ShareStateConfig(msgspec.Struct, frozen=True):
    """Kafka's `share.coordinator.` keys."""

    updates_per_snapshot: int = 500
    prune_interval_ms: int = 300_000
    cold_snapshot_interval_ms: int = 300_000
    prune_records: int = 5_000
    """Records after which pruning begins early, so that a new coordinator loads fast (not in Kafka)."""


class _Share:
    """A share partition: its last snapshot at `offset` of the log, and the updates since."""

    __slots__ = (
        "complete",
        "leader_epoch",
        "log_epoch",
        "offset",
        "snapshot",
        "start_offset",
        "updated",
        "updated_errors",
        "updates",
    )

    def __init__(self, snapshot: Snapshot, offset: int) -> None:
        self.snapshot = snapshot
        self.offset = offset
        self.leader_epoch = snapshot.leader_epoch
        """Fences the earlier leaders."""
        self.log_epoch = snapshot.log_epoch
        """The offsets belong to the log of this leader epoch. Only a write or a reset changes it."""
        self.start_offset = snapshot.start_offset
        self.complete = snapshot.complete
        self.updates = 0
        self.updated = bytearray()
        """The batches of the updates. Merging waits for a read or a snapshot, when most are obsolete."""
        self.updated_errors = bytearray()

    def batches(self, start_offset: int, more: bytes = b"") -> bytes:
        if not self.updated and not more and start_offset == self.snapshot.start_offset:
            return self.snapshot.batches
        return pack(merge(unpack(self.snapshot.batches + self.updated + more), start_offset))

    def errors(self, batches: bytes, more: bytes = b"") -> bytes:
        """The errors of the records that, by these merged batches, still await their dead letters."""
        known = unpack_errors(self.snapshot.errors + self.updated_errors + more)
        if not known:
            return b""
        waiting = (range(first, last + 1) for first, last, state, _ in unpack(batches) if state == ARCHIVING)
        return pack_errors({offset: known[offset] for span in waiting for offset in span if offset in known})


class ShareStateShard:
    """The `Shard` of share partitions, which it knows by name (see `formats`).

    `topic_exists` takes a topic id. Commands raise KafkaError(UNKNOWN_TOPIC_OR_PARTITION) for a share
    partition that was not initialized.
    """

    def __init__(self, config: ShareStateConfig, topic_exists: Callable[[bytes], bool]) -> None:
        self._config = config
        self._topic_exists = topic_exists
        self._shares: dict[bytes, _Share] = {}
        self._archiving: dict[bytes, None] = {}
        """The names that may have records which await dead letters."""
        self._last_offset = -1
        self._unpruned = 0
        """Records since the last round of pruning began."""
        self._prunes_at = FOREVER
        self._pruning: list[bytes] | None = None
        """The names that are left in this round."""
        self._sweeping: list[bytes] = []
        """The names that are left to check for a deleted topic."""

    def __len__(self) -> int:
        return len(self._shares)

    # -- commands ---------------------------------------------------------------------------------

    def write(
        self, name: bytes, change: PackedState, now: float, now_ms: int
    ) -> ShardDecision[PackedState | None]:
        """Store a change. Raises KafkaError: FENCED_LEADER_EPOCH, FENCED_STATE_EPOCH."""
        state_epoch, leader_epoch, start_offset, complete, batches, errors = change
        share = self._find_for_leader(name, leader_epoch)
        if state_epoch != share.snapshot.state_epoch:
            raise KafkaError(ErrorCode.FENCED_STATE_EPOCH)
        if start_offset < share.start_offset:
            start_offset = share.start_offset
            complete = share.complete
        elif start_offset == share.start_offset:
            complete = max(complete, share.complete)
        change = PackedState(state_epoch, leader_epoch, start_offset, complete, batches, errors)
        return self._decision(self._record(name, share, change, leader_epoch, now_ms), None, now)

    def read(
        self, name: bytes, leader_epoch: int, now: float, now_ms: int
    ) -> ShardDecision[PackedState | None]:
        """The state, for a leader whose epoch then fences its predecessors. Raises FENCED_LEADER_EPOCH.

        The reply has the log epoch as its leader epoch, however often the read is repeated.
        """
        share = self._find_for_leader(name, leader_epoch)
        state_epoch = share.snapshot.state_epoch
        start_offset = share.start_offset
        complete = share.complete
        batches = share.batches(start_offset)
        state = PackedState(
            state_epoch, share.log_epoch, start_offset, complete, batches, share.errors(batches)
        )
        if leader_epoch == share.leader_epoch:
            return ShardDecision((), state)
        change = PackedState(state_epoch, leader_epoch, start_offset, complete, b"")
        return self._decision(self._record(name, share, change, share.log_epoch, now_ms), state, now)

    def summary(self, name: bytes) -> PackedState:
        """The state without its batches."""
        share = self._find(name)
        state_epoch = share.snapshot.state_epoch
        return PackedState(state_epoch, share.leader_epoch, share.start_offset, share.complete, b"")

    def find_archiving(self) -> Archiving:
        """The names with records that await dead letters, each with the oldest such offset."""
        oldest: dict[bytes, int] = {}
        for name in self._archiving:
            share = self._shares[name]
            for first, _, state, _ in unpack(share.batches(share.start_offset)):
                if state == ARCHIVING:
                    oldest.setdefault(name, first)
        self._archiving = dict.fromkeys(oldest)
        return list(oldest.items())

    def find_starts(self) -> list[StoredStart]:
        """The start offset of each share partition."""
        return [
            StoredStart(name, share.start_offset, share.log_epoch, self._open_offset(name, share))
            for name, share in self._shares.items()
        ]

    def _open_offset(self, name: bytes, share: _Share) -> int:
        offset = share.start_offset
        if name in self._archiving:
            for first, last, state, _ in unpack(share.batches(offset)):
                if first != offset or state == AVAILABLE:
                    break
                offset = last + 1
        return offset

    def initialize(
        self, name: bytes, start_offset: int, now: float, now_ms: int
    ) -> ShardDecision[PackedState | None]:
        """Create a share partition. An existing one stays as it is, so the command can be repeated."""
        if name in self._shares:
            return ShardDecision((), None)
        return self.reset(name, start_offset, now, now_ms)

    def reset(
        self, name: bytes, start_offset: int, now: float, now_ms: int, leader_epoch: int = 0
    ) -> ShardDecision[PackedState | None]:
        """Begin anew at `start_offset` of the log of `leader_epoch`, in a new state epoch.

        The state epoch is the record's offset. Kafka takes the group epoch, which repeats when a group is
        deleted and created again, so that a leader's stale writes would pass.
        """
        old = self._shares.get(name)
        leader_epoch = max(leader_epoch, 0 if old is None else old.leader_epoch)
        snapshot = Snapshot(
            snapshot_epoch=0 if old is None else (old.snapshot.snapshot_epoch + 1) % _EPOCHS,
            state_epoch=(self._last_offset + 1) % _EPOCHS,
            leader_epoch=leader_epoch,
            start_offset=start_offset,
            created_ms=now_ms,
            written_ms=now_ms,
            batches=b"",
            complete=UNSET if start_offset == UNSET else 0,
            log_epoch=leader_epoch,
        )
        return self._decision(LogRecord(SNAPSHOT_KEY + name, encode_snapshot(snapshot)), None, now)

    def delete(self, name: bytes, now: float) -> ShardDecision[PackedState | None]:
        """Delete a share partition, if it exists."""
        if name not in self._shares:
            return ShardDecision((), None)
        return self._decision(LogRecord(SNAPSHOT_KEY + name, None), None, now)

    def replace(
        self, name: bytes, seen: int, start_offset: int | None, now: float, now_ms: int, epoch: int = 0
    ) -> ShardDecision[PackedState | None]:
        """Reset the share partition as `reset` does in leader epoch `epoch`. No start offset means: delete.

        `seen` is the state epoch that the sender has seen, or UNSET. A late command thus spares a newer
        state: it raises KafkaError(FENCED_STATE_EPOCH), unless that state is just what the command asks for.
        """
        share = self._shares.get(name)
        if seen == (UNSET if share is None else share.snapshot.state_epoch):
            if start_offset is None:
                return self.delete(name, now)
            return self.reset(name, start_offset, now, now_ms, epoch)
        found = (None, b"") if share is None else (share.start_offset, share.batches(share.start_offset))
        if found != (start_offset, b""):
            raise KafkaError(ErrorCode.FENCED_STATE_EPOCH)
        return ShardDecision((), None)

    def topics_deleted(self) -> None:
        """Schedule the deletion of the share partitions whose topics are gone."""
        self._sweeping = list(self._shares)

    def _find(self, name: bytes) -> _Share:
        share = self._shares.get(name)
        if share is None:
            raise KafkaError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, "the share partition is not initialized")
        return share

    def _find_for_leader(self, name: bytes, leader_epoch: int) -> _Share:
        share = self._find(name)
        if leader_epoch < share.leader_epoch:
            raise KafkaError(ErrorCode.FENCED_LEADER_EPOCH)
        return share

    def _record(
        self, name: bytes, share: _Share, change: PackedState, log_epoch: int, now_ms: int
    ) -> LogRecord:
        updated_bytes = len(share.updated) + len(share.updated_errors)
        if share.updates >= self._config.updates_per_snapshot or updated_bytes > UPDATED_BYTES:
            return _snapshot(name, share, change, log_epoch, now_ms)
        _, leader_epoch, start_offset, complete, batches, errors = change
        update = Update(
            share.snapshot.snapshot_epoch, leader_epoch, start_offset, batches, complete, log_epoch, errors
        )
        return LogRecord(UPDATE_KEY + name, encode_update(update))

    def _decision(
        self, record: LogRecord, reply: PackedState | None, now: float
    ) -> ShardDecision[PackedState | None]:
        if self._prunes_at == FOREVER:  # an idle shard has no timer
            self._prunes_at = now + self._config.prune_interval_ms / 1000
        return ShardDecision((record,), reply)

    # -- Shard ------------------------------------------------------------------------------------

    def replay(self, record: LogRecord) -> None:
        """See `Shard`. An update without a snapshot is left over from pruning: a later record replaces it."""
        self._last_offset = record.offset
        self._unpruned += 1
        kind = record.key[:2]
        name = record.key[2:]
        value = record.value
        if kind == UPDATE_KEY:
            share = self._shares.get(name)
            if share is not None and value is not None:
                update = decode_update(value)
                share.leader_epoch = update.leader_epoch
                share.log_epoch = update.log_epoch
                share.start_offset = update.start_offset
                share.complete = update.complete
                share.updated += update.batches
                share.updated_errors += update.errors
                share.updates += 1
                if has_archiving(update.batches):
                    self._archiving[name] = None
        elif kind == SNAPSHOT_KEY:
            self._archiving.pop(name, None)
            if value is None:
                self._shares.pop(name, None)
            else:
                share = _Share(decode_snapshot(value), record.offset)
                self._shares[name] = share
                if has_archiving(share.snapshot.batches):
                    self._archiving[name] = None

    def replay_marker(self, marker: TransactionMarker) -> None:
        """See `Shard`. No transaction writes to this topic."""

    def loaded(self, now: float, now_ms: int) -> None:
        """See `Shard`."""
        del now_ms
        self.topics_deleted()
        if self._unpruned > max(len(self._shares), 1):
            self._prunes_at = now + self._config.prune_interval_ms / 1000

    def resumed(self, now: float) -> None:
        """See `Shard`. No client depends on a deadline."""

    def next_deadline(self) -> float:
        """See `Shard`."""
        if self._sweeping or self._pruning is not None or self._unpruned > self._most_unpruned():
            return 0.0
        return self._prunes_at

    def _most_unpruned(self) -> int:
        """Grows with the share partitions, so that their snapshots stay a small part of the log."""
        return self._config.prune_records + 4 * len(self._shares)

    def tick(self, now: float, now_ms: int) -> Iterator[ShardDecision[int | None] | None]:
        """See `Shard`. A reply is an offset before which the log is not needed."""
        while self._sweeping:
            name = self._sweeping.pop()
            is_gone = name in self._shares and not self._topic_exists(topic_of(name))
            yield ShardDecision(self.delete(name, now).records, None) if is_gone else None
        if self._pruning is None and self.next_deadline() <= now:
            self._pruning = list(self._shares)
            self._prunes_at = FOREVER
            self._unpruned = 0
        while self._pruning:
            yield self._renewed(self._pruning.pop(), now_ms)
        if self._pruning is not None:
            self._pruning = None
            # The last record always stays, because the next load takes state epochs from its offset.
            oldest = min((share.offset for share in self._shares.values()), default=self._last_offset)
            yield ShardDecision((), max(oldest, 0))

    def _renewed(self, name: bytes, now_ms: int) -> ShardDecision[None] | None:
        share = self._shares.get(name)
        if share is None:
            return None
        is_cold = now_ms - share.snapshot.written_ms >= self._config.cold_snapshot_interval_ms
        if not is_cold and self._last_offset - share.offset < self._most_unpruned() // 2:
            return None
        return ShardDecision((_snapshot(name, share, self.summary(name), share.log_epoch, now_ms),), None)


def _snapshot(name: bytes, share: _Share, change: PackedState, log_epoch: int, now_ms: int) -> LogRecord:
    state_epoch, leader_epoch, start_offset, complete, batches, errors = change
    merged = share.batches(start_offset, batches)
    snapshot = Snapshot(
        (share.snapshot.snapshot_epoch + 1) % _EPOCHS,
        state_epoch,
        leader_epoch,
        start_offset,
        share.snapshot.created_ms,
        now_ms,
        merged,
        complete,
        log_epoch,
        share.errors(merged, errors),
    )
    return LogRecord(SNAPSHOT_KEY + name, encode_snapshot(snapshot))

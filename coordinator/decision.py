"""The values that a coordinator core and its runtime exchange: records, decisions and deferred replies.

Cores need no event loop. Like the controller, they compute `decide(command, now, now_ms) ->
ShardDecision(records, reply)`, and only `replay(record)` changes durable state. Source: Kafka's
`coordinator-common` (`CoordinatorShard`, `CoordinatorResult`).
"""

from collections.abc import Callable, Iterable, Sequence
from operator import attrgetter
from typing import Any, Final, Protocol, runtime_checkable

import msgspec

from kafkawire.records import ControlType

NO_TIMESTAMP: Final = -1
NO_OFFSET: Final = -1
NO_PRODUCER_ID: Final = -1
RECORD_OVERHEAD: Final = 32
"""Upper bound of a record's bytes besides its key and value."""
FOREVER: Final = float("inf")
"""The `next_deadline` of a shard without timers."""


class LogRecord(msgspec.Struct, frozen=True):
    """One record of the coordinator's partition, as written by a core or as replayed.

    A core sets `key` and `value` (None is a tombstone). `timestamp_ms` (wall clock) defaults to the time of
    the decision. Replay sets all fields, including `offset` and the producer of `transactional` records.
    """

    key: bytes
    value: bytes | None
    timestamp_ms: int = NO_TIMESTAMP
    offset: int = NO_OFFSET
    producer_id: int = NO_PRODUCER_ID
    producer_epoch: int = -1
    transactional: bool = False


key_of: Final = attrgetter("key")
value_of: Final = attrgetter("value")


def size_of(records: Sequence[LogRecord]) -> int:
    """Upper bound of the records' bytes in a batch."""
    keys = map(key_of, records)
    values = filter(None, map(value_of, records))
    return sum(map(len, keys)) + sum(map(len, values)) + len(records) * RECORD_OVERHEAD


class TransactionMarker(msgspec.Struct, frozen=True):
    """The end of a producer's transaction in this partition (KIP-98); see `ControlType`."""

    kind: ControlType
    producer_id: int
    producer_epoch: int
    coordinator_epoch: int
    """The leader epoch of the transaction coordinator's partition. Older epochs are rejected."""


class TransactionOwner(msgspec.Struct, frozen=True):
    """The producer id and epoch that own a transaction."""

    producer_id: int
    producer_epoch: int


class PendingReply:
    """A placeholder for a reply that a later decision provides. Compared by identity."""

    __slots__ = ()


class DeferredReply(msgspec.Struct, frozen=True):
    """The reply to the command that got `pending_reply`. A KafkaError is raised in the waiting request."""

    pending_reply: PendingReply
    reply: Any


class ShardDecision[R](msgspec.Struct, frozen=True):
    """The records and the reply that result from a command.

    `reply` is sent when `records` and all earlier records are committed. A PendingReply is completed by the
    `deferred_replies` of a later decision. With `producer`, the records form a separate transactional batch.
    `events` tell the broker's log what the decision did.

    `replay_all` spares the shard the decoding of what it has just encoded. It takes the offset of the first
    record, and must have the same effect as a `Shard.replay` of each record. Only records with a value,
    without a timestamp of their own and without a `producer` may have it.
    """

    records: tuple[LogRecord, ...]
    reply: R | PendingReply
    deferred_replies: tuple[DeferredReply, ...] = ()
    producer: TransactionOwner | None = None
    events: tuple[Any, ...] = ()
    replay_all: Callable[[int], None] | None = None


class Shard(Protocol):
    """The state machine of one partition. Pure: no event loop, clock, thread or randomness.

    Its command methods take (command, now, now_ms), in monotonic seconds and wall clock milliseconds. They
    return a ShardDecision, or raise KafkaError without any change. They may change soft state (timers,
    unwritten members) at once.
    """

    def replay(self, record: LogRecord) -> None:
        """Apply a record, while loading or right after this shard decided it.

        Raises KafkaError if malformed.
        """

    def replay_marker(self, marker: TransactionMarker) -> None:
        """Apply a marker: the transaction's records take effect or are dropped."""

    def loaded(self, now: float, now_ms: int) -> None:
        """Start timers after the log is replayed.

        Work that is due at once gets an expired deadline, and is left to `tick`.
        """

    def tick(self, now: float, now_ms: int) -> Iterable[ShardDecision[Any] | None]:
        """Handle expired deadlines in steps. Each step yields a decision or None.

        A decision is replayed before the next step. The caller may stop after any step; the rest stays due. A
        reply must not be a PendingReply. A reply other than None goes to the runtime's `ShardObserver` after
        its commit.
        """

    def resumed(self, now: float) -> None:
        """Extend deadlines after the partition was unwritable.

        Called before `tick`, since rejected clients need time to retry.
        """

    def next_deadline(self) -> float:
        """The time of the next `tick` in monotonic seconds, or FOREVER.

        May be early, never late. Must be cheap: it is read after every decision.
        """


@runtime_checkable
class ExpiringShard(Protocol):
    """A shard that deletes state by its date."""

    def postpone_expiry(self, now: float) -> None:
        """Skip the check for expired state that is due. Called before `tick`, while the date is in doubt."""

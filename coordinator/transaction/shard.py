"""The transaction coordinator's core, for the ids in one partition of `__transaction_state`.

A decision takes effect at once, and the runtime delays its reply until the commit. A request may build on a
pending write, where Kafka would answer CONCURRENT_TRANSACTIONS. Three invariants hold:

1. A transaction has one outcome, fixed by its first Prepare record.
2. A fenced epoch never succeeds: every request is checked against the current producer.
3. Every transaction ends, by its producer, a successor or the timeout. Markers are resent until acknowledged.

Source: Kafka's `TransactionCoordinator`, KIP-98, KIP-360, KIP-890.
"""

from collections.abc import Callable, Iterator
from typing import Any, Final

from coordinator.decision import (
    FOREVER,
    NO_PRODUCER_ID,
    LogRecord,
    ShardDecision,
    TransactionMarker,
    TransactionOwner,
    size_of,
)
from coordinator.transaction.commands import (
    AddPartitions,
    Decided,
    EndTransaction,
    InitProducer,
    Listed,
    ListFilter,
    ProducerIdNeeded,
    TransactionSettings,
    VerifyPartitions,
)
from coordinator.transaction.deadlines import Deadlines
from coordinator.transaction.epochs import EpochBump, check_not_successor, may_bump, next_epoch
from coordinator.transaction.formats import check_id, decode_key, decode_value, encode_key, encode_value
from coordinator.transaction.invariants import check_change
from coordinator.transaction.states import (
    TRANSACTION_V2,
    CompleteAbort,
    CompleteCommit,
    Idle,
    NotBegun,
    Ongoing,
    PrepareAbort,
    PrepareCommit,
    Prepared,
    TransactionMetadata,
)
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.records import ControlType
from logstore.timers import FIRST_EXPIRY_CHECK, Timers

ENDING_SIZE: Final = 32
"""Bytes reserved for the growth of a transaction's record at its end.

A transaction that cannot end would hide all later records from consumers.
"""


class TransactionShard:
    """The `Shard` of transactions.

    `coordinator_epoch` is the partition's leader epoch; `room` returns a decision's byte limit (see
    `size_of`).
    """

    def __init__(
        self, settings: TransactionSettings, coordinator_epoch: int, room: Callable[[], int] = lambda: 1 << 20
    ) -> None:
        self._room = room
        self.coordinator_epoch = coordinator_epoch
        self._settings = settings
        self._transactions: dict[str, TransactionMetadata] = {}
        self._prepared: dict[str, TransactionMetadata] = {}
        # Not stored, as in Kafka: a retry at a new coordinator is fenced.
        self._bumps: dict[str, EpochBump] = {}
        self._timeouts = Deadlines()
        self._expires_at = 0.0
        self._inherited: list[Decided] = []
        self._written: tuple[bytes, TransactionMetadata] | None = None
        """The value of the last decided record and its meaning, so that `replay` need not decode it."""
        self._last_changes: Timers[str] = Timers()
        """The `updated_ms` of each id, so that a check for expiry looks only at the ids that are old."""
        self._is_expiring = False
        """Whether a check for expiry has begun, and has not reached its end."""

    # -- the log ----------------------------------------------------------------------------------

    def replay(self, record: LogRecord) -> None:
        """See `Shard`. Raises KafkaError(CORRUPT_MESSAGE)."""
        written = self._written
        if written is not None and record.value is written[0]:
            self._put(written[1])
            return
        transactional_id = decode_key(record.key)
        if transactional_id is None:
            return
        if record.value is None:
            self._prepared.pop(transactional_id, None)
            self._transactions.pop(transactional_id, None)
            self._bumps.pop(transactional_id, None)
            self._last_changes.drop(transactional_id)
            return
        self._put(decode_value(transactional_id, record.value))

    def _put(self, transaction: TransactionMetadata) -> None:
        self._transactions[transaction.transactional_id] = transaction
        self._last_changes.put(transaction.transactional_id, transaction.updated_ms)
        if isinstance(transaction.state, Prepared):
            self._prepared[transaction.transactional_id] = transaction
        else:
            self._prepared.pop(transaction.transactional_id, None)

    def _write(self, transaction: TransactionMetadata, reply: Any) -> ShardDecision[Any]:
        if (before := self._transactions.get(transaction.transactional_id)) is not None:
            check_change(before, transaction)
        value = encode_value(transaction)
        self._written = (value, transaction)
        return ShardDecision((LogRecord(encode_key(transaction.transactional_id), value),), reply)

    def replay_marker(self, marker: TransactionMarker) -> None:
        """Ignore the marker: this topic has no transactional records."""

    def loaded(self, now: float, now_ms: int) -> None:
        """Resume the transaction timeouts. The first tick resends the markers of prepared transactions."""
        for transaction in self._transactions.values():
            if isinstance(transaction.state, Ongoing):
                elapsed = min(max(now_ms - transaction.started_ms, 0), transaction.timeout_ms)
                left = (transaction.timeout_ms - elapsed) / 1000
                if self._is_restored(transaction.producer):
                    left = 0.0  # nobody can end the transaction
                self._timeouts.set(transaction.transactional_id, now + left)
        interval = self._settings.expiration_interval
        self._expires_at = now + (min(interval, FIRST_EXPIRY_CHECK) if self._transactions else interval)
        self._inherited = self.undelivered()

    def _is_restored(self, producer: TransactionOwner) -> bool:
        return 0 <= producer.producer_id < self._settings.first_producer_id

    def _fence_restored(self, producer: TransactionOwner | None) -> None:
        """A producer of the origin may have written, or read, what the restored logs lack."""
        if producer is not None and self._is_restored(producer):
            raise KafkaError(ErrorCode.PRODUCER_FENCED, "the cluster was restored from a backup")

    def undelivered(self) -> list[Decided]:
        """All prepared transactions, whose markers may be missing."""
        return [self._decided(transaction) for transaction in self._prepared.values()]

    def is_ending(self, transactional_id: str) -> bool:
        """Whether the id's transaction is prepared and not complete."""
        return transactional_id in self._prepared

    def is_undelivered(self, decided: Decided) -> bool:
        """Whether this very transaction is prepared and not complete."""
        transaction = self._prepared.get(decided.transactional_id)
        return transaction is not None and self._decided(transaction) == decided

    # -- time -------------------------------------------------------------------------------------

    def next_deadline(self) -> float:
        """See `Shard`."""
        if self._inherited or self._is_expiring:
            return -FOREVER
        return min(self._timeouts.next(), self._expires_at)

    def tick(self, now: float, now_ms: int) -> Iterator[ShardDecision[Any] | None]:
        """Abort timed-out transactions under the next epoch, and expire unused ids.

        Replies are Decided or None.
        """
        while self._inherited:
            decided = self._inherited.pop()
            yield ShardDecision((), decided) if self.is_undelivered(decided) else None
        for transactional_id in self._timeouts.due(now):
            transaction = self._transactions.get(transactional_id)
            if transaction is not None and isinstance(transaction.state, Ongoing):
                yield self._abort_late(transaction, now_ms)
        if now >= self._expires_at:
            self._expires_at = now + self._settings.expiration_interval
            self._is_expiring = True
        if self._is_expiring:
            for transactional_id in self._last_changes.due(now_ms - self._settings.expiration_ms):
                yield self._expire(transactional_id, now_ms)
            self._is_expiring = False

    def postpone_expiry(self, now: float) -> None:
        """See `ExpiringShard`."""
        self._is_expiring = False
        if now >= self._expires_at:
            self._expires_at = now + self._settings.expiration_interval

    def resumed(self, now: float) -> None:
        """See `Shard`. A timed-out transaction is still aborted, as in Kafka."""

    def _expire(self, transactional_id: str, now_ms: int) -> ShardDecision[None] | None:
        """Remove an old id, unless the id has a transaction."""
        self._last_changes.put(transactional_id, now_ms)  # in case the id stays, or its tombstone is refused
        if not isinstance(self._transactions[transactional_id].state, Idle):
            return None
        return ShardDecision((LogRecord(encode_key(transactional_id), None),), None)

    # -- producers --------------------------------------------------------------------------------

    def init_producer(
        self, command: InitProducer, now_ms: int
    ) -> ShardDecision[TransactionOwner | Decided | ProducerIdNeeded]:
        """Assign an exclusive epoch to a producer.

        The reply is the producer, or Decided if a predecessor's open transaction is aborted first; the client
        then retries after CONCURRENT_TRANSACTIONS. Raises KafkaError INVALID_REQUEST,
        INVALID_TRANSACTION_TIMEOUT, PRODUCER_FENCED, CONCURRENT_TRANSACTIONS.
        """
        check_id(command.transactional_id)
        if not 0 < command.timeout_ms <= self._settings.max_timeout_ms:
            raise KafkaError(ErrorCode.INVALID_TRANSACTION_TIMEOUT)
        self._fence_restored(command.expected)
        transaction = self._transactions.get(command.transactional_id)
        if transaction is None or (
            isinstance(transaction.state, Idle) and self._is_restored(transaction.producer)
        ):
            return self._first_epoch(command, now_ms)
        current = transaction.producer
        expected = command.expected
        check_not_successor(transaction, expected)
        bump = self._bumps.get(command.transactional_id)
        repeats = expected is not None and bump == EpochBump(expected, current)
        if expected is not None and not repeats and not may_bump(transaction, expected, bump):
            raise KafkaError(ErrorCode.PRODUCER_FENCED)
        match transaction.state:
            case PrepareCommit() | PrepareAbort():
                raise KafkaError(ErrorCode.CONCURRENT_TRANSACTIONS)
            case Ongoing():
                if repeats:
                    raise KafkaError(ErrorCode.PRODUCER_FENCED)
                if expected is not None:
                    fenced = transaction.fenced().producer
                    self._bumps[command.transactional_id] = EpochBump(expected, fenced, aborts=True)
                return self._abort_fenced(transaction, now_ms)
            case NotBegun() | CompleteCommit() | CompleteAbort():
                following = current if repeats else next_epoch(transaction, command.spare_producer_id)
        if following is None:
            return ShardDecision((), ProducerIdNeeded())
        if expected is None:
            self._bumps.pop(command.transactional_id, None)
        else:
            self._bumps[command.transactional_id] = EpochBump(expected, following)
        return self._write(transaction.initialised(following, command.timeout_ms, now_ms), following)

    def _first_epoch(
        self, command: InitProducer, now_ms: int
    ) -> ShardDecision[TransactionOwner | Decided | ProducerIdNeeded]:
        # A client with an expired transactional id always gets a new producer id.
        if command.spare_producer_id == NO_PRODUCER_ID:
            return ShardDecision((), ProducerIdNeeded())
        producer = TransactionOwner(command.spare_producer_id, 0)
        return self._write(
            TransactionMetadata(
                command.transactional_id, producer.producer_id, 0, command.timeout_ms, NotBegun(), now_ms
            ),
            producer,
        )

    def _abort_fenced(self, transaction: TransactionMetadata, now_ms: int) -> ShardDecision[Any]:
        """Abort under an epoch that no client gets, which fences the producer here and in the partitions."""
        return self._seal(transaction.fenced(), ControlType.ABORT, now_ms)

    def _abort_late(self, transaction: TransactionMetadata, now_ms: int) -> ShardDecision[Any]:
        """Abort a timed-out transaction.

        A version 2 producer gets the new epoch when it aborts, and continues (KIP-890). Older producers are
        fenced.
        """
        if transaction.client_version < TRANSACTION_V2 or transaction.epochs_exhausted:
            return self._abort_fenced(transaction, now_ms)
        return self._seal(transaction.bumped(NO_PRODUCER_ID), ControlType.ABORT, now_ms)

    # -- transactions -----------------------------------------------------------------------------

    def add_partitions(self, command: AddPartitions, now: float, now_ms: int) -> ShardDecision[None]:
        """Add partitions to the transaction, before the first write to them.

        Raises KafkaError INVALID_REQUEST, INVALID_PRODUCER_ID_MAPPING, PRODUCER_FENCED,
        CONCURRENT_TRANSACTIONS (the previous transaction is not complete).
        """
        transaction = self._of(command.transactional_id, command.producer)
        state = transaction.state
        if isinstance(state, Prepared):
            raise KafkaError(ErrorCode.CONCURRENT_TRANSACTIONS)
        if isinstance(state, Ongoing) and command.partitions <= state.partitions:
            return ShardDecision((), None)
        decision = self._write(
            transaction.with_partitions(command.partitions, now_ms, command.client_version), None
        )
        if size_of(decision.records) + ENDING_SIZE > self._room():
            raise KafkaError(ErrorCode.UNKNOWN_SERVER_ERROR, "too many partitions for one transaction")
        if not isinstance(state, Ongoing):
            self._timeouts.set(transaction.transactional_id, now + transaction.timeout_ms / 1000)
        return decision

    def verify(self, command: VerifyPartitions) -> tuple[ErrorCode, ...]:
        """Whether a producer may write to these partitions now: NONE or TRANSACTION_ABORTABLE for each.

        Raises as `add_partitions`.
        """
        transaction = self._of(command.transactional_id, command.producer)
        if isinstance(transaction.state, Prepared):
            raise KafkaError(ErrorCode.CONCURRENT_TRANSACTIONS)
        added = transaction.partitions
        return tuple(
            ErrorCode.NONE if partition in added else ErrorCode.TRANSACTION_ABORTABLE
            for partition in command.partitions
        )

    def end(
        self, command: EndTransaction, now_ms: int
    ) -> ShardDecision[Decided | TransactionOwner | ProducerIdNeeded]:
        """Prepare the commit or abort. A retry after completion only returns the current producer.

        Raises KafkaError INVALID_REQUEST, INVALID_PRODUCER_ID_MAPPING, PRODUCER_FENCED,
        CONCURRENT_TRANSACTIONS (a retry while markers are written), INVALID_TXN_STATE (no transaction, or the
        opposite outcome).
        """
        if command.bumps_epoch:
            return self._end_bumping(command, now_ms)
        transaction = self._of(command.transactional_id, command.producer)
        if isinstance(transaction.state, Ongoing):
            return self._seal(transaction.unbumped(), command.kind, now_ms)
        return self._repeated(transaction, command)

    def _end_bumping(
        self, command: EndTransaction, now_ms: int
    ) -> ShardDecision[Decided | TransactionOwner | ProducerIdNeeded]:
        check_id(command.transactional_id)
        self._fence_restored(command.producer)
        known = self._transactions.get(command.transactional_id)
        if known is not None and known.was_ended_by(command.producer):
            if command.kind is ControlType.COMMIT and isinstance(known.state, PrepareAbort | CompleteAbort):
                # A commit is never the retry of an abort, so the transaction has timed out.
                raise KafkaError(ErrorCode.PRODUCER_FENCED)
            return self._repeated(known, command)
        transaction = self._of(command.transactional_id, command.producer)
        state = transaction.state
        if isinstance(state, Prepared):
            raise KafkaError(ErrorCode.CONCURRENT_TRANSACTIONS)
        # A client may abort a transaction to which nothing was added.
        if command.kind is ControlType.COMMIT and not isinstance(state, Ongoing):
            raise _invalid_end(transaction, command)
        if transaction.epochs_exhausted and command.spare_producer_id == NO_PRODUCER_ID:
            return ShardDecision((), ProducerIdNeeded())
        return self._seal(transaction.bumped(command.spare_producer_id), command.kind, now_ms)

    @staticmethod
    def _repeated(transaction: TransactionMetadata, command: EndTransaction) -> ShardDecision[Any]:
        match transaction.state:
            case PrepareCommit() | PrepareAbort() as state:
                if command.kind is _kind(state):
                    raise KafkaError(ErrorCode.CONCURRENT_TRANSACTIONS)
            case CompleteCommit():
                if command.kind is ControlType.COMMIT:
                    return ShardDecision((), transaction.producer)
            case CompleteAbort():
                if command.kind is ControlType.ABORT:
                    return ShardDecision((), transaction.producer)
            case _:
                pass
        raise _invalid_end(transaction, command)

    def _seal(self, transaction: TransactionMetadata, kind: ControlType, now_ms: int) -> ShardDecision[Any]:
        self._timeouts.clear(transaction.transactional_id)
        sealed = transaction.ended(kind, now_ms)
        return self._write(sealed, self._decided(sealed))

    def complete(self, decided: Decided, now_ms: int) -> ShardDecision[None]:
        """Complete a transaction whose markers are all written. Ignored for an earlier transaction."""
        if not self.is_undelivered(decided):
            return ShardDecision((), None)
        return self._write(self._prepared[decided.transactional_id].completed(now_ms), None)

    def _of(self, transactional_id: str, producer: TransactionOwner) -> TransactionMetadata:
        check_id(transactional_id)
        self._fence_restored(producer)
        transaction = self._transactions.get(transactional_id)
        if transaction is None or transaction.producer_id != producer.producer_id:
            if transaction is not None:
                check_not_successor(transaction, producer)
            raise KafkaError(ErrorCode.INVALID_PRODUCER_ID_MAPPING)
        if transaction.producer_epoch != producer.producer_epoch:
            raise KafkaError(ErrorCode.PRODUCER_FENCED)
        return transaction

    def _decided(self, transaction: TransactionMetadata) -> Decided:
        assert isinstance(transaction.state, Prepared)
        return Decided(
            transaction.transactional_id,
            transaction.producer,
            _kind(transaction.state),
            transaction.state.partitions,
            self.coordinator_epoch,
            transaction.updated_ms,
            transaction.client_version >= TRANSACTION_V2,
            transaction.next_producer_id,
        )

    # -- queries ----------------------------------------------------------------------------------

    def describe(self, transactional_id: str) -> TransactionMetadata:
        """The id's state. Raises KafkaError: INVALID_REQUEST, TRANSACTIONAL_ID_NOT_FOUND."""
        check_id(transactional_id)
        transaction = self._transactions.get(transactional_id)
        if transaction is None:
            raise KafkaError(ErrorCode.TRANSACTIONAL_ID_NOT_FOUND)
        return transaction

    def listing(self, wanted: ListFilter, now_ms: int) -> list[Listed]:
        """The ids that pass the filter."""
        return [
            Listed(transaction.transactional_id, transaction.producer_id, transaction.status)
            for transaction in self._transactions.values()
            if wanted.passes(transaction, now_ms)
        ]


def _kind(state: Prepared) -> ControlType:
    return ControlType.COMMIT if isinstance(state, PrepareCommit) else ControlType.ABORT


def _invalid_end(transaction: TransactionMetadata, command: EndTransaction) -> KafkaError:
    asked = command.kind.name.lower()
    state = transaction.status.title
    return KafkaError(ErrorCode.INVALID_TXN_STATE, f"{asked} in state {state}")

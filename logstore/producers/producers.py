"""A partition's producer state: sequences for deduplication, and open transactions.

As in Kafka's `ProducerStateManager` and `ProducerAppendInfo` (KIP-98, KIP-360), each producer id has an
epoch, its last five batches, and the start of its open transaction. The state is rebuilt from a snapshot and
the later batch headers.
"""

from collections import deque
from collections.abc import Iterable, Iterator
from typing import NamedTuple

from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.records import BatchHeader, ControlRecord, ControlType
from logstore.producers.expiry import SPARED_PRODUCERS, ProducerExpiry
from logstore.producers.verification import Verifications
from logstore.segments.aborted import AbortedTransaction
from logstore.timers import Timers

REMEMBERED_BATCHES = 5
"""Batches per producer whose retries are recognised; as many as a client may have in flight."""

NO_SEQUENCE = -1
NO_EPOCH = -1
RESET_PRODUCER_ID = 2**63 - 1
"""The id in the marker that makes a log forget its producers, since those belong to another cluster."""
_MAX_SEQUENCE = 2**31 - 1


class RememberedBatch(NamedTuple):
    """A batch that was appended; `timestamp` is its max timestamp, in ms."""

    last_sequence: int
    last_offset: int
    offset_delta: int
    timestamp: int

    @property
    def first_offset(self) -> int:
        return self.last_offset - self.offset_delta

    @property
    def first_sequence(self) -> int:
        return (self.last_sequence - self.offset_delta) & _MAX_SEQUENCE


class ProducerState:
    """One producer. `transaction_start` is the first offset of its open transaction, or None.

    `last_timestamp` (ms) is from the last batch or marker; None if only a snapshot knows the producer.
    `active_ms` decides the expiry: see `logstore.producers.expiry`.
    `marker_offset` is the offset of the last marker; -1 without one, or if only a snapshot knows the marker.
    """

    __slots__ = (
        "active_ms",
        "batches",
        "coordinator_epoch",
        "epoch",
        "last_timestamp",
        "marker_offset",
        "producer_id",
        "transaction_start",
    )

    def __init__(self, producer_id: int, epoch: int = NO_EPOCH) -> None:
        self.producer_id = producer_id
        self.epoch = epoch
        self.coordinator_epoch = -1
        self.marker_offset = -1
        self.last_timestamp: int | None = None
        self.active_ms = -1
        self.transaction_start: int | None = None
        self.batches: deque[RememberedBatch] = deque(maxlen=REMEMBERED_BATCHES)

    @property
    def last_sequence(self) -> int:
        """The last sequence number; -1 if no batch of the present epoch is known."""
        return self.batches[-1].last_sequence if self.batches else NO_SEQUENCE

    @property
    def last_offset(self) -> int:
        """Offset of the last record with a sequence, -1 if none is known."""
        return self.batches[-1].last_offset if self.batches else -1

    def enter_epoch(self, epoch: int) -> None:
        """Switch to an epoch. Sequences restart with each epoch."""
        if epoch != self.epoch:
            self.epoch = epoch
            self.batches.clear()

    def find(self, header: BatchHeader) -> RememberedBatch | None:
        """The cached batch that `header` duplicates, if any."""
        if header.producer_epoch == self.epoch:
            for batch in self.batches:
                if (
                    batch.first_sequence == header.base_sequence
                    and batch.last_sequence == header.last_sequence
                ):
                    return batch
        return None


class FinishedTransaction(NamedTuple):
    """A transaction whose marker lies at `last_offset`."""

    producer_id: int
    first_offset: int
    last_offset: int


class ProducerStates:
    """All producers of one partition by id, and the transactions that hold back the last stable offset."""

    __slots__ = (
        "_changed",
        "_dates",
        "_finished",
        "_open",
        "_spared",
        "_states",
        "incomplete",
        "verifications",
    )

    def __init__(self, states: Iterable[ProducerState] = ()) -> None:
        self._states = {state.producer_id: state for state in states}
        opened = [
            (state.transaction_start, state.producer_id)
            for state in self._states.values()
            if state.transaction_start is not None
        ]
        # First offset -> producer, ascending: new transactions always come last.
        self._open: dict[int, int] = dict(sorted(opened))
        self._finished: list[FinishedTransaction] = []
        self._spared: dict[int, int] = {}
        """The last offset of each producer that outlives its timestamp, by id. The oldest comes first."""
        self._changed = set(self._states)
        """The producers whose date or transaction has changed since the last `expire`."""
        self._dates: Timers[int] = Timers()
        """The `active_ms` of each producer without an open transaction, as of the last `expire`."""
        self.verifications = Verifications()
        self.incomplete = False
        """Whether a hole has hidden a batch from this state. Such a state indexes no aborted transaction."""

    def __len__(self) -> int:
        return len(self._states)

    def __iter__(self) -> Iterator[ProducerState]:
        return iter(self._states.values())

    def get(self, producer_id: int) -> ProducerState | None:
        """A producer's state; None for an unknown producer."""
        return self._states.get(producer_id)

    def forget(self, producer_id: int) -> None:
        """Drop the state of a producer that has no open transaction."""
        del self._states[producer_id]
        self._spared.pop(producer_id, None)
        self._changed.discard(producer_id)
        self._dates.drop(producer_id)

    def check(self, header: BatchHeader) -> RememberedBatch | None:
        """Validate a client's data batch, without changing any state.

        Returns the earlier batch for a duplicate, else None. An unknown producer may start at any sequence,
        since its state may have expired (KIP-360). Raises KafkaError: INVALID_PRODUCER_EPOCH (fenced),
        OUT_OF_ORDER_SEQUENCE_NUMBER (a gap), INVALID_TXN_STATE (outside the open transaction, or unverified).
        """
        state = self._states.get(header.producer_id)
        if state is None:
            if header.is_transactional:
                self._check_verified(header)
                self._check_first(header)
            return None
        epoch = header.producer_epoch
        if epoch != state.epoch:
            if epoch < state.epoch:
                raise _old_epoch(header, state)
            if header.base_sequence != 0:
                raise _out_of_order(header, state)
        else:
            last = state.last_sequence
            expected = 0 if last == _MAX_SEQUENCE else last + 1
            if header.base_sequence != expected:
                found = state.find(header)
                if found is None:
                    raise _out_of_order(header, state)
                return found
        is_open = state.transaction_start is not None
        if header.is_transactional:
            if not is_open or epoch != state.epoch:
                self._check_verified(header)
        elif is_open:
            raise KafkaError(
                ErrorCode.INVALID_TXN_STATE, f"producer {header.producer_id} has an open transaction"
            )
        return None

    def _check_verified(self, header: BatchHeader) -> None:
        if not self.verifications.is_granted(header.producer_id, header.producer_epoch):
            raise KafkaError(
                ErrorCode.INVALID_TXN_STATE,
                f"the partition was not added to the transaction of producer {header.producer_id}",
            )

    def _check_first(self, header: BatchHeader) -> None:
        if self.verifications.overtakes(header.producer_id, header.producer_epoch, header.base_sequence):
            raise KafkaError(
                ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER,
                f"sequence {header.base_sequence} of producer {header.producer_id}, "
                "whose earlier batch is not written yet",
            )

    def has_open(self, producer_id: int, epoch: int) -> bool:
        """Whether this producer epoch has a transaction open here."""
        state = self._states.get(producer_id)
        return state is not None and state.transaction_start is not None and state.epoch == epoch

    def check_marker(self, header: BatchHeader, control: ControlRecord) -> None:
        """Validate a coordinator's transaction marker, without changing any state.

        Raises KafkaError: INVALID_PRODUCER_EPOCH, TRANSACTION_COORDINATOR_FENCED (an older coordinator).
        """
        if header.producer_id == RESET_PRODUCER_ID:
            raise KafkaError(ErrorCode.INVALID_PRODUCER_EPOCH, "the producer id is reserved for promotions")
        state = self._states.get(header.producer_id)
        if state is None:
            return
        if header.producer_epoch < state.epoch:
            raise _old_epoch(header, state)
        if control.coordinator_epoch < state.coordinator_epoch:
            raise KafkaError(
                ErrorCode.TRANSACTION_COORDINATOR_FENCED,
                f"coordinator epoch {control.coordinator_epoch} is fenced by {state.coordinator_epoch}",
            )

    def record(self, header: BatchHeader, first_offset: int, now_ms: int) -> None:
        """Note a data batch that was appended at `first_offset`.

        The producer's expiry restarts, however old the records are.
        """
        producer_id = header.producer_id
        state = self._states.get(producer_id)
        if state is None:
            state = ProducerState(producer_id, header.producer_epoch)
            self._states[producer_id] = state
        elif state.epoch != header.producer_epoch:
            state.enter_epoch(header.producer_epoch)
        delta = header.last_offset_delta
        timestamp = header.largest_timestamp
        batch = (header.last_sequence, first_offset + delta, delta, timestamp)
        state.batches.append(tuple.__new__(RememberedBatch, batch))
        state.last_timestamp = timestamp
        state.active_ms = now_ms if now_ms > timestamp else timestamp  # noqa: FURB136 - a call costs
        self._changed.add(producer_id)
        if state.transaction_start is None and header.is_transactional:
            state.transaction_start = first_offset
            self._open[first_offset] = producer_id
            self.verifications.forget(producer_id)

    def finish(self, header: BatchHeader, control: ControlRecord, offset: int) -> AbortedTransaction | None:
        """Record a transaction marker at `offset`; return the index entry of an aborted transaction."""
        producer_id = header.producer_id
        self.verifications.forget(producer_id)
        if producer_id == RESET_PRODUCER_ID:
            # The leader has aborted each open transaction that has records. This replica may also know
            # transactions whose records the leader had deleted. They get no marker, and end here.
            self.forget_all()
        self._changed.add(producer_id)
        state = self._states.get(producer_id)
        if state is None:
            state = ProducerState(producer_id, header.producer_epoch)
            self._states[producer_id] = state
        start = state.transaction_start
        state.enter_epoch(header.producer_epoch)
        state.coordinator_epoch = control.coordinator_epoch
        state.marker_offset = offset
        state.last_timestamp = header.max_timestamp
        state.active_ms = state.last_timestamp
        state.transaction_start = None
        if start is None:
            return None
        del self._open[start]
        self._finished.append(FinishedTransaction(producer_id, start, offset))
        if control.kind is ControlType.COMMIT or self.incomplete:
            return None
        stable = next(iter(self._open), offset + 1)
        return AbortedTransaction(producer_id, start, offset, stable)

    def date_by_timestamp(self, header: BatchHeader, expiry: ProducerExpiry) -> None:
        """Date a producer by its batch's timestamp, after `record` or `finish` has dated it by the clock.

        This is for a batch that was written at an unknown time; see `logstore.producers.expiry`.
        """
        state = self._states.get(header.producer_id)
        if state is None or state.last_timestamp is None:
            return
        timestamp = state.last_timestamp
        state.active_ms = timestamp
        self._spared.pop(state.producer_id, None)
        is_doubtful = timestamp < expiry.spared_date_ms or expiry.is_far_ahead(timestamp)
        if not is_doubtful:
            return
        if not header.is_control:  # a marker has the time of its coordinator
            state.active_ms = expiry.spared_date_ms
        self._spared[state.producer_id] = state.last_offset
        if len(self._spared) > SPARED_PRODUCERS:
            self._stop_sparing(next(iter(self._spared)), expiry)

    def _stop_sparing(self, producer_id: int, expiry: ProducerExpiry) -> None:
        """Let a spared producer's timestamp count again.

        If that expires the producer, it goes at once. A new replica would otherwise collect all producers
        that the log has ever had.
        """
        spared_offset = self._spared.pop(producer_id)
        state = self._states[producer_id]
        has_written_since = state.last_offset != spared_offset
        timestamp = state.last_timestamp
        if has_written_since or timestamp is None or state.transaction_start is not None:
            return
        if expiry.has_passed(timestamp) or expiry.is_far_ahead(timestamp):
            self.forget(producer_id)
        else:
            state.active_ms = timestamp
            self._changed.add(producer_id)

    def remember_earlier(self, batches: Iterable[BatchHeader]) -> None:
        """Complete each producer's last five batches from earlier headers, given in offset order.

        A snapshot keeps only the last batch of each producer, too little to recognise every retry.
        """
        earlier: dict[int, list[BatchHeader]] = {}
        for header in batches:
            if header.is_control and header.producer_id == RESET_PRODUCER_ID:
                earlier.clear()
            elif header.has_producer and not header.is_control and header.producer_id in self._states:
                earlier.setdefault(header.producer_id, []).append(header)
        for producer_id, found in earlier.items():
            state = self._states[producer_id]
            for header in reversed(found):
                first = state.batches[0] if state.batches else None
                if first is None or len(state.batches) == REMEMBERED_BATCHES:
                    break
                if header.producer_epoch == state.epoch and header.last_offset < first.first_offset:
                    state.batches.appendleft(
                        RememberedBatch(
                            header.last_sequence,
                            header.last_offset,
                            header.last_offset_delta,
                            header.max_timestamp,
                        )
                    )

    def forget_all(self) -> None:
        """Forget all producers, and their open transactions."""
        self._states = {}
        self._open = {}
        self._spared = {}
        self._changed = set()
        self._dates = Timers()

    def close_transactions_before(self, end: int) -> bool:
        """Close the open transactions that have no batch from `end` on; return whether there were any."""
        ended = [
            start for start, owner in self._open.items() if max(start, self._states[owner].last_offset) < end
        ]
        for start in ended:
            producer_id = self._open.pop(start)
            self._states[producer_id].transaction_start = None
            self._changed.add(producer_id)
        return bool(ended)

    def first_undecided(self) -> int | None:
        """First offset of the earliest transaction that is open, None without one."""
        return next(iter(self._open), None)

    def first_unstable(self, high_watermark: int) -> int | None:
        """First offset of the earliest transaction that is open, or whose marker is not yet replicated.

        The high watermark never falls; transactions that it has passed are forgotten.
        """
        self.forget_replicated(high_watermark)
        first = next(iter(self._open), None)
        for done in self._finished:
            if first is None or done.first_offset < first:
                first = done.first_offset
        return first

    def forget_replicated(self, high_watermark: int) -> None:
        """Forget transactions that ended below the high watermark. Followers must call this periodically."""
        if self._finished:
            self._finished = [done for done in self._finished if done.last_offset >= high_watermark]

    def may_have_marker_from(self, offset: int) -> bool:
        """Whether a known producer may have a marker at or after `offset`."""
        return any(
            state.marker_offset >= offset or (state.marker_offset < 0 and state.coordinator_epoch != NO_EPOCH)
            for state in self._states.values()
        )

    def depends_on(self, offset: int) -> bool:
        """Whether any state may come from batches at or after `offset`.

        A snapshot does not keep the offsets of markers, so any producer with a transaction counts.
        """
        return bool(self._finished or self.incomplete) or any(
            state.last_offset >= offset
            or state.transaction_start is not None
            or state.coordinator_epoch != NO_EPOCH
            for state in self._states.values()
        )

    def expire(self, expiry: ProducerExpiry) -> int:
        """Expire the idle producers that have no open transaction, and return their number.

        A producer without a date, or with a date in the far future, counts from the first call that finds it.
        The call looks only at the producers that have written since the last call, and at those that expire.
        """
        now_ms = expiry.now_ms
        expiration_ms = expiry.expiration_ms
        self.verifications.expire(now_ms, expiration_ms)
        changed = self._changed
        self._changed = set()
        for producer_id in changed:
            state = self._states[producer_id]
            if state.active_ms < 0 or expiry.is_far_ahead(state.active_ms):
                state.active_ms = now_ms
            if state.transaction_start is None:
                self._dates.put(producer_id, state.active_ms)
            else:
                self._dates.drop(producer_id)
        expired = list(self._dates.due(now_ms - expiration_ms))
        for producer_id in expired:
            self.forget(producer_id)
        return len(expired)


def _old_epoch(header: BatchHeader, state: ProducerState) -> KafkaError:
    return KafkaError(
        ErrorCode.INVALID_PRODUCER_EPOCH,
        f"epoch {header.producer_epoch} of producer {header.producer_id} is fenced by epoch {state.epoch}",
    )


def _out_of_order(header: BatchHeader, state: ProducerState) -> KafkaError:
    return KafkaError(
        ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER,
        f"sequence {header.base_sequence} of producer {header.producer_id} epoch {header.producer_epoch}, "
        f"the last was {state.last_sequence} of epoch {state.epoch}",
    )

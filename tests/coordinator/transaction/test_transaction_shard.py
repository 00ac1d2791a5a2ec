"""Each rule of the transaction coordinator's core, and the error code for each breach."""

import itertools
from typing import Any

import pytest

from coordinator.decision import FOREVER, LogRecord, ShardDecision, TransactionOwner, size_of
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
from coordinator.transaction.formats import decode_key, encode_key, encode_value
from coordinator.transaction.shard import ENDING_SIZE, TransactionShard
from coordinator.transaction.states import (
    MAX_EPOCH,
    TRANSACTION_V2,
    NotBegun,
    TransactionMetadata,
    TransactionStatus,
)
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.records import ControlType
from logstore.timers import FIRST_EXPIRY_CHECK

NOW_MS = 1_700_000_000_000
HOUR = 3_600_000
P0 = ("orders", 0)
P1 = ("orders", 1)
COMMIT = ControlType.COMMIT
ABORT = ControlType.ABORT


class Desk:
    """A shard that keeps its records, so that another shard can load them."""

    def __init__(self) -> None:
        self.now = 100.0
        self.now_ms = NOW_MS
        self.log: list[LogRecord] = []
        self.epoch = 0
        self.steps_at_once: int | None = None
        self.room = 1_000_000
        self.shard = TransactionShard(TransactionSettings(), 0, lambda: self.room)
        self.restart()

    def restart(self, **settings: int) -> list[Any]:
        """Fail over to another broker; return its pending work."""
        self.epoch += 1
        self.shard = TransactionShard(TransactionSettings(**settings), self.epoch, lambda: self.room)
        for record in self.log:
            self.shard.replay(record)
        self.shard.loaded(self.now, self.now_ms)
        return self.advance(0)

    def take(self, decision: ShardDecision[Any]) -> Any:
        for record in decision.records:
            self.log.append(record)
            self.shard.replay(record)
        return decision.reply

    def advance(self, seconds: float) -> list[Any]:
        self.now += seconds
        self.now_ms += round(seconds * 1000)
        if self.shard.next_deadline() > self.now:
            return []
        steps = itertools.islice(self.shard.tick(self.now, self.now_ms), self.steps_at_once)
        return [self.take(each) for each in steps if each is not None]

    def init(
        self, expected: TransactionOwner | None = None, *, spare: int = -1, timeout_ms: int = 60_000
    ) -> Any:
        command = InitProducer("pay", timeout_ms, expected, spare)
        return self.take(self.shard.init_producer(command, self.now_ms))

    def add(self, producer: TransactionOwner, *partitions: tuple[str, int]) -> None:
        command = AddPartitions("pay", producer, frozenset(partitions))
        self.take(self.shard.add_partitions(command, self.now, self.now_ms))

    def end(self, producer: TransactionOwner, kind: ControlType) -> Decided | None:
        reply = self.take(self.shard.end(EndTransaction("pay", producer, kind), self.now_ms))
        assert isinstance(reply, Decided | TransactionOwner)
        return reply if isinstance(reply, Decided) else None

    def complete(self, decided: Decided) -> None:
        self.take(self.shard.complete(decided, self.now_ms))

    def verify(self, producer: TransactionOwner, *partitions: tuple[str, int]) -> tuple[ErrorCode, ...]:
        return self.shard.verify(VerifyPartitions("pay", producer, partitions))

    def status(self) -> TransactionStatus:
        return self.shard.describe("pay").status


@pytest.fixture
def desk() -> Desk:
    return Desk()


def refusal(code: ErrorCode) -> Any:
    return pytest.raises(KafkaError, check=lambda error: error.code is code)


# -- producers ------------------------------------------------------------------------------------


def test_the_first_epoch_needs_a_producer_id(desk: Desk) -> None:
    assert desk.init() == ProducerIdNeeded()
    assert not desk.log
    assert desk.init(spare=9) == TransactionOwner(9, 0)
    assert desk.status() is TransactionStatus.EMPTY


def test_every_start_bumps_the_epoch_and_fences_the_one_before(desk: Desk) -> None:
    first = desk.init(spare=9)
    second = desk.init()
    assert second == TransactionOwner(9, 1)
    with refusal(ErrorCode.PRODUCER_FENCED):
        desk.add(first, P0)
    with refusal(ErrorCode.PRODUCER_FENCED):
        desk.end(first, COMMIT)
    with refusal(ErrorCode.PRODUCER_FENCED):
        desk.verify(first, P0)
    with refusal(ErrorCode.PRODUCER_FENCED):
        desk.init(first)
    desk.add(second, P0)


def test_a_producer_may_ask_for_its_next_epoch_again(desk: Desk) -> None:
    producer = desk.init(spare=9)
    bumped = desk.init(producer)
    assert bumped == TransactionOwner(9, 1)
    assert desk.init(producer) == bumped, "the reply was lost"
    assert desk.init(bumped) == TransactionOwner(9, 2)
    with refusal(ErrorCode.PRODUCER_FENCED):
        desk.init(producer)


def test_a_retry_does_not_outlive_another_start(desk: Desk) -> None:
    producer = desk.init(spare=9)
    desk.init(producer)
    desk.init()
    with refusal(ErrorCode.PRODUCER_FENCED):
        desk.init(producer)


def test_a_late_retry_does_not_abort_what_its_successor_began(desk: Desk) -> None:
    producer = desk.init(spare=9)
    bumped = desk.init(producer)
    desk.add(bumped, P0)
    with refusal(ErrorCode.PRODUCER_FENCED):
        desk.init(producer)
    assert desk.status() is TransactionStatus.ONGOING


def test_epochs_used_up_lead_to_another_producer_id(desk: Desk) -> None:
    producer = desk.init(spare=9)
    while producer.producer_epoch < 32_766:
        producer = desk.init()
    assert desk.init(producer) == ProducerIdNeeded()
    rotated = desk.init(producer, spare=10)
    assert rotated == TransactionOwner(10, 0)
    assert desk.init(producer, spare=11) == rotated, "the reply was lost"
    with refusal(ErrorCode.INVALID_PRODUCER_ID_MAPPING):
        desk.add(producer, P0)
    desk.restart()
    assert desk.shard.describe("pay").previous_producer_id == 9


def test_the_last_epoch_can_still_be_fenced(desk: Desk) -> None:
    producer = desk.init(spare=9)
    while producer.producer_epoch < 32_766:
        producer = desk.init()
    desk.add(producer, P0)
    fencing = desk.init()
    assert fencing.producer == TransactionOwner(9, 32_767)
    desk.complete(fencing)
    with refusal(ErrorCode.PRODUCER_FENCED):
        desk.init(producer)
    assert desk.init(spare=10) == TransactionOwner(10, 0)


@pytest.mark.parametrize("timeout_ms", [0, -1, 900_001])
def test_timeouts_have_bounds(desk: Desk, timeout_ms: int) -> None:
    with refusal(ErrorCode.INVALID_TRANSACTION_TIMEOUT):
        desk.init(spare=9, timeout_ms=timeout_ms)
    assert desk.init(spare=9, timeout_ms=900_000) == TransactionOwner(9, 0)


@pytest.mark.parametrize("bad", ["", "x" * 32_768, "ü" * 16_384])
def test_an_id_is_neither_empty_nor_longer_than_its_record(desk: Desk, bad: str) -> None:
    with refusal(ErrorCode.INVALID_REQUEST):
        desk.shard.init_producer(InitProducer(bad, 1000, None, 9), desk.now_ms)
    with refusal(ErrorCode.INVALID_REQUEST):
        desk.shard.end(EndTransaction(bad, TransactionOwner(9, 0), COMMIT), desk.now_ms)
    with refusal(ErrorCode.INVALID_REQUEST):
        desk.shard.describe(bad)


def test_the_longest_id_fits(desk: Desk) -> None:
    longest = "ü" * 16_383 + "x"
    decision = desk.shard.init_producer(InitProducer(longest, 1000, None, 9), desk.now_ms)
    desk.take(decision)
    assert decode_key(desk.log[0].key) == longest


# -- transactions ---------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("kind", "prepared", "complete"),
    [
        (COMMIT, TransactionStatus.PREPARE_COMMIT, TransactionStatus.COMPLETE_COMMIT),
        (ABORT, TransactionStatus.PREPARE_ABORT, TransactionStatus.COMPLETE_ABORT),
    ],
)
def test_a_transaction_from_begin_to_end(
    desk: Desk, kind: ControlType, prepared: TransactionStatus, complete: TransactionStatus
) -> None:
    producer = desk.init(spare=9)
    desk.add(producer, P0)
    desk.add(producer, P1)
    assert desk.status() is TransactionStatus.ONGOING
    decided = desk.end(producer, kind)
    assert decided == Decided("pay", producer, kind, frozenset({P0, P1}), desk.epoch, NOW_MS + 1)
    assert desk.status() is prepared
    desk.complete(decided)
    assert desk.status() is complete
    desk.add(producer, P1)
    assert desk.shard.describe("pay").partitions == {P1}


def test_a_partition_that_is_there_already_costs_no_record(desk: Desk) -> None:
    producer = desk.init(spare=9)
    desk.add(producer, P0, P1)
    before = len(desk.log)
    desk.add(producer, P1)
    assert len(desk.log) == before


def test_requests_are_refused_while_markers_are_written(desk: Desk) -> None:
    producer = desk.init(spare=9)
    desk.add(producer, P0)
    decided = desk.end(producer, COMMIT)
    assert decided is not None
    for attempt in (
        lambda: desk.add(producer, P1),
        lambda: desk.init(),
        lambda: desk.init(producer),
        lambda: desk.end(producer, COMMIT),
        lambda: desk.verify(producer, P0),
    ):
        with refusal(ErrorCode.CONCURRENT_TRANSACTIONS):
            attempt()


def test_a_second_end_has_no_effect_and_another_outcome_is_refused(desk: Desk) -> None:
    producer = desk.init(spare=9)
    desk.add(producer, P0)
    decided = desk.end(producer, COMMIT)
    assert decided is not None
    with refusal(ErrorCode.INVALID_TXN_STATE):
        desk.end(producer, ABORT)
    desk.complete(decided)
    before = len(desk.log)
    assert desk.end(producer, COMMIT) is None
    with refusal(ErrorCode.INVALID_TXN_STATE):
        desk.end(producer, ABORT)
    assert len(desk.log) == before


def test_without_a_transaction_there_is_nothing_to_end(desk: Desk) -> None:
    producer = desk.init(spare=9)
    for kind in ControlType:
        with refusal(ErrorCode.INVALID_TXN_STATE):
            desk.end(producer, kind)


def test_an_id_or_producer_that_is_not_known(desk: Desk) -> None:
    with refusal(ErrorCode.INVALID_PRODUCER_ID_MAPPING):
        desk.add(TransactionOwner(9, 0), P0)
    desk.init(spare=9)
    with refusal(ErrorCode.INVALID_PRODUCER_ID_MAPPING):
        desk.end(TransactionOwner(8, 0), COMMIT)


def test_verification_tells_the_partitions_of_the_transaction(desk: Desk) -> None:
    producer = desk.init(spare=9)
    assert desk.verify(producer, P0) == (ErrorCode.TRANSACTION_ABORTABLE,)
    desk.add(producer, P0)
    assert desk.verify(producer, P1, P0) == (ErrorCode.TRANSACTION_ABORTABLE, ErrorCode.NONE)


def test_starting_anew_aborts_what_the_predecessor_left_open(desk: Desk) -> None:
    producer = desk.init(spare=9)
    desk.add(producer, P0)
    decided = desk.init()
    assert decided == Decided("pay", TransactionOwner(9, 1), ABORT, frozenset({P0}), desk.epoch, NOW_MS + 1)
    with refusal(ErrorCode.PRODUCER_FENCED):
        desk.end(producer, COMMIT)
    desk.complete(decided)
    assert desk.init() == TransactionOwner(9, 2), "the epoch that fenced goes to nobody"


def test_a_producer_that_bumps_its_epoch_in_a_transaction_does_not_fence_itself(desk: Desk) -> None:
    producer = desk.init(spare=9)
    desk.add(producer, P0)
    aborted = desk.init(producer)
    with refusal(ErrorCode.CONCURRENT_TRANSACTIONS):
        desk.init(producer)
    desk.complete(aborted)
    assert desk.init(producer) == desk.init(producer) == TransactionOwner(9, 2)
    desk.init()
    with refusal(ErrorCode.PRODUCER_FENCED):
        desk.init(producer)


def test_a_producer_of_version_2_bumps_its_epoch_after_a_timeout(desk: Desk) -> None:
    producer = desk.init(spare=9)
    command = AddPartitions("pay", producer, frozenset({P0}), TRANSACTION_V2)
    desk.take(desk.shard.add_partitions(command, desk.now, desk.now_ms))
    desk.complete(*desk.advance(61))
    assert desk.init(producer) == TransactionOwner(9, 2)


def test_the_completion_of_one_transaction_is_not_that_of_the_next(desk: Desk) -> None:
    producer = desk.init(spare=9)
    desk.add(producer, P0)
    first = desk.end(producer, COMMIT)
    assert first is not None
    desk.complete(first)
    desk.add(producer, P0)
    desk.end(producer, COMMIT)
    assert not desk.shard.is_undelivered(first), "alike in all but the time"
    desk.complete(first)
    assert desk.status() is TransactionStatus.PREPARE_COMMIT


# -- time and takeover ----------------------------------------------------------------------------


def test_a_transaction_that_takes_too_long_is_aborted_under_another_epoch(desk: Desk) -> None:
    producer = desk.init(spare=9, timeout_ms=5_000)
    desk.add(producer, P0)
    assert desk.advance(4.9) == []
    assert desk.advance(0.2) == [
        Decided("pay", TransactionOwner(9, 1), ABORT, frozenset({P0}), desk.epoch, NOW_MS + 5_100)
    ]
    with refusal(ErrorCode.PRODUCER_FENCED):
        desk.end(producer, COMMIT)
    with refusal(ErrorCode.PRODUCER_FENCED):
        desk.init(producer)


def test_a_producer_of_version_2_that_took_too_long_can_abort_and_continue(desk: Desk) -> None:
    producer = desk.init(spare=9, timeout_ms=5_000)

    def add(who: TransactionOwner) -> None:
        command = AddPartitions("pay", who, frozenset({P0}), TRANSACTION_V2)
        desk.take(desk.shard.add_partitions(command, desk.now, desk.now_ms))

    def end(kind: ControlType) -> Any:
        return desk.take(desk.shard.end(EndTransaction("pay", producer, kind, True), desk.now_ms))

    add(producer)
    (decided,) = desk.advance(5.1)
    assert (decided.kind, decided.producer, decided.bumped) == (ABORT, TransactionOwner(9, 1), True)
    with refusal(ErrorCode.CONCURRENT_TRANSACTIONS):
        end(ABORT)
    with refusal(ErrorCode.PRODUCER_FENCED):
        end(COMMIT)
    desk.complete(decided)
    with refusal(ErrorCode.PRODUCER_FENCED):
        end(COMMIT)
    assert end(ABORT) == TransactionOwner(9, 1)
    add(TransactionOwner(9, 1))
    with refusal(ErrorCode.PRODUCER_FENCED):
        end(ABORT)


def test_the_last_epoch_of_version_2_is_fenced_when_it_takes_too_long(desk: Desk) -> None:
    used = TransactionMetadata("pay", 9, MAX_EPOCH - 1, 5_000, NotBegun(), desk.now_ms)
    desk.shard.replay(LogRecord(encode_key("pay"), encode_value(used)))
    last = TransactionOwner(9, MAX_EPOCH - 1)
    command = AddPartitions("pay", last, frozenset({P0}), TRANSACTION_V2)
    desk.take(desk.shard.add_partitions(command, desk.now, desk.now_ms))
    (decided,) = desk.advance(5.1)
    assert (decided.producer, decided.bumped) == (TransactionOwner(9, MAX_EPOCH), False)
    desk.complete(decided)
    with refusal(ErrorCode.PRODUCER_FENCED):
        desk.shard.end(EndTransaction("pay", last, ABORT, True), desk.now_ms)
    assert desk.init(spare=10) == TransactionOwner(10, 0)


def test_the_timeout_counts_from_the_first_partition(desk: Desk) -> None:
    producer = desk.init(spare=9, timeout_ms=5_000)
    desk.add(producer, P0)
    desk.advance(4)
    desk.add(producer, P1)
    (decided,) = desk.advance(1.1)
    assert decided.partitions == {P0, P1}


def test_an_end_stops_the_clock(desk: Desk) -> None:
    producer = desk.init(spare=9, timeout_ms=5_000)
    desk.add(producer, P0)
    desk.end(producer, COMMIT)
    assert desk.advance(6) == []


def test_a_new_coordinator_resends_the_markers(desk: Desk) -> None:
    producer = desk.init(spare=9)
    desk.add(producer, P0, P1)
    desk.end(producer, COMMIT)
    (decided,) = desk.restart()
    assert decided == Decided("pay", producer, COMMIT, frozenset({P0, P1}), 2, NOW_MS + 1)
    assert desk.shard.undelivered() == [decided]
    desk.complete(decided)
    assert desk.shard.undelivered() == []
    assert desk.restart() == []


def test_a_new_coordinator_resumes_the_timeout(desk: Desk) -> None:
    producer = desk.init(spare=9, timeout_ms=5_000)
    desk.add(producer, P0)
    desk.advance(3)
    desk.restart()
    assert desk.advance(1.9) == []
    assert len(desk.advance(0.2)) == 1


def test_a_wall_clock_that_jumped_neither_aborts_early_nor_never(desk: Desk) -> None:
    producer = desk.init(spare=9, timeout_ms=5_000)
    desk.add(producer, P0)
    desk.now_ms -= HOUR
    desk.restart()
    assert desk.advance(4.9) == []
    assert len(desk.advance(0.2)) == 1


def test_ids_that_are_not_used_are_forgotten(desk: Desk) -> None:
    producer = desk.init(spare=9)
    week = 7 * 24 * 3600
    desk.advance(week - 3600)
    assert desk.status() is TransactionStatus.EMPTY
    desk.advance(3601)
    assert desk.log[-1] == LogRecord(encode_key("pay"), None)
    with refusal(ErrorCode.TRANSACTIONAL_ID_NOT_FOUND):
        desk.status()
    assert desk.init(producer, spare=12) == TransactionOwner(12, 0), "a returning producer gets a new id"


def test_a_transaction_has_room_for_its_end(desk: Desk) -> None:
    producer = desk.init(spare=9)
    desk.room = 2000
    with refusal(ErrorCode.UNKNOWN_SERVER_ERROR):
        for number in range(200):
            desk.add(producer, (f"topic-{number:03d}", 0))
    largest = max(size_of([record]) for record in desk.log)
    command = EndTransaction("pay", producer, ABORT, bumps_epoch=True, spare_producer_id=2**62)
    ended = desk.shard.end(command, desk.now_ms)
    assert largest < size_of(ended.records) <= desk.room


def test_a_transaction_is_never_forgotten(desk: Desk) -> None:
    producer = desk.init(spare=9)
    desk.add(producer, P0)
    desk.end(producer, COMMIT)
    desk.advance(30 * 24 * 3600)
    assert desk.status() is TransactionStatus.PREPARE_COMMIT


def test_many_ids_are_forgotten_bit_by_bit(desk: Desk) -> None:
    for number in range(2500):
        command = InitProducer(f"id-{number}", 1000, None, number)
        desk.take(desk.shard.init_producer(command, desk.now_ms))
    desk.steps_at_once = 1000
    ticks = [len(desk.advance(8 * 24 * 3600))]
    while desk.shard.next_deadline() <= desk.now:
        ticks.append(len(desk.advance(0)))
    assert ticks == [1000, 1000, 500]


# -- queries --------------------------------------------------------------------------------------


def test_lists_are_filtered(desk: Desk) -> None:
    producer = desk.init(spare=9)
    desk.take(desk.shard.init_producer(InitProducer("other", 1000, None, 10), desk.now_ms))
    desk.add(producer, P0)
    desk.now_ms += 500
    pay = Listed("pay", 9, TransactionStatus.ONGOING)
    other = Listed("other", 10, TransactionStatus.EMPTY)

    def listed(wanted: ListFilter) -> list[Listed]:
        return desk.shard.listing(wanted, desk.now_ms)

    assert listed(ListFilter()) == [pay, other]
    assert listed(ListFilter(states=frozenset({TransactionStatus.EMPTY}))) == [other]
    assert listed(ListFilter(producer_ids=frozenset({9}))) == [pay]
    assert listed(ListFilter(min_duration_ms=499)) == [pay]
    assert listed(ListFilter(min_duration_ms=500)) == []


def test_a_record_of_a_later_version_is_skipped(desk: Desk) -> None:
    desk.shard.replay(LogRecord(b"\x00\x07abc", b"whatever"))
    assert desk.shard.listing(ListFilter(), NOW_MS) == []


def test_a_broken_record_is_refused(desk: Desk) -> None:
    with refusal(ErrorCode.CORRUPT_MESSAGE):
        desk.shard.replay(LogRecord(encode_key("pay"), b"\x00\x01\x00"))


def test_deadlines_keep_no_more_than_twice_what_counts() -> None:
    deadlines = Deadlines()
    assert deadlines.next() == FOREVER
    for at in range(10_000):
        deadlines.set("a", float(at))
    deadlines.set("b", 5.0)
    assert len(deadlines._heap) < 100
    assert list(deadlines.due(4.9)) == []
    assert list(deadlines.due(9_999.0)) == ["b", "a"]
    assert (deadlines.next(), len(deadlines)) == (FOREVER, 0)


# -- restores -------------------------------------------------------------------------------------


@pytest.mark.parametrize("outcome", [ABORT, COMMIT])
def test_a_restore_ends_each_transaction_and_gives_a_new_producer_id(desk, outcome):
    old = desk.init(spare=7)
    desk.add(old, P0, P1)
    if outcome is COMMIT:
        desk.end(old, COMMIT)
    [decided] = desk.restart(first_producer_id=1000)
    assert (decided.kind, decided.partitions) == (outcome, {P0, P1})
    with refusal(ErrorCode.CONCURRENT_TRANSACTIONS):
        desk.init(spare=1000)
    desk.complete(decided)
    assert desk.init() == ProducerIdNeeded()
    assert desk.init(spare=1000) == TransactionOwner(1000, 0)
    assert desk.init(spare=1001) == TransactionOwner(1000, 1)


def test_a_restore_fences_the_producers_of_the_origin(desk):
    old = desk.init(spare=7)
    desk.add(old, P0)
    desk.complete(desk.end(old, COMMIT))
    desk.restart(first_producer_id=1000)
    for request in (
        lambda: desk.add(old, P0),
        lambda: desk.verify(old, P0),
        lambda: desk.end(old, COMMIT),  # of a later transaction, which the backup lacks
        lambda: desk.init(old, spare=1000),
    ):
        with refusal(ErrorCode.PRODUCER_FENCED):
            request()


def test_a_check_for_expiry_takes_a_step_only_for_each_id_that_is_old() -> None:
    desk = Desk()
    for number in range(50):
        desk.take(desk.shard.init_producer(InitProducer(f"id{number}", 60_000, None, number), desk.now_ms))
        desk.advance(0.001)
    week_ms = 7 * 24 * HOUR
    assert list(desk.shard.tick(desk.now + 7200, NOW_MS + week_ms - 1)) == []
    assert len(list(desk.shard.tick(desk.now + 14_400, NOW_MS + week_ms + 1))) == 2


def test_a_tombstone_also_ends_a_prepared_transaction(desk: Desk) -> None:
    """A compacted log may lack the record that completed the transaction."""
    producer = desk.init(spare=5)
    desk.add(producer, P0)
    assert desk.end(producer, COMMIT) is not None
    desk.log.append(LogRecord(encode_key("pay"), None))
    assert desk.restart() == []


def test_deadlines_keep_their_order_when_the_stale_ones_are_dropped() -> None:
    deadlines = Deadlines()
    for key, at in (("late", 9.0), ("early", 1.0)):
        deadlines.set(key, at)
    for at in range(10, 1000):
        deadlines.set("busy", float(at))
        assert deadlines.next() == 1.0


def test_the_first_check_for_expiry_comes_early_only_if_ids_were_loaded(desk: Desk) -> None:
    for wait in (TransactionSettings().expiration_interval, FIRST_EXPIRY_CHECK):
        desk.shard = TransactionShard(TransactionSettings(), desk.epoch)
        for record in desk.log:
            desk.shard.replay(record)
        desk.shard.loaded(desk.now, desk.now_ms)
        assert desk.shard.next_deadline() == desk.now + wait
        desk.init(spare=9)


def test_an_id_whose_tombstone_was_refused_expires_later(desk: Desk) -> None:
    desk.init(spare=9)
    for weeks in (2, 4):
        seconds = weeks * 7 * 24 * 3600
        (decision,) = desk.shard.tick(desk.now + seconds, desk.now_ms + 1000 * seconds)
        assert decision is not None
        assert decision.records == (LogRecord(encode_key("pay"), None),)


def test_a_transaction_may_fill_its_room_exactly(desk: Desk) -> None:
    producer = desk.init(spare=9)
    desk.room = size_of(
        desk.shard.add_partitions(AddPartitions("pay", producer, frozenset({P0})), 0, 0).records
    )
    desk.room += ENDING_SIZE
    desk.add(producer, P0)
    assert desk.status() is TransactionStatus.ONGOING


def test_a_duration_of_zero_lists_only_transactions_that_have_begun(desk: Desk) -> None:
    desk.init(spare=9)
    assert desk.shard.listing(ListFilter(min_duration_ms=0), desk.now_ms) == []

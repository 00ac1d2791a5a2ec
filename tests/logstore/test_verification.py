"""A transaction begins in a partition only after its coordinator has verified it."""

from collections.abc import Callable

import pytest
from msgspec import structs

from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.records import ControlType, build_batch, build_control_batch
from logstore.log import Log, LogAppendInfo, Origin
from logstore.producers.verification import Verifications

OpenLog = Callable[..., Log]
NOW_MS = 1_700_000_000_000


def send(log: Log, sequence: int, *, epoch: int = 0, transactional: bool = True) -> LogAppendInfo:
    data = build_batch(
        [(NOW_MS, None, b"x")],
        producer_id=7,
        producer_epoch=epoch,
        base_sequence=sequence,
        transactional=transactional,
    )
    return log.append_as_leader(data, 1, NOW_MS)


def end_transaction(log: Log, *, epoch: int = 0) -> None:
    marker = build_control_batch(
        ControlType.ABORT, timestamp=NOW_MS, producer_id=7, producer_epoch=epoch, coordinator_epoch=0
    )
    log.append_as_leader(marker, 1, NOW_MS, origin=Origin.COORDINATOR)


def refused(log: Log, sequence: int, *, epoch: int = 0) -> None:
    end = log.end_offset
    with pytest.raises(KafkaError) as error:
        send(log, sequence, epoch=epoch)
    assert error.value.code is ErrorCode.INVALID_TXN_STATE
    assert log.end_offset == end


def verify(log: Log, *, epoch: int = 0) -> None:
    verifications = log.producers.verifications
    assert verifications.grant(verifications.start(7, epoch))


def test_a_transaction_that_nobody_verified_does_not_begin(open_log: OpenLog) -> None:
    log = open_log()
    refused(log, 0)
    send(log, 0, transactional=False)
    refused(log, 1)
    assert log.first_undecided() is None


def test_one_verification_is_for_one_transaction(open_log: OpenLog) -> None:
    log = open_log()
    verify(log)
    send(log, 0)
    assert log.producers.has_open(7, 0)
    send(log, 1)
    end_transaction(log)
    assert not log.producers.has_open(7, 0)
    refused(log, 2)
    verify(log)
    send(log, 2)


def test_a_retry_needs_no_verification(open_log: OpenLog) -> None:
    log = open_log()
    verify(log)
    first = send(log, 0)
    end_transaction(log)
    assert send(log, 0) == structs.replace(first, duplicate=True)


def test_the_verification_of_one_epoch_is_not_that_of_another(open_log: OpenLog) -> None:
    log = open_log()
    verify(log, epoch=1)
    refused(log, 0, epoch=0)
    refused(log, 0, epoch=2)
    send(log, 0, epoch=1)
    refused(log, 0, epoch=2)


def test_a_marker_revokes_a_pending_verification(open_log: OpenLog) -> None:
    log = open_log()
    verifications = log.producers.verifications
    pending = verifications.start(7, 0)
    end_transaction(log)
    assert not verifications.grant(pending), "the transaction has ended meanwhile"
    refused(log, 0)
    assert len(verifications) == 0


def test_a_coordinators_write_needs_no_verification(open_log: OpenLog) -> None:
    log = open_log()
    data = build_batch(
        [(NOW_MS, b"k", b"v")], producer_id=7, producer_epoch=0, base_sequence=0, transactional=True
    )
    log.append_as_leader(data, 1, NOW_MS, origin=Origin.COORDINATOR)
    assert log.producers.has_open(7, 0)


def test_a_pending_verification_of_the_same_epoch_is_reused() -> None:
    verifications = Verifications()
    pending = verifications.start(7, 1)
    assert verifications.start(7, 1) is pending
    late = verifications.start(7, 0)
    assert not verifications.grant(late), "an older epoch does not push out a newer one"
    assert verifications.grant(pending)
    newer = verifications.start(7, 2)
    assert not verifications.grant(pending)
    assert verifications.grant(newer)
    verifications.revoke(7)
    assert not verifications.is_granted(7, 2)
    assert len(verifications) == 0


def fail_verification(log: Log, sequence: int, *, epoch: int = 0) -> None:
    verifications = log.producers.verifications
    verifications.start(7, epoch, sequence)
    verifications.revoke(7)


def out_of_order(log: Log, sequence: int, *, epoch: int = 0) -> None:
    with pytest.raises(KafkaError) as error:
        send(log, sequence, epoch=epoch)
    assert error.value.code is ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER
    assert log.end_offset == 0


def test_a_batch_does_not_overtake_one_that_could_not_be_verified(open_log: OpenLog) -> None:
    log = open_log()
    fail_verification(log, 0)
    fail_verification(log, 1)
    verify(log)
    out_of_order(log, 1)
    assert [send(log, number).first_offset for number in range(3)] == [0, 1, 2]
    end_transaction(log)
    assert len(log.producers.verifications) == 0


def test_a_new_producer_epoch_does_not_wait_for_unverified_batches_of_the_old_epoch(
    open_log: OpenLog,
) -> None:
    log = open_log()
    fail_verification(log, 0)
    fail_verification(log, 3, epoch=1)
    fail_verification(log, 0)
    verify(log, epoch=1)
    out_of_order(log, 4, epoch=1)
    send(log, 3, epoch=1)


def test_a_marker_ends_the_wait_for_an_unverified_batch(open_log: OpenLog) -> None:
    log = open_log()
    fail_verification(log, 0)
    end_transaction(log)
    assert len(log.producers.verifications) == 0


def test_the_wait_for_an_unverified_batch_expires_like_an_idle_producer(open_log: OpenLog) -> None:
    log = open_log(producer_id_expiration_ms=1000)
    fail_verification(log, 0)
    log.expire_producers(NOW_MS)
    log.expire_producers(NOW_MS + 999)
    assert len(log.producers.verifications) == 1
    log.expire_producers(NOW_MS + 1000)
    assert len(log.producers.verifications) == 0


def test_finished_transactions_are_forgotten_without_readers(open_log: OpenLog) -> None:
    log = open_log()
    for number in range(10):
        verify(log)
        send(log, number)
        end_transaction(log)
    log.producers.forget_replicated(log.end_offset - 1)
    assert log.last_stable_offset(log.end_offset - 1) == log.end_offset - 2, (
        "the last marker is not replicated"
    )
    assert log.last_stable_offset(log.end_offset) == log.end_offset

"""The rules that every written change of a transactional id obeys."""

from typing import Final

from coordinator.transaction.states import TransactionMetadata, TransactionStatus
from logstore.invariants import violated

_Status = TransactionStatus
_AFTER_IDLE: Final = (_Status.EMPTY, _Status.ONGOING, _Status.PREPARE_ABORT)
_FOLLOWING: Final = {
    _Status.EMPTY: _AFTER_IDLE,
    _Status.ONGOING: (_Status.ONGOING, _Status.PREPARE_COMMIT, _Status.PREPARE_ABORT),
    _Status.PREPARE_COMMIT: (_Status.COMPLETE_COMMIT,),
    _Status.PREPARE_ABORT: (_Status.COMPLETE_ABORT,),
    _Status.COMPLETE_COMMIT: _AFTER_IDLE,
    _Status.COMPLETE_ABORT: _AFTER_IDLE,
}


def check_change(before: TransactionMetadata, after: TransactionMetadata) -> None:
    """Report a violation unless `after` may follow `before`."""
    name = before.transactional_id
    if after.status not in _FOLLOWING[before.status]:
        violated(
            "a transaction ends once, with the outcome that was prepared",
            transactional_id=name,
            state=before.status.title,
            new_state=after.status.title,
        )
    if after.producer_id == before.producer_id and after.producer_epoch < before.producer_epoch:
        violated(
            "a producer's epoch never falls",
            transactional_id=name,
            epoch=before.producer_epoch,
            new_epoch=after.producer_epoch,
        )
    if before.status is _Status.ONGOING and not before.partitions <= after.partitions:
        violated("a transaction keeps its partitions until their markers are written", transactional_id=name)

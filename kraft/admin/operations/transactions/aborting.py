"""Aborts an ongoing transaction through its coordinator, or a hanging transaction in its partition."""

from typing import Final

from kafkawire.apis import ApiKey
from kafkawire.protocol.transactions.init_producer_id import InitProducerIdRequest, InitProducerIdResponse
from kafkawire.protocol.transactions.write_txn_markers import WriteTxnMarkersRequest, WriteTxnMarkersResponse
from kraft.admin.operations.coordinators import Coordinators
from kraft.admin.operations.errors import FailureKind, OperationError, check
from kraft.admin.operations.requests import ask_broker
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.lookup import require_topic, select_partitions
from kraft.admin.operations.transactions.hanging import (
    PartitionTransaction,
    copied_topics,
    hanging_among,
    open_transactions,
)
from kraft.admin.operations.transactions.listing import ONGOING, TransactionDetails, describe_transaction
from kraft.client.coordinators import CoordinatorType

_SEE_HANGING: Final = "If consumers are stuck, see `kraft transactions hanging`."


async def plan_abort(target: Target, transactional_id: str) -> TransactionDetails:
    """The ongoing transaction of an id. Raises OperationError in any other state."""
    transaction = await describe_transaction(target, transactional_id)
    if transaction.state != ONGOING:
        reason = f"the transaction of {transactional_id!r} is {transaction.state}, not {ONGOING}"
        raise OperationError(FailureKind.CONFLICT, reason, _SEE_HANGING)
    return transaction


async def apply_abort(target: Target, plan: TransactionDetails) -> None:
    """Fence the producer, which aborts its transaction in all partitions."""
    current = await plan_abort(target, plan.transactional_id)
    if (current.producer_epoch, current.started_ms) != (plan.producer_epoch, plan.started_ms):
        reason = "the producer has begun another transaction since the preview"
        raise OperationError(
            FailureKind.CONFLICT, reason, "Nothing was aborted. See `kraft transactions list`."
        )
    request = InitProducerIdRequest(plan.transactional_id, plan.timeout_ms)
    await Coordinators(target, CoordinatorType.TRANSACTION).ask_one(
        plan.transactional_id,
        ApiKey.INIT_PRODUCER_ID,
        request,
        InitProducerIdResponse,
        lambda got: got.error_code,
    )


async def plan_hanging_abort(
    target: Target, topic: str, partition: int, start_offset: int
) -> PartitionTransaction:
    """The hanging transaction that starts at an offset.

    A transaction that a coordinator may still commit is refused: the commit would not be atomic.
    """
    found = await open_transactions(
        target, select_partitions(await require_topic(target, topic), [partition])
    )
    candidates = [
        transaction for transaction in found.transactions if transaction.start_offset == start_offset
    ]
    hanging = await hanging_among(target, candidates)
    if hanging.transactions:
        return hanging.transactions[0]
    if gaps := found.gaps + hanging.gaps:
        reason = f"the transaction's state is unknown: {gaps[0]}"
        raise OperationError(FailureKind.UNAVAILABLE, reason, "Nothing was aborted. See `kraft doctor`.")
    if not candidates:
        reason = f"no open transaction starts at offset {start_offset} of {topic}-{partition}"
        raise OperationError(FailureKind.NOT_FOUND, reason, _SEE_HANGING)
    if mirror := (await copied_topics(target)).get(topic):
        reason = f"the transaction is a copy, which mirror {mirror} has made"
        raise OperationError(FailureKind.CONFLICT, reason, "End the transaction at the source.")
    reason = (
        f"the transaction of producer {candidates[0].producer_id} is not hanging: its coordinator will end it"
    )
    advice = "Abort it by its transactional id, which `kraft transactions list --open` shows."
    raise OperationError(FailureKind.CONFLICT, reason, advice)


async def apply_hanging_abort(target: Target, plan: PartitionTransaction) -> None:
    """Write an abort marker to the partition, if the transaction still hangs."""
    current = await plan_hanging_abort(target, *plan.position)
    marker_class = WriteTxnMarkersRequest.WritableTxnMarker
    marker = marker_class(
        producer_id=plan.producer_id,
        producer_epoch=plan.producer_epoch,
        transaction_result=False,
        topics=[marker_class.WritableTxnMarkerTopic(plan.topic, [plan.partition])],
        coordinator_epoch=max(0, current.coordinator_epoch),  # -1 before the producer's first marker
    )
    response = await ask_broker(
        target,
        current.leader,
        ApiKey.WRITE_TXN_MARKERS,
        WriteTxnMarkersRequest([marker]),
        WriteTxnMarkersResponse,
    )
    check(
        response.markers[0].topics[0].partitions[0].error_code,
        "the leader refused the abort marker",
        needs="ALTER",
    )

"""Lists and describes the transactions that coordinators know."""

from collections.abc import Collection, Iterator
from typing import Final

import msgspec

from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode
from kafkawire.protocol.transactions.describe_transactions import (
    DescribeTransactionsRequest,
    DescribeTransactionsResponse,
)
from kafkawire.protocol.transactions.list_transactions import (
    ListTransactionsRequest,
    ListTransactionsResponse,
)
from kraft.admin.operations.coordinators import CoordinatorQuery, Coordinators, ask_all_coordinators
from kraft.admin.operations.errors import not_found
from kraft.admin.operations.target import Target
from kraft.client.coordinators import CoordinatorType

ONGOING: Final = "Ongoing"
_OPEN_STATES: Final = (ONGOING, "PrepareCommit", "PrepareAbort", "PrepareEpochFence")
_ARBITRARY_ID: Final = "?"

_State = DescribeTransactionsResponse.TransactionState


class TransactionDetails(msgspec.Struct, frozen=True):
    """The latest transaction of a transactional id. `started_ms` is None unless the transaction is open."""

    transactional_id: str
    state: str
    coordinator: int
    producer_id: int
    producer_epoch: int
    timeout_ms: int
    started_ms: int | None
    partitions: dict[str, tuple[int, ...]]


class TransactionList(msgspec.Struct, frozen=True):
    """Transactions sorted by id, and the reasons for missing transactions."""

    transactions: tuple[TransactionDetails, ...]
    gaps: tuple[str, ...] = ()


async def list_transactions(
    target: Target, *, only_open: bool = False, producer_ids: Collection[int] = ()
) -> TransactionList:
    """The transactions of all producers, or of `producer_ids`."""
    request = ListTransactionsRequest(list(_OPEN_STATES) if only_open else [], sorted(producer_ids))
    responses, gaps = await ask_all_coordinators(
        target, CoordinatorType.TRANSACTION, ApiKey.LIST_TRANSACTIONS, request, ListTransactionsResponse
    )
    brokers = {
        state.transactional_id: broker
        for broker, got in responses.items()
        for state in got.transaction_states
    }
    coordinators = Coordinators(target, CoordinatorType.TRANSACTION, brokers, target.broker_timeout)
    found = await coordinators.ask(list(brokers), _DESCRIBE)
    expired = ErrorCode.TRANSACTIONAL_ID_NOT_FOUND
    gaps += (error.reason for error in found.failures.values() if error.code is not expired)
    transactions = (_details(found.values[name], coordinators) for name in sorted(found.values))
    return TransactionList(tuple(transactions), tuple(dict.fromkeys(gaps)))


async def describe_transaction(target: Target, transactional_id: str) -> TransactionDetails:
    """One transaction. The error for an unknown id suggests the nearest id."""
    coordinators = Coordinators(target, CoordinatorType.TRANSACTION)
    found = await coordinators.ask([transactional_id], _DESCRIBE)
    if any(error.code is ErrorCode.TRANSACTIONAL_ID_NOT_FOUND for error in found.failures.values()):
        known = (
            transaction.transactional_id for transaction in (await list_transactions(target)).transactions
        )
        raise not_found("transactional id", transactional_id, known, "See `kraft transactions list`.")
    return _details(found.require(transactional_id), coordinators)


async def hides_transactions(target: Target) -> bool:
    """Whether the caller lacks the permission for an arbitrary id. A listing silently omits such ids."""
    coordinators = Coordinators(target, CoordinatorType.TRANSACTION, timeout=target.broker_timeout)
    found = await coordinators.ask([_ARBITRARY_ID], _DESCRIBE)
    return any(
        failure.code is ErrorCode.TRANSACTIONAL_ID_AUTHORIZATION_FAILED for failure in found.failures.values()
    )


def _details(state: _State, coordinators: Coordinators) -> TransactionDetails:
    return TransactionDetails(
        transactional_id=state.transactional_id,
        state=state.transaction_state,
        coordinator=coordinators.brokers[state.transactional_id],
        producer_id=state.producer_id,
        producer_epoch=state.producer_epoch,
        timeout_ms=state.transaction_timeout_ms,
        started_ms=state.transaction_start_time_ms if state.transaction_state in _OPEN_STATES else None,
        partitions=dict(sorted((topic.topic, tuple(sorted(topic.partitions))) for topic in state.topics)),
    )


def _states(response: DescribeTransactionsResponse) -> Iterator[tuple[str, int, _State]]:
    return ((state.transactional_id, state.error_code, state) for state in response.transaction_states)


_DESCRIBE: Final = CoordinatorQuery(
    ApiKey.DESCRIBE_TRANSACTIONS, DescribeTransactionsRequest, DescribeTransactionsResponse, _states
)

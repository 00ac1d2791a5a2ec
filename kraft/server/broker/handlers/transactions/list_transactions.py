"""ListTransactions (key 66): the transactional ids that this broker coordinates.

Versions 0-2. Filters by duration from version 1, by a pattern of the id from version 2 (KIP-664, KIP-994,
KIP-1152).
"""

from typing import Final

from coordinator.patterns import compiling, matching
from coordinator.transaction.commands import Listed, ListFilter
from coordinator.transaction.states import TransactionStatus
from coordinator.work import in_steps
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.protocol.transactions.list_transactions import (
    ListTransactionsRequest,
    ListTransactionsResponse,
)
from kafkawire.steps import Steps
from kraft.server.broker.context import BrokerContext
from kraft.server.broker.network.dispatch import Request

_BY_NAME: Final = {status.title: status for status in TransactionStatus}


class ListTransactionsHandler:
    """Handles ListTransactions requests."""

    def __init__(self, context: BrokerContext) -> None:
        self._context = context

    async def __call__(self, request: Request, message: ListTransactionsRequest) -> ListTransactionsResponse:
        names = message.state_filters or ()
        unknown = [name for name in names if name not in _BY_NAME]
        wanted = ListFilter(
            frozenset(_BY_NAME[name] for name in names if name in _BY_NAME),
            frozenset(message.producer_id_filters or ()),
            message.duration_filter,
        )
        code = ErrorCode.NONE
        found = list[Listed]()
        try:
            # Compile first, so that a broker without transactions also rejects an invalid pattern.
            if pattern := message.transactional_id_pattern:
                await self._context.turns.finish(in_steps(compiling(pattern)), request.connection)
            if wanted.states or not names:
                found = await self._context.transactions.coordinator.listing(wanted)
            if pattern:
                steps = in_steps(matching(pattern, (transaction.transactional_id for transaction in found)))
                matched = set(await self._context.turns.finish(steps, request.connection))
                found = [transaction for transaction in found if transaction.transactional_id in matched]
        except KafkaError as error:
            code = error.code
            found = []
        return ListTransactionsResponse(
            error_code=code,
            unknown_state_filters=unknown,
            transaction_states=await self._context.turns.finish(self._listed(found), request.connection),
        )

    def _listed(self, found: list[Listed]) -> Steps[list[ListTransactionsResponse.TransactionState]]:
        listed = []
        for transaction in found:
            listed.append(
                ListTransactionsResponse.TransactionState(
                    transactional_id=transaction.transactional_id,
                    producer_id=transaction.producer_id,
                    transaction_state=transaction.status.title,
                )
            )
            yield
        return listed

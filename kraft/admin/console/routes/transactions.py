"""Routes that show transactions, and preview an abort."""

from typing import Annotated

from msgspec import Meta

from kafkawire.access.acls import AclOperation
from kraft.admin.console.api.call import ApiCall, PlanPreview
from kraft.admin.console.api.route import ClientName, Index, RouteArguments
from kraft.admin.console.routes.sampled import visible_gaps
from kraft.admin.operations.target import Target
from kraft.admin.operations.transactions.aborting import apply_abort, plan_abort
from kraft.admin.operations.transactions.hanging import DEFAULT_AGE_MS, PartitionTransactions, find_hanging
from kraft.admin.operations.transactions.listing import TransactionDetails, TransactionList, list_transactions
from kraft.admin.operations.visibility import hidden_topics, hidden_transactions
from kraft.process.clock import SystemClock


class TransactionsPage(TransactionList, frozen=True, kw_only=True):
    """Transactions sorted by id, and the console's clock."""

    now_ms: int


class _Transactions(RouteArguments, frozen=True):
    only_open: bool = False


class _Hanging(RouteArguments, frozen=True):
    older_than_ms: Annotated[Index, Meta(description="The time without a write.")] = DEFAULT_AGE_MS


class _OneTransaction(RouteArguments, frozen=True):
    transactional_id: ClientName


async def get_transactions(call: ApiCall, given: _Transactions) -> TransactionsPage:
    """List the latest transaction of each transactional id.

    A transaction is listed if the user has DESCRIBE on its id, and on each of its topics.
    """
    found = await list_transactions(call.target, only_open=given.only_open)
    visible = tuple(
        transaction
        for transaction in found.transactions
        if call.may_describe("TRANSACTIONAL_ID", transaction.transactional_id)
        and all(call.may_describe("TOPIC", topic) for topic in transaction.partitions)
    )
    gaps = visible_gaps(call, await hidden_transactions(call.target) + found.gaps)
    return TransactionsPage(visible, gaps, now_ms=SystemClock().wall_ms())


async def get_hanging_transactions(call: ApiCall, given: _Hanging) -> PartitionTransactions:
    """Find the transactions that are open in a partition, and that no coordinator will end."""
    with call.console.examinations:
        found = await find_hanging(call.target, given.older_than_ms)
    gaps = await hidden_topics(call.target) + visible_gaps(call, found.gaps)
    return PartitionTransactions(found.transactions, gaps)


async def preview_abort(call: ApiCall, given: _OneTransaction) -> PlanPreview[TransactionDetails]:
    """Preview the abort of an ongoing transaction, which fences its producer.

    Also needs DESCRIBE on each of the transaction's topics.
    """
    plan = await plan_abort(call.target, given.transactional_id)
    call.require_on_topics(AclOperation.DESCRIBE, plan.partitions, "transaction")
    return call.preview(plan, _abort)


async def _abort(target: Target, plan: TransactionDetails) -> TransactionDetails:
    await apply_abort(target, plan)
    return plan

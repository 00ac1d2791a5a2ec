"""Requests about transactions and producers."""

from __future__ import annotations

from collections.abc import Mapping

from kafkawire.apis import ApiKey
from kraft.server.broker.context import BrokerContext
from kraft.server.broker.handlers.at_first_use import AtFirstUse
from kraft.server.broker.handlers.transactions.init_producer_id import InitProducerIdHandler
from kraft.server.broker.network.dispatch import MessageHandler
from kraft.server.broker.transactions.producer_ids import ProducerIds


def message_handlers(context: BrokerContext, producer_ids: ProducerIds) -> Mapping[ApiKey, MessageHandler]:
    """Requests that are decoded as messages."""
    return {
        ApiKey.INIT_PRODUCER_ID: InitProducerIdHandler(context, producer_ids),
        ApiKey.ADD_PARTITIONS_TO_TXN: AtFirstUse(
            "transactions.add_partitions_to_txn:AddPartitionsToTxnHandler", context
        ),
        ApiKey.ADD_OFFSETS_TO_TXN: AtFirstUse(
            "transactions.add_offsets_to_txn:AddOffsetsToTxnHandler", context
        ),
        ApiKey.END_TXN: AtFirstUse("transactions.end_txn:EndTxnHandler", context),
        ApiKey.WRITE_TXN_MARKERS: AtFirstUse(
            "transactions.write_txn_markers:WriteTxnMarkersHandler", context
        ),
        ApiKey.TXN_OFFSET_COMMIT: AtFirstUse(
            "transactions.txn_offset_commit:TxnOffsetCommitHandler", context
        ),
        ApiKey.DESCRIBE_PRODUCERS: AtFirstUse(
            "transactions.describe_producers:DescribeProducersHandler", context
        ),
        ApiKey.DESCRIBE_TRANSACTIONS: AtFirstUse(
            "transactions.describe_transactions:DescribeTransactionsHandler", context
        ),
        ApiKey.LIST_TRANSACTIONS: AtFirstUse(
            "transactions.list_transactions:ListTransactionsHandler", context
        ),
    }

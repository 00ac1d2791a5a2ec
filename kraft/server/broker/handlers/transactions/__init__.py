"""Requests about transactions and producers."""

from collections.abc import Mapping

from kafkawire.apis import ApiKey
from kraft.server.broker.context import BrokerContext
from kraft.server.broker.handlers.transactions.add_offsets_to_txn import AddOffsetsToTxnHandler
from kraft.server.broker.handlers.transactions.add_partitions_to_txn import AddPartitionsToTxnHandler
from kraft.server.broker.handlers.transactions.describe_producers import DescribeProducersHandler
from kraft.server.broker.handlers.transactions.describe_transactions import DescribeTransactionsHandler
from kraft.server.broker.handlers.transactions.end_txn import EndTxnHandler
from kraft.server.broker.handlers.transactions.init_producer_id import InitProducerIdHandler
from kraft.server.broker.handlers.transactions.list_transactions import ListTransactionsHandler
from kraft.server.broker.handlers.transactions.txn_offset_commit import TxnOffsetCommitHandler
from kraft.server.broker.handlers.transactions.write_txn_markers import WriteTxnMarkersHandler
from kraft.server.broker.network.dispatch import MessageHandler
from kraft.server.broker.transactions.producer_ids import ProducerIds


def message_handlers(context: BrokerContext, producer_ids: ProducerIds) -> Mapping[ApiKey, MessageHandler]:
    """Requests that are decoded as messages."""
    return {
        ApiKey.INIT_PRODUCER_ID: InitProducerIdHandler(context, producer_ids),
        ApiKey.ADD_PARTITIONS_TO_TXN: AddPartitionsToTxnHandler(context),
        ApiKey.ADD_OFFSETS_TO_TXN: AddOffsetsToTxnHandler(context),
        ApiKey.END_TXN: EndTxnHandler(context),
        ApiKey.WRITE_TXN_MARKERS: WriteTxnMarkersHandler(context),
        ApiKey.TXN_OFFSET_COMMIT: TxnOffsetCommitHandler(context),
        ApiKey.DESCRIBE_PRODUCERS: DescribeProducersHandler(context),
        ApiKey.DESCRIBE_TRANSACTIONS: DescribeTransactionsHandler(context),
        ApiKey.LIST_TRANSACTIONS: ListTransactionsHandler(context),
    }

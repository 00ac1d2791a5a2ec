"""Knows the `transaction()` blocks around a caller. A read that waited for one of them would never end."""

from collections.abc import Collection, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from threading import Thread
from typing import TYPE_CHECKING
from weakref import WeakKeyDictionary

from kraft.client.cluster import ClusterClient
from kraft.client.consuming.offset_lookup import TopicPartition
from kraft.sdk.errors import OpenTransactionError
from kraft.sdk.reading.holders import WAITING_THREAD

if TYPE_CHECKING:
    from kraft.client.transactions import TransactionalProducer


class _TransactionBlock:
    """`producer` is None once the block has ended."""

    def __init__(self, producer: TransactionalProducer) -> None:
        self.producer: TransactionalProducer | None = producer


_OF_TASK = ContextVar[tuple[_TransactionBlock, ...]]("kraft.transaction_blocks", default=())
"""A task that starts inside a block inherits the block, since the block may be waiting for that task."""
_OF_THREADS = WeakKeyDictionary[Thread, tuple[_TransactionBlock, ...]]()
"""For `kraft.sync`, whose calls each run in a new task."""


def _blocks() -> tuple[_TransactionBlock, ...]:
    thread = WAITING_THREAD.get()
    return _OF_TASK.get() if thread is None else _OF_THREADS.get(thread, ())


@contextmanager
def owned_by_caller(producer: TransactionalProducer) -> Iterator[None]:
    """Count the producer's open transaction as the caller's own. Another task may leave the block."""
    block = _TransactionBlock(producer)
    blocks = (*(outer for outer in _blocks() if outer.producer is not None), block)
    if (thread := WAITING_THREAD.get()) is None:
        _OF_TASK.set(blocks)
    else:
        _OF_THREADS[thread] = blocks
    try:
        yield
    finally:
        block.producer = None


def refuse_own_transaction(cluster: ClusterClient, partitions: Collection[TopicPartition]) -> None:
    """Raise OpenTransactionError if the caller is inside a transaction that writes to these partitions."""
    for block in _blocks():
        producer = block.producer
        if producer is None or producer.cluster.cluster_id != cluster.cluster_id:
            continue
        if shared := producer.written.intersection(partitions):
            topic, index = min(shared)
            raise OpenTransactionError(
                f"Cannot read to the end: your own open transaction {producer.transactional_id!r} holds back "
                f"{topic}-{index}. Read outside the transaction's block, or pass stable_only=True to read "
                "only the records before the transaction."
            )

"""The rule that tells a hanging transaction from a slow transaction."""

import pytest

from kraft.admin.operations.transactions.hanging import PartitionTransaction, abandoned
from kraft.admin.operations.transactions.listing import TransactionDetails, TransactionList

OPEN = PartitionTransaction(
    "orders",
    0,
    leader=1,
    start_offset=5,
    producer_id=7,
    producer_epoch=0,
    coordinator_epoch=0,
    last_write_ms=0,
)


@pytest.mark.parametrize(
    ("producer_id", "partition", "gaps", "hangs"),
    [
        (7, 0, (), False),
        (7, 1, (), True),
        (7, 1, ("broker 2 is down",), True),
        (8, 0, (), True),
        (8, 0, ("broker 2 is down",), False),
    ],
)
def test_only_a_transaction_that_no_coordinator_can_track_hangs(producer_id, partition, gaps, hangs):
    known = TransactionDetails("checkout", "Ongoing", 1, producer_id, 0, 1000, 0, {"orders": (partition,)})
    assert abandoned([OPEN], TransactionList((known,), gaps)) == [OPEN] * hangs

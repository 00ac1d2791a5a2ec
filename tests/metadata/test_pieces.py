"""Long commands and replies are coded in short steps, and arrive unchanged."""

from collections.abc import Generator
from typing import Any
from uuid import UUID

import cbor2
import pytest

from kafkawire.errors import KafkaError
from logstore.steps import run
from metadata.controller.commands.all_commands import (
    CreatePartitions,
    CreateTopics,
    DeleteTopicResult,
    DeleteTopics,
    DeleteTopicsReply,
    NewPartitions,
    NewTopic,
    ReplicaAssignment,
)
from metadata.controller.commands.client_commands import AlterClientQuotas, QuotaAlteration, QuotaOp
from metadata.controller.commands.partition_commands import AlterPartitionReassignments, Reassignment
from metadata.controller.decision import MAX_ITEMS, check_nested_items
from metadata.pieces import VALUES_PER_PIECE, from_pieces, to_pieces
from metadata.serde import MalformedError

MANY = range(5 * VALUES_PER_PIECE)
ASSIGNMENTS = tuple(ReplicaAssignment(number, (1, 2)) for number in MANY)


def finish_long(steps: Generator[None, None, Any]) -> Any:
    """The result of work that must pause after each piece."""
    for _ in range(len(MANY) // VALUES_PER_PIECE):
        next(steps)
    return run(steps)


def longest_piece(tree: Any) -> int:
    if isinstance(tree, bytes):
        return len(tree)
    return max(map(longest_piece, tree.values() if isinstance(tree, dict) else tree))


@pytest.mark.parametrize(
    "value",
    [
        CreateTopics(
            (NewTopic("a"), NewTopic("b", assignments=ASSIGNMENTS), NewTopic("c")), validate_only=True
        ),
        CreatePartitions((NewPartitions("a", 1, ASSIGNMENTS), NewPartitions("b", 2))),
        DeleteTopics(topic_ids=tuple(UUID(int=number) for number in MANY)),
        DeleteTopicsReply(tuple(DeleteTopicResult(f"{number}", None) for number in MANY)),
        AlterClientQuotas((QuotaAlteration((), tuple(QuotaOp(f"{number}", None) for number in MANY)),)),
        AlterPartitionReassignments((Reassignment("a", 0, None), Reassignment("a", 1, tuple(MANY)))),
    ],
    ids=lambda value: type(value).__name__,
)
def test_long_lists_at_any_depth_are_cut(value: Any) -> None:
    tree = cbor2.loads(cbor2.dumps(finish_long(to_pieces(value))))
    assert longest_piece(tree) < 20 * VALUES_PER_PIECE
    assert finish_long(from_pieces(type(value), {**tree, "field of a later release": b""})) == value


@pytest.mark.parametrize(
    "tree", [None, b"", [], {}, {"topics": {}}, {"topics": [1]}, {"topics": [{"name": []}]}]
)
def test_malformed_trees_are_refused(tree: object) -> None:
    with pytest.raises(MalformedError):
        run(from_pieces(CreateTopics, tree))


def test_the_limit_of_nested_items_applies_to_each_list() -> None:
    full = NewTopic("a", assignments=ASSIGNMENTS[:1] * MAX_ITEMS)
    run(check_nested_items(CreateTopics((full, full))))
    with pytest.raises(KafkaError, match="POLICY_VIOLATION"):
        run(check_nested_items(CreateTopics((NewTopic("a", assignments=ASSIGNMENTS[:1] * (MAX_ITEMS + 1)),))))

"""Starts, follows and cancels reassignments. The cluster carries out a started move without the client."""

import asyncio
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from typing import Final

from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode
from kafkawire.protocol.topics.alter_partition_reassignments import (
    AlterPartitionReassignmentsRequest,
    AlterPartitionReassignmentsResponse,
)
from kraft.admin.operations.cluster.partitions import (
    decision_batches,
    indexes_by_topic,
    partitions_by_key,
    wait_for_partitions,
)
from kraft.admin.operations.errors import FailureKind, OperationError, check, refusal
from kraft.admin.operations.reassignment.status import PartitionMove, measure_moves, ongoing_moves, topics_of
from kraft.admin.operations.reassignment.throttling import release_throttles, throttle_moves
from kraft.admin.operations.requests import ask_controller, timeout_ms
from kraft.admin.operations.safe_text import counted
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.lookup import PartitionKey, fetch_topics
from kraft.client.cluster import Partition

_FIRST_PAUSE: Final = 0.02
_LONGEST_PAUSE: Final = 1.0


async def start_moves(target: Target, moves: Sequence[PartitionMove], throttle: int | None = None) -> None:
    """Start moves at `throttle` bytes a second for each broker. A refused move keeps no throttle."""
    try:
        if throttle is not None:
            await throttle_moves(target, moves, throttle)
        await _alter(target, moves, cancel=False)
    except OperationError as error:
        if throttle is not None and error.kind is not FailureKind.UNAVAILABLE:
            with suppress(OperationError):  # the first failure is the one to report
                await release_throttles(target, topics_of(moves))
        raise


async def cancel_moves(target: Target, moves: Sequence[PartitionMove]) -> None:
    """Return partitions to their former replicas. A move that has just finished stays."""
    await _alter(target, moves, cancel=True)


async def without_source(target: Target, moves: Sequence[PartitionMove]) -> list[PartitionMove]:
    """The moves that cannot copy, because the brokers of all former replicas are down."""
    live = target.cluster.brokers.keys()
    suspects = [move for move in moves if live.isdisjoint(move.before)]
    current = partitions_by_key(await fetch_topics(target, topics_of(suspects))) if suspects else {}
    return [move for move in suspects if move.key in current and current[move.key].leader < 0]


async def follow_moves(
    target: Target, moves: Sequence[PartitionMove], report: Callable[[int, int], None]
) -> list[PartitionMove]:
    """Wait until the moves end, and `report` the copied and the total bytes.

    Returns the moves that did not reach their replicas, such as after a cancellation.
    """
    latest = {partition_move.key: partition_move for partition_move in moves}
    pause = _FIRST_PAUSE
    while ongoing := [
        partition_move for partition_move in await ongoing_moves(target) if partition_move.key in latest
    ]:
        measured = (await measure_moves(target, ongoing)).moves
        latest.update((partition_move.key, partition_move) for partition_move in measured)
        total = sum(partition_move.to_copy for partition_move in latest.values())
        report(
            total - sum(partition_move.to_copy - partition_move.copied for partition_move in measured), total
        )
        await asyncio.sleep(pause)
        pause = min(1.5 * pause, _LONGEST_PAUSE)

    def has_ended(key: PartitionKey, now: Partition) -> bool:
        move = latest[key]
        was_cancelled = set(now.replicas) == set(move.before)
        has_new_isr = set(move.adding) <= set(now.isr) <= set(move.after)
        has_finished = set(now.replicas) == set(move.after) and has_new_isr
        return was_cancelled or has_finished

    await wait_for_partitions(target, latest, has_ended)
    current = partitions_by_key(await fetch_topics(target, topics_of(moves)))
    return [
        partition_move
        for partition_move in moves
        if partition_move.key not in current
        or set(current[partition_move.key].replicas) != set(partition_move.after)
    ]


async def _alter(target: Target, moves: Sequence[PartitionMove], *, cancel: bool) -> None:
    accepted: dict[PartitionKey, PartitionMove] = {}
    refused: list[OperationError] = []
    for part in decision_batches(moves):
        batch = {partition_move.key: partition_move for partition_move in part}
        errors = await _send(
            target,
            {key: None if cancel else list(partition_move.after) for key, partition_move in batch.items()},
        )
        accepted |= {key: partition_move for key, partition_move in batch.items() if key not in errors}
        refused += (
            error for error in errors.values() if error.code is not ErrorCode.NO_REASSIGNMENT_IN_PROGRESS
        )

    def is_shown(key: PartitionKey, now: Partition) -> bool:
        move = accepted[key]
        if cancel:
            return set(now.replicas) == set(move.before)
        return set(move.adding) <= set(now.replicas) and now.replicas != move.before

    await wait_for_partitions(target, accepted, is_shown)
    if refused:
        changed = f"{len(accepted)} of {counted(len(moves), 'partition')} changed"
        refused[0].next_step = f"{changed}. See `kraft reassign status`."
        raise refused[0]


async def _send(
    target: Target, replicas: Mapping[PartitionKey, list[int] | None]
) -> dict[PartitionKey, OperationError]:
    make = AlterPartitionReassignmentsRequest.ReassignableTopic
    topics = [
        make(name, [make.ReassignablePartition(index, replicas[name, index]) for index in indexes])
        for name, indexes in indexes_by_topic(replicas).items()
    ]
    response = await ask_controller(
        target,
        ApiKey.ALTER_PARTITION_REASSIGNMENTS,
        AlterPartitionReassignmentsRequest(timeout_ms(target), topics=topics),
        AlterPartitionReassignmentsResponse,
        codes=lambda got: [got.error_code],
    )
    check(response.error_code, response.error_message, needs="ALTER")
    return {
        (topic.name, partition.partition_index): refusal(
            partition.error_code,
            f"{topic.name}-{partition.partition_index}: {partition.error_message or 'refused'}",
        )
        for topic in response.responses
        for partition in topic.partitions
        if partition.error_code
    }

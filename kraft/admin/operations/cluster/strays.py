"""Lists and removes stray logs: logs on a broker's disk that the metadata do not assign to that broker."""

import asyncio
from collections.abc import Collection, Sequence
from typing import Final

import msgspec

from kafkawire.private.call import Nothing, PrivateCall
from kafkawire.private.disks import (
    DESCRIBE_SPACE,
    LIST_STRAYS,
    REMOVE_STRAYS,
    RemoveStrays,
    StrayReason,
    Strays,
)
from kraft.admin.operations.errors import FailureKind, OperationError
from kraft.admin.operations.name_patterns import matches
from kraft.admin.operations.private_calls import ask_private
from kraft.admin.operations.requests import ask_knowing_brokers
from kraft.admin.operations.safe_text import counted
from kraft.admin.operations.target import Target

REMOVED_AT_ONCE: Final = 50
"""Logs in one call, which must end within the timeout."""


class StrayReplica(msgspec.Struct, frozen=True):
    """A stray log of `size` bytes in the directory `path`."""

    broker: int
    topic: str
    partition: int
    size: int
    reason: StrayReason
    path: str


class StrayList(msgspec.Struct, frozen=True):
    """Stray logs by broker, the largest first, and the reasons why the list may be incomplete."""

    strays: tuple[StrayReplica, ...] = ()
    gaps: tuple[str, ...] = ()


async def plan_stray_removal(
    target: Target, brokers: Collection[int] = (), topics: Collection[str] = ()
) -> StrayList:
    """The removable stray logs of `brokers` and `topics`; by default of all. Raises OperationError."""
    for broker in brokers:
        if broker not in target.cluster.brokers:
            reason = f"broker {broker} is down or unknown"
            raise OperationError(FailureKind.NOT_FOUND, reason, "See `kraft brokers list`.")
    chosen = sorted(set(brokers or target.cluster.brokers))

    async def outcome(broker: int) -> Strays | OperationError:
        try:
            return await _ask(target, broker, LIST_STRAYS, Nothing())
        except OperationError as error:
            if brokers or error.kind is not FailureKind.UNAVAILABLE:
                raise
            return error

    strays: list[StrayReplica] = []
    gaps: list[str] = []
    for broker, found in zip(chosen, await asyncio.gather(*map(outcome, chosen)), strict=True):
        if isinstance(found, OperationError):
            gaps.append(found.reason)
            continue
        wanted = [
            stray
            for stray in _of(broker, found)
            if not topics or any(matches(stray.topic, pattern) for pattern in topics)
        ]
        strays += (stray for stray in wanted if stray.reason != "needed")
        gaps += (
            f"broker {broker} keeps {stray.path} for its replica"
            for stray in wanted
            if stray.reason == "needed"
        )
        if found.omitted:
            gaps.append(f"broker {broker} has {counted(found.omitted, 'more stray log')}")
    return StrayList(tuple(strays), tuple(gaps))


async def erasure_warnings(target: Target, topics: Collection[str] = ()) -> list[str]:
    """Warnings of files that a deletion may not reach: Kafka's, and stray logs of `topics` or any topic."""
    try:
        found = await plan_stray_removal(target, topics=topics)
        told = await ask_knowing_brokers(target, sorted(target.cluster.brokers), DESCRIBE_SPACE)
    except OperationError:  # Apache Kafka, or a user who may not describe the cluster
        return []
    warnings = []
    if found.strays:
        logs = counted(len(found.strays), "stray log")
        warnings.append(f"{logs} may still contain deleted records: see `kraft log-dirs remove-strays`")
    if any(
        directory.kafka_size is not None
        for reply in told.responses.values()
        for directory in reply.directories
    ):
        warnings.append(
            "Apache Kafka's files still contain all records from before the takeover: "
            "see `kraft takeover release`"
        )
    return warnings


async def remove_strays(target: Target, broker: int, strays: Sequence[StrayReplica]) -> list[StrayReplica]:
    """Remove those of `strays` that lie on `broker`; returns the removed logs. Raises OperationError."""
    paths = [stray.path for stray in strays if stray.broker == broker]
    removed: list[StrayReplica] = []
    for first in range(0, len(paths), REMOVED_AT_ONCE):
        wanted = RemoveStrays(tuple(paths[first : first + REMOVED_AT_ONCE]))
        removed += _of(broker, await _ask(target, broker, REMOVE_STRAYS, wanted))
    return removed


async def _ask[A](target: Target, broker: int, call: PrivateCall[A, Strays], argument: A) -> Strays:
    subject = "list of stray logs"
    otherwise = "Look for `*-stray` in each broker's log directories."
    return await ask_private(target, call, argument, subject=subject, otherwise=otherwise, broker_id=broker)


def _of(broker: int, found: Strays) -> list[StrayReplica]:
    return [
        StrayReplica(broker, stray.topic, stray.partition, stray.size, stray.reason, stray.path)
        for stray in found.strays
    ]

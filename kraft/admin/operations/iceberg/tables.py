"""Lists, flushes and drops Iceberg tables."""

import asyncio
import contextlib
import secrets
from collections.abc import Callable, Mapping, Sequence
from typing import Final

import msgspec
from msgspec.structs import replace

from kafkawire.private.call import Nothing, PrivateCall
from kafkawire.private.iceberg import (
    DROP_TABLE,
    FLUSH_TABLE,
    FOR_OTHER_ENGINES,
    IDLE_COMMIT_MS,
    LIST_TABLES,
    FlushTable,
    TableGap,
    TableStatus,
)
from kafkawire.shell_words import shell_safe
from kraft.admin.operations.errors import FailureKind, OperationError
from kraft.admin.operations.private_calls import ask_private
from kraft.admin.operations.requests import repeat_until, retry_while_unavailable
from kraft.admin.operations.safe_text import counted
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.lookup import fetch_topics, require_topic
from kraft.admin.operations.topics.offsets import list_offsets
from kraft.client.consuming.offset_lookup import EARLIEST, LATEST

_PAUSE: Final = 0.1


class IcebergTable(TableStatus, frozen=True):
    """A table with its `lag`: the offsets that the table lacks. None if some leader did not say.

    `remarks` are those of the `warnings` that only describe the table's columns to other engines.
    """

    lag: int | None = None
    remarks: tuple[str, ...] = ()

    def is_overdue(self, now_ms: int) -> bool:
        """Whether records have waited for longer than a writer that keeps up would let them."""
        age_ms = now_ms - (self.current_ms or now_ms)
        return self.is_enabled and bool(self.lag) and age_ms > IDLE_COMMIT_MS + 2 * self.interval_ms


class IcebergTables(msgspec.Struct, frozen=True):
    """The tables of the topics that the user may describe. `gaps` says why a lag is unknown."""

    tables: tuple[IcebergTable, ...] = ()
    gaps: tuple[str, ...] = ()


def turn_on(topic: str) -> str:
    """The sentence that says how a topic gets a table."""
    return shell_safe(t"`kraft configs set --topic {topic} iceberg.enable=true` creates a table.")


def gap_line(topic: str, gaps: Sequence[TableGap]) -> str:
    """Names the records that a table lacks for good."""
    ranges = ", ".join(f"{gap.start}-{gap.end - 1} of partition {gap.partition}" for gap in gaps)
    return (
        f"the table {topic} lacks the offsets {ranges}, "
        "which were deleted from the topic before the table could read them"
    )


async def _ask[A, R](target: Target, call: PrivateCall[A, R], argument: A, broker_id: int | None = None) -> R:
    return await ask_private(
        target, call, argument, subject="Iceberg tables", since="0.12.0", broker_id=broker_id
    )


def _table(status: TableStatus, lag: int | None) -> IcebergTable:
    remarks = tuple(line for line in status.warnings if line.startswith(FOR_OTHER_ENGINES))
    return IcebergTable(**msgspec.structs.asdict(status), lag=lag, remarks=remarks)


async def list_tables(target: Target, broker_id: int | None = None) -> IcebergTables:
    """All tables, by name. Raises OperationError."""
    statuses = await _ask(target, LIST_TABLES, Nothing(), broker_id)
    if not statuses:
        return IcebergTables()
    topics = await fetch_topics(target, (status.topic for status in statuses))
    starts = await list_offsets(target, topics, EARLIEST)
    ends = await list_offsets(target, topics, LATEST)
    lags = {topic.name: 0 for topic in topics}
    offsets = {status.topic: dict(enumerate(status.offsets)) for status in statuses}
    for key in starts.offsets.keys() & ends.offsets.keys():
        name, partition = key
        lags[name] += max(0, ends.offsets[key] - max(starts.offsets[key], offsets[name].get(partition, 0)))
    for name, _ in (*starts.failures, *ends.failures):
        lags.pop(name, None)
    tables = (_table(status, lags.get(status.topic)) for status in statuses)
    return IcebergTables(tuple(tables), tuple(dict.fromkeys((*starts.gaps, *ends.gaps))))


async def visible_tables(target: Target, broker_id: int | None = None) -> IcebergTables:
    """As `list_tables`, and empty on Apache Kafka and on older nodes."""
    try:
        return await list_tables(target, broker_id)
    except OperationError as error:
        if error.kind in (
            FailureKind.UNSUPPORTED,
            FailureKind.DENIED,
        ):  # an older node denies an unknown call
            return IcebergTables()
        raise


async def tables_by_topic(target: Target) -> dict[str, TableStatus]:
    """The tables without their lags. Raises OperationError."""
    return {status.topic: status for status in await _ask(target, LIST_TABLES, Nothing())}


async def find_table(target: Target, topic: str, broker_id: int | None = None) -> TableStatus | None:
    """A topic's table as one broker knows it."""
    statuses = await _ask(target, LIST_TABLES, Nothing(), broker_id)
    return next((status for status in statuses if status.topic == topic), None)


async def require_table(target: Target, topic: str) -> TableStatus:
    """Raises OperationError for a topic without a table. A new key may not have reached the broker yet."""
    await require_topic(target, topic)
    status = await repeat_until(lambda: find_table(target, topic), bool, min(2.0, target.broker_timeout))
    if status is None:
        raise OperationError(FailureKind.NOT_FOUND, f"the topic {topic} has no Iceberg table", turn_on(topic))
    return status


async def flush_table(
    target: Target, topic: str, patience: float, on_look: Callable[[TableStatus], None]
) -> TableStatus:
    """Return when each broker's catalog has all records that are committed now. Raises OperationError.

    A table cannot pass an open transaction, so the flush waits for the transactions that are open now.
    Gives up after `patience` seconds without progress.
    """
    status = await require_table(target, topic)
    ends = await _end_offsets(target, topic, committed_only=False)
    now = asyncio.get_running_loop().time
    progressed_at = now()
    ticket = secrets.randbits(62)
    obstacle = None
    while True:
        if not status.is_enabled:
            reason = f"the table {topic} is switched off"
            raise OperationError(FailureKind.CONFLICT, reason, "Set iceberg.enable=true for the topic.")
        # Without a new round, the table's offsets could stand for records that an unclean election has cut.
        has_run = await _ask(target, FLUSH_TABLE, FlushTable(topic, ticket))
        before = status
        status = await retry_while_unavailable(target, lambda: require_table(target, topic))
        is_stalled = has_run and status.offsets == before.offsets and not _has_reached(status, ends)
        if is_stalled or obstacle:
            obstacle = await _open_transaction(target, topic, ends)
        on_look(replace(status, problem=status.problem or obstacle))
        if has_run and _has_reached(status, ends) and await _is_known_everywhere(target, topic, ends):
            return status
        if has_run and not obstacle:  # a large backlog takes several rounds
            ticket += 1
        if status.offsets != before.offsets:
            progressed_at = now()
        if now() - progressed_at >= patience:
            obstacle = None if status.problem else await _open_transaction(target, topic, ends)
            if obstacle:
                raise OperationError(FailureKind.UNAVAILABLE, obstacle, "See `kraft transactions list`.")
            reason = status.problem or "the table makes no progress"
            raise OperationError(FailureKind.UNAVAILABLE, reason, "The writer keeps trying.")
        await asyncio.sleep(_PAUSE)


async def _end_offsets(target: Target, topic: str, *, committed_only: bool) -> dict[int, int]:
    topics = [await require_topic(target, topic)]
    found = await list_offsets(target, topics, LATEST, committed_only=committed_only)
    return {partition: end for (_, partition), end in found.complete().items()}


async def _open_transaction(target: Target, topic: str, ends: Mapping[int, int]) -> str | None:
    """The line about the first open transaction below these ends, if the leaders report one."""
    with contextlib.suppress(OperationError):
        for partition, stable in sorted((await _end_offsets(target, topic, committed_only=True)).items()):
            if stable < ends.get(partition, 0):
                held = counted(ends[partition] - stable, "offset")
                return f"an open transaction at offset {stable} of {topic}-{partition} holds back {held}"
    return None


def _has_reached(status: TableStatus | None, ends: Mapping[int, int]) -> bool:
    offsets = dict(enumerate(status.offsets if status and not status.awaits_copy else ()))
    return all(offsets.get(partition, -1) >= end for partition, end in ends.items())


async def _is_known_everywhere(target: Target, topic: str, ends: Mapping[int, int]) -> bool:
    async def knows(broker_id: int) -> bool:
        try:
            return _has_reached(await find_table(target, topic, broker_id), ends)
        except OperationError as error:
            if error.kind is not FailureKind.UNAVAILABLE:
                raise
            return True  # a broker that does not answer serves no catalog either

    return all(await asyncio.gather(*map(knows, list(target.cluster.brokers))))


async def drop_table(target: Target, topic: str) -> None:
    """End a table. While `iceberg.enable` is true, a new table begins from the topic's records."""
    await _ask(target, DROP_TABLE, topic)

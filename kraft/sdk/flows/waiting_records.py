"""Looks into a delay topic from outside its relay: cancels a waiting record, or awaits the due records."""

import asyncio
import re
from collections import OrderedDict
from collections.abc import Mapping, Sequence
from contextlib import suppress

from kafkawire.errors import KafkaError
from kafkawire.priorities import DELAY_PREFIX
from kraft.client.connections import CONNECTION_FAILURES
from kraft.client.consuming.offset_lookup import LATEST, OffsetLookup, TopicPartition
from kraft.client.errors import SecurityError
from kraft.client.sharing.priorities import split_priority
from kraft.sdk.errors import (
    DENIED,
    ClientClosedError,
    UnknownTopicError,
    UnreachableError,
    UsageError,
    explained,
)
from kraft.sdk.flows.delay_format import delay_topic, tombstone, unwrapped, with_delay_topics
from kraft.sdk.flows.side_feeds import next_records, side_feed
from kraft.sdk.outgoing import RecordMetadata
from kraft.sdk.reading.records import ConsumerRecord
from kraft.sdk.runtime import ClientRuntime

_CHECK_INTERVAL = 0.02
"""Seconds between checks of an offset that moves without a record."""

_TOKEN = re.compile(r"([^:]+):([0-9]{1,10}):(-?[0-9]{1,19})(?::([0-9a-f]{32})?)?")

_MOST_AWAITED = 100_000
"""Due records whose names are remembered. Of a larger backlog, the newest records are awaited."""


async def _ends(
    runtime: ClientRuntime, partitions: Sequence[TopicPartition], *, committed_only: bool
) -> dict[TopicPartition, int]:
    cluster = runtime.cluster
    lookup = OffsetLookup(cluster, cluster.options.request_timeout, committed_only=committed_only)
    return {partition: end.offset for partition, end in (await lookup.by_time(partitions, LATEST)).items()}


async def _await_stable(runtime: ClientRuntime, ends: Mapping[TopicPartition, int]) -> None:
    """Wait until the transactions before these offsets have ended."""
    while True:
        stable = await _ends(runtime, list(ends), committed_only=True)
        if all(stable[partition] >= end for partition, end in ends.items()):
            return
        await asyncio.sleep(_CHECK_INTERVAL)


def _with_key(handle: RecordMetadata | str) -> tuple[object, str | None]:
    """Split a position or its token into three fields, and the record's key in hex if that is known."""
    token = handle.token if isinstance(handle, RecordMetadata) else handle
    if isinstance(token, str) and (found := _TOKEN.fullmatch(token)):
        return (found[1], int(found[2]), int(found[3])), found[4]
    return handle, None


async def cancel(runtime: ClientRuntime, topic: str, handle: RecordMetadata | str) -> bool:
    """Write the tombstone of a waiting record. Returns whether the tombstone was readable in time.

    A relay reads the delay topic to its end after the due time, and only then delivers.
    """
    runtime.check()
    position, key = _with_key(handle)
    match position:
        case [str(name), _, _] if split_priority(name.removeprefix(DELAY_PREFIX))[0] == topic:
            topic = name.removeprefix(DELAY_PREFIX)
    partition = TopicPartition(delay_topic(topic), 0)
    match position:
        case [str(name), _, _] if name == topic:  # the record had no delay
            return False
        case [partition.topic, 0, int(offset)] if offset >= 0:
            pass
        case _:
            advice = f"Pass the result of send(after=...) on topic {topic!r}."
            raise UsageError(f"{handle!r} is not the position of a delayed record. {advice}")
    limit = runtime.cluster.options.request_timeout
    try:
        with explained():
            async with asyncio.timeout(limit):
                stored = await _record_at(runtime, partition, offset)
    except UnknownTopicError:
        return False
    if stored is None or stored.raw_key is None or (found := unwrapped(topic, stored)) is None:
        return False
    if key is not None and key != stored.raw_key.hex():
        return False
    if runtime.clock_ms() >= found[0]:  # a tombstone would withdraw the record, although the result is False
        return False
    written = await runtime.sender.send(tombstone(topic, stored.raw_key))
    with explained():
        async with asyncio.timeout(limit):
            ends = {partition: written.offset + 1}
            await _await_stable(
                runtime,
                ends if written.offset >= 0 else await _ends(runtime, [partition], committed_only=False),
            )
    return runtime.clock_ms() < found[0]


async def _record_at(
    runtime: ClientRuntime, partition: TopicPartition, offset: int
) -> ConsumerRecord[bytes, bytes] | None:
    """Read one record. None if compaction has removed the record."""
    async with side_feed(
        runtime, partition.topic, isolation_level="read_uncommitted", auto_offset_reset="earliest"
    ) as feed:
        if offset >= (await _ends(runtime, [partition], committed_only=False))[partition]:
            return None
        feed.handout.seek({partition: offset})
        while feed.handout.positions().get(partition, 0) <= offset:
            for record in await next_records(feed, _CHECK_INTERVAL, 1):
                return record if record.offset == offset else None
    return None


async def await_due(runtime: ClientRuntime, topics: Sequence[str]) -> None:
    """Wait until the relays have delivered the records that are due now.

    Raises UnreachableError, or SecurityError for a delay topic that this client sees and may not read.
    """
    now_ms = runtime.clock_ms()
    delayed = []
    with suppress(KafkaError, *CONNECTION_FAILURES):  # the reader reports the cluster's failures
        delayed = await with_delay_topics(runtime, topics) if topics else []
    for topic in delayed:
        try:
            await _await_tombstones(runtime, topic, now_ms)
        except ClientClosedError:
            raise
        except UnknownTopicError:
            continue
        except (KafkaError, *CONNECTION_FAILURES) as error:
            if isinstance(error, KafkaError) and error.code in DENIED:
                raise SecurityError(
                    f"Cannot read to the end: delayed records of {topic} may be due, and this client may not "
                    f"read {delay_topic(topic)}. Ask for READ on that topic, or pass deliver_delayed=False "
                    "to leave these records out.",
                    error.code,
                ) from error
            reason = "no relay delivers them" if isinstance(error, TimeoutError) else str(error).rstrip(".")
            raise UnreachableError(
                f"Cannot read to the end: delayed records of {topic} are due, but {reason}. See the log of "
                "the relays, or pass deliver_delayed=False to leave these records out."
            ) from error


async def _await_tombstones(runtime: ClientRuntime, topic: str, now_ms: int) -> None:
    """Read the delay topic until each due record has a tombstone; raises TimeoutError without progress."""
    partition = TopicPartition(delay_topic(topic), 0)
    limit = runtime.cluster.options.request_timeout
    awaited: OrderedDict[bytes | None, bool] = OrderedDict()
    clock = asyncio.get_running_loop().time
    async with (
        side_feed(
            runtime, partition.topic, isolation_level="read_committed", auto_offset_reset="earliest"
        ) as feed,
        asyncio.timeout(limit) as patience,
    ):
        end = (await _ends(runtime, [partition], committed_only=True))[partition]
        while awaited or feed.handout.positions().get(partition, 0) < end:
            has_advanced = False
            for stored in await next_records(feed, _CHECK_INTERVAL, 4000):
                has_advanced |= awaited.pop(stored.raw_key, False) or stored.offset < end
                found = unwrapped(topic, stored) if stored.offset < end and stored.raw_key else None
                if found is not None and found[0] <= now_ms:
                    awaited[stored.raw_key] = True
                    if len(awaited) > _MOST_AWAITED:
                        awaited.popitem(last=False)
            if has_advanced and not patience.expired():
                patience.reschedule(clock() + limit)

"""`Topic.replay`."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import AsyncExitStack

from kafkawire.records import DecodedRecord
from kraft.sdk.errors import UsageError
from kraft.sdk.flows.dead_letters import origin_of, own_headers
from kraft.sdk.flows.replay.origins import ReplayOrigins
from kraft.sdk.flows.replay.sending import DeadLetterReplay
from kraft.sdk.outgoing import EncodedRecord
from kraft.sdk.reading.reader import TopicReader
from kraft.sdk.reading.whole_topic import whole_topic_options
from kraft.sdk.settings.options import producer_options
from kraft.sdk.typed_topic import K, TypedTopic, V


async def replay_topic(
    topic: TypedTopic[K, V], group: str, target: str | None, origins: Sequence[str] | None, *, again: bool
) -> int:
    """Send the dead letters that `group` has not replayed, or `again` all of them. Returns their number."""
    runtime, options = topic.runtime, whole_topic_options()
    options["until_end"], options["isolation_level"] = True, "read_committed"
    allowed = ReplayOrigins(runtime, topic.name, origins)

    async def outgoing(record: DecodedRecord) -> EncodedRecord | None:
        if target is not None:
            await runtime.lookup.partition_count(target)
            return EncodedRecord(target, record.value, record.key, own_headers(record.headers))
        if (origin := origin_of(record.headers)) is None:
            raise UsageError(
                f"Cannot replay the record at offset {record.offset} of {topic.name!r}: its headers name no "
                "origin. Pass a topic as to=."
            )
        return await replay.restored(record, origin) if await allowed.admits(origin.topic) else None

    async with AsyncExitStack() as stack:
        reader = await stack.enter_async_context(TopicReader(runtime, [topic.name], lambda _: topic, options))
        replay = DeadLetterReplay(
            runtime, topic.name, group, producer_options(runtime.settings).delivery_timeout
        )
        stack.push_async_callback(replay.close)
        await replay.open()
        await reader.seek("earliest")
        log_starts = {each.partition: offset for each, offset in reader.positions.items()}
        for partition, start in log_starts.items():
            await reader.seek(
                start if again else max(start, replay.marks[partition].first_unmarked), partition
            )
        replay.begin({each.partition: offset for each, offset in reader.positions.items()}, log_starts)
        async for found in reader:
            record = DecodedRecord(
                found.offset, found.timestamp, found.raw_key, found.raw_value, list(found.headers)
            )
            letter = replay.see(found.partition, record)
            if (again or not replay.is_replayed(letter)) and (sent := await outgoing(record)):
                await replay.send(letter, sent, again=again)
        await replay.finish()
    return replay.sent.total()

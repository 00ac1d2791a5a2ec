"""`Topic.replay`."""

import logging
from collections.abc import AsyncGenerator, Sequence
from contextlib import AsyncExitStack, aclosing

from kafkawire.records import DecodedRecord
from kraft.sdk.errors import UsageError
from kraft.sdk.flows.dead_letters import Origin, origin_of, own_headers
from kraft.sdk.flows.replay.destinations import superseded_text
from kraft.sdk.flows.replay.origins import ReplayOrigins
from kraft.sdk.flows.replay.sending import DeadLetterReplay, Letter
from kraft.sdk.outgoing import EncodedRecord
from kraft.sdk.reading.reader import TopicReader
from kraft.sdk.reading.whole_topic import whole_topic_options
from kraft.sdk.settings.options import producer_options
from kraft.sdk.typed_topic import TypedTopic

_log = logging.getLogger(__name__)


async def replay_topic[K, V](
    topic: TypedTopic[K, V],
    group: str,
    target: str | None,
    origins: Sequence[str] | None,
    *,
    again: bool,
    all_groups: bool,
) -> int:
    """Send the failed records that `group` has not replayed, or `again` all of them. Returns their number."""
    runtime = topic.runtime
    options = whole_topic_options()
    options["until_end"] = True
    options["isolation_level"] = "read_committed"
    allowed = ReplayOrigins(runtime, topic.name, origins)

    async def chosen() -> AsyncGenerator[tuple[Letter, Origin | str]]:
        """Read the topic, and yield the dead letters to send, each with its origin or else the target."""
        await reader.seek("earliest")
        log_starts = {partition.partition: offset for partition, offset in reader.positions.items()}
        for partition, start in log_starts.items():
            await reader.seek(
                start if again else max(start, replay.marks[partition].first_unmarked), partition
            )
        replay.begin(
            {partition.partition: offset for partition, offset in reader.positions.items()}, log_starts
        )
        async for found in reader:
            record = DecodedRecord(
                found.offset, found.timestamp, found.raw_key, found.raw_value, list(found.headers)
            )
            letter = replay.see(found.partition, record)
            if replay.is_replayed(letter) and not again:
                continue
            if target is not None:
                await runtime.lookup.partition_count(target)
                yield letter, target
            elif (origin := origin_of(record.headers)) is None or origin.topic == topic.name:
                raise UsageError(
                    f"Cannot replay the record at offset {record.offset} of {topic.name!r}: its headers name "
                    "no origin. Pass a topic as to=."
                )
            elif await allowed.admits(origin.topic):
                await runtime.lookup.partition_count(origin.topic, origin.partition)
                yield letter, origin

    async def outgoing(record: DecodedRecord, place: Origin | str) -> EncodedRecord | None:
        if isinstance(place, str):
            return EncodedRecord(place, record.value, record.key, own_headers(record.headers))
        return await replay.restored(record, place)

    async with AsyncExitStack() as stack:
        reader = await stack.enter_async_context(TopicReader(runtime, [topic.name], lambda _: topic, options))
        patience = producer_options(runtime.settings).delivery_timeout
        replay = DeadLetterReplay(runtime, topic.name, group, patience, all_groups=all_groups)
        stack.push_async_callback(replay.close)
        await replay.open()
        async for letter, place in await stack.enter_async_context(aclosing(chosen())):
            await replay.choose(letter, place if isinstance(place, str) else place.topic)
        async for letter, place in await stack.enter_async_context(aclosing(chosen())):
            if await replay.passes_over(letter, place if isinstance(place, str) else place.topic):
                continue
            if sent := await outgoing(letter.record, place):
                await replay.send(letter, sent, again=again)
        await replay.finish()
    if replay.superseded:
        _log.warning("replay of %s: %s", topic.name, superseded_text(replay.superseded))
    return replay.sent.total()

"""Reads all committed records of a topic with one partition."""

import kraft
from kraft.sdk.outgoing import EncodedRecord

_END = b"end"


async def stored(topic: kraft.Topic) -> list[kraft.Record]:
    """Append a mark and read up to it. The mark is readable once all earlier transactions have ended."""
    mark = await topic.runtime.sender.send(EncodedRecord(topic.name, _END))
    found = []
    async with topic.read() as records:
        while (record := await anext(records)).offset < mark.offset:
            if record.raw_value != _END:
                found.append(record)
    return found


async def values(topic: kraft.Topic) -> list:
    return [record.value for record in await stored(topic)]

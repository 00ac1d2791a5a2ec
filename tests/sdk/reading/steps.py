"""Helpers that the tests of readers share."""

import asyncio
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

import kraft
from kraft.client.consuming.membership import GroupOptions
from kraft.client.group_consumer import GroupConsumer
from tests.waiting import PATIENCE

Numbers = kraft.Topic[str, int]


@dataclass
class Order:
    id: str
    cents: int


async def take(reader: kraft.Reader[Any, Any], count: int) -> list[Any]:
    """The next values, from a loop that ends with `break`."""
    values = []
    async with asyncio.timeout(PATIENCE):
        async for record in reader:
            values.append(record.value)
            if len(values) == count:
                break
    assert len(values) == count
    return values


async def serve(*readers: kraft.Reader[Any, Any], until: Callable[[], object]) -> None:
    """Let readers take part in their group, without taking records."""
    async with asyncio.timeout(PATIENCE):
        while not until():
            await asyncio.sleep(0)
            for reader in readers:
                await reader.poll(0.01, 0)


async def share(*readers: kraft.Reader[Any, Any]) -> None:
    """Wait until each reader has one partition."""
    await serve(*readers, until=lambda: all(len(each.assignment) == 1 for each in readers))


async def stored(topic: Numbers) -> int | None:
    """The committed offset of partition 0 in the group that has the topic's name."""
    async with GroupConsumer(topic.runtime.cluster, [], GroupOptions(topic.name)) as outsider:
        found = await outsider.committed([kraft.TopicPartition(topic.name, 0)])
    return next((each.offset for each in found.values()), None)

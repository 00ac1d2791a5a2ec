"""Version 2: plain lists and objects."""

import asyncio
from typing import Annotated

import msgspec
from aiohttp import web
from msgspec import Meta

from kraft.client.consuming.offset_lookup import EARLIEST, LATEST, OffsetLookup, TopicPartition
from kraft.server.http_api.call import RestCall
from kraft.server.http_api.clients import PATIENCE
from kraft.server.http_api.describing import lookups
from kraft.server.http_api.producing.v2 import RESPONSE_TYPE
from kraft.server.stepping.fair_shares import WorkClass
from kraft.server.stepping.pace import in_turns
from metadata.image import PartitionImage, TopicImage


class ReplicaV2(msgspec.Struct, frozen=True):
    """A replica."""

    broker: int
    leader: bool
    in_sync: bool


class PartitionV2(msgspec.Struct, frozen=True):
    """A partition."""

    partition: int
    leader: Annotated[int, Meta(description="The broker's id, or -1 without a leader.")]
    replicas: list[ReplicaV2]


class TopicV2(msgspec.Struct, frozen=True):
    """A topic, with all configs that apply."""

    name: str
    configs: dict[str, str | None]
    partitions: list[PartitionV2]


class OffsetsV2(msgspec.Struct, frozen=True):
    """The first offset of a partition, and its high watermark."""

    beginning_offset: int
    end_offset: int


class BrokersV2(msgspec.Struct, frozen=True):
    """The ids of the brokers that serve."""

    brokers: list[int]


async def list_topics(call: RestCall) -> web.StreamResponse:
    """Serve the names."""
    return await _reply(call, [topic.name for topic in await lookups.visible_topics(call)])


async def get_topic(call: RestCall) -> web.StreamResponse:
    """Serve a topic."""
    topic = await lookups.named_topic(call)
    configs = {config.name: config.value for config in await lookups.topic_configs(call, topic)}
    return await _reply(call, TopicV2(topic.name, configs, await _partitions(call, topic)))


async def list_partitions(call: RestCall) -> web.StreamResponse:
    """Serve the partitions of a topic."""
    return await _reply(call, await _partitions(call, await lookups.named_topic(call)))


async def get_partition(call: RestCall) -> web.StreamResponse:
    """Serve a partition."""
    return await _reply(call, _partition(*lookups.named_partition(call, await lookups.named_topic(call))))


async def get_offsets(call: RestCall) -> web.StreamResponse:
    """Serve the ends of a partition."""
    topic = await lookups.named_topic(call)
    place = TopicPartition(topic.name, lookups.named_partition(call, topic)[0])
    lookup = OffsetLookup(call.client.cluster, PATIENCE, committed_only=False)
    async with asyncio.timeout(PATIENCE):
        first, end = [
            (await lookup.by_time([place], timestamp))[place].offset for timestamp in (EARLIEST, LATEST)
        ]
    return await _reply(call, OffsetsV2(first, end))


async def list_brokers(call: RestCall) -> web.StreamResponse:
    """Serve the ids."""
    return await _reply(call, BrokersV2([broker.broker_id for broker in lookups.live_brokers(call)]))


async def _partitions(call: RestCall, topic: TopicImage) -> list[PartitionV2]:
    return [
        _partition(*numbered)
        async for numbered in in_turns(enumerate(topic.partitions), call.context.clock, WorkClass.RESPONSES)
    ]


def _partition(index: int, state: PartitionImage) -> PartitionV2:
    replicas = [
        ReplicaV2(broker_id, broker_id == state.leader, broker_id in state.isr)
        for broker_id in state.replicas
    ]
    return PartitionV2(index, state.leader, replicas)


async def _reply(call: RestCall, body: object) -> web.StreamResponse:
    return await call.reply(body, media_type=RESPONSE_TYPE)

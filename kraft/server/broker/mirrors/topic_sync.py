"""Compares the source's topics with this cluster's, and has the controller change the copies."""

import asyncio
from collections.abc import Mapping, Sequence
from typing import Final

from msgspec.structs import replace

from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode
from kafkawire.private.mirrors import MirrorProblem, PlannedTopic, ProblemKind
from kafkawire.protocol.configs.describe_configs import DescribeConfigsRequest, DescribeConfigsResponse
from kraft.client.cluster import CachedTopic, describe_topics
from kraft.server.broker.mirrors.context import MirrorContext
from kraft.server.broker.mirrors.copies import is_recreated
from kraft.server.broker.mirrors.source import SourceCluster, in_chunks, kind_of
from kraft.server.broker.mirrors.topic_configs import SourceConfig, plan_configs
from metadata.configs.types import ConfigSource
from metadata.controller.commands.mirror_commands import SourceTopic, SyncMirrorTopics
from metadata.controller.mirrors.topic_sync import follows
from metadata.durability import MIN_ISR
from metadata.image import INTERNAL_TOPICS, TopicImage
from metadata.records import ConfigResourceType, MirrorRecord

TOPICS_PER_REQUEST: Final = 25
"""The configs of so many topics take some milliseconds to decode and to compare."""


class TopicSurvey:
    """One comparison. Methods raise KafkaError."""

    def __init__(self, context: MirrorContext, source: SourceCluster, mirror: MirrorRecord) -> None:
        self.planned: list[PlannedTopic] = []
        self.problems: list[MirrorProblem] = []
        self._due: list[SourceTopic] = []
        self._context = context
        self._source = source
        self._mirror = mirror

    async def describe(self, names: Sequence[str]) -> list[SourceTopic]:
        """The named topics that the source has, without their configs."""
        topics = describe_topics(await self._source.metadata(names))
        origins = await self._source.origins()
        return [self._source_topic(topic, origins) for topic in topics if topic.partitions]

    def _source_topic(self, topic: CachedTopic, origins: Mapping[str, tuple[str, ...]]) -> SourceTopic:
        """A running copy keeps the topic id that it knows, also if the source's upgrade has assigned one."""
        topic_id = topic.topic_id
        local = self._context.image.topics.get(topic.name)
        state = local.mirrored if local is not None and local.is_read_only else None
        if state is not None and not is_recreated(state.source_topic_id, topic_id):
            topic_id = state.source_topic_id
        return SourceTopic(
            topic.name,
            topic_id,
            (self._source.cluster_id, *origins.get(topic.name, ())),
            len(topic.partitions),
            min(len(partition.replicas) for partition in topic.partitions),
            max(partition.leader_epoch for partition in topic.partitions),
        )

    async def compare(self) -> None:
        """Fill `planned` and `problems`, and change nothing."""
        following = []
        new = []
        for number, candidate in enumerate(describe_topics(await self._source.metadata(None))):
            if not number % TOPICS_PER_REQUEST:
                await asyncio.sleep(0)
            if candidate.internal or candidate.name in INTERNAL_TOPICS or not candidate.partitions:
                continue
            topic = self._source_topic(candidate, {})
            if follows(self._context.image, self._mirror.name, topic):
                following.append(topic)
            elif self._mirror.settings.covers_topic(candidate.name) and not self._has_taken(candidate.name):
                new.append(candidate)
        if new:
            origins = await self._source.origins()
            following += await self._admitted([self._source_topic(topic, origins) for topic in new])
        for topics in in_chunks(following, TOPICS_PER_REQUEST):
            await self._compare_configs({topic.name: topic for topic in topics})

    async def apply(self) -> None:
        """Make the changes that `compare` has found."""
        for topics in in_chunks(self._due, TOPICS_PER_REQUEST):
            self.problems += (
                await self._context.command(SyncMirrorTopics(self._mirror.name, tuple(topics)))
            ).problems

    def _has_taken(self, name: str) -> bool:
        topic = self._context.image.topics.get(name)
        return topic is not None and topic.mirrored is not None and topic.mirrored.mirror == self._mirror.name

    async def _admitted(self, topics: list[SourceTopic]) -> list[SourceTopic]:
        """The topics that may join the mirror."""
        known = self._context.image.topics
        admitted = []
        ranges = await self._context.ranges(
            known.by_name[topic.name] for topic in topics if topic.name in known
        )
        own_id = self._context.base.identity.cluster_id
        has_circle = any(own_id in topic.origins for topic in topics)
        if has_circle and await self._source.is_reversing(self._mirror.name):
            # The source already copies the topics that only this cluster had. A reversal intends that.
            topics = [topic for topic in topics if own_id not in topic.origins]
        for topic in topics:
            local = known.get(topic.name)
            obstacle = "" if local is None else _obstacle(local, topic, ranges)
            if own_id in topic.origins:
                detail = "the source's topic is a mirror of this cluster"
                self.problems.append(MirrorProblem(ProblemKind.CIRCLE, detail, topic.name))
            elif obstacle:
                self.problems.append(
                    MirrorProblem(ProblemKind.TOPIC_EXISTS, f"this cluster's topic {obstacle}", topic.name)
                )
            else:
                admitted.append(replace(topic, empty_topic_id=None if local is None else local.topic_id))
        return admitted

    async def _compare_configs(self, topics: dict[str, SourceTopic]) -> None:
        resource = DescribeConfigsRequest.DescribeConfigsResource
        request = DescribeConfigsRequest([resource(ConfigResourceType.TOPIC, name, None) for name in topics])
        response: DescribeConfigsResponse = await self._source.call(ApiKey.DESCRIBE_CONFIGS, request)
        for result in response.results:
            if result.error_code:
                detail = f"the source refuses the topic's configs: {ErrorCode.of(result.error_code).name}"
                self.problems.append(MirrorProblem(kind_of(result.error_code), detail, result.resource_name))
            elif result.resource_name in topics:
                own = ConfigSource.DYNAMIC_TOPIC_CONFIG
                self._plan(
                    topics[result.resource_name],
                    [
                        SourceConfig(config.name, config.value, config.config_source == own)
                        for config in result.configs
                        if config.value is not None
                    ],
                )

    def _plan(self, topic: SourceTopic, configs: list[SourceConfig]) -> None:
        image = self._context.image
        configuration = self._context.base.configuration
        changes, left_out, min_isr = plan_configs(
            configs, configuration.layers(image, topic.name), has_schemas=self._mirror.settings.schemas
        )
        local = image.topics.get(topic.name)
        # A mirror never weakens its copy's durability. The autopilot may lower the value during its moves.
        if local is not None and not image.autopilot.moving(local.topic_id):
            wanted = min(min_isr, local.replication_factor)
            if wanted > configuration.replication_settings(image, topic.name).min_insync_replicas:
                changes[MIN_ISR] = str(wanted)
        self.planned.append(PlannedTopic(topic.name, topic.partitions, left_out))
        is_new = local is None or topic.empty_topic_id is not None
        lacks_partitions = local is not None and len(local.partitions) < topic.partitions
        if changes or is_new or lacks_partitions:
            self._due.append(replace(topic, configs=changes, min_isr=min_isr))


def _obstacle(
    local: TopicImage, source: SourceTopic, ranges: Mapping[tuple[str, int], tuple[int, int]]
) -> str:
    """The reason why an existing topic cannot become the copy; empty if it can."""
    if local.mirrored is not None:
        return f"belongs to mirror {local.mirrored.mirror!r}" if local.is_read_only else "was promoted"
    if len(local.partitions) > source.partitions:
        return "has more partitions than the source's"
    found = {ranges.get((local.name, index)) for index in range(len(local.partitions))}
    unanswered = None
    never_written = (0, 0)
    if found - {unanswered, never_written}:
        return "has records"
    return "may have records, since a leader does not answer" if unanswered in found else ""

"""Answers the private calls of `kafkawire.private.mirrors`.

A mirror writes topics, offsets and ACLs. Its changes need ALTER on the cluster, which can grant all of that.
"""

from collections.abc import Awaitable, Callable
from typing import Any

from msgspec.structs import replace

from kafkawire.access.acls import CLUSTER_NAME, AclOperation, ResourceType
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.private import mirrors as calls
from kafkawire.private.call import Nothing
from kafkawire.private.mirrors import (
    MAX_TOPICS_PER_CALL,
    ComparedRange,
    GroupProgress,
    ListedMirror,
    ListedTopic,
    MirrorListing,
    MirrorPlan,
    MirrorProgress,
    MirrorTopics,
    ProgressQuery,
    PutMirror,
    RangeComparison,
    TopicTruncation,
)
from kraft.server.broker.context import BrokerContext
from kraft.server.broker.network.dispatch import Request
from logstore.disk.storage import StorageError
from metadata.controller.commands.mirror_commands import (
    AttachMirrorTopics,
    DeleteMirror,
    SaveMirror,
    StopMirrorTopics,
    TruncateMirrorTopic,
)
from metadata.controller.mirrors.mirrors import saved_mirror
from metadata.controller.mirrors.topic_states import find_mirror, find_topic, refusal
from metadata.levels import Level, require
from metadata.records import MirrorRecord

METADATA_WAIT = 1.0
"""Seconds to wait for a mirror that another broker may just have created."""
_HIDDEN_SCHEMA_WARNING = "the copy of the schemas has a warning, whose text needs ALTER on the cluster"


class MirrorCalls:
    """The calls of one request. Methods raise KafkaError."""

    def __init__(self, context: BrokerContext, request: Request) -> None:
        self._context = context
        self._request = request
        self._mirrors = context.mirrors
        self._command = context.mirrors.context.command
        self._sees_all = context.rights.would_allow(
            request, AclOperation.ALTER, ResourceType.CLUSTER, CLUSTER_NAME
        )
        """Whoever may promote a mirror must see all that stands in the way."""
        self._may_describe = context.rights.topic_filter(request)

    def _is_visible(self, topic: str) -> bool:
        return self._sees_all or self._may_describe(topic)

    async def answer(self, name: str, argument: object) -> object:
        """The reply to a call with its decoded argument."""
        answers: dict[str, Callable[[Any], Awaitable[object]]] = {
            calls.PUT_MIRROR.name: self._put,
            calls.DELETE_MIRROR.name: self._delete,
            calls.STOP_MIRROR_TOPICS.name: self._stop,
            calls.ATTACH_MIRROR_TOPICS.name: self._attach,
            calls.TRUNCATE_MIRROR_TOPIC.name: self._truncate,
            calls.ADOPT_MIRROR_ACCESS.name: self._adopt_access,
            calls.LIST_MIRRORS.name: self._list,
            calls.DESCRIBE_MIRROR.name: self._describe,
            calls.COMPARE_MIRROR.name: self._compare,
        }
        if name != calls.LIST_MIRRORS.name:
            require(self._context.metadata.image, Level.MIRRORS, "A mirror")
        if isinstance(argument, MirrorTopics | TopicTruncation | ProgressQuery):
            await self._context.metadata.wait_until(
                lambda image: argument.name in image.mirrors, METADATA_WAIT
            )
        return await answers[name](argument)

    async def _put(self, asked: PutMirror) -> MirrorPlan:
        metadata = self._context.metadata
        if asked.source is None:
            record = replace(find_mirror(metadata.image, asked.name), settings=asked.settings)
        else:
            record = MirrorRecord(asked.name, asked.source, "", asked.settings)
        asks_source = asked.validate_only or asked.source is not None
        plan = await self._plan(record) if asks_source else MirrorPlan(record.source_cluster_id)
        command = SaveMirror(asked.name, asked.settings, asked.source, plan.source_cluster_id)
        saved_mirror(metadata.image, self._context.cluster_id, command)
        if not asked.validate_only:
            await self._command(command)
        return plan

    async def _plan(self, record: MirrorRecord) -> MirrorPlan:
        mirror = self._mirrors.make(record)
        try:
            return await mirror.plan()
        except KafkaError as error:
            raise refusal(
                f"Broker {self._context.node_id} cannot mirror: {error.message.rstrip('.')}. "
                "Check the source's address and login, as the brokers need them."
            ) from error
        finally:
            await mirror.source.close()

    async def _delete(self, name: str) -> Nothing:
        await self._command(DeleteMirror(name))
        return Nothing()

    async def _stop(self, asked: MirrorTopics) -> Nothing:
        await self._command(StopMirrorTopics(asked.name, asked.topics))
        return Nothing()

    async def _attach(self, asked: MirrorTopics) -> Nothing:
        if asked.topics is None or len(asked.topics) > MAX_TOPICS_PER_CALL:
            raise refusal(f"Name up to {MAX_TOPICS_PER_CALL} topics.")
        topics = await self._mirrors.find(asked.name).source_topics(asked.topics)
        await self._command(AttachMirrorTopics(asked.name, tuple(topics)))
        return Nothing()

    async def _truncate(self, asked: TopicTruncation) -> Nothing:
        topic, *_ = await self._mirrors.find(asked.name).source_topics([asked.topic])
        if self._context.cluster_id in topic.origins:
            raise refusal(f"The source's topic {topic.name!r} is a mirror of this cluster. Promote it first.")
        await self._command(TruncateMirrorTopic(asked.name, topic, asked.offsets))
        return Nothing()

    async def _adopt_access(self, name: str) -> Nothing:
        await self._mirrors.find(name).adopt_access()
        return Nothing()

    async def _list(self, _: Nothing) -> MirrorListing:
        mirrors = (
            ListedMirror(
                mirror.name,
                mirror.source.without_secrets(),
                mirror.source_cluster_id,
                mirror.settings,
                mirror.is_stopped,
            )
            for mirror in self._context.metadata.image.mirrors.values()
        )
        # This includes the topics whose logs are not open yet.
        states = ((topic, topic.mirrored) for topic in self._context.replicas.topics)
        topics = (
            ListedTopic(
                name=topic.name,
                mirror=state.mirror,
                state=state.state,
                partitions=len(topic.partitions),
                origins=state.origins,
                source_topic_id=state.source_topic_id.hex(),
                stop_offsets=dict(state.stop_offsets),
                stopped_ms=state.stopped_ms,
                missed_tombstones=state.missed_tombstones,
            )
            for topic, state in states
            if state is not None and self._is_visible(topic.name)
        )
        return MirrorListing(tuple(mirrors), tuple(topics))

    async def _describe(self, asked: ProgressQuery) -> MirrorProgress:
        mirror = self._mirrors.find(asked.name)
        progress = await mirror.refresh() if asked.refreshes else mirror.progress()
        if self._sees_all:
            return progress
        late = progress.late
        if late is not None:
            late = replace(
                late,
                records=tuple(records for records in late.records if self._is_visible(records.topic)),
                groups=tuple(group for group in self._visible_groups(late.groups) if group.differences),
                deleted=tuple(filter(self._is_visible, late.deleted)),
                unknown=("the reason needs ALTER on the cluster",) if late.unknown else (),
                deleted_schemas=(),
            )
        return replace(
            progress,
            partitions=tuple(
                partition for partition in progress.partitions if self._is_visible(partition.topic)
            ),
            problems=tuple(
                problem
                for problem in progress.problems
                if not problem.topic or self._is_visible(problem.topic)
            ),
            groups=self._visible_groups(progress.groups),
            late=late,
            schema_warnings=(_HIDDEN_SCHEMA_WARNING,) if progress.schema_warnings else (),
        )

    def _visible_groups(self, groups: tuple[GroupProgress, ...]) -> tuple[GroupProgress, ...]:
        rights = self._context.rights
        return tuple(
            replace(
                group,
                topics=tuple(filter(self._is_visible, group.topics)),
                differences=tuple(
                    difference for difference in group.differences if self._is_visible(difference.topic)
                ),
            )
            for group in groups
            if rights.would_allow(self._request, AclOperation.DESCRIBE, ResourceType.GROUP, group.group_id)
        )

    async def _compare(self, asked: ComparedRange) -> RangeComparison:
        rights = self._context.rights
        if not (
            self._sees_all or rights.allows(self._request, AclOperation.READ, ResourceType.TOPIC, asked.topic)
        ):
            raise KafkaError(ErrorCode.TOPIC_AUTHORIZATION_FAILED, "A comparison needs READ on the topic.")
        find_topic(self._context.metadata.image, asked.name, asked.topic)
        try:
            return await self._mirrors.find(asked.name).compare(asked)
        except StorageError as error:
            self._context.on_storage_failure(error)
            raise KafkaError(ErrorCode.KAFKA_STORAGE_ERROR) from error

"""Counts the tasks of the share groups that this broker coordinates.

1. The group's coordinator reads the stored state of each share partition.
2. It passes that state to the partition's leader, in the call TASKS.
3. The leader answers from memory. A share partition without workers is not loaded, so the leader then
   compares the stored state with its log. Counting loads nothing, and changes nothing.
"""

import asyncio
import contextlib
from collections import defaultdict
from collections.abc import Callable, Sequence
from functools import partial
from typing import Final, NamedTuple
from uuid import UUID

import msgspec
from msgspec.structs import replace

from coordinator.group.shard import GroupShard
from coordinator.share.summary import ShareSummary
from coordinator.share_state.values import UNSET, ShareKey, StoredState
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.private.queues import GroupTasks, PartitionTasks, TaskCounts
from kraft.server.broker.shares.context import ShareContext
from kraft.server.broker.shares.leader.manager import SharePartitionManager
from kraft.server.broker.shares.leader.oldest import NO_TIMESTAMP, timestamp_at
from kraft.server.broker.shares.leader.retention import TaskRetention
from kraft.server.broker.shares.state.persister import StatePersister
from kraft.server.stepping.loading import loaded, when_at_hand
from kraft.server.transport.errors import PeerError
from kraft.server.transport.messages import CallResult
from logstore.segments.loads import Load
from logstore.steps import RemoteLoad
from metadata.configs.share_settings import ShareSettings, share_settings
from replication.partition import LocalReplica

TASKS: Final = "shares.tasks"
"""The call that asks a partition's leader for the figures of share partitions."""
PARTITIONS_PER_CALL: Final = 100
"""A leader reads a batch of each partition with tasks, without a pause."""
TIMEOUT: Final = 1.0
"""Seconds for the stored states, and for one call. A paused broker must not hide the other partitions."""
REMOTE_WAIT: Final = 0.4
"""Seconds for which an answer waits for the ages of tasks in the bucket. Later answers have the rest."""


class _StoredProgress(NamedTuple):
    """What the share coordinator has stored of a share partition."""

    start_offset: int | None
    """UNSET if the partition has no stored start yet. None if the state could not be read."""
    finished: int
    """The number of finished tasks from the start offset on."""


class _Question(NamedTuple):
    """An item of the call TASKS: a share partition, and the fields of its `_StoredProgress`."""

    group_id: str
    topic: str
    topic_id: bytes
    partition: int
    start_offset: int | None
    finished: int

    def unanswered(self) -> PartitionTasks:
        """What is known of the partition without its leader."""
        start = None if self.start_offset == UNSET else self.start_offset
        return PartitionTasks(self.topic, self.partition, start)


class TaskCounter:
    """Both ends of the call TASKS."""

    def __init__(
        self,
        context: ShareContext,
        persister: StatePersister,
        manager: SharePartitionManager,
        retention: TaskRetention,
    ) -> None:
        self._context = context
        self._persister = persister
        self._manager = manager
        self._retention = retention

    # -- the group's coordinator ------------------------------------------------------------------

    async def count(
        self, group_ids: Sequence[str], is_visible: Callable[[str], bool] = lambda _: True
    ) -> list[GroupTasks]:
        """The tasks of each group in its visible topics, and an error if a coordinator has not answered."""
        errors: dict[str, ErrorCode] = {}
        keys: list[ShareKey] = []
        results = await asyncio.gather(*(self._partitions_of(group_id) for group_id in group_ids))
        for group_id, result in zip(group_ids, results, strict=True):
            if isinstance(result, ErrorCode):
                errors[group_id] = result
            else:
                keys += result

        by_leader = await self._questions_by_leader(keys, is_visible)
        calls = [self._ask(leader, questions) for leader, questions in by_leader.items()]
        replies = await asyncio.gather(*calls)

        tasks: dict[str, list[PartitionTasks]] = defaultdict(list)
        for questions, answers in zip(by_leader.values(), replies, strict=True):
            for question, answer in zip(questions, answers, strict=True):
                tasks[question.group_id].append(answer)
                is_start_unknown = question.start_offset is None and answer.start_offset is None
                if is_start_unknown:
                    errors[question.group_id] = ErrorCode.COORDINATOR_NOT_AVAILABLE
        return [
            GroupTasks(group_id, errors.get(group_id, 0), tuple(tasks[group_id])) for group_id in group_ids
        ]

    async def _partitions_of(self, group_id: str) -> list[ShareKey] | ErrorCode:
        """The initialized share partitions of a group. Any other group has none."""

        def read(shard: GroupShard, *_: float) -> list[ShareKey]:
            if not shard.is_share(group_id):
                return []
            keys = []
            for id_bytes, topic in shard.shares.stored(group_id).initialized.items():
                topic_id = UUID(bytes=id_bytes)
                keys += [ShareKey(group_id, topic_id, index) for index in topic.partitions]
            return keys

        try:
            async with asyncio.timeout(TIMEOUT):
                return await self._context.groups.observe(group_id, read)
        except TimeoutError:
            return ErrorCode.COORDINATOR_NOT_AVAILABLE
        except KafkaError as error:
            return error.code

    async def _questions_by_leader(
        self, keys: Sequence[ShareKey], is_visible: Callable[[str], bool]
    ) -> dict[int, list[_Question]]:
        """A question for each share partition whose topic exists and is visible."""
        stored = await self._stored_progress(keys)
        topics = self._context.metadata.image.topics
        by_leader: dict[int, list[_Question]] = defaultdict(list)
        for key, progress in zip(keys, stored, strict=True):
            topic = topics.by_id.get(key.topic_id)
            if topic is None:
                continue
            partition = topic.partition(key.partition)
            if partition is None or not is_visible(topic.name):
                continue
            question = _Question(
                group_id=key.group_id,
                topic=topic.name,
                topic_id=key.topic_id.bytes,
                partition=key.partition,
                start_offset=progress.start_offset,
                finished=progress.finished,
            )
            by_leader[partition.leader].append(question)
        return by_leader

    async def _stored_progress(self, keys: Sequence[ShareKey]) -> list[_StoredProgress]:
        if not keys:
            return []
        unknown = _StoredProgress(start_offset=None, finished=0)
        try:
            async with asyncio.timeout(TIMEOUT):
                states = await self._persister.summaries(keys)
        except TimeoutError:
            return [unknown] * len(keys)
        stored = []
        for state in states:
            if isinstance(state, StoredState):
                stored.append(_StoredProgress(state.start_offset, max(0, state.delivery_complete_count)))
            elif state is ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
                stored.append(_StoredProgress(start_offset=UNSET, finished=0))
            else:
                stored.append(unknown)
        return stored

    async def _ask(self, leader: int, questions: list[_Question]) -> list[PartitionTasks]:
        """An answer for each question. After a failed call, the remaining questions stay unanswered."""
        answers: list[PartitionTasks] = []
        for start in range(0, len(questions), PARTITIONS_PER_CALL):
            part = questions[start : start + PARTITIONS_PER_CALL]
            if leader == self._context.node_id:
                await asyncio.sleep(0)  # lets requests run between the parts
                answers += await self._answers(part)
                continue
            peer = self._context.peer(leader)
            if peer is None:
                break
            try:
                reply = await peer.call(TASKS, [tuple(question) for question in part], timeout=TIMEOUT)
            except PeerError, KafkaError:
                break
            answers += msgspec.convert(reply.value, list[PartitionTasks])
        remaining = questions[len(answers) :]
        return answers + [question.unanswered() for question in remaining]

    # -- the partition's leader -------------------------------------------------------------------

    async def answer(self, questions: object) -> CallResult:
        """The leader's reply to TASKS. Raises KafkaError."""
        try:
            asked = msgspec.convert(questions, list[_Question])
        except msgspec.ValidationError as error:
            raise KafkaError(ErrorCode.INVALID_REQUEST, str(error)) from None
        if len(asked) > PARTITIONS_PER_CALL:
            raise KafkaError(ErrorCode.INVALID_REQUEST, f"more than {PARTITIONS_PER_CALL} partitions")
        return CallResult(msgspec.to_builtins(await self._answers(asked)))

    async def _answers(self, questions: Sequence[_Question]) -> list[PartitionTasks]:
        """Answer from local data first. While ages from the bucket arrive in time, answer again with them."""
        bucket_loads: list[Load] = []
        answers = await self._local_answers(questions, bucket_loads)
        if not bucket_loads:
            return answers
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(REMOTE_WAIT):
                # One load may reveal the need for another, as an index does for its segment.
                while bucket_loads:
                    await loaded(bucket_loads.pop())
                    if not bucket_loads:
                        answers = await self._local_answers(questions, bucket_loads)
        return answers

    async def _local_answers(
        self, questions: Sequence[_Question], bucket_loads: list[Load]
    ) -> list[PartitionTasks]:
        """Answers without the ages that need the bucket. Their loads begin, and join `bucket_loads`."""
        answers = []
        for question in questions:
            try:
                answer = await when_at_hand(partial(self._try_answer, question, bucket_loads))
            except KafkaError:  # the leader has changed
                answer = question.unanswered()
            answers.append(answer)
        return answers

    def _try_answer(self, question: _Question, bucket_loads: list[Load]) -> PartitionTasks | Load:
        """The answer, or a read of the local disk after which the caller must try again."""
        replica = self._context.replicas.by_key((question.topic_id, question.partition))
        if replica is None:
            return question.unanswered()
        now_ms = self._context.clock.wall_ms()
        summary = self._manager.summary(question.group_id, replica.key)
        tasks: PartitionTasks | Load
        if summary is not None:
            tasks = _of_loaded(summary, now_ms)
        else:
            tasks = self._of_unloaded(replica, question, now_ms, bucket_loads)
        if isinstance(tasks, Load):
            return tasks
        deleted_lately = self._retention.deleted_tasks(question.group_id, replica.key)
        deleted = max(tasks.counts.deleted or 0, deleted_lately)
        has_markers = bool(tasks.depth) and replica.log.producers.may_have_marker_from(
            tasks.start_offset or 0
        )
        return replace(tasks, counts=replace(tasks.counts, deleted=deleted, may_count_markers=has_markers))

    def _of_unloaded(
        self, replica: LocalReplica, question: _Question, now_ms: int, bucket_loads: list[Load]
    ) -> PartitionTasks | Load:
        """Count the tasks of a share partition without workers, from its stored state and its log."""
        layers = self._context.configuration.group_layers(self._context.metadata.image, question.group_id)
        settings = share_settings(layers)
        log_end = replica.latest_offset(read_committed=settings.read_committed)
        log_start = replica.log.start_offset
        stored_start = _stored_start(question, settings, log_start, log_end)
        if stored_start is None:
            return replace(question.unanswered(), counts=TaskCounts(in_flight=0, backing_off=0))

        start = max(stored_start, log_start)
        deleted = start - stored_start
        finished = max(0, question.finished - deleted)  # retention may have deleted finished tasks
        depth = max(0, log_end - start - finished)

        timestamp = timestamp_at(replica, start) if depth else now_ms
        if isinstance(timestamp, RemoteLoad):
            timestamp.request()
            bucket_loads.append(timestamp)
            timestamp = NO_TIMESTAMP
        elif isinstance(timestamp, Load):
            return timestamp
        return PartitionTasks(
            topic=question.topic,
            partition=question.partition,
            start_offset=None if question.start_offset == UNSET else start,
            depth=depth,
            oldest_ms=_age(timestamp, now_ms),
            counts=TaskCounts(in_flight=0, backing_off=0, deleted=deleted),
        )


def _stored_start(question: _Question, settings: ShareSettings, log_start: int, log_end: int) -> int | None:
    """The stored start offset, or else the offset at which a first worker would start. None if unknown."""
    if question.start_offset != UNSET:
        return question.start_offset
    if settings.auto_offset_reset == "earliest":
        return log_start
    if settings.auto_offset_reset == "latest":
        return log_end
    return None


def _of_loaded(summary: ShareSummary, now_ms: int) -> PartitionTasks:
    """The tasks of a share partition that the leader has in memory."""
    counters = summary.counters
    counts = TaskCounts(
        in_flight=summary.in_flight,
        backing_off=summary.backing_off,
        awaiting_dead_letter=summary.awaiting_dead_letter,
        redeliveries=counters.redelivered,
        failed=counters.rejected + counters.exhausted,
        dead_lettered=counters.dead_lettered,
        dead_letter_problem=summary.dead_letter_problem,
    )
    oldest_ms = _age(summary.oldest_timestamp_ms, now_ms) if summary.depth else 0
    return PartitionTasks(
        summary.topic, summary.partition, summary.start_offset, summary.depth, oldest_ms, counts
    )


def _age(timestamp_ms: int, now_ms: int) -> int | None:
    return max(0, now_ms - timestamp_ms) if timestamp_ms >= 0 else None

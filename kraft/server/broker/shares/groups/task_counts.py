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


class _Question(NamedTuple):
    """A share partition with its stored state. `start_offset` is None if the state could not be read."""

    group_id: str
    topic: str
    topic_id: bytes
    partition: int
    start_offset: int | None
    finished: int

    def unanswered(self) -> PartitionTasks:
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

    async def count(
        self, group_ids: Sequence[str], is_visible: Callable[[str], bool] = lambda _: True
    ) -> list[GroupTasks]:
        """The tasks of each group in its visible topics, and an error if a coordinator has not answered."""
        owned = await asyncio.gather(*(self._partitions_of(group_id) for group_id in group_ids))
        errors = {
            name: partitions
            for name, partitions in zip(group_ids, owned, strict=True)
            if isinstance(partitions, ErrorCode)
        }
        keys = [key for partitions in owned if isinstance(partitions, list) for key in partitions]
        states = await self._stored_states(keys)
        by_leader: dict[int, list[_Question]] = defaultdict(list)
        for key, stored in zip(keys, states, strict=True):
            topic = self._context.metadata.image.topics.by_id.get(key.topic_id)
            partition = None if topic is None else topic.partition(key.partition)
            if topic is not None and partition is not None and is_visible(topic.name):
                question = _Question(key.group_id, topic.name, key.topic_id.bytes, key.partition, *stored)
                by_leader[partition.leader].append(question)
        found: dict[str, list[PartitionTasks]] = defaultdict(list)
        replies = await asyncio.gather(*(self._ask(*questions) for questions in by_leader.items()))
        for questions, answers in zip(by_leader.values(), replies, strict=True):
            for question, answer in zip(questions, answers, strict=True):
                found[question.group_id].append(answer)
                if question.start_offset is None and answer.start_offset is None:
                    errors[question.group_id] = ErrorCode.COORDINATOR_NOT_AVAILABLE
        return [
            GroupTasks(group_id, errors.get(group_id, 0), tuple(found[group_id])) for group_id in group_ids
        ]

    async def _partitions_of(self, group_id: str) -> list[ShareKey] | ErrorCode:
        """The initialized share partitions of a group. Any other group has none."""

        def read(shard: GroupShard, *_: float) -> list[ShareKey]:
            topics = shard.shares.stored(group_id).initialized if shard.is_share(group_id) else {}
            ids = {UUID(bytes=topic_id): topic.partitions for topic_id, topic in topics.items()}
            return [
                ShareKey(group_id, topic_id, index) for topic_id, indexes in ids.items() for index in indexes
            ]

        try:
            async with asyncio.timeout(TIMEOUT):
                return await self._context.groups.observe(group_id, read)
        except TimeoutError:
            return ErrorCode.COORDINATOR_NOT_AVAILABLE
        except KafkaError as error:
            return error.code

    async def _stored_states(self, keys: Sequence[ShareKey]) -> list[tuple[int | None, int]]:
        """The start offset of each key, None if it is unknown, and the finished tasks from that offset on."""
        try:
            async with asyncio.timeout(TIMEOUT):
                states = await self._persister.summaries(keys) if keys else []
        except TimeoutError:
            return [(None, 0)] * len(keys)
        return [
            (state.start_offset, max(0, state.delivery_complete_count))
            if isinstance(state, StoredState)
            else (UNSET if state is ErrorCode.UNKNOWN_TOPIC_OR_PARTITION else None, 0)
            for state in states
        ]

    async def _ask(self, leader: int, questions: list[_Question]) -> list[PartitionTasks]:
        """An answer for each question. After a failed call, the remaining questions stay unanswered."""
        answers: list[PartitionTasks] = []
        for start in range(0, len(questions), PARTITIONS_PER_CALL):
            some = questions[start : start + PARTITIONS_PER_CALL]
            if leader == self._context.node_id:
                await asyncio.sleep(0)
                answers += await self._answers(some)
            elif (peer := self._context.peer(leader)) is not None:
                try:
                    reply = await peer.call(TASKS, list(map(tuple, some)), timeout=TIMEOUT)
                except PeerError, KafkaError:
                    break
                answers += msgspec.convert(reply.value, list[PartitionTasks])
            else:
                break
        return answers + [question.unanswered() for question in questions[len(answers) :]]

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
        remote: list[Load] = []
        answers = await self._answers_at_hand(questions, remote)
        if remote:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(REMOTE_WAIT):
                    while remote:
                        while remote:
                            await loaded(remote.pop())
                        answers = await self._answers_at_hand(questions, remote)
        return answers

    async def _answers_at_hand(
        self, questions: Sequence[_Question], remote: list[Load]
    ) -> list[PartitionTasks]:
        """Answers without the ages that need the bucket. Their loads begin, and are added to `remote`."""
        answers = []
        for question in questions:
            try:
                answers.append(await when_at_hand(partial(self._answer, question, remote)))
            except KafkaError:  # the leader has changed
                answers.append(question.unanswered())
        return answers

    def _answer(self, question: _Question, remote: list[Load]) -> PartitionTasks | Load:
        replica = self._context.replicas.by_key((question.topic_id, question.partition))
        if replica is None:
            return question.unanswered()
        if isinstance(tasks := self._unfinished(replica, question, remote), Load):
            return tasks
        deleted = max(
            tasks.counts.deleted or 0, self._retention.deleted_tasks(question.group_id, replica.key)
        )
        return replace(tasks, counts=replace(tasks.counts, deleted=deleted))

    def _unfinished(
        self, replica: LocalReplica, question: _Question, remote: list[Load]
    ) -> PartitionTasks | Load:
        context = self._context
        now_ms = self._context.clock.wall_ms()
        if (summary := self._manager.summary(question.group_id, replica.key)) is not None:
            return _of_loaded(summary, now_ms)
        settings = share_settings(
            context.configuration.group_layers(context.metadata.image, question.group_id)
        )
        end = replica.latest_offset(read_committed=settings.read_committed)
        log_start = replica.log.start_offset
        stored = _stored_start(question, settings, range(log_start, end))
        if stored is None:
            return replace(question.unanswered(), counts=TaskCounts(0, 0))
        start = max(stored, log_start)
        finished = max(0, question.finished - (start - stored))  # retention may have deleted finished tasks
        depth = max(0, end - start - finished)
        if isinstance(timestamp := timestamp_at(replica, start) if depth else now_ms, Load):
            if not isinstance(timestamp, RemoteLoad):
                return timestamp
            timestamp.request()
            remote.append(timestamp)
            timestamp = NO_TIMESTAMP
        oldest_ms = _age(timestamp, now_ms)
        shown = None if question.start_offset == UNSET else start
        counts = TaskCounts(0, 0, deleted=start - stored)
        return PartitionTasks(question.topic, question.partition, shown, depth, oldest_ms, counts)


def _stored_start(question: _Question, settings: ShareSettings, log: range) -> int | None:
    """The stored start offset, or else the offset at which a first worker would start."""
    if question.start_offset != UNSET:
        return question.start_offset
    starts: dict[str | int, int] = {"earliest": log.start, "latest": log.stop}
    return starts.get(settings.auto_offset_reset)


def _of_loaded(summary: ShareSummary, now_ms: int) -> PartitionTasks:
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

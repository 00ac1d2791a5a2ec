"""The share coordinator of one broker: runs commands on its shards, and prunes their logs."""

import asyncio
from collections.abc import Sequence
from contextlib import suppress
from typing import Any, Final

from coordinator.share_state.commands import (
    DeleteState,
    FindArchiving,
    FindStarts,
    InitializeState,
    Outcome,
    ReadState,
    ReadSummary,
    ResetState,
    StateCommand,
    WriteState,
    decode_command,
    encode_outcome,
)
from coordinator.share_state.formats import key_of, topic_of
from coordinator.share_state.shard import ShareStateConfig, ShareStateShard
from kafkawire.errors import ErrorCode, KafkaError
from kraft.server.broker.coordination.runtime import CoordinatorRuntime, RuntimeContext
from kraft.server.broker.groups.wiring import led_partitions
from kraft.server.broker.shares.context import ShareContext
from kraft.server.stepping.later import resolve
from kraft.server.stepping.owned_tasks import OwnedTasks
from kraft.server.transport.messages import CallResult
from metadata.delta import MetadataDelta
from metadata.image import SHARE_GROUP_STATE
from metadata.levels import Level, allows
from replication.log_starts import delete_records
from replication.partition import LocalReplica

APPLY: Final = "shares.apply"
"""The call that carries a list of commands to a share coordinator. Its reply has the outcome of each."""
COMMANDS_PER_CALL: Final = 200


class ShareCoordinator:
    """Coordinates the share partitions whose partitions of `__share_group_state` this broker leads."""

    def __init__(self, context: ShareContext, tasks: OwnedTasks) -> None:
        number = context.configuration.number
        config = ShareStateConfig(
            number("share.coordinator.snapshot.update.records.per.snapshot"),
            number("share.coordinator.state.topic.prune.interval.ms"),
            number("share.coordinator.cold.partition.snapshot.interval.ms"),
        )
        self.write_timeout = context.configuration.seconds("share.coordinator.write.timeout.ms")
        self.runtime: CoordinatorRuntime[ShareStateShard] = CoordinatorRuntime(
            SHARE_GROUP_STATE,
            lambda _index, _epoch: ShareStateShard(config, self._topic_exists),
            RuntimeContext(
                context.clock,
                self._led_partitions,
                context.on_failure,
                self.write_timeout,
                is_isolated=context.is_isolated,
            ),
            self,
        )
        self._context = context
        self._tasks = tasks

    def _led_partitions(self) -> list[LocalReplica]:
        """Below the level of queues, a topic of that name is a client's."""
        is_internal = allows(self._context.metadata.image, Level.QUEUES)
        return led_partitions(self._context.replicas, SHARE_GROUP_STATE) if is_internal else []

    def _topic_exists(self, topic_id: bytes) -> bool:
        context = self._context
        return bool(context.replicas.topics.find(topic_id) or context.metadata.image.topics.find(topic_id))

    def apply(self, index: int, command: StateCommand | None) -> asyncio.Future[Any]:
        """Let shard `index` decide at once. The future ends when the shard's records are committed.

        `outcome_of` reads the future. None stands for an unknown command of another broker.
        """
        submit = self.runtime.submit
        observe = self.runtime.observe
        topics = self._context.metadata.image.topics
        match command:
            case WriteState(name, change):
                return submit(index, lambda shard, now, now_ms: shard.write(name, change, now, now_ms))
            case ReadState(name, leader_epoch):
                return submit(index, lambda shard, *now: shard.read(name, leader_epoch, *now))
            case ReadSummary(name):
                return observe(index, lambda shard, *_: shard.summary(name))
            case FindArchiving():
                return observe(index, lambda shard, *_: shard.find_archiving())
            case FindStarts():
                return observe(index, lambda shard, *_: shard.find_starts())
            case DeleteState(name, seen):
                return submit(index, lambda shard, *now: shard.replace(name, seen, None, *now))
            case InitializeState(name) | ResetState(name) if not topics.find(topic_of(name)):
                # Otherwise a later coordinator might not know the topic, and take it for deleted.
                return _refused(ErrorCode.UNKNOWN_TOPIC_ID)
            case InitializeState(name, start):
                return submit(index, lambda shard, *now: shard.initialize(name, start, *now))
            case ResetState(name, seen, start):
                partition = topics.partition(topic_of(name), key_of(name).partition)
                epoch = 0 if partition is None else partition.leader_epoch
                return submit(index, lambda shard, now, ms: shard.replace(name, seen, start, now, ms, epoch))
        return _refused(ErrorCode.INVALID_REQUEST)

    def apply_all(self, commands: Sequence[object]) -> asyncio.Future[CallResult]:
        """Answer APPLY. The commands are decided before the link's next message is read."""
        if not 0 < len(commands) <= COMMANDS_PER_CALL:
            raise KafkaError(ErrorCode.INVALID_REQUEST, f"a call has 1 to {COMMANDS_PER_CALL} commands")
        futures = [self.apply(*decode_command(command)) for command in commands]
        waiting = futures.copy()
        result: asyncio.Future[CallResult] = asyncio.get_running_loop().create_future()

        def advance(_: object = None) -> None:
            while waiting and waiting[-1].done():
                waiting.pop()
            if waiting:
                waiting[-1].add_done_callback(advance)
            else:
                resolve(result, CallResult([encode_outcome(outcome_of(future)) for future in futures]))

        advance()
        return result

    def metadata_changed(self, delta: MetadataDelta) -> None:
        """Follow the level of queues, and delete the share partitions of deleted topics."""
        if delta.old.features is not delta.new.features:
            self.runtime.reconcile()
        if delta.deleted_topics:
            for index in self.runtime.indices():  # a shard that is loading checks all its topics anyway
                self.runtime.notify(index, ShareStateShard.topics_deleted)

    # -- ShardObserver ----------------------------------------------------------------------------

    def loaded(self, index: int, shard: ShareStateShard) -> None:
        """Nothing to do."""

    def unloaded(self, index: int) -> None:
        """Nothing to do."""

    def committed(self, index: int, reply: Any) -> None:
        """Prune the log before the offset `reply`."""
        self._tasks.start(self._prune(index, reply))

    async def _prune(self, index: int, offset: int) -> None:
        """Sync first: a power loss must not take the new snapshots when the old ones are gone."""
        partition = self._context.replicas.get(SHARE_GROUP_STATE, index)
        shard = self.runtime.shard(index)
        if partition is None or shard is None or offset <= partition.log.start_offset:
            return
        await self._context.sync([partition])
        if self.runtime.shard(index) is shard:
            with suppress(KafkaError):  # an operator has made the topic compacted
                delete_records(partition, offset)


def _refused(code: ErrorCode) -> asyncio.Future[None]:
    future: asyncio.Future[None] = asyncio.get_running_loop().create_future()
    resolve(future, KafkaError(code))
    return future


def outcome_of(future: asyncio.Future[Any]) -> Outcome:
    """The outcome of a finished `ShareCoordinator.apply`."""
    error = future.exception()
    if isinstance(error, KafkaError):
        return error.code
    reply: Outcome = future.result()
    return reply

"""The share coordinator of one broker: runs commands on its shards, and prunes their logs.

A command is [kind, partition of `__share_group_state`, name, argument]. The call APPLY carries a list of
commands. Its reply has, for each command, an error code or the reply of the shard's method.
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from contextlib import suppress
from typing import Any, Final, TypeAlias

from coordinator.share_state.formats import key_of, topic_of
from coordinator.share_state.shard import PackedState, ShareStateConfig, ShareStateShard
from kafkawire.errors import ErrorCode, KafkaError
from kraft.server.broker.coordination.host import resolve
from kraft.server.broker.coordination.runtime import CoordinatorRuntime, RuntimeWorld
from kraft.server.broker.groups.wiring import led_partitions
from kraft.server.broker.shares.context import ShareContext
from kraft.server.stepping.owned_tasks import OwnedTasks
from kraft.server.transport.messages import CallResult
from metadata.image import SHARE_GROUP_STATE
from replication.log_starts import delete_records

WRITE, READ, SUMMARY, INITIALIZE, RESET, DELETE, WAITING_LETTERS = range(7)
"""The kinds of commands; see the methods of `ShareStateShard`. RESET and DELETE are its `replace`."""
COMMANDS_PER_CALL: Final = 200

Command: TypeAlias = tuple[int, int, bytes, Any]
Outcome: TypeAlias = int | PackedState | list[tuple[bytes, int]] | None
"""An error code, or the command's reply."""


class ShareCoordinator:
    """Coordinates the share partitions whose partitions of `__share_group_state` this broker leads."""

    def __init__(self, world: ShareContext, tasks: OwnedTasks) -> None:
        number = world.configuration.number
        config = ShareStateConfig(
            number("share.coordinator.snapshot.update.records.per.snapshot"),
            number("share.coordinator.state.topic.prune.interval.ms"),
            number("share.coordinator.cold.partition.snapshot.interval.ms"),
        )
        self.write_timeout = world.configuration.seconds("share.coordinator.write.timeout.ms")
        self.runtime: CoordinatorRuntime[ShareStateShard] = CoordinatorRuntime(
            SHARE_GROUP_STATE,
            lambda _index, _epoch: ShareStateShard(config, self._topic_exists),
            RuntimeWorld(
                world.clock,
                lambda: led_partitions(world.replicas, SHARE_GROUP_STATE),
                world.on_failure,
                self.write_timeout,
            ),
            self,
        )
        self._world = world
        self._tasks = tasks

    def _topic_exists(self, topic_id: bytes) -> bool:
        world = self._world
        return bool(world.replicas.topics.find(topic_id) or world.metadata.image.topics.find(topic_id))

    def apply(self, command: Command) -> asyncio.Future[Any]:
        """Decide at once. The future has the reply after the commit, or raises KafkaError."""
        kind, index, name, argument = command
        submit = self.runtime.submit
        if kind == WRITE:
            return submit(index, lambda shard, now, now_ms: shard.write(name, argument, now, now_ms))
        if kind == READ:
            return submit(index, lambda shard, *now: shard.read(name, argument, *now))
        if kind == SUMMARY:
            return self.runtime.observe(index, lambda shard, *_: shard.summary(name))
        if kind == WAITING_LETTERS:
            return self.runtime.observe(index, lambda shard, *_: shard.waiting_letters())
        if kind == DELETE:
            return submit(index, lambda shard, *now: shard.replace(name, argument, *now))
        # Every later coordinator then knows the topic too, and cannot take it for deleted.
        topics = self._world.metadata.image.topics
        if kind in (INITIALIZE, RESET) and topics.find(topic_of(name)):
            if kind == INITIALIZE:
                return submit(index, lambda shard, *now: shard.initialize(name, argument, *now))
            partition = topics.partition(topic_of(name), key_of(name).partition)
            epoch = 0 if partition is None else partition.leader_epoch
            return submit(index, lambda shard, now, now_ms: shard.replace(name, argument, now, now_ms, epoch))
        refused = asyncio.get_running_loop().create_future()
        resolve(
            refused, KafkaError(ErrorCode.UNKNOWN_TOPIC_ID if kind <= DELETE else ErrorCode.INVALID_REQUEST)
        )
        return refused

    def handle(self, commands: Sequence[Command]) -> asyncio.Future[CallResult]:
        """Answer APPLY. The commands are decided before the link's next message is read."""
        if not 0 < len(commands) <= COMMANDS_PER_CALL:
            raise KafkaError(ErrorCode.INVALID_REQUEST, f"a call has 1 to {COMMANDS_PER_CALL} commands")
        futures = [self.apply(each) for each in commands]
        waiting = futures.copy()
        result: asyncio.Future[CallResult] = asyncio.get_running_loop().create_future()

        def advance(_: object = None) -> None:
            while waiting and waiting[-1].done():
                waiting.pop()
            if waiting:
                waiting[-1].add_done_callback(advance)
            else:
                resolve(result, CallResult([outcome_of(each) for each in futures]))

        advance()
        return result

    def topics_deleted(self) -> None:
        """Delete the share partitions of deleted topics. A shard that is loading checks all its topics."""
        for index in self.runtime.indices():
            self.runtime.observe(index, lambda shard, *_: shard.topics_deleted())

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
        partition, shard = self._world.replicas.get(SHARE_GROUP_STATE, index), self.runtime.shard(index)
        if partition is None or shard is None or offset <= partition.log.start_offset:
            return
        await self._world.sync([partition])
        if self.runtime.shard(index) is shard:
            with suppress(KafkaError):  # an operator has made the topic compacted
                delete_records(partition, offset)


def outcome_of(future: asyncio.Future[Any]) -> Outcome:
    """The outcome of a finished `ShareCoordinator.apply`."""
    error = future.exception()
    if isinstance(error, KafkaError):
        return int(error.code)
    reply: Outcome = future.result()
    return reply

"""Carries the heads of tiered logs from leaders to followers; see `replication.tiers.heads`."""

import asyncio
import contextlib
from collections import defaultdict
from collections.abc import Mapping
from typing import Any, Final

from kafkawire.errors import ErrorCode, KafkaError
from kraft.process.events import Events
from kraft.server.broker.base import BrokerBase
from kraft.server.broker.part import Part
from kraft.server.stepping.spread import spread
from kraft.server.transport.errors import PeerError
from kraft.server.transport.messages import CallResult
from kraft.server.transport.server.handlers import Handlers
from kraft.server.transport.server.link import Link
from logstore.disk.storage import StorageError, StorageFullError
from logstore.producers.snapshots import CorruptSnapshotError
from logstore.steps import LogSteps
from replication.fetches.fetch_messages import decode_as
from replication.follower import FollowerRole
from replication.partition import LocalReplica
from replication.tiers.heads import Head, find_head, skip_head

HEAD: Final = "replica.head"
TIMEOUT: Final = 30.0


class FollowerStarts(Part):
    """Asks each leader for one head at a time. After a failure, the next refused fetch asks again."""

    def __init__(self, base: BrokerBase) -> None:
        self._base = base
        self._moved = base.replicas.outbox.moved
        self._is_due = asyncio.Event()
        self._asked: set[int] = set()
        self._events = Events("log")

    def register(self, handlers: Handlers) -> None:
        """See `Part`."""
        handlers.handle(HEAD, self._answer)

    async def _answer(self, _link: Link, value: Any) -> CallResult:
        topic_id, index, leader_epoch = decode_as(value, tuple[bytes, int, int])
        found: list[Head] = []

        def steps() -> LogSteps[None]:
            if (leader := self._base.replicas.up_to_date((topic_id, index))) is None:
                raise KafkaError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
            found.append((yield from find_head(leader, leader_epoch)))

        try:
            await spread(steps(), self._base.clock)
        except StorageError as error:
            self._base.on_failure(error)
            raise
        return CallResult(found[0]._replace(producers=b""), [found[0].producers])

    def tick(self, now: float) -> None:  # noqa: ARG002 - see `Part`
        """See `Part`."""
        if self._moved:
            self._is_due.set()

    async def run(self) -> None:
        """See `Part`."""
        async with asyncio.TaskGroup() as group:
            while True:
                await self._is_due.wait()
                self._is_due.clear()
                by_leader: dict[int, dict[LocalReplica, FollowerRole]] = defaultdict(dict)
                for replica, role in self._moved.items():
                    if role.leader_id not in self._asked:
                        by_leader[role.leader_id][replica] = role
                for leader_id, replicas in by_leader.items():
                    self._asked.add(leader_id)
                    group.create_task(self._ask_all(leader_id, replicas))

    async def _ask_all(self, leader_id: int, replicas: Mapping[LocalReplica, FollowerRole]) -> None:
        for replica, role in replicas.items():
            try:
                with contextlib.suppress(KafkaError, PeerError, CorruptSnapshotError):
                    await self._ask(replica, role)
            except StorageError as error:
                if replica.log.failed is not None or not isinstance(error, StorageFullError):
                    self._base.on_failure(error)
            self._moved.pop(replica, None)
        self._asked.remove(leader_id)

    async def _ask(self, replica: LocalReplica, role: FollowerRole) -> None:
        peer = self._base.broker_links.peer(role.leader_id)
        if replica.role is not role or peer is None or not peer.connected:
            return
        reply = await peer.call(HEAD, [*replica.key, role.epoch], timeout=TIMEOUT)
        head = decode_as(reply.value, Head)._replace(producers=bytes(reply.payload))
        if skip_head(replica, role, head):
            self._base.replicas.fetch_again(replica)
            self._events.info(
                "log.head_skipped", topic=replica.topic, partition=replica.index, offset=head.end_offset
            )

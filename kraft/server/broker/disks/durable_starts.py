"""Makes new log start offsets survive a power loss, before DeleteRecords is acknowledged.

Any replica may lead after the power loss, so each live replica syncs its log and checkpoints its start. The
manifest is not enough, because the next roll replaces it without a sync.
"""

import asyncio
import contextlib
from collections.abc import Mapping, Sequence
from typing import Any, Final

from kafkawire.errors import KafkaError
from kraft.server.broker.base import BrokerBase
from kraft.server.broker.disks.durability import Durability
from kraft.server.broker.part import Part, Stage
from kraft.server.transport.errors import PeerError
from kraft.server.transport.messages import CallResult
from kraft.server.transport.server.handlers import Handlers
from logstore.disk.storage import StorageError
from metadata.levels import Level, allows
from replication.log_starts import live_followers
from replication.partition import LocalReplica

SAVE_STARTS: Final = "log.save_starts"
CALL_TIMEOUT: Final = 10.0
RETRY_PAUSE: Final = 0.2

_Start = tuple[bytes, int, int]
"""A topic id, a partition, and its log start offset."""


class DurableStarts(Part):
    """Saves log start offsets on this broker and on its followers."""

    runs_from = Stage.STARTED

    def __init__(self, base: BrokerBase, durability: Durability) -> None:
        self._base = base
        self._durability = durability
        self._waiting: dict[LocalReplica, None] = {}
        self._has_work = asyncio.Event()
        self._written = asyncio.Event()
        """Set when the logs that are waiting now have had their turn."""

    def register(self, handlers: Handlers) -> None:
        """See `Part`."""
        handlers.handle(SAVE_STARTS, self._answer)

    async def save(self, starts: Mapping[LocalReplica, int], timeout: float) -> bool:
        """Whether all live replicas of these leaders have saved the offsets within `timeout` seconds."""
        deadline = self._base.clock.monotonic() + max(timeout, CALL_TIMEOUT)
        while not all(
            await asyncio.gather(*(self._ask(*question) for question in self._by_broker(starts).items()))
        ):
            if self._base.clock.monotonic() >= deadline:
                return False
            await asyncio.sleep(RETRY_PAUSE)
        return True

    def _by_broker(self, starts: Mapping[LocalReplica, int]) -> dict[int, list[_Start]]:
        asks_followers = allows(self._base.metadata.image, Level.RECORDED_DELETIONS)
        by_broker: dict[int, list[_Start]] = {}
        for replica, offset in starts.items():
            with contextlib.suppress(KafkaError):  # the caller reports the lost leadership
                followers = live_followers(replica.leads()) if asks_followers else []
                for broker_id in (self._base.identity.node_id, *followers):
                    by_broker.setdefault(broker_id, []).append((*replica.key, offset))
        return by_broker

    async def _ask(self, broker_id: int, starts: Sequence[_Start]) -> bool:
        if broker_id == self._base.identity.node_id:
            return await self._save_here(starts)
        if (peer := self._base.broker_links.peer(broker_id)) is None:
            return False
        try:
            return bool((await peer.call(SAVE_STARTS, starts, timeout=CALL_TIMEOUT)).value)
        except PeerError, KafkaError:
            return False

    async def _answer(self, _link: object, starts: Any) -> CallResult:
        return CallResult(await self._save_here(starts))

    async def _save_here(self, starts: Sequence[_Start]) -> bool:
        directories = self._base.directories
        unsaved: dict[LocalReplica, int] = {}
        for topic_id, index, offset in starts:
            if (replica := self._base.replicas.by_key((topic_id, index))) is None:
                return False
            if not directories.checkpoints.has_saved_start(replica, offset):
                unsaved[replica] = offset
        if unsaved:
            self._waiting |= dict.fromkeys(unsaved)
            self._has_work.set()
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(CALL_TIMEOUT):
                    await self._written.wait()
        # A full disk may have no room for a checkpoint, and DeleteRecords is its remedy.
        return all(
            directories.checkpoints.has_saved_start(replica, offset)
            or directories.reserve.volume_of(replica.log.directory).is_tight
            for replica, offset in unsaved.items()
        )

    async def run(self) -> None:
        """Write for all callers together, so that a caller that gives up interrupts no write."""
        try:
            while True:
                await self._has_work.wait()
                self._has_work.clear()
                replicas = self._waiting
                self._waiting = {}
                written = self._written
                self._written = asyncio.Event()
                with self._base.directories.states.tolerating():
                    await self._durability.syncs.sync(replicas)
                    await self._durability.write_checkpoints()
                written.set()
        except StorageError as failure:
            self._base.on_failure(failure)

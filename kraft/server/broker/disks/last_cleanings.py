"""Tells the other replicas how far a log was compacted before its topic's compaction was switched off.

Each replica compacts on its own schedule, so a slower one would keep erased values for good, and serve them
as a leader. It therefore repeats the cleaning: see `Compaction.catch_up_to`. Until then, it serves no
consumer from that range, and `replication.damaged_replicas` lets another replica lead. A replica that has
copied the compacted range adopts its leader's cleaning instead.

The metadata record the furthest cleaning, so a replica knows of it before it can lead. At level 14, a broker
instead announces its cleanings to the other brokers, for as long as it has the compacted segments.
"""

import asyncio
import contextlib
from collections import Counter
from collections.abc import Sequence
from typing import Any, Final
from uuid import UUID

from kafkawire.errors import KafkaError
from kraft.process.events import Events
from kraft.server.broker.base import BrokerBase
from kraft.server.broker.disks.log_cleaner import save_cleaned_offsets
from kraft.server.broker.part import Part, Stage
from kraft.server.stepping.pace import in_turns
from kraft.server.transport.errors import PeerError
from kraft.server.transport.messages import CallResult
from kraft.server.transport.server.handlers import Handlers
from logstore.disk.storage import StorageError
from metadata.controller.commands.all_commands import RecordCleanings
from metadata.controller.partitions.last_cleanings import new_cleanings
from metadata.delta import MetadataDelta
from metadata.levels import Level, allows
from metadata.records import LastCleaningRecord
from replication.partition import LocalReplica

CLEANED_TO: Final = "log.cleaned_to"
CALL_TIMEOUT: Final = 5.0
PAUSE: Final = 2.0
"""Seconds between two attempts."""

_VALUES_STAY: Final = "replaced and erased values stay, unless a surviving replica has compacted them"
_READS_WAIT: Final = (
    "this broker does not serve consumers from the compacted range until its cleaner has caught up"
)

_Cleaned = tuple[bytes, int, int, int]
"""A topic id, a partition, the end of its last cleaning, and the leader epoch before that offset."""


class LastCleanings(Part):
    """Records or announces the cleanings. A broker without formerly compacted logs sends nothing."""

    runs_from = Stage.UNFENCED

    def __init__(self, base: BrokerBase) -> None:
        self._base = base
        self._configured = asyncio.Event()
        self._adopted = asyncio.Event()
        self._compacted: set[bytes] = set()
        """The ids of the topics that were compacted at the last look."""
        self._events = Events("log")

    def register(self, handlers: Handlers) -> None:
        """See `Part`."""
        handlers.handle(CLEANED_TO, self._answer)

    def replica_added(self, replica: LocalReplica) -> None:
        """See `Part`."""
        if replica.log.config.compacts:
            self._compacted.add(replica.key[0])

    def metadata_changed(self, delta: MetadataDelta) -> None:
        """See `Part`."""
        if delta.new.configs is not delta.old.configs:
            self._configured.set()

    def tick(self, now: float) -> None:  # noqa: ARG002 - see `Part`
        """See `Part`."""
        if self._base.replicas.outbox.has_adopted_cleanings:
            self._adopted.set()

    async def run(self) -> None:
        """Run until cancelled."""
        async with asyncio.TaskGroup() as group:
            group.create_task(self._save_adopted())
            group.create_task(self._spread_cleanings())

    async def _save_adopted(self) -> None:
        """Keep a restart from making a copied log look uncleaned."""
        base = self._base
        while True:
            await self._adopted.wait()
            self._adopted.clear()
            base.replicas.outbox.has_adopted_cleanings = False
            try:
                await save_cleaned_offsets(base.replicas, base.directories, base.clock)
            except StorageError as failure:
                base.on_failure(failure)
            await asyncio.sleep(PAUSE)

    async def _spread_cleanings(self) -> None:
        interval = self._base.configuration.seconds("log.retention.check.interval.ms")
        while True:
            self._configured.clear()
            is_configured = await self._review_replicas()
            is_recorded = allows(self._base.metadata.image, Level.RESTORABLE_TABLES)
            is_done = await (self._record() if is_recorded else self._announce())
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(interval if is_done and is_configured else PAUSE):
                    await self._configured.wait()

    async def _review_replicas(self) -> bool:
        """Warn of the logs that may keep erased values or refuse consumers.

        Returns False if the end of a topic's compaction has yet to reach a log: settings apply in steps.
        """
        base = self._base
        was_compacted = self._compacted
        self._compacted = set()
        behind: Counter[str] = Counter()
        is_configured = True
        async for replica in in_turns(base.replicas, base.clock):
            topic_id = replica.key[0]
            if replica.log.config.compacts:
                self._compacted.add(topic_id)
                is_configured &= base.configuration.log_config(base.replicas.image, replica.topic).compacts
            elif topic_id in was_compacted:
                was_compacted.remove(topic_id)
                self._events.warning("log.compaction_ended", topic=replica.topic, effect=_VALUES_STAY)
            if replica.log.compaction.is_behind:
                behind[replica.topic] += 1
        for topic, count in behind.items():
            self._events.warning("log.cleaning_missed", topic=topic, partitions=count, effect=_READS_WAIT)
        return is_configured

    async def _record(self) -> bool:
        """Returns whether the metadata had all cleanings of this broker already."""
        base = self._base
        cleanings = [
            LastCleaningRecord(UUID(bytes=replica.key[0]), replica.index, *last)
            async for replica in in_turns(base.replicas, base.clock)
            if (last := replica.log.compaction.last_cleaning())
        ]
        if unrecorded := new_cleanings(base.metadata.image, cleanings):
            with contextlib.suppress(KafkaError):
                await base.controller.call(RecordCleanings(tuple(unrecorded)), CALL_TIMEOUT)
        return not unrecorded

    async def _announce(self) -> bool:
        """Returns whether all other replicas have caught up."""
        announcements = await self._announcements()
        return all(
            await asyncio.gather(*(self._tell(*announcement) for announcement in announcements.items()))
        )

    async def _announcements(self) -> dict[int, list[_Cleaned]]:
        base = self._base
        if not allows(base.metadata.image, Level.RECORDED_DELETIONS):
            return {}
        by_broker: dict[int, list[_Cleaned]] = {}
        async for replica in in_turns(base.replicas, base.clock):
            last = replica.log.compaction.last_cleaning()
            if last and (partition := base.replicas.topics.partition(replica.topic, replica.index)):
                for broker_id in partition.replicas:
                    by_broker.setdefault(broker_id, []).append((*replica.key, *last))
        by_broker.pop(base.identity.node_id, None)
        return by_broker

    async def _tell(self, broker_id: int, cleaned: Sequence[_Cleaned]) -> bool:
        """Returns whether that broker has caught up."""
        if (peer := self._base.broker_links.peer(broker_id)) is None:
            return False
        try:
            return bool((await peer.call(CLEANED_TO, cleaned, timeout=CALL_TIMEOUT)).value)
        except PeerError, KafkaError:
            return False

    async def _answer(self, _link: object, cleaned: Any) -> CallResult:
        base = self._base
        has_caught_up = True
        async for topic_id, index, offset, epoch in in_turns(cleaned, base.clock):
            replica = base.replicas.by_key((topic_id, index))
            if replica is None or replica.log.config.compacts or replica.high_watermark < offset:
                has_caught_up = False
            else:
                replica.log.compaction.catch_up_to(offset, epoch)
                has_caught_up &= not replica.log.compaction.is_behind
        return CallResult(has_caught_up)

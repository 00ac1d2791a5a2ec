"""Tells the controller which restored partitions have their logs, and logs the end of each restore.

Only a leader reports. A follower has its log once the follower has fetched.
"""

import asyncio
import contextlib
from typing import Final
from uuid import UUID

from kafkawire.aliases import TopicIdPartition
from kafkawire.errors import KafkaError
from kraft.process.events import Events
from kraft.server.broker.base import BrokerBase
from kraft.server.broker.part import Part, Stage
from kraft.server.stepping.pace import in_turns
from metadata.controller.commands.restore_commands import BuiltPartition, ReportBuiltLogs
from metadata.controller.decision import ITEMS_PER_STEP
from metadata.image import EMPTY_IMAGE, MetadataImage
from replication.leader import LeaderRole
from replication.partition import LocalReplica

INTERVAL: Final = 0.2
"""Seconds between reports, and as many more for each MANY_LOGS local logs."""
MANY_LOGS: Final = 1000
FOLLOWER_WAIT: Final = 300.0
"""Seconds for a running follower outside the ISR to finish its download. It then copies the leader."""
TIMEOUT: Final = 5.0


class BuildReports(Part):
    """Runs while a topic needs logs."""

    runs_from = Stage.UNFENCED

    def __init__(self, base: BrokerBase) -> None:
        self._base = base
        self._restoring: set[UUID] = set()
        self._topics = EMPTY_IMAGE.topics
        self._ended = 0
        self._led_since: dict[TopicIdPartition, float] = {}
        self._due = asyncio.Event()

    def metadata_received(self, image: MetadataImage) -> None:
        """See `Part`."""
        if image.topics is self._topics:
            return
        were_restoring = self._restoring
        self._topics = image.topics
        self._restoring = {topic.topic_id for topic, state in image.topics.restored() if state.needs_logs}
        self._ended += sum(topic_id in image.topics.by_id for topic_id in were_restoring - self._restoring)
        if self._restoring:
            self._due.set()
        elif self._ended:
            Events("restore").info("restore.finished", topics=self._ended)
            self._ended = 0

    async def run(self) -> None:
        """See `Part`."""
        base = self._base
        while True:
            await self._due.wait()
            while self._restoring:
                found = [
                    report
                    async for replica in in_turns(base.replicas, base.clock)
                    if (report := self._report(replica))
                ]
                with contextlib.suppress(KafkaError):  # the next report repeats this one
                    for at in range(0, len(found), ITEMS_PER_STEP):
                        some = tuple(found[at : at + ITEMS_PER_STEP])
                        now_ms = base.directories.expiry.now_ms()
                        await base.controller.call(ReportBuiltLogs(some, now_ms), TIMEOUT)
                await asyncio.sleep(INTERVAL * (1 + len(base.replicas) // MANY_LOGS))
            self._due.clear()
            self._led_since.clear()

    def _report(self, replica: LocalReplica) -> BuiltPartition | None:
        role = replica.role
        topic = self._topics.find(replica.key[0])
        if not isinstance(role, LeaderRole) or topic is None or not topic.awaits_log(replica.index):
            return None
        now = self._base.clock.monotonic()
        image = self._base.metadata.image
        waits_for_all_followers = now < self._led_since.setdefault(replica.key, now) + FOLLOWER_WAIT
        lacking = [broker for broker, follower in role.followers.items() if follower.end_offset < 0]
        # A follower in the ISR could be elected with an empty log, so the restore waits for that follower.
        # Another running follower gets some time, since its download costs the leader nothing.
        is_in_sync_follower_lacking = any(broker in role.maximal for broker in lacking)
        is_running_follower_lacking = any(image.is_active(broker) for broker in lacking)
        if is_in_sync_follower_lacking or (waits_for_all_followers and is_running_follower_lacking):
            return None
        built = tuple(broker for broker in role.replicas if broker not in lacking)
        return BuiltPartition(topic.topic_id, replica.index, replica.partition_epoch, built)

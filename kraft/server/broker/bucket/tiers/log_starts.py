"""Raises the log starts of the tiered partitions that this broker leads.

Followers and the next catalog take the start from the leader, as after DeleteRecords. The work has its own
task, so that a slow store never delays the retention on disk.
"""

import asyncio
from typing import Final

from kraft.process.events import Events
from kraft.server.broker.bucket.access import BucketAccess
from kraft.server.broker.disks.durability import SparedRecords
from kraft.server.broker.part import Part
from kraft.server.stepping.pace import in_turns
from logstore.disk.storage import StorageError
from logstore.remote.extents import BucketError
from logstore.remote.head_retention import retained_start
from replication.leader import LeaderRole
from replication.partition import LocalReplica
from replication.restore_grace import has_grace
from replication.tiers.heads import adopt_start

PAUSE: Final = 0.2
"""Seconds between two looks at all replicas. A failover changes roles in many steps."""
_SUBJECT: Final = "retention"


class LogStarts(Part):
    """Follows the starts of each catalog, and expires remote heads after each run of retention."""

    def __init__(self, access: BucketAccess) -> None:
        self._access = access
        self._base = access.base
        self._spared: SparedRecords | None = None
        self._is_due = asyncio.Event()
        self._events = Events("log")

    def catalog_changed(self) -> None:
        """Follow the new remote logs of the local logs."""
        self._is_due.set()

    def roles_changed(self) -> None:
        """See `Part`."""
        self._is_due.set()

    def expire(self, spared: SparedRecords) -> None:
        """Begin a run of retention. The remote head takes no disk, so it waits for unknown dead letters."""
        self._spared = spared if spared.is_complete else None
        self._is_due.set()

    async def run(self) -> None:
        """See `Part`."""
        while True:
            await self._is_due.wait()
            self._is_due.clear()
            spared = self._spared
            self._spared = None
            problem = None
            async for replica in in_turns(filter(_is_tiered, self._base.replicas), self._base.clock):
                try:
                    self._follow_catalog(replica)
                    if spared is not None and replica.log.has_remote_head:
                        await self._expire(replica, spared)
                except BucketError as error:
                    problem = problem or f"{replica.topic}-{replica.index}: {error}"
                except StorageError as error:
                    self._base.on_failure(error)
            if spared is not None:
                self._access.note_problem(_SUBJECT, problem, delays_backup=False)
            await asyncio.sleep(PAUSE)

    def _follow_catalog(self, replica: LocalReplica) -> None:
        access = self._access
        if access.has_current_catalog and (remote := access.remote_log(replica.key)) is not None:
            replica.log.recall_epochs(remote)
            adopt_start(replica, remote)

    async def _expire(self, replica: LocalReplica, spared: SparedRecords) -> None:
        role = replica.role
        log = replica.log
        config = replica.log.config
        tasks = spared.tasks
        if not isinstance(role, LeaderRole):
            return
        limit = min(replica.deletable_end(), spared.offsets.get(replica.key, log.end_offset))
        finished_end = 0 if tasks is None else tasks.finished_end(replica)
        now_ms = self._base.directories.expiry.now_ms()
        by_age = not has_grace(self._access.image, replica, now_ms)
        reading = retained_start(log, limit, now_ms, finished_end, by_age=by_age)
        start = await self._access.finish(reading, replica.key[0])
        deleted = range(log.requested_start, min(start, replica.deletable_end()))
        if deleted and replica.role is role and log.config == config:
            log.request_start(deleted.stop)
            replica.notify_watchers()
            if tasks is not None:
                tasks.note_deletion(replica, deleted)
            self._events.info(
                "log.retained", topic=replica.topic, partition=replica.index, segments=0, start=deleted.stop
            )


def _is_tiered(replica: LocalReplica) -> bool:
    return replica.log.config.remote_storage_enable or replica.log.has_remote_head

"""Compares the logs of elected replicas with the bucket; see `replication.tiers.best_copy`."""

import asyncio
from typing import Final
from uuid import UUID

from kafkawire.errors import KafkaError
from kraft.process.events import Events
from kraft.server.backoff import Backoff
from kraft.server.broker.bucket.access import BucketAccess
from kraft.server.broker.bucket.rounds.calls import Calls
from kraft.server.broker.bucket.rounds.takeover import adopt_newer_catalog
from kraft.server.broker.part import Part
from kraft.server.stepping.log_waits import until_ready
from kraft.server.stepping.pace import in_turns
from logstore.disk.storage import StorageError, StorageFullError
from logstore.producers.snapshots import CorruptSnapshotError
from logstore.remote.extents import BucketError, DamagedObjectError, MissingObjectError
from logstore.remote.producer_layers import merge_layers
from logstore.remote.remote_log import RemoteLog
from metadata.controller.commands.bucket_commands import RaiseLeaderEpoch
from replication.partition import LocalReplica
from replication.tiers import best_copy
from replication.tiers.heads import adopt_start

FIRST_PAUSE: Final = 0.1
LONGEST_PAUSE: Final = 5.0
CHECK_INTERVAL: Final = 1.0
"""Seconds between the looks at the candidates' patience."""
_SUBJECT: Final = "election"


class Candidates(Part):
    """Lets each candidate lead: after the comparison, or at the end of its patience."""

    def __init__(self, access: BucketAccess, calls: Calls) -> None:
        self._access = access
        self._base = access.base
        self._calls = calls
        self._waiting = self._base.replicas.candidates
        self._is_due = asyncio.Event()
        self._events = Events("log")

    def roles_changed(self) -> None:
        """See `Part`."""
        if self._waiting:
            self._is_due.set()

    async def run(self) -> None:
        """See `Part`."""
        async with asyncio.TaskGroup() as group:
            while True:
                await self._is_due.wait()
                watch = group.create_task(self._watch())
                backoff = Backoff(FIRST_PAUSE, LONGEST_PAUSE)
                while self._waiting:
                    await self._compare_all()
                    await asyncio.sleep(backoff.next())
                watch.cancel()
                self._is_due.clear()
                self._access.note_problem(_SUBJECT, None)

    async def _compare_all(self) -> None:
        access = self._access
        waiting = tuple(self._waiting)
        problem = None
        try:
            if access.image.bucket.url:  # the last commit may be lost, or the metadata old
                await adopt_newer_catalog(access, self._calls)
                await access.current_catalog()
            async for replica in in_turns(waiting, self._base.clock):
                problem = await self._attempt(replica) or problem
        except BucketError as error:
            problem = str(error)
        except KafkaError:  # another catalog counts now, or the controller is changing
            return
        access.note_problem(_SUBJECT, problem and f"the leaders of tiered partitions are blocked: {problem}")

    async def _attempt(self, replica: LocalReplica) -> str | None:
        """Returns the problem. Raises KafkaError."""
        try:
            await self._compare(replica)
        except (BucketError, CorruptSnapshotError, StorageError) as error:
            is_full = isinstance(error, StorageFullError) and replica.log.failed is None
            if isinstance(error, StorageError) and not is_full:
                self._base.on_failure(error)
            return f"{replica.topic}-{replica.index}: {error}"
        return None

    async def _compare(self, replica: LocalReplica) -> None:
        await _until_idle(replica)
        if (remote := self._remote_log(replica)) is None or self._candidacy(replica) is None:
            return
        if (epoch := best_copy.last_epoch(remote)) >= replica.leader_epoch:
            await self._calls.command(RaiseLeaderEpoch(UUID(bytes=replica.key[0]), replica.index, epoch))
            return
        if best_copy.is_ahead(remote, replica) and not await self._take_remote_log(replica, remote):
            return
        best_copy.take_remote_start(replica, remote)
        self._base.replicas.let_lead(replica)
        adopt_start(replica, remote)

    async def _take_remote_log(self, replica: LocalReplica, remote: RemoteLog) -> bool:
        """False if the candidacy or the catalog has changed meanwhile."""
        candidacy = self._waiting[replica]
        end = replica.log.end_offset
        is_taken = False
        producers = await self._producers(replica, remote)

        def is_current() -> bool:
            return self._candidacy(replica) is candidacy and self._remote_log(replica) == remote

        while not is_taken and is_current():
            is_taken = best_copy.take_remote_log(replica, remote, producers) is None
            await _until_idle(replica)
        if is_taken and replica.log.end_offset >= remote.end_offset:
            name = {"topic": replica.topic, "partition": replica.index}
            self._events.warning("log.taken_from_bucket", **name, local_end=end, end=remote.end_offset)
        elif is_current():
            raise StorageFullError(replica.log.directory, "No space left on device")
        return is_taken and is_current()

    async def _producers(self, replica: LocalReplica, remote: RemoteLog) -> bytes:
        try:
            return merge_layers(await self._access.read_producer_layers(remote, replica.key[0]))
        except DamagedObjectError, MissingObjectError:
            if remote.undecided_from is not None:  # its records would pass for committed
                raise
            return b""

    def _candidacy(self, replica: LocalReplica) -> best_copy.Candidacy | None:
        self._base.replicas.up_to_date(replica.key)
        return self._waiting.get(replica) if replica.log.failed is None else None

    def _remote_log(self, replica: LocalReplica) -> RemoteLog | None:
        return self._access.remote_log(replica.key) if self._access.has_current_catalog else None

    async def _watch(self) -> None:
        """End the waits in another task, since a request to the store may hang."""
        while True:
            await asyncio.sleep(CHECK_INTERVAL)
            async for replica in in_turns(tuple(self._waiting), self._base.clock):
                try:
                    self._check_patience(replica)
                except StorageError as error:
                    self._base.on_failure(error)

    def _check_patience(self, replica: LocalReplica) -> None:
        if (candidacy := self._candidacy(replica)) is None:
            return
        base = self._base
        known = self._access.remote_log(replica.key)
        remote = known if known and best_copy.is_ahead(known, replica) else self._remote_log(replica)
        is_early = base.clock.monotonic() < candidacy.since + best_copy.BRIEF_WAIT
        waits = is_early or best_copy.needs_store(replica, candidacy.image, remote)
        if not waits or not replica.log.config.remote_storage_enable:
            self._events.warning("log.not_compared", topic=replica.topic, partition=replica.index)
            base.replicas.let_lead(replica)


async def _until_idle(replica: LocalReplica) -> None:
    while (busy := replica.log.busy()) is not None:
        await until_ready(busy)

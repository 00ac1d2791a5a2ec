"""Works off the known damage. An entry ends only when a new read finds the newest restore point intact.

1. The broker that has found damage records its finding in the metadata. Each replica then keeps the records.
2. The partition's leader reads the damaged range again. If its disk has the records, the next round uploads
   them into new objects. If only a follower has the records, that follower becomes the leader.
3. After that round the leader reads the range once more. Other partitions may share the bad object, so the
   leader also scans the catalog for that object, and records its findings. Then it removes the entry.

The same reads notice each other remedy: an object that was put back, deleted records, or a deleted topic. The
backup coordinator checks the entries of partitions without a leader, and those for the entire bucket.
"""

import asyncio
import contextlib
from collections.abc import Sequence
from contextlib import aclosing
from typing import Final

from msgspec.structs import replace

from kafkawire.aliases import TopicIdPartition
from kafkawire.errors import KafkaError
from kraft.process.events import Events
from kraft.server.backoff import Backoff
from kraft.server.broker.bucket.access import BucketAccess
from kraft.server.broker.bucket.checks.scanning import (
    check_catalogs,
    first_fault,
    producers_fault,
    scan_for_objects,
    scan_objects,
)
from kraft.server.broker.bucket.rounds.calls import Calls
from kraft.server.broker.part import Part, Stage
from kraft.server.object_store.verification import Fault
from logstore.remote.extents import BucketError, UnreadableObjectError
from logstore.remote.remote_log import RemoteLog
from metadata import bucket_damage
from metadata.bucket_damage import ALL_TOPICS, with_findings
from metadata.controller.commands.bucket_commands import LeadForRepair, UpdateDamage
from metadata.levels import Level, allows
from metadata.records import BucketDamage
from replication.leader import LeaderRole
from replication.partition import LocalReplica

FIRST_PAUSE: Final = 1.0
LONGEST_PAUSE: Final = 30.0
"""Seconds between the checks of unchanged damage. A check reads only up to the first bad object."""
TAKEOVER_PAUSE: Final = 10.0
"""Seconds after its election for a repair in which a broker does not ask to lead that partition again."""
AWAITS_RESTORE_POINT: Final = "the damage is mended, but no whole restore point has followed yet"


class Mender(Part):
    """Runs the steps above for the entries that this broker is responsible for."""

    runs_from = Stage.UNFENCED

    def __init__(self, access: BucketAccess, calls: Calls) -> None:
        self._access = access
        self._calls = calls
        self._damage = access.damage
        self._elected_at: dict[TopicIdPartition, float] = {}

    def catalog_changed(self) -> None:
        """Follow the new remote logs of the local logs."""
        self.roles_changed()

    def roles_changed(self) -> None:
        """Check the damage again, as after each new catalog."""
        if self._damage.entries:
            self._damage.has_changed.set()

    async def run(self) -> None:
        """See `Part`."""
        backoff = Backoff(FIRST_PAUSE, LONGEST_PAUSE)
        while True:
            self._damage.has_changed.clear()
            with contextlib.suppress(KafkaError):  # the finding counts on this broker meanwhile
                await self._record_findings()
            await self._check_entries()
            with contextlib.suppress(KafkaError):
                await self._offer_own_copies()
            if not self._damage.entries:
                backoff.reset()
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(backoff.next() if self._damage.entries else None):
                    await self._damage.has_changed.wait()

    async def _record_findings(self) -> None:
        image = self._access.image
        findings = self._damage.unrecorded
        if findings and allows(image, Level.CHECKED_BACKUPS):
            await self._calls.command(UpdateDamage(image.bucket.url, (), findings))
            self._damage.replace_unrecorded(findings, ())

    async def _check_entries(self) -> None:
        url = self._access.image.bucket.url
        by_partition: dict[TopicIdPartition, list[BucketDamage]] = {}
        for entry in self._damage.entries:
            if entry in self._damage.unrecorded or self._is_responsible(entry):
                by_partition.setdefault((entry.topic_id.bytes, entry.partition), []).append(entry)
        for key in self._access.damaged.keys() - by_partition.keys():
            del self._access.damaged[key]
        checked: list[BucketDamage] = []
        left: list[BucketDamage] = []
        for key, entries in by_partition.items():
            with contextlib.suppress(BucketError, KafkaError):  # without an answer, the entries stay
                is_bucket_wide = key[0] == ALL_TOPICS.bytes
                found = await (self._check_bucket(entries) if is_bucket_wide else self._check(key, entries))
                if with_findings((), found) != with_findings((), entries):
                    checked += entries
                    left += found
        if checked and url == self._access.image.bucket.url:
            with contextlib.suppress(BucketError, KafkaError):
                await self._record_other_uses(checked, left)
                await self._replace(url, checked, with_findings((), left))

    async def _record_other_uses(self, checked: Sequence[BucketDamage], left: Sequence[BucketDamage]) -> None:
        """Record the damage of each partition that needs an object whose entries are about to end."""
        unnamed = {entry.object_name for entry in checked if entry.topic_id != ALL_TOPICS}
        unnamed -= {entry.object_name for entry in left}
        if unnamed:
            await scan_for_objects(self._access, unnamed)
            await self._record_findings()

    async def _offer_own_copies(self) -> None:
        """Ask to lead each partition whose lost records are on this disk, and not on the leader's.

        An entry describes the former leader's disk until the new leader has checked the range, which takes
        long if the store is slow or unavailable. Two replicas with the records would meanwhile take the
        leadership from each other without a break, so each waits for TAKEOVER_PAUSE after its election.
        """
        base = self._access.base
        own_id = base.identity.node_id
        now = base.clock.monotonic()
        self._elected_at = {key: at for key, at in self._elected_at.items() if now < at + TAKEOVER_PAUSE}
        for entry in self._damage.recorded:
            key = entry.topic_id.bytes, entry.partition
            replica = base.replicas.by_key(key)
            partition = self._access.image.topics.partition(*key)
            if replica is None or partition is None or partition.leader == own_id or key in self._elected_at:
                continue
            if own_id in partition.isr and _has_records_that_leader_lacks(replica, entry):
                image = await self._calls.command(
                    LeadForRepair(entry.topic_id, entry.partition, partition.partition_epoch, own_id)
                )
                if (changed := image.topics.partition(*key)) and changed.leader == own_id:
                    self._elected_at[key] = base.clock.monotonic()

    def _is_responsible(self, entry: BucketDamage) -> bool:
        partition = self._access.image.topics.partition(entry.topic_id.bytes, entry.partition)
        if partition is not None and partition.has_leader:
            return partition.leader == self._access.base.identity.node_id
        return bool(self._access.coordinated_url)

    async def _replace(self, url: str, checked: Sequence[BucketDamage], left: Sequence[BucketDamage]) -> None:
        if allows(self._access.image, Level.CHECKED_BACKUPS):
            await self._calls.command(UpdateDamage(url, tuple(checked), tuple(left)))
            left = ()
        self._damage.replace_unrecorded(checked, left)
        if not self._damage.entries:
            Events("broker").info("bucket.mended", url=url)

    async def _check_bucket(self, entries: Sequence[BucketDamage]) -> Sequence[BucketDamage]:
        """The entries that replace an entry for the entire bucket. Other objects may be lost as well."""
        findings = await check_catalogs(self._access, self._calls)
        if findings:
            return findings
        if len(self._damage.entries) > bucket_damage.MAX_ENTRIES:  # the list has no room yet
            return entries
        async with aclosing(scan_objects(self._access)) as scan:
            async for found in scan:
                findings += with_findings((), found)
                if len(findings) > bucket_damage.MAX_ENTRIES:
                    break
        return findings

    async def _check(self, key: TopicIdPartition, entries: Sequence[BucketDamage]) -> list[BucketDamage]:
        """The entries that are left of one partition's entries. Asks the uploader for a repair."""
        access = self._access
        catalog = await access.current_catalog()
        remote = access.remote_log(key)
        if remote is None:
            return list(entries)
        replica = access.base.replicas.by_key(key)
        leader = replica if replica is not None and isinstance(replica.role, LeaderRole) else None
        local_start = 0 if leader is None else _offloaded_end(leader)
        faults = await self._faults(key, remote, entries, local_start)
        repairable = [fault for fault in faults if fault.start_offset >= local_start]
        if leader is not None and repairable and await self._would_upload_help(min(repairable)):
            access.damaged[key] = min(repairable).start_offset
        else:
            access.damaged.pop(key, None)
        if not faults and catalog is not None and not catalog.name.is_whole:
            return [replace(entries[0], start_offset=0, end_offset=0, reason=AWAITS_RESTORE_POINT)]
        return [BucketDamage(entries[0].topic_id, key[1], *fault, local_start) for fault in faults]

    async def _would_upload_help(self, fault: Fault) -> bool:
        try:
            await self._access.check_replaceable(fault.object_name)
        except BucketError as error:  # the upload reports any other failure
            return not isinstance(error, UnreadableObjectError)
        return True

    async def _faults(
        self, key: TopicIdPartition, remote: RemoteLog, entries: Sequence[BucketDamage], local_start: int
    ) -> list[Fault]:
        """The ranges that still count as damaged: each from its first bad object to its former end.

        A range is split at the leader's `local_start`, since only the later part can be uploaded again.
        """
        faults = []
        for entry in entries:
            only_in_bucket = range(entry.start_offset, min(entry.end_offset, local_start))
            on_disk = range(max(entry.start_offset, local_start), entry.end_offset)
            for offsets, not_before in ((only_in_bucket, 0), (on_disk, local_start)):
                if not offsets:
                    continue
                fault = await first_fault(self._access, key, remote, offsets, not_before=not_before)
                if fault is not None:
                    faults.append(fault._replace(end_offset=max(fault.end_offset, offsets.stop)))
        of_producers = await producers_fault(self._access, key, remote)
        return faults if of_producers is None else [*faults, of_producers]


def _has_records_that_leader_lacks(follower: LocalReplica, entry: BucketDamage) -> bool:
    """Whether the leader has offloaded some of the lost records, and the follower has offloaded none."""
    first_lost = max(entry.start_offset, follower.log.start_offset)
    return _offloaded_end(follower) <= first_lost < min(entry.end_offset, entry.leader_start)


def _offloaded_end(replica: LocalReplica) -> int:
    """The offset below which a replica has its records only in the bucket; 0 without such records."""
    return replica.log.local_start_offset if replica.log.has_remote_head else 0

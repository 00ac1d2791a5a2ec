"""Gives a planned end a last round: the deletion of a topic, and the stop of a broker.

1. The leaders say how far their partitions are committed now. If the catalog has all that, nothing waits.
2. The backup coordinator is asked for a round at once, as by `kraft backups create`.
3. The wait ends when a catalog has those records. The catalog need not be whole, so a partition of another
   topic delays nothing. At the latest, the wait ends after `backup.last.round.timeout.ms`.
   Known damage counts as missing, since a disk may have the last good copy.
4. The log event `backup.incomplete` names the records that are still missing. The end itself never fails.

A broker that stops cannot know whether the entire cluster stops. It waits for the partitions of all brokers,
since the other brokers may need it for their round: as the backup coordinator, or as a voter.
"""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Collection, Iterable
from math import inf
from typing import Final, NamedTuple

from kafkawire.aliases import TopicIdPartition
from kafkawire.errors import KafkaError
from kraft.process.events import Events
from kraft.server.broker.bucket.access import BucketAccess
from kraft.server.broker.bucket.rounds.authority import authority_to_save
from kraft.server.broker.bucket.rounds.calls import CREATE, POLL, Calls, Poll, serving_brokers
from kraft.server.broker.bucket.rounds.round import restores_alike
from kraft.server.broker.part import Part
from logstore.remote.extents import BucketError
from metadata.bucket_damage import ALL_TOPICS
from metadata.configs.bucket_keys import LAST_ROUND_TIMEOUT
from metadata.controller.settings.tiering import is_left_out
from metadata.image import TopicImage
from metadata.records import BucketDamage
from replication.backups.catalog import Catalog
from replication.backups.moments import Obstacle, judge
from replication.backups.partition_snapshots import PartitionSnapshot
from replication.backups.rounds import coordinator_of

POLL_TIMEOUT: Final = 1.5
"""Seconds for the leaders' replies. A silent broker must not use up the time of the other brokers."""
RETRY_PAUSE: Final = 0.2
CHECK_INTERVAL: Final = 0.02
NO_WAIT_FOR: Final = 30.0
"""Seconds after a wait without any new catalog, in which no further deletion waits for the same store."""


class _Committed(NamedTuple):
    """The partitions' committed offsets, and a reason for each partition whose offsets are unknown."""

    known: dict[TopicIdPartition, PartitionSnapshot]
    unknown: dict[TopicIdPartition, str]


class LastRounds(Part):
    """The last rounds that this broker asks for."""

    def __init__(self, access: BucketAccess, calls: Calls) -> None:
        self._access = access
        self._base = access.base
        self._calls = calls
        self._events = Events("broker")
        self._stalled_number = 0
        """The number of the catalog that did not come during the last wait."""
        self._stalled_at = -inf

    async def before_deletion(self, topics: Collection[TopicImage], most_seconds: float) -> dict[bytes, str]:
        """Wait for the topics' records. Returns a line for each topic whose records may be missing, by id."""
        deadline = self._deadline(most_seconds)
        committed = await self._ask_leaders(topics)

        async def has_all(_: Catalog | None) -> bool:
            return not any(self._missing(key, snapshot) for key, snapshot in committed.known.items())

        now = self._base.clock.monotonic()
        has_no_new_catalog = self._access.image.bucket.next_number == self._stalled_number
        is_store_stalled = has_no_new_catalog and now < self._stalled_at + NO_WAIT_FOR
        if not is_store_stalled:
            await self._wait_for_catalog(has_all, topics, deadline)
        lines = {}
        for topic in topics:
            if line := self._describe_missing(topic, committed):
                self._events.warning("backup.incomplete", topic=topic.name, reason=line)
                lines[topic.topic_id.bytes] = line
        return lines

    async def before_stop(self) -> None:
        """Wait for the records and the metadata of the entire cluster."""
        deadline = self._deadline(inf)
        topics = list(self._access.image.topics)
        committed = await self._ask_leaders(topics)

        async def has_all(catalog: Catalog | None) -> bool:
            if catalog is None or any(
                self._missing(key, snapshot) for key, snapshot in committed.known.items()
            ):
                return False
            access = self._access
            if catalog.authority != await authority_to_save(access, catalog):
                return False
            return await asyncio.to_thread(restores_alike, catalog, access.image, access.secrets_key)

        if not await self._wait_for_catalog(has_all, topics, deadline):
            self._events.warning(
                "backup.incomplete",
                reason=f"the last changes did not reach the bucket within {LAST_ROUND_TIMEOUT}",
                advice="Brokers that keep running will upload them. Otherwise the next start does.",
            )
        if self._damage_of(topics):
            self._events.warning(
                "backup.incomplete", reason="the backup has known damage", advice="Keep the disks."
            )

    async def close(self) -> None:
        """Name the records that no running broker will upload. Producers may have gone on until now."""
        image = self._access.image
        local_id = self._base.identity.node_id
        missing: dict[str, int] = {}
        if image.bucket.url:
            for replica in self._base.replicas:
                partition = image.topics.partition(*replica.key)
                if partition is None or (partition.has_leader and partition.leader != local_id):
                    continue
                snapshot = PartitionSnapshot(
                    replica.leader_epoch, replica.log.start_offset, replica.high_watermark
                )
                if records := self._missing(replica.key, snapshot):
                    missing[replica.topic] = missing.get(replica.topic, 0) + records
        if missing:
            self._events.warning(
                "backup.incomplete",
                reason=f"this broker stops with {_records(sum(missing.values()))} that the bucket lacks",
                topics=",".join(sorted(missing)[:10]),
                advice="Keep the disks. The next start uploads the records.",
            )

    def _deadline(self, most_seconds: float) -> float:
        configured = self._base.configuration.current(self._access.image, LAST_ROUND_TIMEOUT) / 1000
        return self._base.clock.monotonic() + min(configured, most_seconds)

    async def _ask_leaders(self, topics: Collection[TopicImage]) -> _Committed:
        """The partitions' committed offsets. The ticket lets leaders first commit what they acknowledged."""
        image = self._base.replicas.image
        topic_ids = {topic.topic_id.bytes for topic in topics}
        leaders = {partition.leader for topic in topics for partition in topic.partitions}
        asked = leaders.intersection(serving_brokers(image))
        polls = dict.fromkeys(asked, Poll(image.offset, self._access.token()))
        replies, _ = await self._calls.ask_each(POLL, polls, POLL_TIMEOUT)
        notes = {broker_id: reply.notes for broker_id, reply in replies.items()}
        snapshot = await self._base.turns.finish(judge(image, notes, held=notes.keys()))
        obstacles = snapshot.behind | {
            key: Obstacle.UNCOMMITTED for reply in replies.values() for key in reply.uncommitted
        }
        committed = _Committed({}, {})
        for snapshots in snapshot.by_leader.values():
            committed.known.update((key, found) for key, found in snapshots.items() if key[0] in topic_ids)
        for key, obstacle in obstacles.items():
            partition = image.topics.partition(*key)
            # A partition that is being restored has no records beyond those in the bucket.
            if key[0] in topic_ids and partition is not None and obstacle is not Obstacle.RESTORING:
                committed.unknown[key] = obstacle.value.format(partition.leader)
        return committed

    def _missing(self, key: TopicIdPartition, snapshot: PartitionSnapshot) -> int:
        """The committed offsets of a partition that the loaded catalog lacks."""
        image = self._access.image
        topic = image.topics.find(key[0])
        if topic is not None and is_left_out(image.configs.topic(topic.name)):
            return 0
        remote = self._access.remote_log(key)
        uploaded_end = 0 if remote is None else remote.end_offset
        return max(0, snapshot.end_offset - max(uploaded_end, snapshot.start_offset))

    def _damage_of(self, topics: Collection[TopicImage]) -> list[BucketDamage]:
        """The known damage to the topics' records."""
        entries = [entry for entry in self._access.damage.entries if entry.start_offset < entry.end_offset]
        topic_ids = {ALL_TOPICS, *(topic.topic_id for topic in topics)} if entries else set()
        return [entry for entry in entries if entry.topic_id in topic_ids]

    def _describe_missing(self, topic: TopicImage, committed: _Committed) -> str:
        keys = [(topic.topic_id.bytes, index) for index in range(len(topic.partitions))]
        records = sum(self._missing(key, committed.known[key]) for key in keys if key in committed.known)
        unknown = [key for key in keys if key in committed.unknown]
        lines = []
        if records:
            lines.append(
                f"the backup lacks the topic's last {_records(records)}, whose upload did not finish"
            )
        if unknown:
            partitions = _listed(str(index) for _, index in unknown)
            reason = committed.unknown[unknown[0]]
            lines.append(f"the backup may lack the last records of partition {partitions}: {reason}")
        if damage := self._damage_of([topic]):
            indexes = sorted({entry.partition for entry in damage if entry.topic_id != ALL_TOPICS})
            place = f" in partition {_listed(map(str, indexes))}" if indexes else ""
            lines.append(f"the backup has known damage{place}")
        return "; ".join(lines)

    async def _wait_for_catalog(
        self,
        has_all: Callable[[Catalog | None], Awaitable[bool]],
        topics: Collection[TopicImage],
        deadline: float,
    ) -> bool:
        """Ask for rounds until a catalog `has_all`, and the leaders have mended the topics' known damage.

        Returns whether a catalog `has_all` by the deadline.
        """
        access = self._access
        now = self._base.clock.monotonic

        def awaits_repair() -> bool:
            return any(entry.end_offset > entry.leader_start for entry in self._damage_of(topics))

        checked = access.catalog
        is_saved = await has_all(checked)
        if is_saved and not awaits_repair():
            return True
        first_number = access.image.bucket.next_number
        request = asyncio.create_task(self._request_restore_point())
        try:
            async with asyncio.timeout(max(0.0, deadline - now())):
                while access.image.bucket.url:
                    await asyncio.sleep(CHECK_INTERVAL)
                    catalog = await self._current_catalog()
                    if catalog is not None and request.done() and catalog.name.number >= request.result():
                        is_saved = True
                    elif not is_saved and catalog is not checked:
                        is_saved = await has_all(catalog)
                    checked = catalog
                    if is_saved and not awaits_repair():
                        break
                    if is_saved and request.done():  # that round may have begun before the leader's repair
                        await asyncio.sleep(RETRY_PAUSE)
                        request = asyncio.create_task(self._request_restore_point())
        except TimeoutError:
            if access.image.bucket.next_number == first_number:
                self._stalled_number = first_number
                self._stalled_at = now()
            return is_saved
        finally:
            request.cancel()
        return True

    async def _current_catalog(self) -> Catalog | None:
        try:
            return await self._access.current_catalog()
        except BucketError:
            await asyncio.sleep(RETRY_PAUSE)
            return self._access.catalog

    async def _request_restore_point(self) -> int:
        """Keep asking the coordinator. Returns the number of a whole point that has all changes so far."""
        ticket = ""
        while True:
            coordinator = coordinator_of(self._access.image)
            with contextlib.suppress(KafkaError):
                created = await self._calls.ask(-1 if coordinator is None else coordinator, CREATE, ticket)
                if created.restore_point is not None:
                    return created.restore_point.number
                ticket = created.ticket
            await asyncio.sleep(RETRY_PAUSE)


def _records(count: int) -> str:
    return f"{count:,} record{'' if count == 1 else 's'}"


def _listed(items: Iterable[str], most: int = 5) -> str:
    texts = list(items)
    rest = f" and {len(texts) - most} more" if len(texts) > most else ""
    return ", ".join(texts[:most]) + rest

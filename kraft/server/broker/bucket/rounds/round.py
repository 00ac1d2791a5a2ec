"""One round: the backup coordinator's attempt to write the next catalog. See docs/design/bucket.md.

1. Poll the brokers. If nothing has changed since the last catalog, the round ends.
2. Take a snapshot point: the high watermarks of all partitions at one moment.
3. Let each leader upload its records up to that point.
4. Put the catalog, which lists the uploaded objects.
5. Let the controller commit the catalog's name.

Throughout this module, `before` is the committed catalog that the new catalog follows.
"""

import asyncio
from collections.abc import Mapping
from typing import Final, NamedTuple

import msgspec
from msgspec.structs import replace

from kafkawire.aliases import TopicIdPartition
from kafkawire.errors import ErrorCode, KafkaError
from kraft.process.events import Events
from kraft.server.broker.bucket.access import BucketAccess
from kraft.server.broker.bucket.checks.scanning import scan_restored_logs
from kraft.server.broker.bucket.rounds.announcing import announce
from kraft.server.broker.bucket.rounds.authority import authority_to_save
from kraft.server.broker.bucket.rounds.calls import (
    POLL,
    REMAINS,
    UPLOAD,
    Calls,
    Poll,
    Polled,
    Upload,
    serving_brokers,
)
from kraft.server.broker.bucket.rounds.catalog_room import CatalogRoom
from kraft.server.broker.bucket.rounds.dropped_records import dropped_ranges, keep_dropped_records
from kraft.server.broker.bucket.rounds.lost_catalog import check_covers, earlier_catalog, is_lost
from kraft.server.broker.bucket.rounds.member import UPLOAD_BUDGET
from kraft.server.broker.bucket.rounds.snapshot_taker import SnapshotTaker
from kraft.server.broker.bucket.rounds.takeover import adopt_newer_catalog
from kraft.server.broker.bucket.upkeep.deletion_guard import DeletionGuard
from kraft.server.broker.bucket.upkeep.repacking import Repacked, Repacking
from kraft.server.object_store.catalog_writing import encode_with_base
from kraft.server.object_store.secrets import metadata_of, split_metadata
from kraft.server.stepping.pace import in_turns
from logstore.remote.extents import BucketError, DamagedObjectError, MissingObjectError
from logstore.remote.remote_log import RemoteLog
from metadata.configs.bucket_keys import SECRETS_KEY
from metadata.controller.bucket.urls import dependent_topic
from metadata.controller.commands.bucket_commands import CommitCatalog, ConfirmMetadata
from metadata.controller.settings.tiering import is_tiered
from metadata.image import MetadataImage
from metadata.levels import Level, allows
from replication.backups import rounds
from replication.backups.catalog import Catalog, CatalogTopic, decode_catalog, encode_catalog
from replication.backups.deleted_topics import deleted_topics
from replication.backups.lineage import successor_mark
from replication.backups.moments import Notes, Obstacle, SnapshotPoint, judge
from replication.backups.names import CatalogName, data_name
from replication.backups.topic_defaults import static_defaults

UPLOAD_TIMEOUT: Final = UPLOAD_BUDGET + 155
SNAPSHOT_PAUSES: Final = (0.1, 0.4)
"""Seconds before each new attempt at a snapshot point that an election or a slow broker has spoilt."""

_REMOTE_LOG: Final = msgspec.msgpack.Decoder(RemoteLog)


class Result(NamedTuple):
    """The outcome of a round."""

    is_current: bool = False
    """Whether the newest whole catalog has all that was committed when the round began."""
    lags: tuple[rounds.Lag, ...] = ()
    """The partitions that are behind, or have not committed all that was acknowledged before the ticket."""
    has_backlog: bool = False
    """Whether an upload has run out of time, so that the next round should begin at once."""


class RoundRunner:
    """Runs the rounds of one backup coordinator, one at a time."""

    def __init__(
        self, access: BucketAccess, calls: Calls, repacking: Repacking, guard: DeletionGuard
    ) -> None:
        self._access = access
        self._base = access.base
        self._calls = calls
        self._repacking = repacking
        self._guard = guard
        self._room = CatalogRoom(access)
        self._snapshots = SnapshotTaker(access, calls)
        self._saved: tuple[CatalogName, str | None, MetadataImage | None] | None = None
        """A catalog, with the secrets key and the restorable metadata that it is known to match.

        A lost catalog has None for both. Nothing matches that, so the next round writes a new catalog.
        """
        self._clock_error_ms = 0
        self._has_adopted = False
        self._has_left_clone = False
        """Whether the last catalog was written while a clone was seen, so that the two histories differ."""
        self._least_number = 0
        """The first number beyond the catalogs of a clone."""
        self._failed_number: int | None = None
        """The number of the last catalog that was announced and not committed. The store may have it."""
        self.problems: dict[str, str] = {}
        """The last round's lines, by subject."""
        self.absences: dict[str, str] = {}
        """The same for the brokers that have not replied."""

    async def run(self, ticket: str) -> Result:
        """One round. A `ticket` means that somebody waits for the point. Raises BucketError, KafkaError."""
        access = self._access
        finish = self._base.turns.finish
        self.problems = {}
        self.absences = {}
        self._has_left_clone &= self._guard.sees_clone
        if ticket:  # the point must have each change of the metadata from before the request
            await self._calls.command(ConfirmMetadata())
            await self._guard.look()
        await access.check_marker(again=bool(ticket))
        before = await self._predecessor()
        image = access.image
        polled = await self._poll(image, ticket)
        self._check_time(before)
        has_uploads = any(reply.has_work for reply in polled.values())

        # An idle cluster relies on its last catalog. With a reason for doubt, check that the object exists.
        has_silent_broker = len(polled) < len(serving_brokers(image))
        is_doubted = bool(ticket) or has_silent_broker or access.damage.names(image.bucket.catalog)
        if before and is_doubted and not has_uploads and await is_lost(access, str(before.name)):
            self._saved = before.name, None, None

        # The polled offsets are not from one moment. They only show whether a new catalog is worth a hold.
        notes = {broker_id: reply.notes for broker_id, reply in polled.items()}
        snapshot = await finish(judge(image, notes, held=notes.keys()))
        has_backlog = False
        number = image.bucket.next_number
        if image.bucket.announced:
            self._failed_number = max(number, self._least_number)
        has_work = has_uploads or self._repacking.has_work
        if before is None or has_work or await self._needs_successor(before, number, snapshot):
            snapshot, time_ms = await self._take_snapshot(notes, image.offset)
            has_backlog = await self._save(before, number, snapshot, time_ms)

        is_current = rounds.is_whole(snapshot, before)
        for reply in polled.values():
            for key in reply.uncommitted:
                if snapshot.image.topics.partition(*key):
                    snapshot.behind[key] = Obstacle.UNCOMMITTED
        return Result(is_current, await finish(rounds.lags(snapshot)), has_backlog)

    async def _needs_successor(self, before: Catalog, number: int, snapshot: SnapshotPoint) -> bool:
        """Whether the catalog `number` is needed even if no remote log has changed."""
        # A restore takes the highest number, which must be this cluster's and not a clone's.
        is_below_clone = number < self._least_number
        # The objects of a kept point can expire only once a catalog has their number.
        is_used_by_kept_point = number <= self._repacking.used_number
        # If this cluster stayed idle, the clone's catalogs would look like its successors after a restart.
        must_leave_clone = self._guard.sees_clone and not self._has_left_clone
        # A restore would take a failed attempt, whose changes may have been undone since. So a later catalog
        # takes the attempt's number. The attempt can expire only once a further catalog has a higher number.
        follows_failed_attempt = self._failed_number is not None and number <= self._failed_number + 1
        if (
            is_below_clone
            or follows_failed_attempt
            or must_leave_clone
            or is_used_by_kept_point
            or rounds.is_newly_whole(snapshot, before)
        ):
            return True
        return not await self._has_metadata(before, snapshot.image)

    async def _take_snapshot(self, polled: Mapping[int, Notes], offset: int) -> tuple[SnapshotPoint, int]:
        """A snapshot point and its time. Tries again if only a brief obstacle would make it partial."""
        snapshot, time_ms = await self._snapshots.take(polled, offset)
        for pause in SNAPSHOT_PAUSES:
            if rounds.is_worth_retaking(snapshot):
                await asyncio.sleep(pause)
                snapshot, time_ms = await self._snapshots.take(polled, offset)
        return snapshot, time_ms

    async def _predecessor(self) -> Catalog | None:
        """The catalog from which this round goes on: the committed one, or a substitute if that is lost."""
        access = self._access
        if not self._has_adopted:
            self._least_number = await adopt_newer_catalog(access, self._calls)
            self._has_adopted = True
        image = access.image
        try:
            return await access.current_catalog()
        except (MissingObjectError, DamagedObjectError) as error:
            if not await is_lost(access, image.bucket.catalog):
                raise
            await self._replace_lost(image)
            Events("broker").warning("backup.restarted", reason=str(error))
        return await access.current_catalog()

    async def _replace_lost(self, image: MetadataImage) -> None:
        """Find a substitute for the committed catalog, by the three cases of `lost_catalog`."""
        lost = image.bucket.catalog
        number = image.bucket.next_number
        finish = self._base.turns.finish
        remains, _ = await self._calls.ask_each(REMAINS, dict.fromkeys(serving_brokers(image), lost))
        copies = [reply.catalog for reply in remains.values() if reply.catalog]
        if copies:
            copy = await asyncio.to_thread(decode_catalog, lost, copies[0])
            self._access.offer(copy)
            self._saved = copy.name, None, None
        elif dependent_topic(image) is None:  # without a catalog, all logs are uploaded again
            await self._calls.command(CommitCatalog(expected=number, catalog="", next_number=number + 1))
        else:  # a partial catalog repeats the earlier remote logs, and has each partition behind
            earlier = await earlier_catalog(self._access, image)
            check_covers(earlier, image, remains)
            snapshot = await finish(judge(image, {}, ()))
            remote_log = earlier.remote_log if earlier else lambda _: None
            topics = await finish(rounds.catalog_topics(snapshot, earlier, remote_log))
            time_ms = earlier.name.time_ms if earlier else self._base.directories.expiry.now_ms()
            await self._write(
                earlier, CatalogName(number, time_ms, self._access.token(), False), image, topics
            )

    async def _poll(self, image: MetadataImage, ticket: str) -> dict[int, Polled]:
        polls = dict.fromkeys(serving_brokers(image), Poll(image.offset, ticket))
        polled, failures = await self._calls.ask_each(POLL, polls)
        self._note_failures(failures)
        now_ms = self._base.directories.expiry.now_ms()
        leads = {
            image.brokers[broker_id].machine: reply.now_ms - now_ms for broker_id, reply in polled.items()
        }
        self._clock_error_ms = rounds.clock_error_ms(list(leads.values()))
        if not self._access.secrets_key and any(reply.has_secrets_key for reply in polled.values()):
            self.problems["secrets"] = f"this broker writes the catalogs, and lacks the others' {SECRETS_KEY}"
        return polled

    def _note_failures(self, failures: Mapping[int, str]) -> None:
        for broker_id, cause in sorted(failures.items()):
            self.absences[f"broker {broker_id}"] = (
                f"broker {broker_id} does not take part in the backup: {cause}"
            )

    async def _has_metadata(self, catalog: Catalog, image: MetadataImage) -> bool:
        """Whether the catalog has all settings that a catalog of `image` would have."""
        if catalog.defaults != static_defaults(self._base.configuration.layers(image)):
            return False
        if catalog.authority != await authority_to_save(self._access, catalog):
            return False
        key = self._access.secrets_key
        saved = self._saved
        if saved is None or saved[0] != catalog.name:
            is_alike = await asyncio.to_thread(restores_alike, catalog, image, key)
        else:
            _, saved_key, known = saved
            is_alike = known is not None and saved_key == key and rounds.restore_alike(known, image)
        if is_alike:  # the next comparison covers only the changes since
            self._saved = catalog.name, key, image
        return is_alike

    async def _save(self, before: Catalog | None, number: int, snapshot: SnapshotPoint, time_ms: int) -> bool:
        """Upload up to the snapshot point, and write the catalog `number` unless it would repeat `before`.

        Returns whether a backlog is left: some log has made progress, and was still unfinished when the
        upload's time ran out. An upload that fails outright is no backlog, and is retried after a pause.
        """
        began = self._base.clock.monotonic()
        async with self._room.set_aside(number, before) as has_room:
            logs = await self._upload(number, snapshot) if has_room else self._skip_upload(snapshot)
            is_late = self._base.clock.monotonic() - began >= UPLOAD_BUDGET
            topics = await self._base.turns.finish(
                rounds.catalog_topics(
                    snapshot, before, lambda key: logs.get(key) or self._access.remote_log(key)
                )
            )
            repacked = await self._repacking.step(number, topics) if has_room else Repacked(topics)
        topics = repacked.topics
        # Only a catalog of this number lets the objects of a failed upload expire, which may fill the bucket.
        may_have_orphans = self._room.was_held and Obstacle.NOT_UPLOADED in snapshot.behind.values()
        has_new_logs = rounds.has_progress(before, topics)
        if (
            before is None
            or has_new_logs
            or may_have_orphans
            or await self._needs_successor(before, number, snapshot)
        ):
            name = CatalogName(
                number, self._time(before, time_ms), self._access.token(), rounds.is_whole(snapshot, before)
            )
            dropped = list(dropped_ranges(before, logs, snapshot.image)) if before else []
            if before and dropped:
                await keep_dropped_records(self._access, self._calls, before, dropped)
            await self._write(before, name, snapshot.image, topics)
        self._repacking.confirm(repacked)
        return is_late and any(snapshot.behind.get(key) is Obstacle.NOT_UPLOADED for key in logs)

    def _skip_upload(self, snapshot: SnapshotPoint) -> dict[TopicIdPartition, RemoteLog]:
        """Leave the last free bytes to the catalog, which may drop a deleted topic."""
        self.problems["room"] = f"{snapshot.image.bucket.url} is full, so nothing is uploaded"
        for snapshots in snapshot.by_leader.values():
            snapshot.behind.update(dict.fromkeys(snapshots, Obstacle.NOT_UPLOADED))
        return {}

    async def _upload(self, number: int, snapshot: SnapshotPoint) -> dict[TopicIdPartition, RemoteLog]:
        """The changed remote logs. Adds the unfinished partitions to those that are behind."""
        uploads = {leader: Upload(number, snapshots) for leader, snapshots in snapshot.by_leader.items()}
        replies, failures = await self._calls.ask_each(UPLOAD, uploads, UPLOAD_TIMEOUT)
        self._note_failures(failures)
        for leader, snapshots in snapshot.by_leader.items():
            unfinished = replies[leader].unfinished if leader in replies else snapshots
            snapshot.behind.update(dict.fromkeys(unfinished, Obstacle.NOT_UPLOADED))
        encoded = (item for reply in replies.values() for item in reply.logs.items())
        return {key: _REMOTE_LOG.decode(data) async for key, data in in_turns(encoded, self._base.clock)}

    def _time(self, before: Catalog | None, own_ms: int) -> int:
        """The catalog's time: that of most brokers' clocks, and always after the predecessor's time."""
        return max(own_ms - self._clock_error_ms, before.name.time_ms + 1 if before else 0)

    def _check_time(self, before: Catalog | None) -> None:
        now_ms = self._base.directories.expiry.now_ms() - self._clock_error_ms
        if before and before.name.time_ms - now_ms > rounds.CLOCK_TOLERANCE_MS:
            self.problems["clock"] = (
                "the newest catalog is ahead of the brokers' clocks, so new restore points keep its time, "
                "and expire late. Check the clocks. If they are right, choose restore points by number, or "
                "begin a new backup at another URL"
            )

    async def _write(
        self,
        before: Catalog | None,
        name: CatalogName,
        image: MetadataImage,
        topics: dict[bytes, CatalogTopic],
    ) -> None:
        """Put a catalog, and commit it. Its number skips past the catalogs of a clone, if there are any."""
        access = self._access
        key = self._access.secrets_key
        expected = name.number
        token = successor_mark(image.bucket) + name.token
        name = name._replace(number=max(expected, self._least_number), token=token)
        saved = rounds.without_pending(image, topics)
        metadata, secrets = await asyncio.to_thread(split_metadata, saved, key)
        cluster_id = self._base.identity.cluster_id
        deleted = deleted_topics(before, saved.topics.by_name, image.bucket.expired_below)
        defaults = static_defaults(self._base.configuration.layers(image))
        catalog = Catalog(
            name=name,
            cluster_id=cluster_id,
            topics=topics,
            metadata=metadata,
            secrets=secrets,
            origins=rounds.origins(image),
            deleted=deleted,
            defaults=defaults,
        )
        catalog = replace(catalog, authority=await authority_to_save(access, before))
        catalog = replace(catalog, repacked_ms=self._repacking.repacked_ms(before, name.time_ms))
        restored_logs = rounds.added_restored_logs(image, before, catalog)
        await scan_restored_logs(access, restored_logs, name.number)
        store = await access.store()
        async with self._room.storing(catalog):
            catalog, data = await self._encode(catalog, before, image)
        # Expiry assumes that a catalog needs only the old objects that the preceding number needs too. Each
        # exception is a revival, whose objects expiry looks up separately.
        skips_numbers = name.number != expected
        follows_earlier_catalog = before is not None and str(before.name) != image.bucket.catalog
        is_revival = bool(restored_logs) or skips_numbers or follows_earlier_catalog
        commit = CommitCatalog(
            expected=expected,
            catalog=str(name),
            next_number=name.number + 1,
            restore_point=str(name) if name.is_whole else "",
            revives=is_revival,
            expired_below=image.bucket.expired_below,
        )
        _check_left_out(await announce(self._calls, image, commit), topics)
        async with self._room.storing(catalog):
            await access.late_puts.put_catalog(store, name, data, revives=commit.revives)
        _check_left_out(access.image, topics)
        self._room.stored(name)
        access.offer(catalog)
        self._saved = name, key, image
        await self._calls.command(commit)
        self._has_left_clone = self._guard.sees_clone

    async def _encode(
        self, catalog: Catalog, before: Catalog | None, image: MetadataImage
    ) -> tuple[Catalog, bytes]:
        """The catalog with its base, if it has one, and the bytes of its object."""
        if not allows(image, Level.CHECKED_BACKUPS):
            return catalog, await asyncio.to_thread(encode_catalog, catalog)
        old_base = None if before is None else before.base
        new_base_name = data_name(catalog.name.number, self._access.token())
        return await encode_with_base(await self._access.store(), catalog, old_base, new_base_name)


def _check_left_out(image: MetadataImage, topics: Mapping[bytes, CatalogTopic]) -> None:
    """Raise KafkaError if the catalog would leave out a topic that has become tiered during the round.

    The replicas may already have offloaded the records that the committed catalog has of that topic.
    """
    for topic in topics.values():
        if topic.left_out_ends is not None and is_tiered(image.configs.topic(topic.name)):
            raise KafkaError(ErrorCode.INVALID_UPDATE_VERSION, "a topic has become tiered during the round")


def restores_alike(catalog: Catalog, image: MetadataImage, key: str | None) -> bool:
    """Whether a catalog of `image` would restore the same metadata."""
    metadata, secrets = split_metadata(image, key)
    try:
        saved = metadata_of(catalog, key)
    except BucketError:  # the key has changed
        return False
    fresh = metadata_of(replace(catalog, metadata=metadata, secrets=secrets), key)
    return rounds.restore_alike(saved, fresh)

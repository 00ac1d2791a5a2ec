"""One round: poll, cut, upload, put the catalog, commit. An idle cluster's round ends after the poll."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from typing import Final, NamedTuple

import msgspec
from msgspec.structs import replace

from kafkawire.aliases import TopicIdPartition
from kraft.process.events import Events
from kraft.server.broker.bucket.access import BucketAccess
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
from kraft.server.broker.bucket.rounds.cutter import Cutter
from kraft.server.broker.bucket.rounds.lost_catalog import check_covers, earlier_catalog, is_lost
from kraft.server.broker.bucket.rounds.member import UPLOAD_BUDGET
from kraft.server.broker.bucket.rounds.takeover import adopt_newer_catalog
from kraft.server.broker.bucket.upkeep.repacking import Repacked, Repacking
from kraft.server.object_store.catalog_writing import encode_with_base
from kraft.server.object_store.secrets import metadata_of, split_metadata
from kraft.server.stepping.pace import in_turns
from logstore.remote.extents import BucketError, DamagedObjectError, MissingObjectError
from logstore.remote.remote_log import RemoteLog
from metadata.configs.bucket_keys import SECRETS_KEY
from metadata.controller.bucket.bucket import check_commit
from metadata.controller.bucket.urls import dependent_topic
from metadata.controller.commands.bucket_commands import CommitCatalog, ConfirmMetadata
from metadata.controller.settings.tiering import is_tiered
from metadata.image import MetadataImage
from metadata.levels import Level, allows
from replication.backups import rounds
from replication.backups.catalog import Catalog, CatalogTopic, decode_catalog, encode_catalog
from replication.backups.deleted_topics import deleted_topics
from replication.backups.lineage import successor_mark
from replication.backups.moments import Cut, Obstacle, judge
from replication.backups.names import CatalogName, data_name
from replication.backups.topic_defaults import static_defaults

UPLOAD_TIMEOUT: Final = UPLOAD_BUDGET + 155
CUT_PAUSES: Final = (0.1, 0.4)
"""Seconds before the further attempts at a cut that an election or a slow broker has spoilt."""

_REMOTE_LOG: Final = msgspec.msgpack.Decoder(RemoteLog)


class Result(NamedTuple):
    """With `is_current`, the restore point has all that was committed when the round began.

    Without `lags`, the restore point also has all that was acknowledged before the ticket.
    """

    is_current: bool = False
    lags: tuple[rounds.Lag, ...] = ()
    has_backlog: bool = False


class Rounds:
    """The rounds of one coordinator."""

    def __init__(self, access: BucketAccess, calls: Calls, repacking: Repacking) -> None:
        self._access = access
        self._base = access.base
        self._calls = calls
        self._repacking = repacking
        self._room = CatalogRoom(access)
        self._cutter = Cutter(access, calls)
        self._saved: tuple[CatalogName, str | None, object] | None = None
        """A catalog, with the secrets key and the restorable metadata that it is known to match."""
        self._clock_error_ms = 0
        self._has_adopted = False
        self._least_number = 0
        """The first number beyond the catalogs of a clone."""
        self.problems: dict[str, str] = {}
        """The last round's lines, by subject."""
        self.absences: dict[str, str] = {}
        """The same for the brokers that have not replied."""

    async def run(self, ticket: str) -> Result:
        """One round. Raises BucketError and KafkaError."""
        access, finish = self._access, self._base.turns.finish
        self.problems, self.absences = {}, {}
        if ticket:
            await self._calls.command(ConfirmMetadata())
        await access.check_marker(again=bool(ticket))
        before = await self._predecessor()
        image = access.image
        polled = await self._poll(image, ticket)
        self._check_time(before)
        has_work = any(each.has_work for each in polled.values())
        has_silent_broker = len(polled) < len(serving_brokers(image))
        is_doubted = bool(ticket) or has_silent_broker or access.damage.names(image.bucket.catalog)
        if before and is_doubted and not has_work and await is_lost(access, str(before.name)):
            self._saved = before.name, None, None  # so the copy in memory gives a new catalog
        notes = {each: reply.notes for each, reply in polled.items()}
        cut, has_backlog = await finish(judge(image, notes, notes)), False
        if (
            before is None
            or image.bucket.next_number < self._least_number
            or image.bucket.next_number <= self._repacking.used_number
            or has_work
            or self._repacking.has_work
            or rounds.completes(cut, before)
            or not await self._has_metadata(before, image)
        ):
            cut, time_ms = await self._cutter.cut(notes)
            for pause in CUT_PAUSES:
                if rounds.may_pass(cut):
                    await asyncio.sleep(pause)
                    cut, time_ms = await self._cutter.cut(notes)
            has_backlog = await self._save(before, image.bucket.next_number, cut, time_ms)
        is_current = rounds.is_whole(cut, before)
        waiting = (key for each in polled.values() for key in each.uncommitted)
        cut.behind.update((key, Obstacle.UNCOMMITTED) for key in waiting if cut.image.topics.partition(*key))
        return Result(is_current, await finish(rounds.lags(cut)), has_backlog)

    async def _predecessor(self) -> Catalog | None:
        access = self._access
        if not self._has_adopted:
            self._least_number, self._has_adopted = await adopt_newer_catalog(access, self._calls), True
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
        """See `lost_catalog`."""
        lost, number, finish = image.bucket.catalog, image.bucket.next_number, self._base.turns.finish
        remains, _ = await self._calls.ask_each(REMAINS, dict.fromkeys(serving_brokers(image), lost))
        if data := next((each.catalog for each in remains.values() if each.catalog), None):
            self._access.offer(copy := await asyncio.to_thread(decode_catalog, lost, data))
            self._saved = copy.name, None, None
        elif dependent_topic(image) is None:
            await self._calls.command(CommitCatalog(number, "", number + 1))
        else:
            check_covers(earlier := await earlier_catalog(self._access, image), image, remains)
            cut = await finish(judge(image, {}, ()))
            remote_log = earlier.remote_log if earlier else lambda _: None
            topics = await finish(rounds.catalog_topics(cut, earlier, remote_log))
            time_ms = earlier.name.time_ms if earlier else self._base.directories.expiry.now_ms()
            await self._write(
                earlier, CatalogName(number, time_ms, self._access.token(), False), image, topics
            )

    async def _poll(self, image: MetadataImage, ticket: str) -> dict[int, Polled]:
        polls = dict.fromkeys(serving_brokers(image), Poll(image.offset, ticket))
        polled, failures = await self._calls.ask_each(POLL, polls)
        self._note_failures(failures)
        now_ms = self._base.directories.expiry.now_ms()
        leads = {image.brokers[each].machine: reply.now_ms - now_ms for each, reply in polled.items()}
        self._clock_error_ms = rounds.clock_error_ms(list(leads.values()))
        if not self._access.secrets_key and any(each.has_secrets_key for each in polled.values()):
            self.problems["secrets"] = f"this broker writes the catalogs, and lacks the others' {SECRETS_KEY}"
        return polled

    def _note_failures(self, failures: Mapping[int, str]) -> None:
        for each, cause in sorted(failures.items()):
            self.absences[f"broker {each}"] = f"broker {each} does not take part in the backup: {cause}"

    async def _has_metadata(self, catalog: Catalog, image: MetadataImage) -> bool:
        if catalog.defaults != static_defaults(self._base.configuration.layers(image)):
            return False
        if catalog.authority != await authority_to_save(self._access, catalog):
            return False
        key = self._access.secrets_key
        wanted = catalog.name, key, rounds.restorable(image)
        is_unknown = self._saved is None or self._saved[0] != catalog.name
        if is_unknown and await asyncio.to_thread(restores_alike, catalog, image, key):
            self._saved = wanted
        return self._saved == wanted

    async def _save(self, before: Catalog | None, number: int, cut: Cut, time_ms: int) -> bool:
        """Upload, and write the catalog if it has news. Returns whether only the time was too short."""
        began = self._base.clock.monotonic()
        async with self._room.held(number, before) as has_room:
            logs = await self._upload(number, cut) if has_room else self._skip_upload(cut)
            is_late = self._base.clock.monotonic() - began >= UPLOAD_BUDGET
            topics = await self._base.turns.finish(
                rounds.catalog_topics(cut, before, lambda key: logs.get(key) or self._access.remote_log(key))
            )
            repacked = await self._repacking.step(number, topics) if has_room else Repacked(topics)
        topics = repacked.topics
        # Only a catalog of this number lets the objects of a failed upload expire, which may fill the bucket.
        may_have_orphans = self._room.was_held and Obstacle.NOT_UPLOADED in cut.behind.values()
        if (
            before is None
            or number < self._least_number
            or number <= self._repacking.used_number
            or may_have_orphans
            or rounds.has_progress(before, topics)
            or rounds.completes(cut, before)
            or not await self._has_metadata(before, cut.image)
        ):
            name = CatalogName(
                number, self._time(before, time_ms), self._access.token(), rounds.is_whole(cut, before)
            )
            await self._write(before, name, cut.image, topics)
            if before is not None:
                _report_dropped_records(before, logs, cut.image)
        self._repacking.confirm(repacked)
        return is_late and any(cut.behind.get(key) is Obstacle.NOT_UPLOADED for key in logs)

    def _skip_upload(self, cut: Cut) -> dict[TopicIdPartition, RemoteLog]:
        """Leave the last free bytes to the catalog, which may drop a deleted topic."""
        self.problems["room"] = f"{cut.image.bucket.url} is full, so nothing is uploaded"
        for cuts in cut.by_leader.values():
            cut.behind.update(dict.fromkeys(cuts, Obstacle.NOT_UPLOADED))
        return {}

    async def _upload(self, number: int, cut: Cut) -> dict[TopicIdPartition, RemoteLog]:
        """The changed remote logs. Adds the unfinished partitions to those that are behind."""
        uploads = {each: Upload(number, cuts) for each, cuts in cut.by_leader.items()}
        replies, failures = await self._calls.ask_each(UPLOAD, uploads, UPLOAD_TIMEOUT)
        self._note_failures(failures)
        for each, cuts in cut.by_leader.items():
            unfinished = replies[each].unfinished if each in replies else cuts
            cut.behind.update(dict.fromkeys(unfinished, Obstacle.NOT_UPLOADED))
        encoded = (item for each in replies.values() for item in each.logs.items())
        return {key: _REMOTE_LOG.decode(data) async for key, data in in_turns(encoded, self._base.clock)}

    def _time(self, before: Catalog | None, own_ms: int) -> int:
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
        access, key = self._access, self._access.secrets_key
        expected, token = name.number, successor_mark(image.bucket) + name.token
        name = name._replace(number=max(expected, self._least_number), token=token)
        saved = rounds.without_pending(image, topics)
        metadata, secrets = await asyncio.to_thread(split_metadata, saved, key)
        cluster_id = self._base.identity.cluster_id
        deleted = deleted_topics(before, saved.topics.by_name, image.bucket.expired_below)
        defaults = static_defaults(self._base.configuration.layers(image))
        catalog = Catalog(
            name, cluster_id, topics, metadata, secrets, rounds.origins(image), deleted, defaults
        )
        catalog = replace(catalog, authority=await authority_to_save(access, before))
        catalog = replace(catalog, repacked_ms=self._repacking.repacked_ms(before, name.time_ms))
        store = await access.store()
        async with self._room.storing(catalog):
            catalog, data = await self._encode(catalog, before, image)
        point, revives = str(name) if name.is_whole else "", rounds.revives(image, before, catalog)
        # Expiry must not take a skipped catalog for this catalog's ancestor.
        revives |= name.number != expected or (
            before is not None and str(before.name) != image.bucket.catalog
        )
        commit = CommitCatalog(
            expected, str(name), name.number + 1, point, revives, image.bucket.expired_below
        )
        # Readers trust each stored catalog, and the uploads rest on the predecessor of this number.
        check_commit(await self._calls.command(ConfirmMetadata()), commit)
        async with self._room.storing(catalog):
            await store.put(str(name), data)
        self._room.stored(name)
        access.offer(catalog)
        self._saved = name, key, rounds.restorable(image)
        await self._calls.command(commit)

    async def _encode(
        self, catalog: Catalog, before: Catalog | None, image: MetadataImage
    ) -> tuple[Catalog, bytes]:
        """The catalog with its base, if it has one, and the bytes of its object."""
        if not allows(image, Level.CHECKED_BACKUPS):
            return catalog, await asyncio.to_thread(encode_catalog, catalog)
        old_base = None if before is None else before.base
        new_base_name = data_name(catalog.name.number, self._access.token())
        return await encode_with_base(await self._access.store(), catalog, old_base, new_base_name)


def restores_alike(catalog: Catalog, image: MetadataImage, key: str | None) -> bool:
    """Whether a catalog of `image` would restore the same metadata."""
    metadata, secrets = split_metadata(image, key)
    try:
        saved = metadata_of(catalog, key)
    except BucketError:  # the key has changed
        return False
    fresh = metadata_of(replace(catalog, metadata=metadata, secrets=secrets), key)
    return rounds.restorable(saved) == rounds.restorable(fresh)


def _report_dropped_records(
    before: Catalog, logs: Mapping[TopicIdPartition, RemoteLog], image: MetadataImage
) -> None:
    """Name the restore point with the tiered records that a stale leader's log has replaced."""
    for key, new in logs.items():
        old, topic = before.remote_log(key), image.topics.find(key[0])
        if (
            old is None
            or topic is None
            or topic.mirrored is not None
            or not is_tiered(image.configs.topic(topic.name))
        ):
            continue
        if old.epochs == new.epochs and old.end_offset <= new.end_offset:  # the usual case
            continue
        kept_end = max(old.agreed_end(new.epochs, new.end_offset), new.start_offset, old.start_offset)
        if kept_end < old.end_offset:
            Events("broker").error(
                "backup.records_dropped",
                topic=topic.name,
                partition=key[1],
                offset=kept_end,
                end=old.end_offset,
                point=before.name.number,
            )

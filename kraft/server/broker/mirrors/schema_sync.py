"""Copies the source's schema registry, on the coordinator of this cluster's registry.

Each round compares the two registries, so a new coordinator needs no stored position. The mirror never
changes the schema of an id or a version. The mirror deletes a version if it has read that deletion at the
source, or if `copied_schemas` shows that compaction has hidden the deletion.
"""

import asyncio
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from itertools import chain, islice
from typing import TYPE_CHECKING, Final

from coordinator.decision import LogRecord
from coordinator.schemas.errors import RegistryError
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.private.mirrors import MirrorProblem, MirrorSettings, ProblemKind, RegistryEntry
from kafkawire.private.registry_import import Change, Place, PutConfig, PutVersion
from kafkawire.steps import Steps
from kraft.schemas.moving.snapshot import Snapshot, targets_first
from kraft.server.broker.mirrors.context import MirrorContext
from kraft.server.broker.mirrors.copied_schemas import (
    MAX_REMEMBERED,
    copied_among,
    digest_of,
    entries_here,
    entries_of_source,
    entry_of,
)
from kraft.server.broker.mirrors.schema_source import RegistryLog, SourceRegistry, find_registry_log
from kraft.server.broker.mirrors.source import SourceCluster, SourceError
from logstore.invariants import violated
from metadata.controller.commands.mirror_commands import NoteCopiedAccess
from metadata.image import SCHEMAS

if TYPE_CHECKING:
    from kraft.server.broker.registry.adopting import Adoption

PAUSE: Final = 0.25
"""Seconds between two rounds. A copied record is unreadable until its schema has followed."""
REFRESH_SECONDS: Final = 5.0
"""Time for which a refresh waits for its round. A first copy can take minutes."""
MAX_REFUSALS: Final = 20
MAX_NAMED_FLAWS: Final = 20


class SchemaSync:
    """`versions` is as `MirrorProgress.schema_versions`."""

    def __init__(self, context: MirrorContext, source: SourceCluster, mirror: str) -> None:
        self.problems: list[MirrorProblem] = []
        self.versions: int | None = None
        self._context = context
        self._source = source
        self._mirror = mirror
        self._theirs: SourceRegistry | None = None
        self._equal_at: tuple[int, int, int] | None = None
        """The source's offset, and the local epoch and end, at which the last round found no refusal."""
        self._flaws: dict[Place, str] = {}
        """A clause for each copied version that this registry cannot parse."""
        self._has_parsed_all = False
        self._doubt = ""
        """The reason why deletions without a tombstone do not follow."""
        self._due = asyncio.Event()
        self._next_round = asyncio.Event()

    def _settings(self) -> MirrorSettings | None:
        """None unless schemas are to be copied now."""
        record = self._context.image.mirrors.get(self._mirror)
        return record.settings if record and record.is_running and record.holds_registry else None

    @property
    def warnings(self) -> tuple[str, ...]:
        """See `MirrorProgress.schema_warnings`."""
        clauses = list(islice(self._flaws.values(), MAX_NAMED_FLAWS))
        if len(self._flaws) > MAX_NAMED_FLAWS:
            clauses.append(f"{len(self._flaws) - MAX_NAMED_FLAWS:,} more versions are stored unparsed")
        if self._doubt:
            clauses.append(f"schemas that the source has deleted may stay here, since {self._doubt}")
        return tuple(clauses)

    async def deleted_since_promotion(self) -> tuple[RegistryEntry, ...]:
        """See `LateChanges.deleted_schemas`. Only the registry's coordinator has any. Raises SourceError."""
        record = self._context.image.mirrors.get(self._mirror)
        if record is None or not record.is_stopped or not record.settings.schemas:
            return ()
        shard = self._context.registry.runtime.shard(0)
        if shard is None or not await self._source.has_registry():  # only a kraft-node can be reversed
            return ()
        log = await find_registry_log(self._source, record.settings.schemas_topic)
        if log is None or log.topic != SCHEMAS:
            return ()
        theirs = SourceRegistry(self._context.base, self._source, log)
        turns = self._context.base.turns
        await theirs.catch_up()
        only_there = await turns.finish(entries_of_source(theirs.snapshot))
        only_there -= await turns.finish(entries_here(shard))
        return tuple(copied_among(only_there, frozenset(record.copied_access), log.topic_id))

    def wake(self) -> None:
        """Begin a round soon."""
        self._due.set()

    async def refresh(self) -> int | None:
        """The `versions` of a round that begins after this call."""
        if self._settings() is not None:
            self.wake()
            with suppress(TimeoutError):
                async with asyncio.timeout(REFRESH_SECONDS):
                    await self._next_round.wait()
                    return self.versions
        return None

    async def run(self) -> None:
        """Work until cancelled."""
        while True:
            self._due.clear()
            finished = self._next_round
            self._next_round = asyncio.Event()
            settings = self._settings()
            try:
                with self._source.contained():
                    await self._round(settings)
            except SourceError as error:
                self.versions = None
                self.problems = [error.problem]
            finished.set()
            pause = None if settings is None else PAUSE
            if settings is not None and self.problems:
                pause = min(settings.refresh_ms / 1000, REFRESH_SECONDS)
            with suppress(TimeoutError):
                async with asyncio.timeout(pause):
                    await self._due.wait()

    async def _round(self, settings: MirrorSettings | None) -> None:
        try:
            if settings is not None:
                await self._context.internal_topics.ensure(SCHEMAS)
            if settings is None or self._context.registry.runtime.shard(0) is None:
                self.versions = None
                self.problems = []
                self._theirs = None
                self._flaws = {}
                self._doubt = ""
            else:
                await self._follow(await self._read(settings))
        except SourceError:
            raise
        except KafkaError as error:
            detail = f"this cluster's registry does not accept schemas: {error.message}"
            raise SourceError(ProblemKind.UNWRITABLE, detail) from None

    async def _read(self, settings: MirrorSettings) -> SourceRegistry:
        log = await find_registry_log(self._source, settings.schemas_topic)
        if self._theirs is None or self._theirs.log != log or self._theirs.may_lack_tombstones:
            self._theirs = SourceRegistry(self._context.base, self._source, log)
            self._equal_at = None
            self._flaws = {}
            self._has_parsed_all = False
        await self._theirs.catch_up()
        if self._theirs.reads == 1:
            # During a long first read, compaction may have replaced a record by one beyond the read's end.
            await self._theirs.catch_up()
        return self._theirs

    async def _follow(self, theirs: SourceRegistry) -> None:
        adoption = self._context.registry.service.begin_adoption()
        replica = self._context.base.replicas.find(SCHEMAS, 0)
        positions = theirs.offset, replica.leader_epoch, replica.log.end_offset
        reasons = [theirs.problem()] if theirs.problem() else []
        if positions != self._equal_at:
            await self._adopt(adoption, theirs, reasons)
            self._equal_at = None if reasons else positions
        self.problems = [MirrorProblem(ProblemKind.SCHEMAS, reason) for reason in reasons]
        self.versions = None if reasons else len(theirs.snapshot.versions)

    async def _adopt(self, adoption: Adoption, theirs: SourceRegistry, reasons: list[str]) -> None:
        snapshot = theirs.snapshot
        turns = self._context.base.turns
        wanted = await turns.finish(entries_of_source(snapshot))
        hidden = await self._hidden_deletions(adoption, theirs, wanted)
        removed = []
        for gone in snapshot.removed.values():
            with _noted_in(reasons, f"the deletion of {gone}"):
                await self._remove(adoption, gone, wanted)
                removed.append(gone)
            await asyncio.sleep(0)
        for entry in hidden:
            with _noted_in(reasons, f"the deletion of {entry}"):
                await self._remove_entry(adoption, entry, wanted)
            await asyncio.sleep(0)
        refused = await self._copy(adoption, snapshot, reasons)
        await adoption.visit.settle()
        await turns.each(snapshot.forget, removed)
        if theirs.log is not None:
            shared = (wanted - refused) & await turns.finish(entries_here(adoption.visit.shard))
            await self._remember(
                shared, [*hidden, *map(entry_of, removed)] if not reasons else [], theirs.log
            )

    async def _hidden_deletions(
        self, adoption: Adoption, theirs: SourceRegistry, wanted: set[RegistryEntry]
    ) -> list[RegistryEntry]:
        """The copied entries that the source's log lacks. A log that is not fully read proves nothing."""
        self._doubt = (
            "" if theirs.has_all_records else "the source has deleted the start of its registry's log"
        )
        if theirs.log is None or theirs.problem() or not theirs.has_all_records:
            return []
        only_here = await self._context.base.turns.finish(entries_here(adoption.visit.shard)) - wanted
        return copied_among(only_here, self._digests(), theirs.log.topic_id)

    async def _remove_entry(
        self, adoption: Adoption, entry: RegistryEntry, wanted: set[RegistryEntry]
    ) -> None:
        if not entry.version:
            _check_deleted_at_source(entry, wanted)
            records, _ = await adoption.decide(PutConfig(entry.subject, None))
            self._write(adoption, records)
            return
        shard = adoption.visit.shard
        version = shard.version(entry.subject, entry.version)
        if version is not None:
            content = shard.schemas[version.schema_id].content
            await self._remove(
                adoption, PutVersion(entry.subject, entry.version, entry.schema_id, content), wanted
            )

    async def _remove(self, adoption: Adoption, gone: PutVersion, wanted: set[RegistryEntry]) -> None:
        _check_deleted_at_source(entry_of(gone), wanted)
        self._write(adoption, await adoption.removal(gone))

    async def _copy(self, adoption: Adoption, snapshot: Snapshot, reasons: list[str]) -> set[RegistryEntry]:
        """Store the source's versions and configs. Returns the versions that this registry refuses.

        The first round takes every version, since only the parser can name the flaws of earlier copies.
        """
        due = snapshot.versions
        if self._has_parsed_all:
            due = await self._context.base.turns.finish(_missing(adoption, snapshot))
        configs = (PutConfig(scope, config) for scope, config in snapshot.configs.items())
        changes: Iterator[Change] = chain(snapshot.reservations(), targets_first(due), configs)
        refused = set(map(entry_of, due.values()))
        for change in changes:
            with _noted_in(reasons, change):
                records, flaw = await adoption.decide(change)
                self._write(adoption, records)
                if isinstance(change, PutVersion):
                    refused.discard(entry_of(change))
                    self._flaws.pop(change.place, None)
                    if flaw:
                        self._flaws[change.place] = f"{change} is stored unparsed: {flaw[:200].rstrip('.')}"
            await asyncio.sleep(0)
        self._has_parsed_all = True
        self._flaws = {place: clause for place, clause in self._flaws.items() if place in snapshot.versions}
        return refused

    def _digests(self) -> frozenset[bytes]:
        record = self._context.image.mirrors.get(self._mirror)
        return frozenset(record.copied_access if record else ())

    async def _remember(
        self, shared: set[RegistryEntry], deleted: list[RegistryEntry], log: RegistryLog
    ) -> None:
        """Store the digests of the entries that both registries have, and drop those of deleted entries."""
        stored = self._digests()
        added: set[bytes] = set()
        if len(shared) > MAX_REMEMBERED:
            self._doubt = f"a mirror remembers only {MAX_REMEMBERED:,} versions"
        else:
            await self._context.base.turns.each(
                lambda entry: added.add(digest_of(entry, log.topic_id)), shared
            )
        dropped = stored.intersection(digest_of(entry, log.topic_id) for entry in deleted)
        command = NoteCopiedAccess(self._mirror, tuple(sorted(added - stored)), tuple(sorted(dropped)))
        if command.added or command.removed:
            await self._context.command(command)

    def _write(self, adoption: Adoption, records: list[LogRecord]) -> None:
        if self._settings() is None:  # the same image opens the registry
            raise KafkaError(ErrorCode.INVALID_REQUEST, "the mirror has stopped")
        if records:
            self.versions = None
            adoption.visit.write(records)


def _check_deleted_at_source(entry: RegistryEntry, wanted: set[RegistryEntry]) -> None:
    if entry in wanted:
        violated("a mirror deletes no schema and no config that its source has", entry=entry)


def _missing(adoption: Adoption, snapshot: Snapshot) -> Steps[dict[Place, PutVersion]]:
    missing = {}
    for place, version in snapshot.versions.items():
        if not adoption.has(version):
            missing[place] = version
        yield
    return missing


@contextmanager
def _noted_in(reasons: list[str], change: object) -> Iterator[None]:
    try:
        yield
    except RegistryError as error:
        if len(reasons) < MAX_REFUSALS:
            reasons.append(f"this registry refuses {change}: {error.message}")

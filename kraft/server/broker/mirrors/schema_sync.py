"""Copies the source's schema registry, on the coordinator of this cluster's registry.

Each round compares the two registries, so a new coordinator needs no stored position. The mirror deletes only
the versions whose deletion it has read, and never changes the schema of an id or a version.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from itertools import chain
from typing import TYPE_CHECKING, Final

from coordinator.decision import LogRecord
from coordinator.schemas.errors import RegistryError
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.private.mirrors import MirrorProblem, MirrorSettings, ProblemKind
from kafkawire.private.registry_import import Change, Place, PutConfig, PutVersion
from kafkawire.steps import Steps
from kraft.schemas.moving.snapshot import Snapshot, targets_first
from kraft.server.broker.mirrors.context import MirrorContext
from kraft.server.broker.mirrors.schema_source import SourceRegistry, find_registry_log
from kraft.server.broker.mirrors.source import SourceCluster, SourceError
from metadata.image import SCHEMAS

if TYPE_CHECKING:
    from kraft.server.broker.registry.adopting import Adoption

PAUSE: Final = 0.25
"""Seconds between two rounds. A copied record is unreadable until its schema has followed."""
REFRESH_SECONDS: Final = 5.0
"""Time for which a refresh waits for its round. A first copy can take minutes."""
MAX_REFUSALS: Final = 20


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
        self._due = asyncio.Event()
        self._next_round = asyncio.Event()

    def _settings(self) -> MirrorSettings | None:
        """None unless schemas are to be copied now."""
        record = self._context.image.mirrors.get(self._mirror)
        return record.settings if record and record.is_running and record.holds_registry else None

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
            finished, self._next_round = self._next_round, asyncio.Event()
            settings = self._settings()
            try:
                with self._source.contained():
                    await self._round(settings)
            except SourceError as error:
                self.versions, self.problems = None, [error.problem]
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
                self.versions, self.problems, self._theirs = None, [], None
            else:
                await self._follow(await self._read(settings))
        except SourceError:
            raise
        except KafkaError as error:
            detail = f"this cluster's registry takes no schemas: {error.message}"
            raise SourceError(ProblemKind.UNWRITABLE, detail) from None

    async def _read(self, settings: MirrorSettings) -> SourceRegistry:
        log = await find_registry_log(self._source, settings.schemas_topic)
        if self._theirs is None or self._theirs.log != log:
            self._theirs, self._equal_at = SourceRegistry(self._context.base, self._source, log), None
        await self._theirs.catch_up()
        return self._theirs

    async def _follow(self, theirs: SourceRegistry) -> None:
        adoption = self._context.registry.service.begin_adoption()
        replica = self._context.base.replicas.find(SCHEMAS, 0)
        positions = theirs.offset, replica.leader_epoch, replica.log.end_offset
        reasons = [reason] if (reason := theirs.problem()) else []
        if positions != self._equal_at:
            await self._adopt(adoption, theirs.snapshot, reasons)
            self._equal_at = None if reasons else positions
        self.problems = [MirrorProblem(ProblemKind.SCHEMAS, each) for each in reasons]
        self.versions = None if reasons else len(theirs.snapshot.versions)

    async def _adopt(self, adoption: Adoption, snapshot: Snapshot, reasons: list[str]) -> None:
        removed = []
        for gone in snapshot.removed.values():
            with _noted_in(reasons, f"the deletion of {gone}"):
                self._write(adoption, await adoption.removal(gone))
                removed.append(gone)
            await asyncio.sleep(0)
        turns = self._context.base.turns
        missing = await turns.finish(_missing(adoption, snapshot))
        configs = (PutConfig(*each) for each in snapshot.configs.items())
        changes: Iterator[Change] = chain(snapshot.reservations(), targets_first(missing), configs)
        for change in changes:
            with _noted_in(reasons, change):
                records, _ = await adoption.decide(change)
                self._write(adoption, records)
            await asyncio.sleep(0)
        await adoption.visit.settle()
        await turns.each(snapshot.forget, removed)

    def _write(self, adoption: Adoption, records: list[LogRecord]) -> None:
        if self._settings() is None:  # the same image opens the registry
            raise KafkaError(ErrorCode.INVALID_REQUEST, "the mirror has stopped")
        if records:
            self.versions = None
            adoption.visit.write(records)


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

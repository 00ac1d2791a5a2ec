"""Reverses a mirror between two kraft-node clusters, so that the old source follows the copy.

1. `attach` gives the old source a mirror of the same name, and closes its topics to producers.
2. The caller promotes the copy, unless the copy is promoted.
3. `follow` truncates each topic of the old source where the two sides part, and sets those records aside.
4. `delete_schemas` deletes the old source's schemas that the promoted copy has deleted.
5. `hand_over` lets the ACLs and quotas of the old source follow. It comes last, since it may revoke the
   caller's own rights there.

The metadata of both clusters hold all progress, so a new `Reversal` continues an interrupted reversal.
"""

from collections.abc import Callable, Collection
from contextlib import suppress
from typing import Final, NamedTuple

import msgspec
from msgspec.structs import replace

from kafkawire.private.mirrors import (
    ADOPT_MIRROR_ACCESS,
    ATTACH_MIRROR_TOPICS,
    ListedTopic,
    MirrorListing,
    MirrorSettings,
    MirrorSource,
    MirrorState,
    MirrorTopics,
    RegistryEntry,
)
from kafkawire.shell_words import shell_safe
from kraft.admin.operations.errors import FailureKind, OperationError, invalid
from kraft.admin.operations.mirrors.calls import ask, change_topics, wait_until_listed
from kraft.admin.operations.mirrors.changes import put_mirror
from kraft.admin.operations.mirrors.comparison import find_common_end, offset_ranges, probe_of
from kraft.admin.operations.mirrors.handover import (
    AccessChanges,
    compare_access,
    lockout_warnings,
)
from kraft.admin.operations.mirrors.leftovers import delete_schemas, leftover_warnings
from kraft.admin.operations.mirrors.obstacles import find_obstacles, some_of
from kraft.admin.operations.mirrors.set_aside import SUFFIX
from kraft.admin.operations.mirrors.source import mirror_source, source_warnings
from kraft.admin.operations.mirrors.status import MirrorStatus, describe_mirror, find_mirror, read_listing
from kraft.admin.operations.mirrors.truncation import TruncatedPartition, TruncatedTopic, apply_truncation
from kraft.admin.operations.requests import repeat_until
from kraft.admin.operations.safe_text import counted
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.lookup import fetch_topics
from kraft.client.cluster import CachedTopic

HANDOVER_WAIT: Final = 15.0
"""Seconds to wait until the old source has the ACLs and quotas of the copy."""


class ReversalPlan(msgspec.Struct, frozen=True):
    """The mirror that the old source gets.

    `cuts` are the truncations there. In a preview they go by the stop offsets alone.
    `new_topics` match the mirror's patterns, and the old source lacks them.
    """

    name: str
    settings: MirrorSettings
    promotes: bool
    new_topics: tuple[str, ...]
    cuts: tuple[TruncatedTopic, ...]
    warnings: tuple[str, ...]
    access: AccessChanges = AccessChanges()
    deleted_schemas: tuple[RegistryEntry, ...] = ()


class _Pair(NamedTuple):
    """A topic on both sides. `state` is the entry of the old source's own mirrors."""

    copy: ListedTopic
    original: CachedTopic
    state: ListedTopic | None

    @property
    def is_original_promoted_later(self) -> bool:
        """Whether both sides were promoted, and the old source last. Its records may be the newer ones."""
        if self.state is None or not self.state.stop_offsets:
            return False
        if not self.copy.stopped_ms or not self.state.stopped_ms:
            return False
        return self.state.stopped_ms > self.copy.stopped_ms

    def shared_end(self, index: int, end: int) -> int:
        """The offset up to which the original's partition was copied, or will be copied."""
        if self.copy.state is not MirrorState.STOPPED:
            return end
        is_same = self.copy.source_topic_id == self.original.topic_id.hex()
        return min(end, self.copy.stop_offsets.get(index, 0)) if is_same else 0


class HandOver(NamedTuple):
    """The `failure` says why the old source has other ACLs or quotas. `gaps` were not compared."""

    failure: str | None = None
    gaps: tuple[str, ...] = ()


class Reversal:
    """The reversal of the mirror `name`, by which `new` copies `old`. Methods raise OperationError.

    `old` will read `new` by `login`. The default is the login that `old` has stored, or else that of `new`.
    """

    def __init__(self, new: Target, old: Target, name: str, login: MirrorSource | None = None) -> None:
        self._new = new
        self._old = old
        self._name = name
        self._login = login

    async def plan(self) -> ReversalPlan:
        """Check both clusters, and change nothing."""
        settings = await self._settings()
        seen = await put_mirror(self._old, self._name, settings, self._login, validate_only=True)
        if seen.source_cluster_id != self._new.cluster.cluster_id:
            reason = f"mirror {self._name!r} at {self._old.address} would copy a third cluster"
            raise invalid(reason, "Give --source this cluster's address, as the brokers there need it.")
        status = await describe_mirror(self._new, self._name, refreshes=True)
        _check_promotion_can_end(status)
        pairs = await self._pending()
        warnings = list(source_warnings(self._login) if self._login else ())
        newer = [name for name, pair in pairs.items() if pair.is_original_promoted_later]
        if newer:
            advice = "To keep its records in place, run this command at that cluster instead."
            warnings.append(f"{self._old.address} has the newer promotion of {some_of(newer)}. {advice}")
        are_topics_promoted = all(topic.state is MirrorState.STOPPED for topic in status.topics)
        planned = {topic.name for topic in seen.topics}
        present = {topic.name for topic in await fetch_topics(self._old, planned)}
        access = await compare_access(self._new, self._old, settings)
        mirror_user = find_mirror(await read_listing(self._new), self._name).source.username
        warnings += access.gaps
        warnings += await lockout_warnings(
            self._old, access, mirror_user, [topic.name for topic in status.topics]
        )
        deleted_schemas = () if status.late is None else status.late.deleted_schemas
        warnings += await leftover_warnings(self._new, self._old, settings, deleted_schemas)
        return ReversalPlan(
            name=self._name,
            settings=settings,
            promotes=status.state != "stopped" or not are_topics_promoted,
            new_topics=tuple(sorted(planned - present)),
            cuts=await self._truncations(pairs),
            warnings=tuple(warnings),
            access=access,
            deleted_schemas=deleted_schemas,
        )

    async def _settings(self) -> MirrorSettings:
        """Choose the settings and the login. A mirror that already runs at the old source keeps its own."""
        mirror = find_mirror(await read_listing(self._new), self._name)
        if self._old.cluster.cluster_id != mirror.source_cluster_id:
            reason = f"{self._old.address} is not the mirror's source"
            raise invalid(reason, f"Give --to the cluster of {mirror.source.bootstrap}.")
        try:
            known = {mirror.name: mirror for mirror in (await read_listing(self._old)).mirrors}.get(
                self._name
            )
        except OperationError as error:
            if error.kind is FailureKind.UNSUPPORTED:
                error.reason = (
                    f"{self._old.address} is Apache Kafka or an older kraft-node, and has no mirrors"
                )
                error.next_step = "Use `kraft copy --follow`; see docs/admin/copy.md#follow-the-source."
            raise
        if known is None:
            self._login = self._login or await mirror_source(self._new)
        elif not known.is_stopped:  # `attach` may have held back the ACLs and quotas
            return replace(
                known.settings,
                acls=known.settings.acls or mirror.settings.acls,
                quotas=known.settings.quotas or mirror.settings.quotas,
            )
        return replace(
            mirror.settings,
            excluded=tuple(dict.fromkeys((*mirror.settings.excluded, f"*{SUFFIX}"))),
            replication_factor=known.settings.replication_factor if known else None,
            is_paused=False,
            schemas_topic="",
        )

    async def _pending(self) -> dict[str, _Pair]:
        """The mirror's topics that the old source has, and that do not follow there yet."""
        copies = {
            topic.name: topic
            for topic in (await read_listing(self._new)).topics
            if topic.mirror == self._name
        }
        states = {topic.name: topic for topic in (await read_listing(self._old)).topics}
        pairs = {}
        for topic in await fetch_topics(self._old, copies):
            name = topic.name
            state = states.get(topic.name)
            count = len(topic.partitions)
            if state and state.state is not MirrorState.STOPPED and state.mirror != self._name:
                reason = f"topic {name!r} belongs to mirror {state.mirror!r} at {self._old.address}"
                raise OperationError(FailureKind.CONFLICT, reason, "Promote the topic there first.")
            if count > copies[name].partitions:
                reason = f"topic {name!r} has more partitions at {self._old.address}"
                advice = shell_safe(t"Run `kraft topics alter {name} --partitions {count}` here first.")
                raise OperationError(FailureKind.CONFLICT, reason, advice)
            if state is None or state.state is not MirrorState.MIRRORING:
                pairs[name] = _Pair(copies[name], topic, state)
        return pairs

    async def _truncations(self, pairs: dict[str, _Pair]) -> tuple[TruncatedTopic, ...]:
        truncations = []
        for name, ranges in (await offset_ranges(self._old, pairs)).items():
            partitions = (
                TruncatedPartition(index, pairs[name].shared_end(index, span.stop), span.start, span.stop)
                for index, span in ranges.items()
            )
            truncations.append(TruncatedTopic(name, tuple(partitions)))
        return tuple(truncations)

    async def attach(self, plan: ReversalPlan) -> None:
        """Take step 1. Returns when every broker of the old source refuses producers.

        The old source copies no ACL and no quota until step 5. Before its promotion, the copy still follows
        the old source, and is some seconds behind. It would hand back an ACL that was just revoked there.
        """
        settings = replace(plan.settings, acls=False, quotas=False) if plan.promotes else plan.settings
        await put_mirror(self._old, self._name, settings, self._login)
        await ask(self._old, ATTACH_MIRROR_TOPICS, MirrorTopics(self._name, ()))  # starts a stopped mirror
        await self._close_topics()

    async def _close_topics(self) -> dict[str, _Pair]:
        pairs = await self._pending()
        await change_topics(self._old, ATTACH_MIRROR_TOPICS, self._name, list(pairs))
        await self._wait_for(pairs, MirrorState.PREPARING, MirrorState.MIRRORING)
        return pairs

    async def follow(
        self, on_progress: Callable[[int], None], *, discards: bool = False
    ) -> tuple[TruncatedTopic, ...]:
        """Take step 3, also for the topics that have joined since step 1. `on_progress` counts topics."""
        closed = await self._close_topics()
        # The old source's mirror takes an empty topic by itself, and that topic then needs no truncation.
        pairs = {name: pair for name, pair in (await self._pending()).items() if name in closed}
        done = []
        for planned in await self._truncations(pairs):
            partitions = [await self._compared(planned.topic, partition) for partition in planned.partitions]
            truncation = TruncatedTopic(planned.topic, tuple(partitions))
            done.append(await apply_truncation(self._old, self._name, truncation, discards=discards))
            on_progress(len(done))
        await self._wait_for(pairs, MirrorState.MIRRORING)
        return tuple(done)

    async def delete_schemas(self, plan: ReversalPlan) -> tuple[tuple[RegistryEntry, ...], list[str]]:
        """Take step 4, for the entries that the plan names. Returns the deleted entries, and warnings."""
        return await delete_schemas(self._old, plan.deleted_schemas)

    async def hand_over(self, plan: ReversalPlan) -> HandOver:
        """Take step 5, and compare the ACLs and quotas of both sides."""
        if not plan.settings.acls and not plan.settings.quotas:
            return HandOver()
        await put_mirror(self._old, self._name, plan.settings)
        try:
            await ask(self._old, ADOPT_MIRROR_ACCESS, self._name)
        except OperationError as error:
            if error.kind is not FailureKind.UNSUPPORTED:
                raise
            return HandOver(
                f"{self._old.address} is older than kraft-node 0.11.0, and keeps its own ACLs and quotas. "
                "A failback would copy them here. Upgrade it, and run this command again."
            )

        async def look() -> AccessChanges:
            with suppress(OperationError):  # the comparison reports a lost right
                await describe_mirror(self._old, self._name, refreshes=True)
            return await compare_access(self._new, self._old, plan.settings)

        left = await repeat_until(look, lambda changes: not changes.count, HANDOVER_WAIT)
        if not left.count:
            return HandOver(gaps=left.gaps)
        failure = shell_safe(
            t"the ACLs and quotas of {self._old.address} still have {counted(left.count, 'difference')}. "
            t"Run `kraft mirrors describe {self._name}` there."
        )
        return HandOver(failure, left.gaps)

    async def _compared(self, topic: str, planned: TruncatedPartition) -> TruncatedPartition:
        """Truncate earlier than planned if the records below the stop offset differ.

        Suppose the copy was promoted at offset 100. The old source may since have lost the offsets from 90
        on in an unclean election, and may have given them to other records. The truncation is then at 90. If
        compaction hides the place of the first difference, the partition is copied anew.
        """
        probe = probe_of(self._old, self._name, topic, planned.partition)
        common = await find_common_end(probe, planned.offset)
        has_no_difference = common.offset == planned.offset
        return replace(planned, offset=common.offset if has_no_difference or common.is_proven else 0)

    async def _wait_for(self, names: Collection[str], *states: MirrorState) -> None:
        def shows(listing: MirrorListing) -> bool:
            if any(mirror.is_stopped for mirror in listing.mirrors if mirror.name == self._name):
                return False  # the registry is still open
            return {topic.name for topic in listing.topics if topic.state in states}.issuperset(names)

        await wait_until_listed(self._old, shows, f"the change at {self._old.address}")


def _check_promotion_can_end(status: MirrorStatus) -> None:
    """Raise for an obstacle that no waiting removes. A failed promotion would leave both sides read-only."""
    has_stale_groups = any(group.differences for group in status.groups)
    has_unfinished_reversal = any(topic.state is MirrorState.PREPARING for topic in status.topics)
    if status.problems or status.state == "paused" or has_stale_groups or has_unfinished_reversal:
        for obstacle in find_obstacles(status):
            raise OperationError(FailureKind.CONFLICT, obstacle.reason, obstacle.remedy)

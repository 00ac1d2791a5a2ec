"""Completes one listing of groups with the ages of unread records, and with the stuck partitions."""

import asyncio
from collections.abc import Callable, Sequence
from typing import Final

from msgspec.structs import replace

from kraft.admin.operations.coordinators import Coordinators
from kraft.admin.operations.groups.ages import RecordAges
from kraft.admin.operations.groups.listing import find_group
from kraft.admin.operations.groups.members import SHARE
from kraft.admin.operations.groups.offsets import fetch_offsets
from kraft.admin.operations.groups.progress import GroupDetails, with_offsets
from kraft.admin.operations.groups.rates import RateMeter, has_backlog
from kraft.admin.operations.groups.stalls import (
    SHORTEST_WATCH_MS,
    STUCK_AFTER_MS,
    StallTracker,
    may_be_stuck,
    served_partitions,
)
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.lookup import PartitionKey
from kraft.client.coordinators import CoordinatorType

_PAUSE: Final = 0.5

_Suspects = dict[str, set[PartitionKey]]
"""The partitions that may be stuck, by group."""


async def observe_groups(
    target: Target,
    groups: Sequence[GroupDetails],
    observe_ms: int = SHORTEST_WATCH_MS,
    stuck_after_ms: int = STUCK_AFTER_MS,
    on_watch: Callable[[], object] | None = None,
    history: StallTracker | None = None,
) -> list[GroupDetails]:
    """Add `lag_ms`, `markers` and `stuck`. With an `observe_ms` of 0, no partition counts as stuck.

    Only partitions whose records have waited long are watched, and only until their members commit.
    `on_watch` is called before that wait. A live view passes its `history`, which knows earlier commits.
    """
    aged = await RecordAges(target).add_to(groups)
    suspects: _Suspects = {}
    if observe_ms:
        for group in aged:
            for partition in group.offsets:
                is_cleared = history is not None and history.has_seen_progress(group, partition)
                if not is_cleared and may_be_stuck(
                    group, partition, (partition.lag_ms or 0) + observe_ms, stuck_after_ms
                ):
                    suspects.setdefault(group.group_id, set()).add((partition.topic, partition.partition))
    if suspects and on_watch is not None:
        on_watch()
    stuck, unknown = await _standing_still(target, aged, suspects, observe_ms / 1000)

    def marked(group: GroupDetails) -> GroupDetails:
        if (reason := unknown.get(group.group_id)) is not None:
            return replace(group, gaps=(*group.gaps, f"a group could not be watched for commits: {reason}"))
        keys = stuck[group.group_id]
        offsets = (
            replace(partition, stuck=(partition.topic, partition.partition) in keys)
            for partition in group.offsets
        )
        return with_offsets(group, offsets)

    return [marked(group) if group.group_id in stuck else group for group in aged]


async def with_rates(
    target: Target, group: GroupDetails, observe_ms: int = SHORTEST_WATCH_MS
) -> GroupDetails:
    """Add the rates of a group whose members are behind. The watch takes up to twice `observe_ms`.

    The age of the lag must be known already, as far as it can be.
    """
    if not (observe_ms and has_backlog(group) and group.members) or group.type == SHARE:
        return group
    now = asyncio.get_running_loop().time
    deadline = now() + 2 * observe_ms / 1000
    meter = RateMeter()
    while (rates := meter.rates(group)) is None and now() < deadline:
        if (latest := await find_group(target, group.group_id)) is None:
            break
        meter.take(latest, round(now() * 1000))
        await asyncio.sleep(min(_PAUSE, deadline - now()))
    return replace(group, rates=rates)


async def _standing_still(
    target: Target, groups: Sequence[GroupDetails], suspects: _Suspects, seconds: float
) -> tuple[_Suspects, dict[str, str]]:
    """The suspects whose members commit nothing; and the reason for each group whose last look has failed."""
    now = asyncio.get_running_loop().time
    deadline = now() + seconds
    brokers = {group.group_id: group.coordinator for group in groups}
    coordinators = Coordinators(target, CoordinatorType.GROUP, brokers, target.broker_timeout)
    by_name = {group.group_id: group for group in groups}
    unknown: dict[str, str] = {}
    is_last = False
    while suspects and not is_last:
        await asyncio.sleep(min(_PAUSE, deadline - now()))
        is_last = now() >= deadline
        latest = await fetch_offsets(coordinators, {name: by_name[name].type for name in suspects})
        unknown = {name: error.reason for name, error in latest.failures.items()}
        for name, stored in latest.values.items():
            now_at = {key: stored_offset.offset for key, stored_offset in stored.items()}
            before = {
                (partition.topic, partition.partition): partition.committed
                for partition in by_name[name].offsets
            }
            moved = [key for key, offset in before.items() if now_at.get(key) != offset]
            suspects[name] -= served_partitions(by_name[name], moved)
        suspects = {name: keys for name, keys in suspects.items() if keys}
    return suspects, unknown

"""Lets the leaders upload damaged records again, and learns which records they no longer have."""

from collections.abc import Sequence
from operator import attrgetter
from typing import Final

import msgspec

from kafkawire.private.backups import KEPT_FAULT, RestorePoint
from kafkawire.private.restore_points import REPAIR_BACKUP, Damage, Repair
from kraft.admin.operations.backups.status import ask, checked_status
from kraft.admin.operations.errors import FailureKind, OperationError
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.lookup import fetch_topics

_DAMAGES_PER_CALL: Final = 200
_PLACE: Final = attrgetter("topic", "partition", "start_offset")


class RepairReport(msgspec.Struct, frozen=True):
    """The faults of a restore point. The records of the `lost` faults have left their leader's disk."""

    restore_point: RestorePoint
    repairable: tuple[Damage, ...] = ()
    lost: tuple[Damage, ...] = ()
    repaired: int = 0
    kept_faults: tuple[str, ...] = ()
    """The known faults of kept points, which no upload can repair."""


async def kept_faults(target: Target) -> tuple[str, ...]:
    """The problems of kept points, after a broker has looked for their catalogs."""
    messages = (problem.message for problem in (await checked_status(target)).problems)
    return tuple(dict.fromkeys(message for message in messages if message.startswith(KEPT_FAULT)))


async def ask_for_repair(
    target: Target, point: RestorePoint, damages: Sequence[Damage], *, validate_only: bool
) -> RepairReport:
    """Name the faults to their leaders. The faults of a deleted topic end with the next restore point."""
    lost = [damage for damage in damages if damage.is_in_table]  # no disk has a copy of a table's file
    damages = [damage for damage in damages if not damage.is_in_table]
    topics = await fetch_topics(target, sorted({damage.topic for damage in damages})) if damages else ()
    leaders = {
        (topic.topic_id.hex(), partition.index): partition.leader
        for topic in topics
        for partition in topic.partitions
    }
    led: dict[int, list[Damage]] = {}
    for damage in damages:
        if (leader := leaders.get((damage.topic_id, damage.partition))) is not None:
            led.setdefault(leader, []).append(damage)
    if -1 in led:
        reason = f"{led[-1][0].topic}-{led[-1][0].partition} has no leader"
        raise OperationError(FailureKind.UNAVAILABLE, reason, "See `kraft cluster`.")
    for leader, own in led.items():
        for first in range(0, len(own), _DAMAGES_PER_CALL):
            asked = Repair(tuple(own[first : first + _DAMAGES_PER_CALL]), validate_only)
            lost.extend((await ask(target, REPAIR_BACKUP, asked, leader)).damages)
    places = set(map(_PLACE, lost))
    repairable = tuple(damage for damage in damages if _PLACE(damage) not in places)
    return RepairReport(point, repairable, tuple(sorted(lost, key=_PLACE)))

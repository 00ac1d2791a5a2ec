"""Reads and verifies restore points: through a broker, or through any other `PointReader`."""

from collections.abc import Callable, Sequence
from fnmatch import fnmatchcase
from typing import Protocol

import msgspec
from msgspec.structs import replace

from kafkawire.errors import ErrorCode
from kafkawire.private.backups import NewerData, RestorePoint
from kafkawire.private.call import PrivateCall
from kafkawire.private.restore_points import (
    DESCRIBE_POINT,
    LIST_POINTS,
    VERIFY_POINT,
    Damage,
    PointChoice,
    PointContent,
    PointList,
    PointQuery,
    VerifiedStep,
    VerifyStep,
)
from kraft.admin.operations.backups.status import ask
from kraft.admin.operations.errors import FailureKind, OperationError, denial, not_found, translated
from kraft.admin.operations.target import Target

MAX_DAMAGES = 10_000


class PointReader(Protocol):
    """Answers the reading calls of `kafkawire.private.restore_points`."""

    async def list_points(self, query: PointQuery) -> PointList:
        """See LIST_POINTS."""

    async def describe(self, choice: PointChoice) -> PointContent:
        """See DESCRIBE_POINT."""

    async def verify(self, step: VerifyStep) -> VerifiedStep:
        """See VERIFY_POINT."""


class BrokerReader:
    """Reads through one broker, which keeps the catalog between steps. Turns to the next if it fails."""

    def __init__(self, target: Target) -> None:
        self._target = target
        self._failed: set[int] = set()

    async def list_points(self, query: PointQuery) -> PointList:
        """See `PointReader`."""
        return await self._ask(LIST_POINTS, query)

    async def describe(self, choice: PointChoice) -> PointContent:
        """See `PointReader`."""
        return await self._ask(DESCRIBE_POINT, choice)

    async def verify(self, step: VerifyStep) -> VerifiedStep:
        """See `PointReader`."""
        try:
            return await self._ask(VERIFY_POINT, step)
        except OperationError as error:
            if error.code is ErrorCode.CLUSTER_AUTHORIZATION_FAILED:
                raise denial(error.code, "ALTER") from None
            raise

    async def _ask[A, R](self, call: PrivateCall[A, R], argument: A) -> R:
        with translated():
            await self._target.cluster.metadata(())
        for broker_id in sorted(self._target.cluster.brokers.keys() - self._failed, reverse=True)[:2]:
            try:
                return await ask(self._target, call, argument, broker_id)
            except OperationError as error:
                if error.kind is not FailureKind.UNAVAILABLE:
                    raise
                self._failed.add(broker_id)
        return await ask(self._target, call, argument)


class Verification(msgspec.Struct, frozen=True):
    """The verdict on a restore point. `damages` has the first of `damage_count` faults."""

    url: str
    restore_point: RestorePoint
    topics: int
    size: int
    damage_count: int
    damages: tuple[Damage, ...]
    warnings: tuple[str, ...]
    newer: NewerData | None = None
    """The data in later points, which were not verified."""


async def verify_point(
    reader: PointReader, choice: PointChoice, topics: Sequence[str], on_progress: Callable[[int, int], None]
) -> Verification:
    """Check the topics that match `topics`, or else all. `on_progress` takes the checked and all bytes."""
    content = await reader.describe(choice)
    sizes = {topic.name: topic.size + topic.table_size for topic in content.topics}
    chosen = set(() if topics else sizes)
    for pattern in topics:
        if not (matching := [name for name in sizes if fnmatchcase(name, pattern)]):
            raise not_found("topic", pattern, sizes, "See `kraft backups describe`.")
        chosen.update(matching)
    total = sum(sizes[topic] for topic in chosen)
    step = VerifyStep(content.catalog, tuple(sorted(chosen)) if topics else ())
    size = 0
    count = 0
    damages = list[Damage]()
    warnings = list[str]()
    if left_out := [topic.name for topic in content.topics if topic.is_left_out and topic.name in chosen]:
        warnings.append(f"the point has no records of {', '.join(left_out)}, because of backup.enable=false")
    while True:
        done = await reader.verify(step)
        size = size + done.size
        count = count + len(done.damages)
        damages += done.damages[: MAX_DAMAGES - len(damages)]
        warnings += [warning for warning in done.warnings if warning not in warnings]
        on_progress(size, total)
        if done.cursor is None:
            break
        step = replace(step, cursor=done.cursor)
    damages.sort(key=lambda damage: (damage.topic, damage.partition, damage.start_offset))
    return Verification(
        url=content.url,
        restore_point=content.restore_point,
        topics=len(chosen),
        size=size,
        damage_count=count,
        damages=tuple(damages),
        warnings=tuple(warnings),
        newer=content.newer,
    )

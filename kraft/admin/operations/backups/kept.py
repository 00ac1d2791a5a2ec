"""Keeps restore points by name, finds them, and releases them."""

import asyncio
from typing import Final

from kafkawire.private.call import PrivateCall
from kafkawire.private.restore_points import (
    KEEP_POINT,
    RELEASE_POINT,
    KeepPoint,
    KeptPoint,
    KeptReply,
    PointQuery,
    ReleasePoint,
)
from kraft.admin.operations.backups.points import PointReader
from kraft.admin.operations.backups.status import ask
from kraft.admin.operations.errors import FailureKind, OperationError
from kraft.admin.operations.target import Target

_PAUSE: Final = 0.2


async def kept_points(reader: PointReader) -> tuple[KeptPoint, ...]:
    """All kept points, the newest first."""
    return (await reader.list_points(PointQuery(last=1))).kept


async def require_kept(reader: PointReader, name: str) -> KeptPoint:
    """The kept point of this name. Raises OperationError."""
    for point in await kept_points(reader):
        if point.name == name:
            return point
    raise OperationError(
        FailureKind.NOT_FOUND,
        f"no restore point is kept as {name!r}",
        "`kraft backups list` shows the names.",
    )


async def keep_point(target: Target, name: str, number: int) -> None:
    """Keep a point. Returns when the bucket has the point's copy, which may take minutes."""
    await _until_done(target, KEEP_POINT, KeepPoint(name, number))


async def release_point(target: Target, name: str) -> None:
    """Release a kept point."""
    await _until_done(target, RELEASE_POINT, ReleasePoint(name))


async def _until_done[A](target: Target, call: PrivateCall[A, KeptReply], argument: A) -> None:
    while True:
        reply = await ask(target, call, argument)
        if reply.is_done:
            return
        await asyncio.sleep(_PAUSE)

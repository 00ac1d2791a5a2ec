"""Lets a writer wait while a log owes a change that bars appends, such as a roll."""

from __future__ import annotations

import asyncio
import contextlib
from typing import Final

from kraft.server.broker.replica_watch import watching
from replication.partition import LocalReplica

BRIEF_WAIT: Final = 0.05
"""Seconds for which one partition's roll may hold up the other partitions of a follower's stream."""


async def until_unbarred(replica: LocalReplica) -> None:
    """Return when the replica's log takes appends, or the replica has another role."""
    role = replica.role
    with watching([replica]) as change:
        while replica.log.owed.bars_appends and replica.role is role:
            change.clear()
            await change.wait()


async def briefly_until_unbarred(replica: LocalReplica) -> None:
    """As `until_unbarred`, for at most BRIEF_WAIT."""
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(BRIEF_WAIT):
            await until_unbarred(replica)

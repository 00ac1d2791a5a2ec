"""The warnings for a change of `object.storage.url`."""

from __future__ import annotations

import asyncio
import contextlib
import re
from typing import Final

from kraft.admin.operations.backups.kept import kept_points
from kraft.admin.operations.backups.points import BrokerReader
from kraft.admin.operations.backups.status import backup_status, problem_lines
from kraft.admin.operations.errors import OperationError
from kraft.admin.operations.safe_text import counted
from kraft.admin.operations.target import Target
from metadata.configs.store_urls import StoreUrl

WAIT = 5.0
"""Seconds for the brokers' first attempt."""
_PAUSE: Final = 0.1


async def kept_points_left_behind(target: Target) -> list[str]:
    """A line if the present bucket has kept points. No line if the bucket cannot be read."""
    try:
        async with asyncio.timeout(WAIT):
            url = (await backup_status(target)).url
            kept = await kept_points(BrokerReader(target)) if url else ()
    except (OperationError, TimeoutError):
        return []
    return [f"kept points do not move. {url} has {counted(len(kept), 'kept point')}"] if kept else []


async def doubts_about(target: Target, text: str) -> list[str]:
    """A line if the new URL does not work. The brokers try a URL only after it is stored.

    No line if the cluster does not show its backup to this user.
    """
    try:
        url, cause = str(StoreUrl.parse(text)), "see `kraft backups status`"
    except ValueError:  # only a cluster that does not know the key stores such a value
        return []
    try:
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(WAIT):
                if (found := await _cause(target, url)) is None:
                    return []
                cause = found
    except OperationError:
        return []
    return [f"the brokers do not use the new URL yet, and keep trying: {cause}"]


async def _cause(target: Target, url: str) -> str | None:
    while (status := await backup_status(target)).url != url:
        for line in problem_lines(status.problems):
            if re.search(f" {re.escape(url)}[: ]", line):  # a former URL may still have its problem
                return line
        await asyncio.sleep(_PAUSE)
    return None

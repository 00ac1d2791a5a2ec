"""The warnings for a change of `object.storage.url`."""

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
from metadata.controller.bucket.urls import plain_url

WAIT = 5.0
"""Seconds for the brokers' first attempt."""
_PAUSE: Final = 0.1


async def left_behind(target: Target, text: str | None) -> list[str]:
    """Lines about the objects that the new value, or with None its removal, leaves in an unused bucket."""
    lines = []
    with contextlib.suppress(OperationError, TimeoutError):
        async with asyncio.timeout(WAIT):
            status = await backup_status(target)
            wanted = status.url if text is None else plain_url(text)
            if status.moving_to not in (None, wanted):
                lines.append(
                    f"this cancels the move to {status.moving_to}. Copies there stay until you delete them"
                )
            if status.url not in (None, wanted) and (kept := await kept_points(BrokerReader(target))):
                lines.append(f"kept points do not move. {status.url} has {counted(len(kept), 'kept point')}")
    return lines


async def doubts_about(target: Target, text: str) -> list[str]:
    """Lines if the new URL is not in use yet. The brokers try a URL only after it is stored.

    No line if the cluster does not show its backup to this user.
    """
    try:
        url = str(StoreUrl.parse(text))
        cause = "see `kraft backups status`"
    except ValueError:  # only a cluster that does not know the key stores such a value
        return []
    try:
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(WAIT):
                if (found := await _cause(target, url)) is None:
                    return []
                cause = found
        status = await backup_status(target)
    except OperationError:
        return []
    if status.url == url:
        return []
    if status.moving_to == url:
        return [
            f"the move has not finished: {cause}",
            f"keep {status.url}, which stays in use until then. To cancel the move, set that URL again",
        ]
    return [f"the brokers do not use the new URL yet, and keep trying: {cause}"]


async def _cause(target: Target, url: str) -> str | None:
    while (status := await backup_status(target)).url != url:
        for line in problem_lines(status.problems):
            if re.search(f" {re.escape(url)}[: ]", line):  # a former URL may still have its problem
                return line
        await asyncio.sleep(_PAUSE)
    return None

"""Finds the objects that remote logs need. Only index pages are read."""

import asyncio
from collections.abc import AsyncIterator, Iterable
from typing import Final

from kraft.server.object_store.reading import ReadExtent, finish_reading
from logstore.remote.extents import Extent
from logstore.remote.remote_log import RemoteLog
from logstore.remote.spans import children

LOGS_PER_STEP: Final = 50


async def reached_extents(
    read: ReadExtent, logs: Iterable[RemoteLog], known_pages: set[Extent]
) -> AsyncIterator[Extent]:
    """The logs' extents, but for those below `known_pages`, which grows. Raises BucketError."""
    for number, log in enumerate(logs, 1):
        if number % LOGS_PER_STEP == 0:
            await asyncio.sleep(0)
        for copy in filter(None, (log, log.renewal)):
            for layer in copy.producer_layers:
                yield layer
            spans = list(copy.spans)
            while spans:
                span = spans.pop()
                yield span.content
                if span.aborted is not None:
                    yield span.aborted
                if span.height and span.content not in known_pages:
                    spans += await finish_reading(read, children(span))
                    known_pages.add(span.content)

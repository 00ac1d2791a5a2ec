"""Sends a table's file as S3 does, so that a reader needs no key of the bucket, which has the backups too."""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Final

from aiohttp import web

from kafkawire.aliases import Buffer
from kafkawire.private.iceberg import TableFileName
from kraft.process.http_requests import HttpRefusalError
from kraft.server.http_api.call import WRITE_SECONDS
from logstore.remote.extents import BucketError

PIECE_BYTES: Final = 1 << 20
"""A response holds this much memory."""
_NEVER_CHANGED: Final = "Thu, 01 Jan 2026 00:00:00 GMT"

Read = Callable[[int, int], Awaitable[Buffer]]
"""Reads a file's range, by its position and size. Raises BucketError."""


async def send_file(request: web.Request, name: TableFileName, read: Read) -> web.StreamResponse:
    """Answer GET or HEAD, with or without a range. Raises HttpRefusalError, BucketError or OSError."""
    try:
        start, end, _ = request.http_range.indices(name.size)
    except ValueError:
        start = 0
        end = 0
    if start >= end:
        raise HttpRefusalError(
            416, "The range is not in the file.", {"Content-Range": f"bytes */{name.size}"}
        )
    headers = {"Accept-Ranges": "bytes", "ETag": f'"{name.token}"', "Last-Modified": _NEVER_CHANGED}
    response = web.StreamResponse(headers=headers)
    response.content_type = "application/octet-stream"
    response.content_length = end - start
    if "Range" in request.headers:
        response.set_status(206)
        response.headers["Content-Range"] = f"bytes {start}-{end - 1}/{name.size}"
    if request.method == "HEAD":
        await read(0, 1)
        return response
    try:
        for position in range(start, end, PIECE_BYTES):
            piece = await read(
                position, min(PIECE_BYTES, end - position)
            )  # a first failure still gets its status
            async with asyncio.timeout(WRITE_SECONDS):
                await response.prepare(request)
                await response.write(piece)
    except BucketError, OSError:
        if not response.prepared:
            raise
        if request.transport is not None:
            request.transport.abort()  # the reader must not take a part for the whole
    return response

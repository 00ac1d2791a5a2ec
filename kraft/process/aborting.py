"""Aborts a connection that aiohttp may have closed already."""

from __future__ import annotations

import asyncio
import contextlib


def abort(transport: asyncio.WriteTransport) -> None:
    """Like `transport.abort()`, in any state of the transport.

    aiohttp may close a transport twice. asyncio's TLS transport then forgets its connection, which ends with
    the TLS shutdown or its timeout. Python 3.11.2 (Debian 12) raises at a later abort; newer releases do not.
    """
    with contextlib.suppress(AttributeError):
        transport.abort()

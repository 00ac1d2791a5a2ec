"""Carries the messages of `exchange` over HTTP."""

import asyncio
import os
from collections.abc import Awaitable, Callable
from typing import Final

import aiohttp
from aiohttp import web
from yarl import URL

from kraft.server.config import Address
from kraft.server.joining.exchange import (
    JOIN_PATH,
    MAX_ANSWER_BYTES,
    MAX_QUESTION_BYTES,
    Answer,
    Answering,
    Asking,
    Deferred,
    OtherTokenError,
    Question,
    mismatch_response,
)
from kraft.server.joining.tokens import JoinToken
from kraft.server.transport.client.names import SharedLookupResolver
from kraft.server.transport.errors import PeerUnavailable, ProtocolError
from kraft.server.transport.handshake import read_at_most
from kraft.server.transport.limits import DEFAULT_LIMITS

CONNECT_TIMEOUT: Final = 5.0


class SlowNodeError(PeerUnavailable):
    """The address takes connections, but the answer has not come in time."""


async def ask(
    address: Address, token: JoinToken, question: Question, timeout: float, path: str = JOIN_PATH
) -> Answer:
    """The answer of the node at `address`. Raises PeerUnavailable, whose text is a short reason."""
    asking = Asking(token, question)
    connector = aiohttp.TCPConnector(resolver=SharedLookupResolver(), force_close=True)
    limits = aiohttp.ClientTimeout(total=timeout, connect=CONNECT_TIMEOUT)
    try:
        async with aiohttp.ClientSession(connector=connector, timeout=limits, auto_decompress=False) as http:
            url = URL.build(scheme="http", host=address.host, port=address.port, path=path)
            async with http.post(url, data=asking.request, allow_redirects=False) as response:
                body = await read_at_most(response.content.iter_any(), MAX_ANSWER_BYTES)
        match response.status:
            case 200:
                return asking.answer(body)
            case 403:
                return asking.mismatch(body, address)
            case 503:
                return Deferred("is starting")
        raise PeerUnavailable(f"does not accept new nodes (HTTP status {response.status})")
    except aiohttp.ConnectionTimeoutError:
        raise PeerUnavailable("no answer in time") from None
    except TimeoutError:
        raise SlowNodeError("no answer in time") from None
    except aiohttp.ClientConnectorError as error:
        number = error.os_error.errno or 0
        raise PeerUnavailable(os.strerror(number).lower() if number > 0 else _no_name(error)) from None
    except aiohttp.ClientError, OSError, ValueError, ProtocolError:
        raise PeerUnavailable("the port is not the node listener of a kraft-node") from None


def _no_name(error: aiohttp.ClientConnectorError) -> str:
    return "the name cannot be resolved" if error.os_error.errno else "no connection"


async def respond(
    request: web.Request, token: JoinToken, answer: Callable[[Question], Awaitable[Answer]]
) -> web.Response:
    """The response to a request at JOIN_PATH."""
    try:
        async with asyncio.timeout(DEFAULT_LIMITS.handshake_seconds):
            answering = Answering(token, await read_at_most(request.content.iter_any(), MAX_QUESTION_BYTES))
    except OtherTokenError:
        return web.Response(status=403, body=mismatch_response(token))
    except ProtocolError, TimeoutError, ConnectionError:
        return web.Response(status=400, text="not a request to join\n")
    return web.Response(body=answering.response(await answer(answering.question)))

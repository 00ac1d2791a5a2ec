"""One admitted request, as its handler sees it."""

import asyncio
import codecs
from collections.abc import Mapping
from contextlib import ExitStack
from typing import Annotated, Final

import msgspec
from aiohttp import web

from kraft.process.http_requests import read_bounded
from kraft.server.broker.context import BrokerContext
from kraft.server.http_api.budget import SharedLimit
from kraft.server.http_api.clients import CallerClient
from kraft.server.http_api.errors import RestCode, RestError
from kraft.server.security.http_callers import HttpCaller, HttpCallers

JSON: Final = "application/json"
HEADERS: Final = {"X-Content-Type-Options": "nosniff", "Cache-Control": "no-store"}
MAX_OBJECTS: Final = 100_000
"""Opening braces in one document. Each may become a struct, in one call that holds the event loop."""
WRITE_SECONDS: Final = 60.0

WaitMs = Annotated[int, msgspec.Meta(ge=0, le=60_000, description="The longest wait for the first record.")]


class RestCall(msgspec.Struct, frozen=True):
    """`path` has the parameters of the route. `held` ends when the response has been sent."""

    request: web.Request
    path: Mapping[str, str]
    caller: HttpCaller
    callers: HttpCallers
    client: CallerClient
    context: BrokerContext
    memory: SharedLimit
    held: ExitStack

    @property
    def principal(self) -> str:
        return self.caller.identity.principal

    @property
    def max_bytes(self) -> int:
        """The limit of a body, or of one record in a stream."""
        return self.context.configuration.number("http.api.request.max.bytes")

    def hold(self, size: int) -> None:
        """Count bytes until the request ends. Raises RestError if the budget is spent."""
        self.memory.check(self.principal)
        self.held.enter_context(self.memory.holding(self.principal, size))

    def check_login(self) -> None:
        """Raise RestError if the login has ended during the request."""
        if not self.callers.is_current(self.caller):
            raise RestError(RestCode.NO_LOGIN, "The login has expired, or its user was removed.")

    async def body[T](self, kind: type[T], *, takes_quoted_numbers: bool = False) -> T:
        """Read the body. An empty body counts as `{}`."""
        self.memory.check(self.principal)
        limit = self.max_bytes
        request = self.request
        expected = min(limit, request.content_length or limit) if request.body_exists else 0
        with self.memory.holding(self.principal, expected):
            data = await read_bounded(request, limit)
        self.hold(len(data))
        return parsed(data.removeprefix(codecs.BOM_UTF8) or b"{}", kind, strict=not takes_quoted_numbers)

    def query[T](self, kind: type[T]) -> T:
        """The parameters of the URL."""
        try:
            return msgspec.convert(dict(self.request.query), kind, strict=False)
        except (msgspec.ValidationError, UnicodeError) as error:
            raise RestError(400, f"The query is invalid: {error}") from None

    async def reply(self, body: object, status: int = 200, media_type: str = JSON) -> web.StreamResponse:
        """Send the whole response."""
        data = msgspec.json.encode(body) + b"\n"
        response = web.Response(body=data, status=status, content_type=media_type, headers=HEADERS)
        await self.write(response, data, is_whole=True)
        return response

    async def reply_empty(self) -> web.StreamResponse:
        """Send the status 204."""
        response = web.Response(status=204, headers=HEADERS)
        await self.write(response, b"", is_whole=True)
        return response

    async def write(self, response: web.StreamResponse, data: bytes, *, is_whole: bool = False) -> None:
        """Send bytes, which count until the caller has read them. Raises OSError."""
        if not response.prepared:
            response.headers.update(self.callers.origins.headers(self.request))
        try:
            with self.memory.holding(self.principal, len(data)):
                async with asyncio.timeout(WRITE_SECONDS):
                    await response.prepare(self.request)
                    await (response.write_eof() if is_whole else response.write(data))
        except TimeoutError:
            if self.request.transport is not None:
                self.request.transport.abort()
            raise


def parsed[T](document: bytes, kind: type[T], invalid_code: int = 422, *, strict: bool = True) -> T:
    """Decode JSON. Raises RestError."""
    if document.count(b"{") > MAX_OBJECTS:
        raise RestError(413, f"The JSON has more than {MAX_OBJECTS:,} opening braces. Send fewer records.")
    try:
        document.decode()  # msgspec does not check the text of raw values
        return msgspec.json.decode(document, type=kind, strict=strict)
    except msgspec.ValidationError as error:
        raise RestError(invalid_code, f"The request is invalid: {error}") from None
    except (msgspec.DecodeError, UnicodeError, RecursionError) as error:
        raise RestError(400, f"The request is not valid JSON in UTF-8: {error}") from None

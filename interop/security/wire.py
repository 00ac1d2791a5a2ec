"""Sends raw requests as one user, in any version and without a client's retries or checks."""

import asyncio
import contextlib
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any
from uuid import UUID

import msgspec

from interop.security.credentials import HOST, password_of
from interop.security.servers import Server
from kafkawire.apis import APIS, NEWEST_FOR_CLIENTS, ApiKey
from kafkawire.codec.declarations import Message
from kafkawire.messages import decode_response, encode_request, request_class

Fields = Mapping[str, Any]
"""A request as plain values, with the field names of `kafkawire.protocol`."""

PATIENCE = 300.0
"""Seconds for one response, or for one condition."""

_FIRST_PAUSE = 0.02
_LONGEST_PAUSE = 2.0


class SetupError(Exception):
    """The server refused a request that prepares a run, or did not answer."""


class Connection:
    """A connection that opens on first use, and again after the server has closed it.

    The user None is anonymous.
    """

    def __init__(self, server: Server, user: str | None) -> None:
        self._port = server.ports["OPEN" if user is None else "LOGIN"]
        self._user = user
        self._streams: tuple[asyncio.StreamReader, asyncio.StreamWriter] | None = None

    async def send(self, key: ApiKey, fields: Fields, version: int) -> asyncio.StreamReader:
        """Send a request, and return the stream of responses."""
        reader, writer = self._streams or await self._open()
        request = msgspec.convert(fields, request_class(key))
        _check_names(fields, request)
        writer.write(encode_request(key, version, 1, request, "interop"))
        return reader

    async def ask(self, key: ApiKey, fields: Fields, version: int | None = None) -> Any:
        """Return the response, or None if the connection closes. By default, use a client's last version."""
        version = NEWEST_FOR_CLIENTS.get(key, APIS[key].max_version) if version is None else version
        reader = await self.send(key, fields, version)
        try:
            async with asyncio.timeout(PATIENCE):
                size = int.from_bytes(await reader.readexactly(4))
                return decode_response(key, version, await reader.readexactly(size))
        except TimeoutError:
            raise SetupError(f"{self._user} got no response to {APIS[key].name} v{version}") from None
        except asyncio.IncompleteReadError, ConnectionError:
            await self.aclose()
            return None

    async def until(self, key: ApiKey, fields: Fields, done: Callable[[Any], object]) -> Any:
        """Repeat a request until `done` accepts the response, and return that response. Raises SetupError."""
        clock = asyncio.get_running_loop().time
        end = clock() + PATIENCE
        pause = _FIRST_PAUSE
        while (response := await self.ask(key, fields)) is None or not done(response):
            if response is None or clock() > end:
                raise SetupError(f"{APIS[key].name} got {response}"[:2000])
            await asyncio.sleep(pause)
            pause = min(2 * pause, _LONGEST_PAUSE)
        return response

    async def achieve(self, key: ApiKey, fields: Fields) -> Any:
        """Repeat a request until its response has no error, and return that response. Raises SetupError."""
        return await self.until(key, fields, lambda response: not any(error_codes(response)))

    async def create_topics(self, names: Sequence[str]) -> dict[str, UUID]:
        """Create topics with one partition, wait until the broker leads them, and return their ids.

        The broker has then also applied all earlier changes of the metadata.
        """
        topics = [{"name": name, "num_partitions": 1, "replication_factor": 1} for name in names]
        created = await self.achieve(ApiKey.CREATE_TOPICS, {"topics": topics})
        ends = [{"name": name, "partitions": [{"timestamp": -1}]} for name in names]
        await self.achieve(ApiKey.LIST_OFFSETS, {"topics": ends})
        return {each.name: each.topic_id for each in created.topics}

    async def aclose(self) -> None:
        """Close the connection, if it is open."""
        if self._streams is not None:
            (_, writer) = self._streams
            self._streams = None
            writer.close()
            with contextlib.suppress(ConnectionError):
                await writer.wait_closed()

    async def _open(self) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        streams = await asyncio.open_connection(HOST, self._port)
        self._streams = streams
        if self._user is not None:
            login = f"\0{self._user}\0{password_of(self._user)}".encode()
            for key, fields in (
                (ApiKey.SASL_HANDSHAKE, {"mechanism": "PLAIN"}),
                (ApiKey.SASL_AUTHENTICATE, {"auth_bytes": login}),
            ):
                response = await self.ask(key, fields)
                if response is None or response.error_code:
                    raise SetupError(f"{self._user} could not log in: {response}")
        return streams


def error_codes(message: Message) -> Iterator[int]:
    """The error codes at every level of a response."""
    for name in message.__struct_fields__:
        value = getattr(message, name)
        if name.endswith("error_code"):
            yield value
        elif isinstance(value, list):
            for each in value:
                if isinstance(each, Message):
                    yield from error_codes(each)


def _check_names(given: Any, converted: Any) -> None:
    """Raise AttributeError for a misspelt field, which `msgspec.convert` drops."""
    if isinstance(given, Mapping):
        for name, value in given.items():
            _check_names(value, getattr(converted, name))
    elif isinstance(given, list):
        for pair in zip(given, converted, strict=True):
            _check_names(*pair)

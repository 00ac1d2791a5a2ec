"""A proxy on loopback that makes an S3 server fail. Requests pass unchanged, so their signatures hold."""

import asyncio
import contextlib
import re
from collections.abc import AsyncIterator
from dataclasses import dataclass

from kraft.launch.local_cluster import HOST
from kraft.server.stepping.owned_tasks import OwnedTasks


@dataclass(frozen=True, slots=True)
class Away:
    """Each request's connection is closed."""


@dataclass(frozen=True, slots=True)
class Delayed:
    """Each request waits, and reaches the server even if its client has left."""

    seconds: float


@dataclass(frozen=True, slots=True)
class Refusing:
    """Each request gets an error of S3."""

    status: int
    code: str

    def response(self) -> bytes:
        """The error on the wire."""
        body = f"<Error><Code>{self.code}</Code></Error>"
        return f"HTTP/1.1 {self.status} Error\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode()


@dataclass(frozen=True, slots=True)
class LosingResponses:
    """Each request takes effect, and then its connection is closed."""


ProxyFault = Away | Delayed | Refusing | LosingResponses


class StoreProxy:
    """Passes requests to the port `target`, as far as `fault` allows. `requests` counts them."""

    def __init__(self, target: int) -> None:
        self.fault: ProxyFault | None = None
        self.requests = 0
        self._target = target
        self._tasks = OwnedTasks()

    @contextlib.asynccontextmanager
    async def listening(self) -> AsyncIterator[str]:
        """Serve inside the block. Yields the value for `object.storage.endpoint`."""

        def accept(reader: asyncio.StreamReader, client: asyncio.StreamWriter) -> None:
            serving = self._tasks.start(self._serve(reader, client))
            serving.add_done_callback(lambda _: client.transport.abort())

        server = await asyncio.start_server(accept, HOST, 0)
        try:
            yield f"http://{HOST}:{server.sockets[0].getsockname()[1]}"
        finally:
            server.close()
            await self._tasks.close()

    async def _serve(self, reader: asyncio.StreamReader, client: asyncio.StreamWriter) -> None:
        with contextlib.suppress(OSError, EOFError, asyncio.LimitOverrunError):
            while True:
                head = await reader.readuntil(b"\r\n\r\n")
                body = await reader.readexactly(_content_length(head) or 0)
                if not (response := await self._respond(head, body)):
                    return
                client.write(response)
                await client.drain()

    async def _respond(self, head: bytes, body: bytes) -> bytes:
        self.requests += 1
        match fault := self.fault:
            case Away():
                return b""
            case Refusing():
                return fault.response()
            case Delayed(seconds):
                await asyncio.sleep(seconds)
        reader, server = await asyncio.open_connection(HOST, self._target)
        with contextlib.closing(server):
            server.write(head[:-2] + b"Connection: close\r\n\r\n" + body)
            response = await reader.readuntil(b"\r\n\r\n")
            # SeaweedFS sometimes keeps a connection open despite that header, so a stated length counts.
            length = 0 if head.startswith(b"HEAD ") else _content_length(response)
            response += await (reader.read() if length is None else reader.readexactly(length))
        return b"" if fault == LosingResponses() else response


def _content_length(head: bytes) -> int | None:
    found = re.search(rb"(?i)\ncontent-length: *(\d+)", head)
    return int(found[1]) if found else None

"""A gateway in front of a real broker, which imitates managed services and other implementations."""

import asyncio
import struct
from collections import Counter, deque
from collections.abc import Callable
from contextlib import suppress
from typing import Any

from kafkawire import messages
from kafkawire.apis import ApiKey
from kraft.client.cluster import parse_bootstrap

HOST = "127.0.0.1"
_REWRITTEN = (ApiKey.API_VERSIONS, ApiKey.METADATA, ApiKey.FIND_COORDINATOR)


class Gateway:
    """Forwards requests, and names itself as the broker.

    - `edits` change an API's responses in place, and `delays` hold them back for some seconds.
    - `newest` limits the versions of APIs.
    - While `is_down`, each connection is closed at once. `dials` counts all connections.
    - `requests` and `responses` have the API and the loop time of each message.
    """

    def __init__(self, broker: str) -> None:
        (self._broker,) = parse_bootstrap(broker)
        self.edits: dict[ApiKey, Callable[[Any], None]] = {}
        self.delays: dict[ApiKey, float] = {}
        self.newest: dict[int, int] = {}
        self.is_down = False
        self.dials = 0
        self.requests: list[tuple[ApiKey, float]] = []
        self.responses: list[tuple[ApiKey, float]] = []
        self._clients: set[asyncio.StreamWriter] = set()
        self._forgotten: set[asyncio.StreamWriter] = set()
        self._tasks: set[asyncio.Task[Any]] = set()

    async def start(self) -> None:
        self._server = await asyncio.start_server(self._serve, HOST, 0)
        self.port = self._server.sockets[0].getsockname()[1]
        self.address = f"{HOST}:{self.port}"

    async def stop(self) -> None:
        self._server.close()
        self.go_down()
        await asyncio.gather(*self._tasks)
        await self._server.wait_closed()

    def go_down(self) -> None:
        self.is_down = True
        for client in self._clients:
            client.transport.abort()

    def forget_connections(self) -> None:
        """Close each present connection at its next request."""
        self._forgotten |= self._clients

    def count(self, key: ApiKey) -> int:
        return Counter(each for each, _ in self.requests)[key]

    def fail(self, key: ApiKey, code: int, times: int = 1) -> None:
        """Put an error code into each partition of the next responses, or else at their top."""

        def edit(response: Any) -> None:
            nonlocal times
            if not (times := times - 1):
                del self.edits[key]
            topics = getattr(response, "responses", None) or getattr(response, "topics", ())
            parts = [
                each
                for topic in topics
                for each in getattr(topic, "partition_responses", ()) or topic.partitions
            ]
            for each in parts or getattr(response, "coordinators", None) or [response]:
                each.error_code = code

        self.edits[key] = edit

    async def _serve(self, reader: asyncio.StreamReader, client: asyncio.StreamWriter) -> None:
        self.dials += 1
        if self.is_down:
            client.transport.abort()
            return
        self._tasks.add(asyncio.current_task())
        self._clients.add(client)
        responses, broker = await asyncio.open_connection(*self._broker)
        asked: deque[tuple[ApiKey, int, int]] = deque()
        responding = asyncio.create_task(self._respond(responses, client, asked))
        with suppress(asyncio.IncompleteReadError, OSError):
            while (payload := await _payload(reader)) and client not in self._forgotten:
                key, version, number = struct.unpack_from(">hhi", payload)
                asked.append((ApiKey(key), version, number))
                self.requests.append((ApiKey(key), asyncio.get_running_loop().time()))
                broker.write(len(payload).to_bytes(4) + payload)
        self._clients.discard(client)
        client.transport.abort()
        broker.transport.abort()
        responding.cancel()
        with suppress(asyncio.CancelledError, asyncio.IncompleteReadError, OSError):
            await responding

    async def _respond(
        self,
        responses: asyncio.StreamReader,
        client: asyncio.StreamWriter,
        asked: deque[tuple[ApiKey, int, int]],
    ) -> None:
        loop = asyncio.get_running_loop()
        while True:
            payload = await _payload(responses)
            key, version, number = asked.popleft()
            frame = len(payload).to_bytes(4) + payload
            if key in _REWRITTEN or key in self.edits:
                response = messages.decode_response(key, version, payload)
                self._rewrite(response)
                self.edits.get(key, id)(response)
                frame = messages.encode_response(key, version, number, response)
            if key in self.delays:
                loop.call_later(self.delays[key], (due := asyncio.Event()).set)
                await due.wait()
            self.responses.append((key, loop.time()))
            if not client.is_closing():
                client.write(frame)

    def _rewrite(self, response: Any) -> None:
        for each in getattr(response, "brokers", ()) or getattr(response, "coordinators", ()):
            each.host = HOST
            each.port = self.port
        for each in getattr(response, "api_keys", ()):
            each.max_version = min(each.max_version, self.newest.get(each.api_key, each.max_version))


async def _payload(reader: asyncio.StreamReader) -> bytes:
    return await reader.readexactly(int.from_bytes(await reader.readexactly(4)))

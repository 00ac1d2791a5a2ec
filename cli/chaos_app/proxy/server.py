"""Relays the program's connections to the brokers. Each instance of the program has its own ports.

Like a broker of Kafka, the proxy takes one request of a connection at a time.
"""

import asyncio
import contextlib
import socket
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Any, Final

from cli.chaos_app.proxy.exchange import Exchange
from cli.chaos_app.proxy.trap import Trap
from cli.chaos_app.traffic import Commit, InstanceTraffic, Traffic, Write
from kafkawire.apis import ApiKey
from kafkawire.codec.declarations import Message
from kafkawire.errors import KafkaError
from kafkawire.headers import RequestHeader, parse_request_header
from kafkawire.messages import decode_request, decode_response, encode_response
from kafkawire.protocol.cluster.describe_cluster import DescribeClusterResponse
from kafkawire.protocol.cluster.metadata import MetadataResponse
from kafkawire.protocol.groups.find_coordinator import FindCoordinatorResponse
from kafkawire.protocol.records.fetch import FetchResponse
from kafkawire.protocol.records.produce import ProduceResponse
from kraft.launch.local_cluster import HOST

_SIZE_BYTES: Final = 4
_LARGEST_REQUEST: Final = 100 * 1024 * 1024
_TLS_HELLO: Final = b"\x16\x03"
_USE_PLAINTEXT: Final = "Let it connect with security.protocol=PLAINTEXT for this test."
_UNSUPPORTED: Final = {
    ApiKey.SASL_HANDSHAKE: f"the program logs in with SASL, which the test cluster lacks. {_USE_PLAINTEXT}",
    ApiKey.SHARE_GROUP_HEARTBEAT: "the program reads a queue (a share group). Only consumers can be tested.",
}
_READ_REQUESTS: Final = {
    ApiKey.API_VERSIONS,
    ApiKey.CONSUMER_GROUP_HEARTBEAT,
    ApiKey.END_TXN,
    ApiKey.FETCH,
    ApiKey.INIT_PRODUCER_ID,
    ApiKey.JOIN_GROUP,
    ApiKey.LEAVE_GROUP,
    ApiKey.OFFSET_COMMIT,
    ApiKey.PRODUCE,
    ApiKey.TXN_OFFSET_COMMIT,
}
_READ_RESPONSES: Final = {
    ApiKey.CONSUMER_GROUP_HEARTBEAT,
    ApiKey.END_TXN,
    ApiKey.JOIN_GROUP,
    ApiKey.OFFSET_COMMIT,
}
_WITH_ADDRESSES: Final = {
    ApiKey.DESCRIBE_CLUSTER,
    ApiKey.FETCH,
    ApiKey.FIND_COORDINATOR,
    ApiKey.METADATA,
    ApiKey.PRODUCE,
}


class Proxy:
    """The proxy of one run. `unfitness` is set if the program does something that cannot be tested."""

    def __init__(self, broker_ports: Sequence[int], traffic: Traffic, clock: Callable[[], float]) -> None:
        self.traffic = traffic
        self.clock = clock
        self.trap: Trap | None = None
        self.unfitness: str | None = None
        self._broker_ports = broker_ports
        self._newest: Entrance | None = None
        self._fixed_servers: list[asyncio.Server] = []

    async def listen_on(self, sockets: Sequence[socket.socket]) -> None:
        """Serve the newest instance on these sockets too, for a program that has its address in its code."""
        for bound in sockets:
            self._fixed_servers.append(await asyncio.start_server(self._accept, sock=bound.dup()))

    async def open_entrance(self, instance: InstanceTraffic) -> Entrance:
        """Open the ports of a new instance."""
        self._newest = Entrance(self, instance)
        await self._newest.open(self._broker_ports)
        return self._newest

    def close(self) -> None:
        """Stop listening on the fixed sockets."""
        for server in self._fixed_servers:
            server.close()

    def _accept(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        if self._newest is None:
            writer.close()
        else:
            self._newest.accept(self._broker_ports[0], reader, writer)


class Entrance:
    """The ports and connections of one instance: a port for each broker."""

    def __init__(self, proxy: Proxy, instance: InstanceTraffic) -> None:
        self._proxy = proxy
        self._instance = instance
        self._ports: dict[int, int] = {}
        """The instance's port for each port of a broker."""
        self._servers: list[asyncio.Server] = []
        self._relays: set[asyncio.Task[None]] = set()

    @property
    def bootstrap(self) -> str:
        """`host:port,…` of all brokers, for this instance."""
        return ",".join(f"{HOST}:{port}" for port in self._ports.values())

    @property
    def is_open(self) -> bool:
        """Whether the ports accept connections."""
        return bool(self._servers)

    async def open(self, broker_ports: Sequence[int]) -> None:
        """Listen on a free port for each broker."""
        for broker_port in broker_ports:
            server = await asyncio.start_server(partial(self.accept, broker_port), HOST, 0)
            self._servers.append(server)
            self._ports[broker_port] = server.sockets[0].getsockname()[1]

    def close(self) -> None:
        """Close the ports and connections. The requests that no broker has got yet are lost."""
        while self._servers:
            self._servers.pop().close()
        for relay in self._relays:
            relay.cancel()

    def accept(self, broker_port: int, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Relay a new connection to a broker."""
        if not self.is_open:
            writer.close()
            return
        relay = asyncio.create_task(self._relay(broker_port, reader, writer))
        self._relays.add(relay)
        relay.add_done_callback(self._relays.discard)
        relay.add_done_callback(lambda _: writer.close())

    async def _relay(
        self, broker_port: int, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
    ) -> None:
        self._instance.connections += 1
        try:
            with contextlib.suppress(
                OSError, EOFError, KafkaError
            ):  # a broker would close the connection too
                from_broker, to_broker = await asyncio.open_connection(HOST, broker_port)
                with contextlib.closing(to_broker):
                    while True:
                        frame = await self._read_request(reader)
                        writer.write(await self._respond(frame, from_broker, to_broker))
                        await writer.drain()
        finally:
            self._instance.connections -= 1

    async def _read_request(self, reader: asyncio.StreamReader) -> bytes:
        size = await reader.readexactly(_SIZE_BYTES)
        if size.startswith(_TLS_HELLO):
            self._proxy.unfitness = f"the program uses TLS, so its requests cannot be read. {_USE_PLAINTEXT}"
        if int.from_bytes(size) > _LARGEST_REQUEST:
            raise ConnectionAbortedError
        return size + await reader.readexactly(int.from_bytes(size))

    async def _respond(
        self, frame: bytes, from_broker: asyncio.StreamReader, to_broker: asyncio.StreamWriter
    ) -> bytes:
        payload = memoryview(frame)[_SIZE_BYTES:]
        header = parse_request_header(payload)
        request = self._decoded(header, payload)
        meaning = self._proxy.traffic.see_request(self._instance, request, self._proxy.clock())

        async def ask_broker() -> bytes:
            to_broker.write(frame)
            if isinstance(meaning, Write) and meaning.acks == 0:
                await to_broker.drain()
                return b""
            size = await from_broker.readexactly(_SIZE_BYTES)
            return self._passed_on(
                header, meaning, size + await from_broker.readexactly(int.from_bytes(size))
            )

        trap = self._proxy.trap
        if trap is None or request is None or meaning is None:
            return await ask_broker()
        exchange = Exchange(header, request, meaning, ask_broker)
        trap.offer(exchange)
        return await exchange.response()

    def _decoded(self, header: RequestHeader, payload: memoryview) -> Message | None:
        """The request, if the traffic wants to know it. The broker answers an unknown version itself."""
        self._proxy.traffic.client_names.add(header.client_id or "")
        if header.api_key in _UNSUPPORTED:
            self._proxy.unfitness = _UNSUPPORTED[ApiKey(header.api_key)]
        if header.api_key in _READ_REQUESTS:
            with contextlib.suppress(KafkaError):
                request: Message = decode_request(header.api_key, header.api_version, payload[header.body :])
                return request
        return None

    def _passed_on(self, header: RequestHeader, meaning: Write | Commit | None, frame: bytes) -> bytes:
        """Note a response, and put the instance's ports in place of the brokers' ports."""
        has_addresses = header.api_key in _WITH_ADDRESSES and HOST.encode() in frame
        if not has_addresses and header.api_key not in _READ_RESPONSES:
            return frame
        response = decode_response(header.api_key, header.api_version, frame[_SIZE_BYTES:])
        self._proxy.traffic.see_response(self._instance, meaning, response, self._proxy.clock())
        if not has_addresses:
            return frame
        _replace_ports(response, self._ports)
        return encode_response(header.api_key, header.api_version, header.correlation_id, response)


def _replace_ports(response: Message, ports: Mapping[int, int]) -> None:
    endpoints: Sequence[Any] = ()
    match response:
        case MetadataResponse() | DescribeClusterResponse():
            endpoints = response.brokers
        case FindCoordinatorResponse():
            endpoints = response.coordinators
        case ProduceResponse() | FetchResponse():
            endpoints = response.node_endpoints
    for endpoint in endpoints:
        endpoint.port = ports.get(endpoint.port, endpoint.port)

"""A node with a SASL listener in the test's own event loop, and a client that sends exact bytes."""

import asyncio
import contextlib
import hashlib
from collections.abc import AsyncIterator, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from kafkawire.access.scram_keys import DIGESTS
from kafkawire.apis import ApiKey
from kafkawire.messages import decode_response, encode_request, request_class
from kraft.client.security.passwords import PlainLogin, ScramLogin
from kraft.launch.local_cluster import HOST, reserve_port
from kraft.server.config import NodeConfig, build_config
from kraft.server.config.sources import from_assignments
from kraft.server.node import Node
from metadata.records import ScramMechanism
from tests.own_nodes import ShiftedClock

TIMEOUT = 20.0
SHA_256 = "SCRAM-SHA-256"
SHA_512 = "SCRAM-SHA-512"
PLAIN_MODULE = "org.apache.kafka.common.security.plain.PlainLoginModule"
SETTINGS = {
    "node.id": "1",
    "process.roles": "broker,controller",
    "cluster.secret": "0" * 32,
    "cluster.id": "MkU3OEVBNTcwNTJENDM2Qk",
    "console.enable": "false",
    "listener.security.protocol.map": "LOGIN:SASL_PLAINTEXT,OPEN:PLAINTEXT",
    "sasl.enabled.mechanisms": f"PLAIN,{SHA_256},{SHA_512}",
    "listener.name.login.plain.sasl.jaas.config": f'{PLAIN_MODULE} required user_ann="a" user_bob="b";',
    "connection.failed.authentication.delay.ms": "0",
}


def node_config(directory: Path, settings: Mapping[str, str | None]) -> NodeConfig:
    """A node with the listeners LOGIN and OPEN. None removes a setting."""
    port = reserve_port(HOST)
    given = {
        **SETTINGS,
        "controller.quorum.voters": f"1@{HOST}:{port}",
        "node.listener": f"{HOST}:{port}",
        "log.dirs": str(directory),
        "listeners": f"LOGIN://{HOST}:{reserve_port(HOST)},OPEN://{HOST}:{reserve_port(HOST)}",
        **settings,
    }
    return build_config(from_assignments(f"{key}={text}" for key, text in given.items() if text is not None))


class RefusedError(Exception):
    """The broker has answered a login with an error code."""

    def __init__(self, response: Any) -> None:
        super().__init__(response)
        self.code = response.error_code
        self.message = response.error_message


def frame(key: ApiKey, version: int, **values: Any) -> bytes:
    return encode_request(key, version, 7, request_class(key)(**values), "test")


class Client:
    """One connection."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.reader = reader
        self.writer = writer
        self.lifetime_ms = 0

    async def read(self) -> bytes:
        async with asyncio.timeout(TIMEOUT):
            return await self.reader.readexactly(int.from_bytes(await self.reader.readexactly(4)))

    async def response(self, key: ApiKey, version: int) -> Any:
        return decode_response(key, version, await self.read())

    async def call(self, key: ApiKey, version: int, **values: Any) -> Any:
        self.writer.write(frame(key, version, **values))
        return await self.response(key, version)

    async def is_served(self) -> bool:
        """Whether a request that needs a login gets a response."""
        try:
            return bool((await self.call(ApiKey.METADATA, 4, topics=[])).brokers)
        except asyncio.IncompleteReadError, ConnectionError:
            return False

    async def rest(self) -> bytes:
        """All bytes until the broker closes the connection."""
        async with asyncio.timeout(TIMEOUT):
            with contextlib.suppress(ConnectionError):
                return await self.reader.read()
        return b""

    async def handshake(self, mechanism: str, version: int = 1) -> Any:
        return await self.call(ApiKey.SASL_HANDSHAKE, version, mechanism=mechanism)

    async def exchange(self, message: bytes) -> bytes:
        response = await self.call(ApiKey.SASL_AUTHENTICATE, 2, auth_bytes=message)
        if response.error_code:
            raise RefusedError(response)
        self.lifetime_ms = response.session_lifetime_ms
        return bytes(response.auth_bytes)

    async def exchange_bare(self, message: bytes) -> bytes:
        self.writer.write(len(message).to_bytes(4) + message)
        return await self.read()

    async def log_in(
        self, mechanism: str, user: str, password: str, *, version: int = 1, **extensions: str
    ) -> None:
        """Log in with the SDK's mechanisms. Raises RefusedError."""
        assert (await self.handshake(mechanism, version)).error_code == 0
        login = (
            PlainLogin(user, password)
            if mechanism == "PLAIN"
            else ScramLogin(mechanism, user, password, extensions)
        )
        await login.authenticate(self.exchange if version else self.exchange_bare)


@dataclass
class RunningNode:
    config: NodeConfig
    clock: ShiftedClock
    clients: list[Client] = field(default_factory=list)

    def port(self, listener: str = "LOGIN") -> int:
        return dict(self.config.network.listeners)[listener].port

    async def connect(self, listener: str = "LOGIN") -> Client:
        self.clients.append(client := Client(*await asyncio.open_connection(HOST, self.port(listener))))
        return client

    async def logged_in(self, mechanism: str, user: str, password: str, **extensions: Any) -> Client:
        client = await self.connect()
        await client.log_in(mechanism, user, password, **extensions)
        return client

    async def set_password(self, mechanism: str, user: str, password: str | None) -> None:
        """Store a SCRAM credential, or remove it."""
        request = request_class(ApiKey.ALTER_USER_SCRAM_CREDENTIALS)
        number = ScramMechanism.of(mechanism)
        if password is None:
            change = {"deletions": [request.ScramCredentialDeletion(user, number)]}
        else:
            salted = hashlib.pbkdf2_hmac(DIGESTS[mechanism], password.encode(), b"salt", 4096)
            change = {"upsertions": [request.ScramCredentialUpsertion(user, number, 4096, b"salt", salted)]}
        response = await (await self.connect("OPEN")).call(ApiKey.ALTER_USER_SCRAM_CREDENTIALS, 0, **change)
        assert response.results[0].error_code == 0


@contextlib.asynccontextmanager
async def running(config: NodeConfig) -> AsyncIterator[RunningNode]:
    """Run the node in this event loop."""
    ready = asyncio.Event()
    handle = RunningNode(config, ShiftedClock())
    node = Node(config, lambda _: ready.set(), handle.clock)
    task = asyncio.create_task(node.run())
    task.add_done_callback(lambda _: ready.set())
    try:
        async with asyncio.timeout(TIMEOUT):
            await ready.wait()
        if task.done():
            await task
        yield handle
    finally:
        for client in handle.clients:
            client.writer.close()
        node.stop()
        await task

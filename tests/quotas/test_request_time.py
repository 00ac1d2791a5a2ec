"""What `request_percentage` charges, on a real connection. Only the work advances the clock."""

import asyncio
import socket
from collections.abc import AsyncIterator, Callable
from types import SimpleNamespace
from typing import Any

import pytest

from kafkawire.apis import APIS, ApiKey
from kafkawire.protocol.groups.list_groups import ListGroupsResponse
from kraft.server.broker.access.declarations import EachItem
from kraft.server.broker.access.gate import PermissionGate
from kraft.server.broker.access.screening import Screening
from kraft.server.broker.configuration import BrokerConfiguration
from kraft.server.broker.network.connection_limits import ConnectionLimits
from kraft.server.broker.network.dispatch import Dispatcher
from kraft.server.broker.network.listener import Listeners
from kraft.server.broker.quotas.client_quotas import ClientQuotas
from kraft.server.security.hindered_clients import HinderedClients
from kraft.server.stepping.turns import Turns
from metadata.records import QuotaEntityPart

LIST_GROUPS = bytes.fromhex("0000000a 0010 0001 00000007 ffff")
"""A frame of version 1, whose response begins with the throttle time."""


class Served:
    """A client with 10 percent, whose requests pass `checks` and then cost `handling` seconds."""

    def __init__(self) -> None:
        self.time = 0.0
        self.handling = 0.0
        self.checks: list[float] = []
        turns = Turns(self.now)
        context: Any = SimpleNamespace(rights=SimpleNamespace(enabled=True), turns=turns)
        gate = PermissionGate(context, dict.fromkeys(ApiKey, EachItem(self._screen)))
        handlers: dict[ApiKey, Callable[..., Any]] = {api.key: self._handle for api in APIS.values()}
        dispatcher = Dispatcher({}, handlers, gate, turns, print)
        self.listeners = Listeners(dispatcher.dispatch, ConnectionLimits())
        quotas = ClientQuotas(BrokerConfiguration(1, {}), turns, HinderedClients(self.now), self.now)
        stored = {(QuotaEntityPart("user", None),): {"request_percentage": 10.0}}
        quotas.update(stored, dispatcher, self.listeners.connections)
        with socket.create_server(("127.0.0.1", 0)) as server:
            self.client = socket.create_connection(server.getsockname())
            self.accepted, _ = server.accept()
        self.client.setblocking(False)

    def now(self) -> float:
        return self.time

    def _spend(self, seconds: float) -> bool:
        self.time += seconds
        return True

    async def _screen(self, call: Screening, message: Any) -> Any:
        await call.keep(self.checks, self._spend)
        return await call.handle(message)

    def _handle(self, *_: object) -> Any:
        self._spend(self.handling)
        yield
        return ListGroupsResponse()

    async def throttle_ms(self) -> int:
        self.client.send(LIST_GROUPS)
        response = await asyncio.get_running_loop().sock_recv(self.client, 100)
        return int.from_bytes(response[8:12], "big")


@pytest.fixture
async def served() -> AsyncIterator[Served]:
    served = Served()
    loop = asyncio.get_running_loop()
    await loop.connect_accepted_socket(lambda: served.listeners.connection("CLIENTS"), served.accepted)
    with served.client:
        yield served
        await served.listeners.close()
        assert not await loop.sock_recv(served.client, 1)


async def test_the_checks_of_acls_cost_request_time(served: Served) -> None:
    assert await served.throttle_ms() == 0
    served.checks = [0.001] * 2000
    assert await served.throttle_ms() == 1000


async def test_a_stall_of_the_broker_is_not_owed_by_the_client(served: Served) -> None:
    served.handling = 30.0
    await served.throttle_ms()
    served.time = served.time + 12
    served.handling = 0.0
    for connection in served.listeners.connections:
        connection.unmute()
    assert await served.throttle_ms() == 0

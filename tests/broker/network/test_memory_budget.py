"""All requests and responses in progress share one budget, and no use of it can stop another."""

import asyncio
import random
import socket
from collections.abc import AsyncIterator
from types import SimpleNamespace
from typing import Any

import pytest

from kafkawire.apis import ApiKey
from kafkawire.messages import encode_request, request_class, response_class
from kraft.server.broker.access.gate import PermissionGate
from kraft.server.broker.access.permissions import PERMISSIONS
from kraft.server.broker.network import request_memory, unread_responses
from kraft.server.broker.network.connection_limits import ConnectionLimits
from kraft.server.broker.network.dispatch import Dispatcher, Request, admit_long
from kraft.server.broker.network.listener import Listeners
from kraft.server.broker.network.memory_budget import MIN_BUDGET, MemoryAccount, MemoryBudget
from kraft.server.broker.network.working_memory import RESPONSE_GROWTH
from kraft.server.http_api.budget import SharedMemory
from kraft.server.http_api.errors import RestError
from kraft.server.stepping.turns import Turns
from tests.waiting import until

RESPONSE = 1_020_000
CLIENTS = 100
LARGE_READ = ApiKey.LIST_GROUPS
SMALL_READ = ApiKey.DESCRIBE_GROUPS
JOIN = ApiKey.JOIN_GROUP


def accounts(budget: MemoryBudget) -> list[MemoryAccount]:
    return [each for each in vars(budget).values() if isinstance(each, MemoryAccount)]


class Server:
    """A listener whose handlers count their requests. All but SMALL_READ wait for `go_on`."""

    def __init__(self) -> None:
        context: Any = SimpleNamespace(rights=SimpleNamespace(enabled=False))
        handlers = dict.fromkeys((LARGE_READ, SMALL_READ, JOIN), self._handle)
        gate = PermissionGate(context, PERMISSIONS)
        self.dispatcher = Dispatcher({}, handlers, gate, Turns(float), print, advertised=())
        self.listeners = Listeners(self._dispatch, ConnectionLimits(max_request_memory=MIN_BUDGET))
        self.budget = self.listeners.budget
        self.go_on = asyncio.Event()
        self.received = 0
        self.started = 0
        self.clients: list[socket.socket] = []

    def _dispatch(self, connection: Any, frame: memoryview) -> Any:
        self.received += 1
        return self.dispatcher.dispatch(connection, frame)

    async def _handle(self, request: Request, _message: object) -> Any:
        response = response_class(key := request.header.api_key)()
        if key != SMALL_READ:
            self.started += 1
            await self.go_on.wait()
        if key == LARGE_READ:
            response.groups = [response.ListedGroup("g" * 30_000)] * (RESPONSE // 30_000)
        return response

    async def send(
        self, key: ApiKey, count: int = 1, client_id: str = "", **fields: Any
    ) -> list[socket.socket]:
        """Send a request on each of `count` new connections, and wait until all have arrived."""
        loop = asyncio.get_running_loop()
        expected = self.received + count
        for _ in range(count):
            with socket.create_server(("127.0.0.1", 0)) as listening:
                client = socket.create_connection(listening.getsockname())
                accepted = listening.accept()[0]
            accepted.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 65536)
            client.setblocking(False)
            self.clients.append(client)
            await loop.connect_accepted_socket(lambda: self.listeners.connection("PLAINTEXT"), accepted)
            await loop.sock_sendall(
                client, encode_request(key, 2, 1, request_class(key)(**fields), client_id)
            )
        await until(lambda: self.received == expected)
        return self.clients[-count:]


async def read(client: socket.socket) -> None:
    loop = asyncio.get_running_loop()
    left = int.from_bytes(await loop.sock_recv(client, 4))
    assert left
    while left:
        data = await loop.sock_recv(client, left)
        assert data
        left -= len(data)


@pytest.fixture
async def server(monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Server]:
    monkeypatch.setattr(unread_responses, "INTERVAL", 3600)
    monkeypatch.setattr(request_memory, "REVIEW_INTERVAL", 3600)
    made = Server()
    yield made
    made.go_on.set()
    for each in made.clients:
        each.close()
    await until(lambda: not made.listeners.connections)
    await until(lambda: not any(each.used for each in accounts(made.budget)))
    await made.dispatcher.close()


def test_the_accounts_stay_within_the_budget_and_each_keeps_its_guarantee() -> None:
    chance = random.Random(1)
    budget = MemoryBudget(1600)
    for _ in range(5000):
        account = chance.choice(accounts(budget))
        size = chance.randint(1, 300)
        if chance.random() < 0.2:
            account.add(-chance.randint(0, account.used))
        elif account.has_room(size):
            account.add(size)
        else:
            assert account.used + size > budget.guaranteed
        assert sum(each.used for each in accounts(budget)) <= budget.limit


async def test_a_storm_of_reads_waits_for_started_work_and_for_unread_responses(server: Server) -> None:
    clients = await server.send(LARGE_READ, CLIENTS)
    await read(*await server.send(SMALL_READ))
    assert 0 < server.started * RESPONSE * RESPONSE_GROWTH <= MIN_BUDGET
    server.go_on.set()
    await until(lambda: not server.budget.working.used)
    await read(*await server.send(SMALL_READ))
    assert server.started * RESPONSE <= MIN_BUDGET
    await asyncio.gather(*map(read, clients))


async def test_a_storm_of_one_client_does_not_hold_up_the_reads_of_another(server: Server) -> None:
    await server.send(LARGE_READ, CLIENTS, "storm")
    (victim,) = await server.send(LARGE_READ, 1, "victim")
    assert server.listeners.memory_waits().connections == CLIENTS + 1 - server.started
    server.go_on.set()
    await read(victim)
    assert server.started < CLIENTS


async def test_clients_that_do_not_read_give_way(server: Server) -> None:
    server.go_on.set()
    await server.send(LARGE_READ, 65)
    reading = asyncio.create_task(read(*await server.send(LARGE_READ)))
    while server.started < server.received:
        server.listeners._shared.unread.disconnect_stalled()
        await until(lambda: not server.budget.working.used)
    await reading


async def test_the_queued_reads_of_clients_that_have_left_are_dropped(server: Server) -> None:
    *leaving, staying = await server.send(LARGE_READ, 30)
    for each in leaving:
        each.close()
    await until(lambda: len(server.listeners.connections) == 1)
    started = server.started
    server.go_on.set()
    await read(staying)
    assert server.started == started + 1 < 10


async def test_requests_that_others_wait_for_start_when_the_budget_is_spent(server: Server) -> None:
    with server.budget.http.holding(2 * MIN_BUDGET):
        members = await server.send(JOIN, 30, group_id="g" * 20_000)
        await until(lambda: server.started == len(members))
        server.go_on.set()
        await asyncio.gather(*map(read, members + await server.send(LARGE_READ, 10)))


async def test_the_long_requests_of_frame_handlers_wait_in_order(server: Server) -> None:
    slots: list[Any] = []

    def handle(request: Request) -> None:
        admit_long(request, lambda _request, slot, _reservation: slots.append(slot))

    server.dispatcher.wrap_handlers(lambda *_: handle)
    first, leaving, last = await server.send(SMALL_READ, 3, groups=["g" * 30_000] * 33)
    leaving.close()
    await until(lambda: len(server.listeners.connections) == 2)
    for client in (first, last):
        await until(lambda: slots)
        assert len(slots) == 1
        slots.pop().send([b"\0\0\0\1x"])
        await read(client)


async def test_http_shares_the_budget_and_takes_over_spare_buffers(server: Server) -> None:
    budget = server.budget
    http = SharedMemory(server.budget.http)
    with http.holding("User:a", budget.guaranteed // 2), budget.unread.holding(MIN_BUDGET):
        with pytest.raises(RestError, match=r"queued\.max\.request\.bytes"):
            http.check("User:a")
        http.check("User:b")
    server.dispatcher.wrap_handlers(lambda *_: lambda _request: None)  # keeps its buffer, as Produce does
    await server.send(SMALL_READ, 22, groups=["g" * 30_000] * 33)
    assert budget.http.allowance < MIN_BUDGET // 2
    with http.holding("User:a", MIN_BUDGET // 4):
        http.check("User:a")

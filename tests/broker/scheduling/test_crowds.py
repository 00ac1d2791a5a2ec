"""Connections and their requests while the scheduler is short of time. Only the work advances the clock."""

import asyncio
import inspect
from types import SimpleNamespace

import pytest

from kafkawire.apis import ApiKey
from kafkawire.messages import encode_request, request_class, response_class
from kraft.server.broker.access.gate import PermissionGate
from kraft.server.broker.access.permissions import PERMISSIONS
from kraft.server.broker.handlers.long_lists import process_each
from kraft.server.broker.network.connection import ClientConnection, SharedByConnections
from kraft.server.broker.network.connection_limits import ConnectionLimits
from kraft.server.broker.network.dispatch import Dispatcher
from kraft.server.broker.network.request_memory import RequestMemory
from kraft.server.http_api.relay.pipe import Carrier, PipeEnd
from kraft.server.stepping import scheduler
from kraft.server.stepping.coroutines import run_in_lane
from kraft.server.stepping.fair_shares import WorkClass
from kraft.server.stepping.pace import MAX_ITEMS_PER_TURN, in_turns
from kraft.server.stepping.scheduler import PASS_BUDGET, TURN, Lane
from kraft.server.stepping.turns import Turns
from tests.broker.network.test_request_memory import Slow, framed
from tests.broker.scheduling.test_scheduler import Time


def connect(dispatch, shared, sent):
    """A connection whose client has sent these bytes."""
    connection = ClientConnection("PLAINTEXT", dispatch, ConnectionLimits(), shared)
    PipeEnd(connection, Carrier(len, bool), ("127.0.0.1", 1)).received(bytes(4) + sent)
    return connection


async def passes(count):
    for _ in range(count):
        await asyncio.sleep(0)


@pytest.mark.parametrize("key", [ApiKey.DESCRIBE_GROUPS, ApiKey.DELETE_GROUPS])
@pytest.mark.parametrize("in_tasks", [False, True])
async def test_a_pass_does_not_grow_with_the_requests_that_are_coroutines(key, in_tasks):
    time = Time()

    async def work(_):
        time.step()
        await asyncio.sleep(0)
        time.step()

    async def handle(*_):
        await (process_each(["group"], work) if in_tasks else work("group"))
        return response_class(key)()

    gate = PermissionGate(SimpleNamespace(rights=SimpleNamespace(enabled=False)), PERMISSIONS)
    dispatcher = Dispatcher({}, {key: handle}, gate, Turns(time), print, advertised=())
    shared = SharedByConnections(time, RequestMemory())
    for _ in range(300):
        connect(dispatcher.dispatch, shared, encode_request(key, 1, 7, request_class(key)()))
    assert await time.longest_pass_until(600) <= 3 * PASS_BUDGET + TURN
    await dispatcher.close()
    assert shared.memory.budget.working.used == 0


@pytest.mark.parametrize("delay", range(1, 7))
async def test_a_coroutine_can_be_cancelled_while_it_waits_for_a_turn(monkeypatch, delay):
    monkeypatch.setattr(scheduler, "PASS_BUDGET", 0.0)
    work = passes(100)
    task = asyncio.create_task(run_in_lane(Lane(WorkClass.RESPONSES, float), work))
    await passes(delay)
    task.cancel()
    await asyncio.wait([task])
    assert task.cancelled()
    assert inspect.getcoroutinestate(work) == inspect.CORO_CLOSED


async def test_a_coroutine_in_a_lane_handles_its_own_timeout():
    async def work():
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(asyncio.Event().wait(), 0)
        with pytest.raises(TimeoutError):
            async with asyncio.timeout(0):
                await asyncio.Event().wait()
        return "result"

    assert await run_in_lane(Lane(WorkClass.RESPONSES, float), work()) == "result"


def request_of(key, size=100):
    return framed(key.value.to_bytes(2) + bytes(size))


class Saturated:
    """A thousand producers with a backlog of quick requests. `started` has the keys in the order of turns."""

    def __init__(self):
        self.time = Time()
        self.started = []
        self.shared = SharedByConnections(self.time, RequestMemory())

    def dispatch(self, _connection, frame):
        self.time.seconds += TURN / 4
        self.started.append(int.from_bytes(frame[:2]))

    async def fill(self, sent):
        for _ in range(1000):
            connect(self.dispatch, self.shared, sent)
        await passes(20)
        self.started.clear()


@pytest.mark.parametrize(
    "key", [ApiKey.API_VERSIONS, ApiKey.METADATA, ApiKey.HEARTBEAT, ApiKey.OFFSET_COMMIT, ApiKey.FETCH]
)
async def test_a_small_request_does_not_wait_for_a_round_of_producers(key):
    broker = Saturated()
    await broker.fill(request_of(ApiKey.PRODUCE, 3000))
    connect(broker.dispatch, broker.shared, request_of(key))
    await passes(200)
    assert broker.started.index(key) < 30


async def test_records_gain_nothing_by_following_an_urgent_request():
    broker = Saturated()
    await broker.fill(request_of(ApiKey.PRODUCE, 3000) * 5)
    for _ in range(10):
        connect(broker.dispatch, broker.shared, request_of(ApiKey.METADATA) + request_of(ApiKey.FETCH, 3000))
    await passes(10)
    assert (broker.started.count(ApiKey.METADATA), broker.started.count(ApiKey.FETCH)) == (10, 0)


async def test_a_storm_of_urgent_requests_leaves_time_for_records():
    broker = Saturated()
    await broker.fill(request_of(ApiKey.METADATA) * 5)
    connect(broker.dispatch, broker.shared, request_of(ApiKey.PRODUCE, 3000) * 5)
    await passes(20)
    assert broker.started.count(ApiKey.PRODUCE) == 5


async def test_a_client_that_waits_for_its_turn_is_not_taken_for_stalled():
    time = Time()
    memory = RequestMemory()

    def use_up_the_turn(*_):
        time.seconds += TURN

    connection = connect(use_up_the_turn, SharedByConnections(time, memory), framed(bytes(200_000)) * 2)
    small_first = connect(use_up_the_turn, connection.shared, framed(b"x") + framed(bytes(500_000)))
    await passes(1)
    memory.wait(Slow(1), 1)
    memory.disconnect_stalled()
    memory.disconnect_stalled()
    assert not connection.closed_by_broker
    assert not small_first.closed_by_broker


async def test_a_muted_client_is_still_read_so_that_its_leaving_is_noticed(monkeypatch):
    monkeypatch.setattr(scheduler, "PASS_BUDGET", 0.0)
    shared = SharedByConnections(float, RequestMemory())
    connection = connect(lambda client, _: client.mute(3600), shared, framed(bytes(996)) * 10)
    await passes(10)
    assert (connection._frames.buffered, connection._flow.is_reading) == (9_000, True)


async def test_a_failure_in_a_queued_turn_closes_the_connection(monkeypatch):
    monkeypatch.setattr(scheduler, "PASS_BUDGET", 0.0)
    errors = []
    asyncio.get_running_loop().set_exception_handler(lambda _, context: errors.append(context["exception"]))
    connection = connect(lambda *_: 1 / 0, SharedByConnections(float, RequestMemory()), framed(b"x"))
    await passes(10)
    assert connection.closed
    assert [type(error) for error in errors] == [ZeroDivisionError]


async def test_a_long_scan_gives_way_although_the_clock_stands_still():
    seen = []
    seen_at_first_pause = []
    asyncio.get_running_loop().call_soon(lambda: seen_at_first_pause.append(len(seen)))
    async for item in in_turns(range(1000), SimpleNamespace(monotonic=float)):
        seen += [item]
    assert seen == list(range(1000))
    assert seen_at_first_pause[0] <= MAX_ITEMS_PER_TURN

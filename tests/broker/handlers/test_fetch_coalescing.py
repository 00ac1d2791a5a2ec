"""Equal fetches share one read and one encoding, and each keeps its own rights, session, limits and wait."""

import asyncio
import contextlib
import itertools
import math
import struct
from collections import Counter
from collections.abc import AsyncIterator, Callable, Sequence
from pathlib import Path
from typing import Any

import pytest

from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode
from kafkawire.fetch import FetchPartition, FetchRequest
from kafkawire.frequent.fetch_client import FetchResponse, decode_fetch_response, encode_fetch_request
from kafkawire.produce import ProducePartition, ProduceRequest
from kafkawire.protocol.configs.alter_client_quotas import AlterClientQuotasRequest
from kafkawire.protocol.security.create_acls import CreateAclsRequest
from kafkawire.records import headers, records
from kraft.client.admin import Admin
from kraft.client.cluster import ClusterClient
from kraft.launch.local_cluster import HOST, plan_cluster
from kraft.server.broker.handlers.records import fetch, fetch_coalescing, fetch_lingers
from kraft.server.broker.handlers.records.fetch_lingers import LINGERS_FROM, Lingers
from kraft.server.stepping import scheduler
from kraft.server.system import loop_load
from logstore.segments.slices import LogSlice
from replication.partition import LocalReplica
from tests.broker.handlers.test_requests_in_steps import batch
from tests.own_nodes import OwnNodes
from tests.waiting import until

TOPIC = "tailed"
FOREVER = 3_600_000
OTHER_HOST = "127.0.0.2"
SETTINGS = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "allow.everyone.if.no.acl.found": "true",
}
_correlation_ids = itertools.count(1)


def request(offset: int = 0, partitions: Sequence[int] = (0,), limit: int = 1 << 20, **fields: int) -> Any:
    wanted = [FetchPartition(TOPIC, index, -1, offset, -1, -1, limit) for index in partitions]
    return FetchRequest(-1, FOREVER, 1, 1 << 20, 0, 0, -1, wanted, [], "")._replace(**fields)


def offsets(response: FetchResponse) -> list[int]:
    views = [result.records.view for result in response.results]  # type: ignore[attr-defined]
    return [record.offset for view in views for at, _ in headers(view) for record in records(view, at)]


class Reader:
    def __init__(self, scene: Scene, streams: Any, version: int) -> None:
        self._scene = scene
        self._version = version
        self._reader, self.writer = streams
        self._sent: list[int] = []

    def send(self, asked: FetchRequest, client_id: str = "reader") -> None:
        self._sent.append(next(_correlation_ids))
        self.writer.write(encode_fetch_request(self._version, self._sent[-1], asked, client_id))

    async def start(self, asked: FetchRequest, client_id: str = "reader") -> None:
        """Send a fetch, and wait until the broker has taken it."""
        before = self._scene.calls["fetch"]
        self.send(asked, client_id)
        while self._scene.calls["fetch"] == before:  # noqa: ASYNC110 - polls each pass
            await asyncio.sleep(0)

    async def response(self) -> FetchResponse:
        frame = await self._reader.readexactly(int.from_bytes(await self._reader.readexactly(4)))
        assert struct.unpack_from(">i", frame) == (self._sent.pop(0),)
        return decode_fetch_response(self._version, memoryview(frame))

    async def fetch(self, asked: FetchRequest, client_id: str = "reader") -> FetchResponse:
        self.send(asked, client_id)
        return await self.response()


class Scene:
    def __init__(self, port: int, client: ClusterClient, stack: contextlib.AsyncExitStack) -> None:
        self._port = port
        self.client = client
        self._stack = stack
        self.calls: Counter[str] = Counter()

    async def reader(self, version: int = 12, host: str = HOST) -> Reader:
        streams = await asyncio.open_connection(HOST, self._port, local_addr=(host, 0))
        self._stack.callback(streams[1].close)
        return Reader(self, streams, version)

    async def waiting(self, *requests: FetchRequest, version: int = 12) -> list[Reader]:
        readers = [await self.reader(version) for _ in requests]
        for reader, asked in zip(readers, requests, strict=True):
            await reader.start(asked)
        return readers

    async def append(self, *partitions: int, size: int = 10) -> None:
        parts = [ProducePartition(TOPIC, index, memoryview(batch(1, size))) for index in partitions or (0,)]
        await self.client.call(1, ApiKey.PRODUCE, ProduceRequest(None, 1, 30_000, parts), 60.0)


@pytest.fixture
async def scene(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Scene]:
    """A node in the test's event loop, whose reads and encodings are counted."""
    async with contextlib.AsyncExitStack() as stack:
        nodes = OwnNodes(plan_cluster(1, 1, tmp_path), stack, tmp_path, SETTINGS)
        await nodes.start(nodes.plan.nodes)
        client = await stack.enter_async_context(ClusterClient(nodes.plan.bootstrap))
        await Admin(client).create_topic(TOPIC, partitions=2, replication_factor=1)
        await client.refresh([TOPIC])
        made = Scene(nodes.plan.nodes[0].kafka_port or 0, client, stack)

        def count(name: str, owner: object, attribute: str) -> None:
            original: Callable[..., object] = getattr(owner, attribute)

            def counted(*arguments: object, **keywords: object) -> object:
                made.calls[name] += 1
                return original(*arguments, **keywords)

            monkeypatch.setattr(owner, attribute, counted)

        count("fetch", fetch.FetchHandler, "__call__")
        count("read", LocalReplica, "read")
        count("file", LogSlice, "present")
        count("encode", fetch, "encode_fetch_response")
        count("encode", fetch_coalescing, "encode_fetch_response")
        monkeypatch.setattr(fetch, "MAX_RESULT_AGE", math.inf)  # a stalled machine must not add a read
        for name in ("TURN", "PASS_BUDGET"):  # nor may the end of a turn
            monkeypatch.setattr(scheduler, name, 3600.0)
        monkeypatch.setattr(fetch_lingers, "LINGERS_FROM", math.inf)
        for name in ("SAMPLE", "BUSY_FROM"):  # the loop counts as busy
            monkeypatch.setattr(loop_load, name, 0)
        yield made


async def test_one_append_is_read_and_encoded_once_for_all_waiting_fetches(scene: Scene) -> None:
    for offset, version in enumerate((4, 7, 11, 12)):
        scene.calls.clear()
        readers = await scene.waiting(*[request(offset)] * 10, version=version)
        assert scene.calls["read"] == 1
        scene.calls.clear()
        await scene.append()
        assert [offsets(await reader.response()) for reader in readers] == [[offset]] * 10
        assert (scene.calls["read"], scene.calls["file"], scene.calls["encode"]) == (1, 1, 1)
    readers = await scene.waiting(*[request(4)] * 3)
    await scene.append(size=200_000)  # goes by sendfile
    assert [offsets(await reader.response()) for reader in readers] == [[4]] * 3


@pytest.mark.parametrize("version", [7, 12])
async def test_copies_follow_each_fetch_s_session_and_order(scene: Scene, version: int) -> None:
    readers = [await scene.reader(version) for _ in range(4)]
    opening = request(partitions=(0, 1), session_epoch=0, max_wait_ms=0)
    sessions = [(await reader.fetch(opening)).session_id for reader in readers[:2]]
    asked = [request(partitions=(), session_id=each, session_epoch=1) for each in sessions]
    for reader, each in zip(readers, [*asked, request(0, (0, 1)), request(0, (1, 0))], strict=True):
        await reader.start(each)
    scene.calls.clear()
    await scene.append(1)
    responses = [await reader.response() for reader in readers]
    assert scene.calls["read"] == 1
    assert [each.session_id for each in responses] == [*sessions, 0, 0]
    assert [[result.partition for result in each.results] for each in responses] == [[1], [1], [0, 1], [1, 0]]
    assert [offsets(each) for each in responses] == [[0]] * 4


async def test_fetches_with_other_limits_or_isolation_get_their_own_results(scene: Scene) -> None:
    size = len(batch(1, 10))
    both = {"partitions": (0, 1)}
    usual, small, patient, committed = await scene.waiting(
        request(**both),
        request(**both, max_bytes=size),
        request(min_bytes=2 * size),
        request(isolation_level=1),
    )
    await scene.append(0, 1)
    response = await usual.response()
    assert response.results[0].aborted is None
    assert offsets(await small.response()) == [0]
    assert (await committed.response()).results[0].aborted == []
    await scene.append()
    assert offsets(await patient.response()) == [0, 1]


async def test_a_fetch_never_gets_records_that_were_read_before_it_arrived(scene: Scene) -> None:
    await scene.append()
    await scene.waiting(request(min_bytes=10_000))
    scene.calls.clear()
    await scene.waiting(request(min_bytes=10_000))
    assert scene.calls["read"] == 1


async def test_the_others_go_on_when_coalesced_fetches_leave(scene: Scene) -> None:
    head, second, third, *others = await scene.waiting(*[request()] * 5)
    scene.calls.clear()
    third.writer.close()
    head.writer.close()
    while not scene.calls["read"]:  # noqa: ASYNC110 - polls each pass
        await asyncio.sleep(0)
    second.send(request(1, max_wait_ms=0))  # waits behind the connection's first fetch
    await scene.append()
    assert [offsets(await reader.response()) for reader in (second, *others)] == [[0]] * 3
    assert offsets(await second.response()) == []


async def test_each_coalesced_fetch_waits_for_its_own_time(scene: Scene) -> None:
    loop = asyncio.get_running_loop()
    wait = 0.1

    async def waited(reader: Reader, delay: float) -> float:
        await (await scene.reader()).fetch(request(partitions=(1,), max_wait_ms=round(delay * 1000)))
        began = loop.time()
        assert offsets(await reader.fetch(request(max_wait_ms=round(wait * 1000)))) == []
        return loop.time() - began

    readers = [await scene.reader() for _ in range(3)]
    waits = await asyncio.gather(*(waited(reader, 0.03 * n) for n, reader in enumerate(readers)))
    assert min(waits) > wait - 0.005


async def test_an_error_reaches_each_coalesced_fetch(scene: Scene) -> None:
    readers = await scene.waiting(*[request()] * 3)
    await Admin(scene.client).delete_topic(TOPIC)
    for reader in readers:
        assert (await reader.response()).results[0].error_code != ErrorCode.NONE


@pytest.mark.parametrize("place", [0, 1], ids=["head", "joined"])
@pytest.mark.linux
async def test_a_revoked_right_ends_only_that_client_s_fetch(scene: Scene, place: int) -> None:
    readers = [await scene.reader(host=OTHER_HOST if n == place else HOST) for n in range(3)]
    for reader in readers:
        await reader.start(request())
    topic = 2
    literal = 3
    everything = 2
    read = 3
    deny = 2
    allow = 3
    acls = [
        CreateAclsRequest.AclCreation(topic, TOPIC, literal, "User:*", *rule)
        for rule in (("*", everything, allow), (OTHER_HOST, read, deny))
    ]
    await scene.client.call_any(ApiKey.CREATE_ACLS, CreateAclsRequest(acls))
    late = await scene.reader(host=OTHER_HOST)
    await until(lambda: late.fetch(request(max_wait_ms=0)), lambda response: response.results[0].error_code)
    refused = [await late.fetch(request())]  # may not join, and so does not wait
    await scene.append()
    refused.append(await readers.pop(place).response())
    for response in refused:
        assert response.results[0].error_code == ErrorCode.TOPIC_AUTHORIZATION_FAILED
        assert offsets(response) == []
    assert [offsets(await reader.response()) for reader in readers] == [[0], [0]]


async def test_each_copy_counts_towards_its_client_s_quota(scene: Scene) -> None:
    entry = AlterClientQuotasRequest.EntryData
    quota = entry([entry.EntityData("client-id", None)], [entry.OpData("consumer_byte_rate", 100.0, False)])
    await scene.client.call_any(ApiKey.ALTER_CLIENT_QUOTAS, AlterClientQuotasRequest([quota]))
    probe = await scene.reader()
    await until(lambda: probe.fetch(request(max_wait_ms=0), "probe"), lambda response: response.throttle_ms)
    readers = {f"client-{n}": await scene.reader() for n in range(3)}
    for name, reader in readers.items():
        await reader.start(request(max_bytes=1), name)
    await scene.append(size=20_000)
    for name, reader in readers.items():
        assert offsets(await reader.response()) == [0]
        assert (await reader.fetch(request(1), name)).throttle_ms > 0


@pytest.mark.parametrize(("count", "lingers"), [(1, False), (LINGERS_FROM - 1, False), (LINGERS_FROM, True)])
async def test_only_many_readers_at_the_end_linger(
    scene: Scene, monkeypatch: pytest.MonkeyPatch, count: int, lingers: bool
) -> None:
    monkeypatch.setattr(fetch_lingers, "LINGERS_FROM", LINGERS_FROM)
    for name in ("WINDOW", "SHORTEST_LINGER", "LONGEST_LINGER"):
        monkeypatch.setattr(fetch_lingers, name, 3600)
    readers = [await scene.reader() for _ in range(count)]
    for offset in range(2):
        for reader in readers:
            await reader.start(request(offset))
        await scene.append()
        assert [offsets(await reader.response()) for reader in readers] == [[offset]] * count
    await scene.append()
    scene.calls.clear()
    await readers[0].start(request(2))
    assert scene.calls["read"] == (0 if lingers else 1)
    behind = await scene.reader()
    assert [offsets(await behind.fetch(request(at, limit=1))) for at in (0, 1, 0, 1)] == [[0], [1]] * 2
    if lingers:
        assert offsets(await readers[1].fetch(request(2, max_wait_ms=1))) == [2], "the wait ends a linger"


async def test_lingering_readers_get_every_record_once(scene: Scene, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(fetch_lingers, "LINGERS_FROM", LINGERS_FROM)
    monkeypatch.setattr(fetch_lingers, "WINDOW", 3600)
    count = 100

    async def read(reader: Reader) -> list[int]:
        found: list[int] = []
        while len(found) < count:
            found += offsets(await reader.fetch(request(len(found))))
        return found

    async with asyncio.TaskGroup() as group:
        reading = [group.create_task(read(await scene.reader())) for _ in range(8)]
        for _ in range(count):
            await scene.append()
    assert [each.result() for each in reading] == [list(range(count))] * 8


async def test_the_readers_of_a_quiet_partition_never_linger() -> None:
    now = 0.0
    lingers = Lingers(lambda: now, lambda: True)
    readers = [object() for _ in range(100)]
    for _ in range(3):
        now += 2 * fetch_lingers.WINDOW
        lingers.served("partition", readers)
        assert lingers.of(readers[0]) is None
    lingers.served("partition", readers)
    linger = lingers.of(readers[0])
    over = asyncio.Event()
    assert linger is not None
    linger.append(over.set)
    await over.wait()
    assert not any(lingers.of(reader) is not None for reader in readers)


async def test_no_reader_lingers_while_the_core_has_time_to_spare() -> None:
    is_busy = False
    lingers = Lingers(lambda: 1.0, lambda: is_busy)
    readers = [object() for _ in range(100)]
    for is_busy in (False, False, False, True):
        lingers.served("partition", readers)
        assert (lingers.of(readers[0]) is not None) == is_busy

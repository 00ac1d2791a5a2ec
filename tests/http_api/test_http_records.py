"""Producing in both versions, and reading."""

import asyncio
import json
from base64 import b64encode
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack
from pathlib import Path

import aiohttp
import pytest
from aiokafka.partitioner import murmur2
from hypothesis import given
from hypothesis import strategies as st

from kraft.client.cluster import ClusterClient
from kraft.client.producing.lanes import Lane
from kraft.client.transactions import TransactionalProducer
from kraft.server.http_api import budget, call, clients
from kraft.server.http_api.producing import v3
from kraft.server.http_api.producing.json_stream import ObjectSplitter
from tests.http_api.callers import OPEN, Caller, Json, Start, command, v2
from tests.security.sasl.logins import node_config, running
from tests.waiting import PATIENCE, until

READ = "/topics/t/partitions/0/records?"
ONE = b'{"value": {"type": "JSON", "data": 1}}'


async def test_keys_choose_javas_partitions(start: Start) -> None:
    node, api = await start(OPEN | {"num.partitions": "5"})
    keys = ["a", "order-7", "é", {"id": [1, 2.5], "ü": None}, "k" * 20_000]
    stored = [json.dumps(each, ensure_ascii=False, separators=(",", ":")).encode() for each in keys]
    for kind, sent in (("json", keys), ("binary", [b64encode(each).decode() for each in stored])):
        result = await api.ask("/topics/t", {"records": [{"key": each} for each in sent]}, v2(kind))
        assert [each["partition"] for each in result["offsets"]] == [
            (murmur2(k) & 0x7FFFFFFF) % 5 for k in stored
        ]
    assert len({(await api.produce("t", 1))[0]["partition"] for _ in range(8)}) > 1

    await command(node, "topics alter t --partitions 6")
    await until(lambda: api.code("/topics/t/partitions/5/records?offset=0"), lambda code: code == 200)
    assert await api.ask("/topics/t/partitions/5", b'\xef\xbb\xbf{"records":\r\n[{}]}', v2("json")) == {
        "offsets": [{"partition": 5, "offset": 0, "error_code": None, "error": None}],
        "key_schema_id": None,
        "value_schema_id": None,
    }


async def test_a_post_gives_each_partition_few_batches_in_the_order_of_its_records(
    start: Start, monkeypatch: pytest.MonkeyPatch
) -> None:
    _, api = await start(OPEN | {"num.partitions": "50"})
    batches = []
    note_sent = Lane.note_sent
    monkeypatch.setattr(Lane, "note_sent", lambda *args: (batches.append(1), note_sent(*args)))
    await api.ask("/topics/t", {"records": [{"partition": each} for each in range(50)]}, v2("json"))
    records = [{"key": number, "value": number} for number in range(2000)]
    for posted in (records, [*records[:99], {"value": 99}, *records[100:]]):
        results = (await api.ask("/topics/t", {"records": posted}, v2("json")))["offsets"]
        for partition in range(50):
            offsets = [each["offset"] for each in results if each["partition"] == partition]
            assert offsets == sorted(set(offsets))
        assert posted is not records or 100 <= len(batches) < len(records) / 4
    last = results[-1]
    page = await api.ask(f"/topics/t/partitions/{last['partition']}/records?offset={last['offset']}")
    assert page["records"][0]["value"] == 1999


async def test_a_bad_request_stores_nothing(start: Start, monkeypatch: pytest.MonkeyPatch) -> None:
    _, api = await start(OPEN | {"http.api.request.max.bytes": "300000"})
    await api.produce("t", "first")
    monkeypatch.setattr(clients, "NEW_TOPIC_SECONDS", 0)
    good = {"records": [{"value": "YQ=="}]}
    for path, body, headers, code in (
        ("/topics/t", good, {}, 415),
        ("/topics/t", good, v2("json") | {"Content-Encoding": "gzip"}, 415),
        ("/topics/t", b"{", v2("json"), 400),
        ("/topics/t", b'{"records": [{"value": "\xff"}]}', v2("json"), 400),
        ("/topics/t", b'{"records": [{"value": ' + b"[" * 200_000, v2("json"), 400),
        ("/topics/t", b"{" * (call.MAX_OBJECTS + 1), v2("json"), 413),
        ("/topics/t", b" " * 300_001, v2("json"), 413),
        ("/topics/t", {"records": "no list"}, v2("json"), 400),
        ("/topics/t", {"records": ["no object"]}, v2("json"), 400),
        ("/topics/t", {"records": []}, v2("json"), 422),
        ("/topics/t", {"records": [{}] * 10_001}, v2("json"), 422),
        ("/topics/t", {"records": [{"valeu": 1}]}, v2("json"), 422),
        ("/topics/t", {"records": [{}, {"value": "!"}]}, v2("binary"), 400),
        ("/topics/t", {"records": [{}, {"partition": -1}]}, v2("json"), 40402),
        ("/topics/t", {"records": [{"key": 1}]}, v2("avro"), 42201),
        ("/topics/t", good, v2("protobuf"), 42202),
        ("/topics/t/partitions/1", good, v2("json"), 40402),
        ("/topics/a%2Fb", good, v2("json"), 40002),
        ("/topics/%ff%0a", good, v2("json"), 400),
        ("/topics", good, {}, 405),
        ("/topics/t/other", None, {}, 404),
        ("/consumers/g/instances/none/offsets", {}, {}, 40403),
        ("/v3/clusters/other/topics/t/records", ONE, {}, 404),
        ("/topics/none/partitions/0/records?offset=0", None, {}, 40401),
        (f"{READ}offset=2", None, {}, 41601),
        *((READ + each, None, {}, 400) for each in ("", "offset=-1", "offset=latest%0a", "offset=0&wait=1")),
        ("/queues/t/take", {"max_tasks": 101}, {}, 422),
        ("/queues/none/take", {}, {}, 40401),
        ("/queues/t/accept", {"receipts": ["é" * 40]}, {}, 422),
    ):
        assert await api.code(path, body, headers) == code, (path, str(body)[:60])
    assert await api.values("t") == ["first"]


async def test_the_brokers_limits_fail_single_records(start: Start) -> None:
    _, api = await start(OPEN | {"message.max.bytes": "1000"})
    results = await api.produce("t", 1, "x" * 2000, 2)
    assert [(each["offset"], each["error_code"]) for each in results] == [(0, None), (None, 50002), (1, None)]
    assert "INVALID_TOPIC" in (await api.produce("__consumer_offsets", 1))[0]["error"]


async def test_version_3_has_types_headers_and_times(api: Caller) -> None:
    headers = [{"name": "h", "value": "/w=="}, {"name": "h", "value": None}]
    key = {"type": "STRING", "data": "kü"}
    value = {"type": "BINARY", "data": "/wA="}
    first, *others = await api.stream(
        "t",
        {"key": key, "value": value, "headers": headers, "timestamp": "2021-02-05T20:14:42+01:00"},
        {"value": {"type": "STRING", "data": 1}},
        {"value": {"type": "JSON", "data": 1, "schema_id": 1}},
        {"timestamp": "1900-01-01T00:00:00Z"},
        {"partition_id": 1},
        {"value": {"type": "JSON", "data": {"a": '}\\"'}}},
    )
    assert (await api.ask(f"/v3/clusters/{first.pop('cluster_id')}"))["kind"] == "KafkaCluster"
    assert first == {
        "error_code": 200,
        "topic_name": "t",
        "partition_id": 0,
        "offset": 0,
        "timestamp": "2021-02-05T19:14:42Z",
        "key": {"type": "STRING", "size": 3},
        "value": {"type": "BINARY", "size": 2},
    }
    assert [each["error_code"] for each in others] == [400, 400, 400, 40402, 200]
    one, two = (await api.read("t"))["records"]
    assert list(one.values()) == ["t", 0, 0, 1612552482000, "kü", "string", "/wA=", "binary", headers]
    assert (two["key_format"], two["value"], two["value_format"]) == (None, {"a": '}\\"'}, "json")


async def test_a_stream_is_answered_while_it_is_open(api: Caller, monkeypatch: pytest.MonkeyPatch) -> None:
    chunks: asyncio.Queue[bytes] = asyncio.Queue()

    async def body() -> AsyncIterator[bytes]:
        while True:
            yield await chunks.get()

    for _ in range(1500):  # more lines than a stranger may send
        chunks.put_nowait(ONE + b"\r\n")
    async with api.http.post(api.url + await api.stream_path("t"), data=body()) as response:
        assert [json.loads(await response.content.readline())["offset"] for _ in range(1500)] == [
            *range(1500)
        ]
        monkeypatch.setattr(v3, "SILENT_SECONDS", 0.01)
        chunks.put_nowait(ONE)
        assert [json.loads(each)["error_code"] async for each in response.content] == [200, 408]


async def test_a_broken_stream_ends_with_its_reason(start: Start) -> None:
    _, api = await start(OPEN | {"http.api.request.max.bytes": "1000"})
    for rest, code in ((b"," + ONE, 400), (b'{"value', 400), (b"{" * 1001, 413)):
        _, results = await api.lines(await api.stream_path("t"), ONE + rest)
        assert [each["error_code"] for each in results] == [200, code]


TEXTS = st.text('{}"\\é \n', max_size=5)


@given(
    st.lists(
        st.dictionaries(TEXTS, TEXTS | st.dictionaries(TEXTS, TEXTS, max_size=2), max_size=3), max_size=4
    ),
    st.integers(1, 9),
)
def test_objects_are_found_wherever_chunks_end(objects: list[Json], size: int) -> None:
    data = "\r\n".join(map(json.dumps, objects)).encode()
    splitter = ObjectSplitter(10_000)
    found = [each for at in range(0, len(data), size) for each in splitter.feed(data[at : at + size])]
    assert (list(map(json.loads, found)), splitter.pending) == (objects, b"")


async def test_reads_go_on_at_the_next_offset(api: Caller) -> None:
    await api.produce("t", 0, 1, 2, large := "x" * 900_000)
    page = await api.read("t", "offset=earliest&max_records=2")
    assert (len(page["records"]), page["next_offset"], page["end_offset"]) == (2, 2, 4)
    assert await api.values("t", "offset=1&max_bytes=1&format=string") == ["1"]
    assert await api.values("t", "offset=3&max_bytes=1") == [large]
    assert await api.read("t", "offset=latest&timeout_ms=10") == {
        "records": [],
        "next_offset": 4,
        "end_offset": 4,
    }


async def test_a_wait_delays_nobody_and_ends_with_its_caller(
    start: Start, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(budget, "MAX_REQUESTS", 4)
    _, api = await start(OPEN)
    await api.produce("t", 0)
    polls = [asyncio.create_task(api.lines(f"{READ}offset=1&timeout_ms=60000")) for _ in range(3)]
    (refused,), (leaving, staying) = await asyncio.wait(polls, return_when=asyncio.FIRST_COMPLETED)
    assert refused.result()[0] == 429
    leaving.cancel()
    await until(lambda: api.code(f"{READ}offset=0"), lambda code: code == 200)
    await api.produce("t", "news")
    assert (await staying)[1][0]["records"][0]["value"] == "news"


async def test_read_committed_passes_over_aborted_and_open_transactions(start: Start) -> None:
    node, api = await start(OPEN | {"transaction.state.log.num.partitions": "1"})
    await api.produce("t", "plain")
    async with (
        ClusterClient(f"127.0.0.1:{node.port()}") as cluster,
        TransactionalProducer(cluster, "x") as producer,
    ):
        await producer.init()
        for value, end in ((b"aborted", producer.abort), (b"kept", producer.commit), (b"open", None)):
            producer.begin()
            await (await producer.send("t", value))
            if end is not None:
                await end()
        assert await api.values("t") == ["plain", "aborted", "kept", "open"]
        page = await api.read("t", "offset=1&isolation=read_committed")
        assert ([each["value"] for each in page["records"]], page["next_offset"], page["end_offset"]) == (
            ["kept"],
            5,
            5,
        )
        assert await api.values("t", "offset=1&isolation=read_committed&max_bytes=1&timeout_ms=60000") == [
            "kept"
        ]


@pytest.mark.parametrize(
    ("setting", "bad"),
    [
        ("cleanup.policy=compact", {"key": None}),
        ("message.timestamp.before.max.ms=3600000", {"timestamp": "2001-01-01T00:00:00Z"}),
        ("confluent.value.schema.validation=true", {"value": {"type": "STRING", "data": "no id"}}),
    ],
)
async def test_a_refused_record_fails_no_other_record(start: Start, setting: str, bad: Json) -> None:
    node, api = await start(OPEN)
    await command(node, f"topics create t --config {setting}")
    refused = {1, 5, 6, 11, *range(20, 180), 198}
    records = [{"key": {"type": "JSON", "data": n}} | (bad if n in refused else {}) for n in range(200)]
    requests = [*([each] for each in records[:10]), records[10:]]
    responses = await asyncio.gather(*(api.stream("t", *each) for each in requests))
    results = [each for response in responses for each in response]
    assert [each["error_code"] for each in results] == [40002 if n in refused else 200 for n in range(200)]
    stored = {each["offset"]: each["key"] for each in (await api.read("t"))["records"]}
    assert stored == {each["offset"]: n for n, each in enumerate(results) if n not in refused}
    assert [n for n in stored.values() if n >= 10] == sorted(set(range(10, 200)) - refused)


async def test_a_clean_stop_leaves_no_outcome_unknown(
    tmp_path: Path, http: aiohttp.ClientSession, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("kraft.server.http_api.api.DRAIN_SECONDS", PATIENCE)
    monkeypatch.setattr("kraft.process.http_requests.BODY_SECONDS", PATIENCE)
    config = node_config(tmp_path / "node", OPEN)
    is_draining = asyncio.Event()
    api = Caller(http, f"http://{config.network.node_listener}")

    async def body(first: bytes, rest: bytes) -> AsyncIterator[bytes]:
        yield first
        await is_draining.wait()
        yield rest

    async with AsyncExitStack() as node:
        await node.enter_async_context(running(config))
        path = await api.stream_path("t")
        listed = asyncio.create_task(api.ask("/topics/t", body(b'{"records":', b"[{}]}"), v2("json")))
        async with http.post(api.url + path, data=body(ONE, ONE)) as stream:
            assert json.loads(await stream.content.readline())["offset"] == 0
            stopped = asyncio.create_task(node.aclose())
            await until(lambda: api.code("/v3/clusters"), lambda code: code == 503)
            is_draining.set()
            assert [json.loads(each)["error_code"] async for each in stream.content] == [503]
        assert (await listed)["offsets"][0]["offset"] == 1
        await stopped

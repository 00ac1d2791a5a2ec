"""Consumer instances."""

import asyncio
import json
from base64 import b64encode
from dataclasses import dataclass

import pytest

from kraft.server.http_api.call import RestCall
from kraft.server.http_api.consumers import instance
from tests.http_api.callers import OPEN, Caller, Start, command, v2
from tests.security.links.test_http_logins import ACLS
from tests.waiting import until

QUICK = {
    "group.initial.rebalance.delay.ms": "0",
    "consumer.request.timeout.ms": "200",
}
T0 = {"topic": "t", "partition": 0}
ONLY_T0 = {"partitions": [T0]}


@dataclass
class Reader:
    api: Caller
    path: str

    async def do(self, below, body=None, method=""):
        status, documents = await self.api.lines(self.path + below, body, method=method)
        assert status in (200, 204), documents
        return documents[0] if documents else None

    async def code(self, below, body=None, headers=None):
        return await self.api.code(self.path + below, body, headers)

    async def values(self, count, query=""):
        values = []

        async def has_all():
            values.extend(record["value"] for record in await self.do(f"/records{query}"))
            return len(values) >= count

        await until(has_all)
        return values

    async def committed(self):
        return [found["offset"] for found in (await self.do("/offsets", ONLY_T0, "GET"))["offsets"]]

    async def delete(self):
        await self.do("", method="DELETE")


async def create(api, settings=None, *, assigned=None):
    usual = {"format": "json", "auto.offset.reset": "earliest", "fetch.min.bytes": 1}
    created = await api.ask("/consumers/g", usual | (settings or {}))
    assert created["base_uri"] == f"{api.url}/consumers/g/instances/{created['instance_id']}"
    reader = Reader(api, created["base_uri"].removeprefix(api.url))
    if assigned:
        await reader.do("/assignments", {"partitions": [{"topic": assigned, "partition": 0}]})
    return reader


async def test_urls_are_those_of_the_proxy(start: Start) -> None:
    _, api = await start(OPEN | QUICK)
    secure = api.url.replace("http:", "https:")
    for headers, origin in (
        ({"X-Forwarded-Proto": "https"}, secure),
        ({"X-Forwarded-Proto": "https", "X-Forwarded-Host": "127.0.0.1"}, secure),
        ({"X-Forwarded-Proto": "HTTPS, http", "X-Forwarded-Host": "a.test:8443, b"}, "https://a.test:8443"),
        ({"Forwarded": "proto=https;host=a.test, proto=http"}, "https://a.test"),
        ({"X-Forwarded-Proto": "ftp", "X-Forwarded-Host": "a/b"}, api.url),
    ):
        assert (await api.ask("/consumers/g", {}, headers))["base_uri"].startswith(f"{origin}/consumers/")
        assert (await api.ask("/v3/clusters", None, headers))["metadata"]["self"] == f"{origin}/v3/clusters"


@pytest.mark.parametrize("kind", ["json", pytest.param("avro", marks=pytest.mark.cluster)])
async def test_a_key_in_another_format_is_shown_plainly(start: Start, kind: str) -> None:
    _, api = await start(OPEN | QUICK)
    schema = {"value_schema": '"int"'} if kind == "avro" else {}
    await api.ask("/topics/t", {"records": [{"value": 7}], **schema}, v2(kind))
    (first,) = (await api.read("t", "offset=0&format=binary"))["records"]
    keys = [b64encode(key).decode() for key in (b"ann", (200).to_bytes(8), (2**40 + 200).to_bytes(8), b"")]
    await api.ask(
        "/topics/t", {"records": [{"key": key, "value": first["value"]} for key in keys]}, v2("binary")
    )
    reader = await create(api, {"format": kind}, assigned="t")
    records = []
    await until(lambda: reader.do("/records"), lambda more: records.extend(more) or len(records) == 5)
    assert [each["value"] for each in records] == [7] * 5
    assert [each["key"] for each in records] == [None, "ann", *keys[1:]]
    assert [each.get("key_format") for each in records] == [None, "string", "binary", "binary", "string"]


async def test_a_successor_goes_on_after_the_delivered_records(start: Start) -> None:
    """The first instance has fetched all records, and has delivered one."""
    _, api = await start(OPEN | QUICK)
    await api.produce("t", 1, 2, 3)
    tasks = asyncio.all_tasks()
    first = await create(api)
    second = await create(api)
    await first.do("/subscription", {"topics": ["t"]})
    assert await first.values(1, "?max_bytes=1") == [1]
    assert await first.do("/assignments") == ONLY_T0
    assert await first.do("/subscription") == {"topics": ["t"]}
    await first.delete()
    assert await first.code("/records") == 40403
    assert await second.committed() == [1]
    await second.do("/subscription", {"topics": ["t"]})
    assert await second.values(2) == [2, 3]
    await second.delete()
    modules = [task.get_coro().cr_code.co_filename for task in asyncio.all_tasks() - tasks]
    assert [module for module in modules if "/consum" in module] == []


async def test_a_rebalance_commits_only_delivered_records(start: Start) -> None:
    _, api = await start(OPEN | QUICK)
    await api.produce("t", *range(1000, 3000))
    readers = [await create(api), await create(api)]
    values = []
    await readers[0].do("/subscription", {"topics": ["t"]})
    values += await readers[0].values(1, "?max_bytes=1")
    await readers[1].do("/subscription", {"topics": ["t"]})

    async def read_one_from_each():
        for reader in readers:
            values.extend(record["value"] for record in await reader.do("/records?max_bytes=1"))
        return await readers[1].committed()

    assert (await until(read_one_from_each))[0] <= len(values)
    await readers[0].delete()
    values += await readers[1].values(2000 - len(values))
    assert values == list(range(1000, 3000))


async def test_records_of_a_failed_response_come_again(start: Start, monkeypatch: pytest.MonkeyPatch) -> None:
    _, api = await start(OPEN | QUICK)
    await api.produce("t", 1)
    reader = await create(api, assigned="t")
    write = RestCall.write

    async def fail_with_records(call, response, data, **options):
        if b'"offset"' in data:
            raise ConnectionResetError
        await write(call, response, data, **options)

    with monkeypatch.context() as patch:
        patch.setattr(RestCall, "write", fail_with_records)
        await until(lambda: api.lines(f"{reader.path}/records"), lambda response: response[0] == 500)
    await reader.do("/offsets", {})
    assert await reader.committed() == [0]
    assert await reader.values(1) == [1]


async def test_positions_and_offsets(start: Start) -> None:
    _, api = await start(OPEN | QUICK)
    await api.produce("t", 1, 2, 3)
    reader = await create(api, {"auto.commit.enable": "false"}, assigned="t")
    await reader.do("/offsets", {"offsets": [T0 | {"offset": 0, "metadata": "m"}]})
    assert await reader.do("/offsets", ONLY_T0, "GET") == {"offsets": [T0 | {"offset": 1, "metadata": "m"}]}
    assert await reader.values(2) == [2, 3]
    for below, body, expected in (
        ("/beginning", ONLY_T0, [1, 2, 3]),
        ("", {"offsets": [T0 | {"offset": 2}]}, [3]),
        ("", {"timestamps": [T0 | {"timestamp": "2001-01-01T00:00:00Z"}]}, [1, 2, 3]),
    ):
        await reader.do(f"/positions{below}", body)
        assert await reader.values(len(expected)) == expected
    await reader.do("/positions/beginning", ONLY_T0)
    await reader.do("/positions/end", ONLY_T0)
    await api.produce("t", 4)
    assert await reader.values(1) == [4]
    await reader.delete()
    assert await (await create(api)).committed() == [1]


async def test_a_pattern_finds_a_new_topic(start: Start, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(instance, "MATCH_SECONDS", 0)
    _, api = await start(OPEN | QUICK)
    reader = await create(api, {"auto.offset.reset": "latest"})
    assert await reader.code("/subscription", {"topic_pattern": "("}) == 40002
    await reader.do("/subscription", {"topic_pattern": "t.*"})
    assert await reader.do("/records") == []
    await api.produce("other-t", 0)
    await api.produce("t1", 1)
    assert await reader.values(1) == [1]
    assert await reader.do("/subscription") == {"topics": ["t1"]}
    assert await reader.code("/subscription", {"topics": ["t1"]}) == 40903


async def test_wrong_requests_get_confluents_codes(start: Start) -> None:
    _, api = await start(OPEN | QUICK | {"consumer.instances.max": "2"})
    for wrong in ({"format": "xml"}, {"auto.offset.reset": "soon"}, {"name": "\n"}):
        assert await api.code("/consumers/g", wrong) == 42204
    reader = await create(api, {"name": "n"})
    assert [await api.code("/consumers/g", {"name": name}) for name in "nm"] == [40902, 429]
    assert await reader.code("/records") == 40903
    assert await reader.code("/positions/end", ONLY_T0) == 40903
    stored = [{"value": b64encode(data).decode()} for data in (b"1", b"{", b"3")]
    await api.ask("/topics/t", {"records": stored}, v2("binary"))
    assert await reader.code("/assignments", {"partitions": [T0 | {"partition": 9}]}) == 40402
    await reader.do("/assignments", ONLY_T0)
    assert await reader.code("/subscription", {"topics": ["t"]}) == 40903
    assert await reader.code("/records", None, {"Accept": v2("avro")["Content-Type"]}) == 40601
    assert await reader.values(1) == [1]
    assert "offset 1 of t-0" in (await api.ask(f"{reader.path}/records", status=408))["message"]
    await reader.delete()
    reader = await create(api, {"name": "n", "format": "binary"}, assigned="t")
    assert await reader.values(2) == ["ew==", "Mw=="]


async def test_an_idle_instance_ends_and_does_not_commit_its_last_response(start: Start) -> None:
    _, api = await start(OPEN | QUICK | {"consumer.instance.timeout.ms": "1500"})
    await api.produce("t", 1)
    path = "/consumers/g/instances/n"

    async def read_with_a_new_instance():
        """A busy machine may let the instance expire between two requests."""
        settings = {"name": "n", "auto.offset.reset": "earliest", "fetch.min.bytes": 1}
        await api.lines("/consumers/g", settings)
        await api.lines(f"{path}/assignments", ONLY_T0)
        status, (records,) = await api.lines(f"{path}/records")
        return status == 200 and records

    await until(read_with_a_new_instance)
    await until(lambda: api.code("/consumers/g", {"name": "n"}), lambda code: code == 200)

    async def committed():
        await api.lines("/consumers/g", {"name": "n"})
        return (await api.lines(f"{path}/offsets", ONLY_T0, method="GET"))[1][0].get("offsets")

    assert (await until(committed))[0]["offset"] == 0


async def test_an_instance_has_its_creators_rights_and_no_other_user(start: Start) -> None:
    node, nobody = await start(ACLS | QUICK)
    ann = nobody.as_user("ann", "a")
    bob = nobody.as_user("bob", "b")
    await ann.produce("t", 1)
    assert await bob.code("/consumers/g", {}) == 40301
    await command(node, "acls create --principal bob --group g --operation read")
    await command(node, "acls create --principal bob --topic t --operation describe")
    await until(lambda: bob.code("/topics/t/partitions/0"), lambda code: code == 200)
    anns = await create(ann, assigned="t")
    bobs = await create(bob, assigned="t")
    assert await bob.code(f"{anns.path}/records") == 40403
    assert (await ann.lines(bobs.path, method="DELETE"))[0] == 404
    refusal = await until(lambda: bobs.api.lines(f"{bobs.path}/records"), lambda got: got != (200, [[]]))
    assert refusal[1][0]["error_code"] == 40301
    assert await anns.values(1) == [1]


@pytest.mark.cluster
async def test_each_format_reads_what_was_produced(start: Start) -> None:
    _, api = await start(OPEN | QUICK)
    fields = {
        "union": ["null", "int", "long", {"type": "enum", "name": "E", "symbols": ["A", "B"]}],
        "raw": "bytes",
        "map": {"type": "map", "values": {"type": "array", "items": "double"}},
    }
    avro = {"type": "record", "name": "shop.R", "fields": [{"name": k, "type": v} for k, v in fields.items()]}
    unions = (None, {"long": 1}, {"shop.E": "B"})
    for kind, text, values in (
        ("avro", json.dumps(avro), [{"union": u, "raw": "\xff", "map": {"a": [0.5, "NaN"]}} for u in unions]),
        ("protobuf", 'syntax = "proto3"; message A { int32 order_id = 1; }', [{"orderId": 3}, None]),
        ("jsonschema", '{"required": ["id"]}', [None, {"id": 3}]),
    ):
        body = {"value_schema": text, "records": [{"value": value} for value in values]}
        await api.ask(f"/topics/{kind}", body, v2(kind))
        await api.produce(kind, "no schema")
        reader = await create(api, {"format": kind}, assigned=kind)
        assert await reader.values(len(values)) == values
        failure = await until(lambda r=reader: api.lines(f"{r.path}/records"), lambda got: got[0] != 200)
        assert f"offset {len(values)} of {kind}-0" in failure[1][0]["message"]

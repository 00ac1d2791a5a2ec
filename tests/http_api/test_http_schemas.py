"""Records with schemas of the cluster's registry."""

import json
from base64 import b64decode, b64encode

import pytest

from kraft.server.broker.registry import workers
from tests.http_api.callers import OPEN, Caller, Start, command, v2

pytestmark = pytest.mark.cluster

FIELDS = {"note": ["null", {"type": "map", "values": "string"}, "string"], "raw": "bytes"}
ORDER = json.dumps(
    {"type": "record", "name": "shop.Order", "fields": [{"name": k, "type": v} for k, v in FIELDS.items()]}
)
PROTO = 'syntax = "proto3"; message A { int32 id = 1; } message B { string b = 1; }'


async def test_each_format_writes_confluents_bytes(api: Caller) -> None:
    cases = (
        ("avro", ORDER, {"note": {"string": "a"}, "raw": "\xff"}, b"\x04\x02a\x02\xff"),
        ("protobuf", PROTO, {"id": 3}, b"\x00\x08\x03"),
        ("jsonschema", '{"required": ["id"]}', {"id": 3}, b'{"id":3}'),
    )
    for number, (kind, text, value, encoded) in enumerate(cases, 1):
        path = f"/topics/{kind}"
        records = [{"value": value}, {"value": None}]
        assert (await api.ask(path, {"value_schema": text, "records": records}, v2(kind)))[
            "value_schema_id"
        ] == number
        misfit = {"value_schema_id": str(number), "records": [*records, {"value": {"other": 1}}]}
        failure = await api.ask(path, misfit, v2(kind), 422)
        assert (failure["error_code"], "record 2" in failure["message"]) == (42203, True)
        stored = [each and b64decode(each) for each in await api.values(kind, "offset=0&format=binary")]
        assert stored == [number.to_bytes(5) + encoded, None]
    for wrong in (
        {"value_schema": "{"},
        {"value_schema": '"int"'},
        {"value_schema_id": 2},
        {"value_schema_id": 9},
    ):
        assert await api.code("/topics/avro", wrong | {"records": [{}]}, v2("avro")) == 42205

    reference = {"name": "shop.Order", "subject": "avro-value", "version": 1}
    union = {"schema": '["int", "shop.Order"]', "references": [reference]}
    await api.ask("/subjects/a%2Fb/versions", union, {"Content-Type": "application/json"})
    choices = (
        {},
        {"schema_id": 1},
        {"schema_version": 1},
        {"subject": "a/b"},
        {"type": "AVRO", "schema": ORDER, "subject_name_strategy": "TOPIC_RECORD_NAME"},
        {"schema": ORDER},
        {"schema_id": 1, "schema_version": 1},
        {"schema_version": 2},
    )
    results = await api.stream(
        "avro", *({"value": each | {"data": {"note": None, "raw": ""}}} for each in choices)
    )
    assert [each["error_code"] for each in results] == [200] * 5 + [422, 422, 42205], results
    assert results[0]["value"] == {
        "type": "AVRO",
        "subject": "avro-value",
        "schema_id": 1,
        "schema_version": 1,
        "size": 7,
    }
    assert [each["value"]["subject"] for each in results[3:5]] == ["a/b", "avro-shop.Order"]


async def test_a_value_has_limits_of_size_and_time(api: Caller, monkeypatch: pytest.MonkeyPatch) -> None:
    padded = {
        "type": "record",
        "name": "P",
        "fields": [{"name": "p", "type": "string", "default": "x" * 50_000}],
    }
    body = {"value_schema": json.dumps(padded), "records": [{"value": {}}] * 100}
    assert "bytes" in (await api.ask("/topics/p", body, v2("avro"), 422))["message"]
    slow = {"value_schema": '{"pattern": "^(a+)+$"}', "records": [{"value": "a"}]}
    await api.ask("/topics/t", slow, v2("jsonschema"))
    monkeypatch.setattr(workers, "WALL_SECONDS", 0.1)
    assert (
        await api.code(
            "/topics/t", {"value_schema_id": 2, "records": [{"value": "a" * 60 + "b"}]}, v2("jsonschema")
        )
        == 50003
    )


async def test_a_record_that_a_topic_refuses_fails_alone(start: Start) -> None:
    node, api = await start(OPEN)
    await command(
        node, "topics create checked --partitions 1 --config confluent.value.schema.validation=true"
    )
    await api.ask("/subjects/checked-value/versions", {"schema": '"int"'})
    # A refusal names only one unknown id, so these records need several attempts.
    ids = [1, 7, 1, 1, *range(8, 40), 1, 7]
    values = [b64encode(each.to_bytes(5) + bytes([index])).decode() for index, each in enumerate(ids)]
    sent = await api.ask("/topics/checked", {"records": [{"value": each} for each in values]}, v2("binary"))
    for schema_id, result in zip(ids, sent["offsets"], strict=True):
        assert result["error"] is None if schema_id == 1 else f"schema {schema_id} is" in result["error"]
    assert await api.values("checked", "offset=0&format=binary") == [values[each] for each in (0, 2, 3, -2)]

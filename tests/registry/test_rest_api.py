"""Confluent's REST API on one node: its rules, the bugs of other registries, and bad input."""

import hashlib
import json
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import quote
from uuid import UUID

import pytest

from kafkawire.private.registry import MAX_BODY_BYTES
from kraft.launch.local_cluster import LocalCluster
from tests.registry.rest_client import Refused, Rest, record, reference
from tests.waiting import eventually

pytestmark = [pytest.mark.cluster, pytest.mark.xdist_group("registry")]

A = record("a")
AB = record("a", "b")
ABC = record("a", "b", "c")
BREAKING = record(price="int")
MONEY = record("cents", name="Money")
INVOICE = record(name="Invoice", total="Money")
PROTO = 'syntax = "proto3"; package shop; message Order { %s }'


def test_a_schema_has_one_id_in_all_subjects(rest: Rest, context: str) -> None:
    assert [rest.register(*request) for request in [("s", A), ("s", AB), ("s", A), ("t", AB)]] == [1, 2, 1, 2]
    text = A.replace(" ", "")
    guid = str(UUID(hashlib.md5(text.encode()).hexdigest()))
    s = f"{context}s"
    t = f"{context}t"
    first = {"subject": s, "version": 1, "id": 1, "guid": guid, "schemaType": "AVRO", "schema": text}
    assert rest.get("/subjects/s/versions/1") == rest.post("/subjects/s", A) == first
    assert rest.get("/schemas/ids/1") == first
    assert rest.get(f"/schemas/guids/{guid.upper()}")["schema"] == text
    assert {"context": context[1:-1], "id": 1} in rest.get(f"/schemas/guids/{guid}/ids")
    assert rest.get("/schemas/ids/1/schema") == rest.get("/subjects/s/versions/1/schema") == json.loads(A)
    assert [rest.get(f"/subjects/s/versions/{version}")["id"] for version in ("latest", -1)] == [2, 2]
    assert rest.get("/subjects") == rest.get("/schemas/ids/2/subjects") == [s, t]
    assert rest.get("/schemas/ids/2/versions") == [{"subject": s, "version": 2}, {"subject": t, "version": 1}]
    assert rest.get("/subjects?offset=1&limit=5") == rest.get("/subjects?subjectPrefix=t") == [t]
    assert rest.get("/schemas?limit=1") == [first]
    assert [version["id"] for version in rest.get("/schemas?latestOnly=True")] == [2, 2]
    assert rest.get("/schemas/ids/1?fetchMaxId=true")["maxId"] == 2
    assert [rest.post(f"/subjects/{subject}", A) for subject in "tu"] == [Refused(40403), Refused(40401)]


def test_the_routes_that_clients_ask_first(root: Rest, rest: Rest) -> None:
    assert Rest(rest.port).get("/") == {}
    assert Rest(rest.port).get("/status") == Refused(404)
    assert root.get("/schemas/types") == ["AVRO", "JSON", "PROTOBUF"]
    assert root.get("/associations/resources/-/orders?resourceType=topic") == []
    assert root.get("/config/") == {"compatibilityLevel": "BACKWARD"}
    assert root.get("/mode") == {"mode": "READWRITE"}


@pytest.mark.parametrize(
    ("level", "verdicts"),
    [
        ("NONE", "yyyy"),
        ("BACKWARD", "nyyy"),
        ("BACKWARD_TRANSITIVE", "nyny"),
        ("FORWARD", "ynyy"),
        ("FORWARD_TRANSITIVE", "ynyn"),
        ("FULL", "nnyy"),
        ("full_transitive", "nnnn"),
    ],
)
def test_each_level(rest: Rest, level: str, verdicts: str) -> None:
    rest.register("s", record(id="int", old="int"))
    rest.register("s", record("old", "new", id="int"))
    assert rest.put("/config/s", compatibility=level) == {"compatibility": level.upper()}
    candidates = [
        record("old", id="int", more="int"),
        record("old"),
        record("old", id="int", new="int"),
        record(id="int"),
    ]
    found = [rest.post("/compatibility/subjects/s/versions", candidate) for candidate in candidates]
    assert found == [{"is_compatible": verdict == "y"} for verdict in verdicts]
    assert rest.register("s", candidates[2]) == (3 if verdicts[2] == "y" else Refused(40901))


def test_a_refusal_names_the_field_the_rule_and_a_remedy(rest: Rest) -> None:
    assert rest.post("/compatibility/subjects/s/versions/latest", A) == {"is_compatible": True}
    rest.register("s", A)
    (line,) = rest.post("/compatibility/subjects/s/versions/1?verbose=true", BREAKING)["messages"]
    assert all(
        word in line for word in ("version 1", "price", "READER_FIELD_MISSING_DEFAULT_VALUE", "default")
    )
    _, _, body = rest.raw("POST", "/subjects/s/versions", json.dumps({"schema": BREAKING}).encode())
    assert line in json.loads(body)["message"]
    assert rest.register("s", "{}", schemaType="JSON") == Refused(40901)


def test_a_warning_is_a_field_only_on_request(rest: Rest, node: LocalCluster) -> None:
    old, new = (
        record(price={"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": version})
        for version in (2, 3)
    )
    rest.register("s", old)
    check = "/compatibility/subjects/s/versions?verbose=true"
    assert rest.post(check, new) == {"is_compatible": True, "messages": []}
    assert "price" in rest.post(f"{check}&warnings=true", new)["warnings"][0]
    _, headers, body = rest.raw("POST", "/subjects/s/versions", json.dumps({"schema": new}).encode())
    assert "warnings" not in json.loads(body)
    assert "price" in headers["Warning"]
    eventually(node.processes[1].log_path.read_text, lambda log: "registry.values_altered" in log)


def test_the_lenient_policy_allows_a_new_property_in_an_open_object(rest: Rest) -> None:
    rest.register("s", '{"type": "object"}', schemaType="JSON")
    wider = '{"type": "object", "properties": {"a": {"type": "string"}}}'
    assert rest.register("s", wider, schemaType="JSON") == Refused(40901)
    rest.put("/config", compatibilityPolicy="lenient")
    assert rest.register("s", wider, schemaType="JSON") == 2


def test_a_version_is_deleted_in_two_steps(rest: Rest) -> None:
    rest.register("s", A)
    rest.register("s", AB)
    assert rest.delete("/subjects/s/versions/2?permanent=true") == Refused(40407)
    assert rest.delete("/subjects/s/versions/latest") == 2
    assert rest.delete("/subjects/s/versions/2") == Refused(40406)
    queries = ("", "deleted=true", "deletedOnly=true", "deleted=true&deletedAsNegative=true")
    assert [rest.get(f"/subjects/s/versions?{query}") for query in queries] == [[1], [1, 2], [2], [1, -2]]
    assert rest.get("/subjects/s/versions/2") == Refused(40402)
    assert rest.post("/subjects/s", AB) == Refused(40403)
    assert rest.post("/subjects/s?deleted=true", AB) == rest.get("/schemas/ids/2")
    assert rest.delete("/subjects/s/versions/2?permanent=true") == 2
    assert rest.get("/schemas/ids/2") == Refused(40403)
    assert rest.register("s", ABC) == 3


def test_a_subject_is_deleted_in_two_steps(rest: Rest, context: str) -> None:
    rest.register("s", A)
    rest.put("/config/s", compatibility="NONE")
    assert rest.delete("/subjects/s?permanent=true") == Refused(40405)
    assert rest.delete("/subjects/s") == [1]
    assert rest.delete("/subjects/s") == Refused(40404)
    assert (rest.get("/subjects"), rest.get("/subjects?deleted=true")) == ([], [f"{context}s"])
    assert rest.delete("") == Refused(42211)
    assert rest.delete("/subjects/s?permanent=true") == [1]
    assert (rest.delete("/subjects/s"), rest.get("/config/s")) == (Refused(40401), Refused(40408))
    assert rest.delete("") is None


def test_a_referenced_version_stays(rest: Rest) -> None:
    rest.register("money", MONEY)
    assert rest.register("s", INVOICE, references=reference("Money", "money", -1)) == 2
    assert rest.get("/schemas/ids/2")["references"] == reference("Money", "money")  # Redpanda 11194
    assert rest.register("t", record(bill="Invoice"), references=reference("Invoice", "s")) == 3
    assert rest.get("/subjects/money/versions/1/referencedby") == [2]
    assert rest.delete("/subjects/s") == rest.delete("/subjects/s/versions/1") == Refused(42206)
    assert rest.delete("/subjects/t") == rest.delete("/subjects/s") == [1]
    assert rest.delete("/subjects/s?permanent=true") == Refused(42206)
    assert rest.register("u", record(bill="Invoice"), references=reference("Invoice", "s")) == Refused(42201)


def test_configs_are_inherited_field_by_field(rest: Rest) -> None:
    rest.put("/config", compatibility="FULL")
    assert rest.get("/config/s") == Refused(40408)
    assert rest.get("/config/s?defaultToGlobal=true") == {"compatibilityLevel": "FULL"}
    rest.put("/config/s", normalize=True)
    assert rest.get("/config/s") == {"compatibilityLevel": "FULL", "normalize": True}
    spellings = ('{"type": "int", "a": 1, "b": 2}', '{"type": "int", "b": 2, "a": 1}')
    assert [rest.register(subject, spelling) for subject in "st" for spelling in spellings] == [1, 1, 1, 2]
    rest.put("/config/other", alias="t")
    assert rest.get("/subjects/other/versions") == [1, 2]
    assert rest.delete("/subjects/other") == Refused(40401)
    assert rest.delete("/config") == {"compatibilityLevel": "FULL"}
    assert rest.delete("/config/s")["compatibilityLevel"] == "BACKWARD"
    assert rest.delete("/config/s") == Refused(40401)


def test_a_read_only_subject_still_serves_its_producers(rest: Rest) -> None:
    rest.register("s", A)
    assert rest.put("/mode", mode="readonly") == rest.get("/mode/s?defaultToGlobal=true")
    assert rest.register("s", A) == 1
    assert rest.register("s", AB) == rest.delete("/subjects/s") == Refused(42205)
    assert rest.put("/config/s", compatibility="NONE") == Refused(42205)
    rest.put("/mode/s", mode="READWRITE")
    assert rest.register("s", AB) == 2
    rest.put("/mode", mode="READONLY_OVERRIDE")
    assert rest.register("s", ABC) == Refused(42205)
    assert rest.delete("/mode") == {"mode": "READONLY_OVERRIDE"}
    assert rest.register("s", ABC) == 3


def test_an_import_keeps_ids_versions_and_texts(rest: Rest) -> None:
    rest.register("t", ABC)
    assert rest.register("t", ABC, id=9) == Refused(42207)
    assert rest.register("s", A, id=70) == rest.put("/mode", mode="IMPORT") == Refused(42205)
    rest.put("/mode?force=true", mode="IMPORT")
    assert rest.register("s", A) == Refused(42205)
    guid = str(UUID(int=70))
    flawed = A.replace('"default": 0', '"default": "none"')
    assert [rest.register("s", flawed, id=70, version=5, guid=guid) for _ in range(2)] == [70, 70]
    assert rest.register("s", BREAKING, id=40) == 40
    assert rest.register("u", AB, id=70) == Refused(42205)  # schema-registry 1748
    assert rest.register("s", AB, id=71, version=5) == rest.register("u", AB, id=2**31) == Refused(42205)
    rest.delete("/mode")
    assert rest.get("/subjects/s/versions") == [5, 6]
    assert rest.get(f"/schemas/guids/{guid}")["schema"] == flawed
    respelled = json.dumps(json.loads(flawed), indent=1, sort_keys=True)
    assert rest.post("/subjects/s", respelled)["id"] == rest.register("s", respelled) == 70  # Karapace 89
    assert (rest.register("u", flawed), rest.register("u", AB)) == (Refused(42201), 71)


def test_each_context_has_its_own_ids(rest: Rest, root: Rest, context: str) -> None:
    assert root.register(f"{context}only-here", '"long"') == root.register(":.:plain", '"int"') == 1
    assert root.get("/schemas/ids/1/schema") == root.get("/schemas/ids/1/schema?subject=unknown") == "int"
    assert rest.get("/schemas/ids/1/schema") == root.get("/schemas/ids/1/schema?subject=only-here") == "long"
    assert {".", context[1:-1]} <= set(root.get("/contexts"))
    assert {"plain", f"{context}only-here"} <= set(root.get("/subjects"))
    assert root.get("/subjects?subjectPrefix=") == ["plain"]
    assert root.get("/subjects?subjectPrefix=:*:only-") == [f"{context}only-here"]
    root.put("/config/:.__GLOBAL:", compatibility="FULL")
    try:
        assert rest.get("/config") == {"compatibilityLevel": "FULL"}
    finally:
        root.delete("/config/:.__GLOBAL:")


def test_a_data_contract_is_stored_and_inherited(rest: Rest) -> None:
    rules = {"domainRules": [{"name": "positive", "kind": "CONDITION", "expr": "message.a > 0"}]}
    rest.put("/config/s", compatibilityGroup="major", defaultMetadata={"properties": {"owner": "shop"}})
    rest.register("s", A, metadata={"properties": {"major": "1"}}, ruleSet=rules)
    assert [rest.register("s", schema) for schema in (A, AB, AB, BREAKING)] == [1, 2, 2, Refused(40901)]
    assert rest.register("s", BREAKING, metadata={"properties": {"major": "2"}}) == 3
    found = rest.get("/subjects/s/metadata?key=major&value=1&key=owner&value=shop")
    assert (found["version"], found["ruleSet"]) == (2, rules)
    assert rest.register("s", "", metadata={"properties": {"major": "3"}}) == 4
    assert rest.get("/schemas/ids/4/schema") == json.loads(BREAKING)


def test_an_earlier_schema_can_become_the_latest_version_again(rest: Rest) -> None:
    assert [rest.register("s", schema) for schema in (A, AB)] == [1, 2]
    assert rest.register("s", A, version=9) == Refused(42201)
    assert [rest.register("s", A, version=number) for number in (-1, -1, 3)] == [3, 3, 3]


# -- bugs of other registries; test_shard.py has those of the log -----------------------------------


def test_concurrent_writers_get_different_ids(rest: Rest) -> None:
    """schema-registry 858 and 1003, Karapace 876."""
    with ThreadPoolExecutor(12) as pool:
        ids = list(pool.map(lambda n: rest.register(f"s{n % 2}", record(f"f{n}")), range(24)))
        rivals = list(pool.map(lambda n: rest.register("t", record(**{f"f{n}": "int"})), range(6)))
    assert sorted(ids) == list(range(1, 25))
    assert rivals.count(Refused(40901)) == 5


def test_a_schema_is_listed_again_after_all_versions_were_deleted(rest: Rest, context: str) -> None:
    """Redpanda 18561."""
    assert [rest.register("s", schema) for schema in (A, AB)] == [1, 2]
    assert [rest.delete(f"/subjects/s/versions/{number}") for number in (1, 2)] == [1, 2]
    assert rest.register("s", A) == 1
    assert (rest.get("/subjects"), rest.get("/subjects/s/versions")) == ([f"{context}s"], [3])


def test_the_id_of_a_deleted_subject_does_not_collide_with_an_import(rest: Rest) -> None:
    """schema-registry 2430."""
    rest.register("s", A)
    rest.delete("/subjects/s")
    rest.put("/mode", mode="IMPORT")
    assert rest.register("t", AB, id=1) == 1
    rest.delete("/mode")
    assert rest.register("s", A) == 2
    assert rest.get("/schemas/ids/1/schema") == json.loads(AB)


def test_a_primitive_comes_back_in_its_short_form(rest: Rest) -> None:
    """Redpanda 4970."""
    rest.register("s", '{"type": "string"}')
    assert rest.get("/schemas/ids/1")["schema"] == '"string"'


def test_a_protobuf_descriptor_and_its_text_find_each_other(rest: Rest) -> None:
    """Karapace 474, schema-registry 3477; Redpanda 5771 and 5576."""
    imports = 'import "google/type/date.proto"; import "confluent/type/decimal.proto";'
    text = PROTO % "google.type.Date day = 2; /* net */ confluent.type.Decimal price = 1;" + imports
    assert rest.register("s", text, schemaType="PROTOBUF") == 1
    found = rest.get("/schemas/ids/1?format=serialized")
    assert found["schemaType"] == "PROTOBUF"
    assert " " not in found["schema"]
    assert rest.post("/subjects/s", found["schema"], schemaType="PROTOBUF")["id"] == 1
    other = rest.register("t", found["schema"], schemaType="PROTOBUF")
    assert rest.post("/subjects/t", text, schemaType="PROTOBUF")["id"] == other


def test_protobuf_fields_may_change_their_order_and_a_map_may_go(rest: Rest) -> None:
    """Redpanda 26858 and 30374."""
    one = "int32 a = 1;"
    two = "map<string, int32> b = 2;"
    texts = (PROTO % fields for fields in (one + two, two + one, one))
    found = [rest.post("/subjects/s/versions?normalize=true", text, schemaType="PROTOBUF") for text in texts]
    assert [response["id"] for response in found] == [1, 1, 2]


# -- bad input --------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    "name", ["a/b", "a%2Fb", "100%", "<script>x</script>", "a b+c?d#e", "..", "größe", ":"]
)
def test_a_subject_may_have_any_printable_name(root: Rest, rest: Rest, context: str, name: str) -> None:
    assert rest.register(quote(name, safe=""), A) == 1
    assert rest.get("/subjects") == [context + name]
    assert root.delete(f"/subjects/{quote(context + name, safe='')}") == [1]


@pytest.mark.parametrize(
    ("kind", "text"), [("AVRO", A), ("JSON", '{"type": "object"}'), ("PROTOBUF", PROTO % "int32 a = 1;")]
)
def test_a_bom_and_crlf_make_no_other_schema(rest: Rest, kind: str, text: str) -> None:
    body = json.dumps({"schema": "\ufeff" + text.replace(" ", "\r\n"), "schemaType": kind})
    assert rest.call("POST", "/subjects/s/versions", body.encode("utf-8-sig"))["id"] == 1
    assert rest.register("s", text, schemaType=kind) == 1


BAD_SCHEMAS = {
    "empty": ("AVRO", ""),
    "malformed": ("AVRO", "{"),
    "unknown type": ("XML", "<a/>"),
    "deep avro": ("AVRO", '{"type":"array","items":' * 20_000 + '"int"' + "}" * 20_000),
    "deep json": ("JSON", '{"not":' * 50_000 + "{}" + "}" * 50_000),
    "deep protobuf": ("PROTOBUF", "message A {" * 20_000 + "}" * 20_000),
    "remote": ("JSON", '{"$ref": "http://schemas.invalid/order.json"}'),
    "protobuf path": ("PROTOBUF", 'syntax = "proto3"; import "../order.proto";'),
    "missing name": ("AVRO", INVOICE),
}


@pytest.mark.parametrize("case", BAD_SCHEMAS)
def test_a_bad_schema_is_refused(rest: Rest, case: str) -> None:
    kind, text = BAD_SCHEMAS[case]
    assert rest.register("s", text, schemaType=kind) == Refused(42201)
    assert rest.post("/compatibility/subjects/s/versions", text, schemaType=kind) == Refused(42201)


def test_a_schema_may_contain_itself_but_not_refer_to_what_is_missing(rest: Rest) -> None:
    assert rest.register("s", record(next=["null", "Order"])) == 1
    for subject, version in (("t", 1), ("s", 2), ("s", 0), ("s", 2**40)):
        assert rest.register("t", A, references=reference("X", subject, version)) == Refused(42201)


def test_a_huge_schema_is_refused(rest: Rest) -> None:
    large, huge = (json.dumps({"type": "int", "note": "x" * size}) for size in (1_000_000, 2_000_000))
    assert (rest.register("s", large), rest.register("s", huge)) == (1, Refused(42209))
    assert rest.call("POST", "/subjects/s", bytes(MAX_BODY_BYTES + 1)) == Refused(42209)
    assert rest.register("t", A, metadata={"properties": {"a": "x" * 70_000}}) == Refused(42209)
    assert {rest.register(f"s{number}", large) for number in range(12)} == {1}
    assert rest.get("/schemas") == Refused(42209)


def test_a_bad_request_gets_its_code(rest: Rest) -> None:
    rest.register("s", A)
    gets = {
        "/subjects/t/versions": 40401,
        "/subjects/s/versions/2": 40402,
        "/schemas/ids/x": 40403,
        f"/schemas/ids/{'9' * 5000}": 40403,
        "/schemas/guids/x": 40403,
        "/mode/s": 40409,
        "/subjects/s/versions/0": 42202,
        "/subjects/s/versions/2147483648": 42202,
        "/subjects/a%0Ab/versions": 42208,
        "/subjects/:.eu:/versions": 42208,
        f"/subjects/{'x' * 513}/versions": 42208,
        "/subjects/%FF/versions": 400,
        "/subjects?limit=many": 400,
        f"/subjects?{'x' * 20_000}": 400,
        "/subjects/a/b/versions": 404,
        "/subjects/s": 405,
    }
    assert {path: rest.get(path).code for path in gets} == gets
    bodies = {b"": 400, b"\xff": 400, b'{"x":' + b"[" * 100_000: 400, b'{"schema": "\\ud800"}': 400}
    bodies |= {b"[]": 42201, b"{}": 42201, b'{"schema": {"type": "int"}}': 42201}
    assert [rest.call("POST", "/subjects/s/versions", body).code for body in bodies] == [*bodies.values()]
    assert rest.put("/config", compatibility="SIDEWAYS") == Refused(42203)
    assert rest.put("/mode", mode="OFF") == Refused(42204)


def test_a_page_of_another_origin_is_refused(rest: Rest, root: Rest) -> None:
    for client in (rest, root):
        assert client.raw("GET", "/subjects", headers={"Origin": "http://other.invalid"})[0] == 403


def test_a_forgotten_schema_type_is_named(rest: Rest) -> None:
    for text, named in ((PROTO % "", b"PROTOBUF"), ('{"properties": {}}', b"JSON"), ('"strng"', b"")):
        status, _, body = rest.raw("POST", "/subjects/s/versions", json.dumps({"schema": text}).encode())
        assert (status, body.partition(b"schemaType ")[2].rstrip(b'."}')) == (422, named)

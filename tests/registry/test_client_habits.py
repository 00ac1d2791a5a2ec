"""Requests as Confluent's Java client, its Connect converters and consoles make them."""

import json
from base64 import b64decode
from pathlib import Path

import pytest
from google.protobuf.descriptor_pb2 import FileDescriptorProto

from interop.clients import prepare
from interop.registry.run import STEPS, problems, registry_clients, run_client
from kraft.launch.local_cluster import LocalCluster
from kraft.version import __version__
from tests.registry.rest_client import Refused, Rest, record, reference

pytestmark = [pytest.mark.cluster, pytest.mark.xdist_group("registry-clients")]

A = record("a")
AB = record("a", "b")
RULES = {"domainRules": [{"name": "hide", "type": "ENCRYPT", "tags": ["PII"]}]}


async def test_confluent_kafka_passes_each_step(node: LocalCluster) -> None:
    prepare(client := registry_clients()["registry-python"])
    report = await run_client(client, node.plan)
    assert problems(report) == []
    assert {report.outcome(step).outcome for step in STEPS} == {"ok"}


def test_a_generated_avro_class_finds_the_version_with_references(rest: Rest) -> None:
    money = record("cents", name="Money")
    rest.register("money", money)
    rest.register("s", record(net="Money", tax="Money"), references=reference("Money", "money"))
    written_out = record(net=json.loads(money), tax="Money")
    assert rest.post("/subjects/s", written_out) == rest.get("/subjects/s/versions/1")
    assert rest.register("s", written_out) == 2
    assert rest.get("/schemas/ids/2/schema?format=resolved") == json.loads(written_out)
    assert rest.post("/subjects/s", written_out.replace("cents", "pence")) == Refused(40403)


@pytest.mark.parametrize("kind", ["AVRO", "JSON"])
def test_a_lookup_ignores_the_order_of_properties(rest: Rest, kind: str) -> None:
    rest.register("s", '{"type": "string", "a": 1, "b": 2}', schemaType=kind)
    found = rest.post("/subjects/s", '{"type": "string", "b": 2, "a": 1}', schemaType=kind)
    assert found == rest.get("/schemas/ids/1")


def test_a_converter_finds_the_version_of_each_id(rest: Rest) -> None:
    rest.register("s", A)
    rest.register("s", A, ruleSet=RULES)
    rest.register("s", A, version=3)
    assert rest.register("s", A, metadata={"properties": {"confluent:version": "4"}}) == 4
    for number in range(1, 5):
        found = rest.get(f"/schemas/ids/{number}")
        body = {key: found.get(key) for key in ("schema", "metadata", "ruleSet")}
        assert rest.post("/subjects/s?deleted=true", **body) == found


def test_a_registration_cannot_escape_the_rules_of_the_config(rest: Rest) -> None:
    rest.register("s", A)
    rest.put("/config/s", overrideRuleSet=RULES)
    assert [rest.register("s", A) for _ in range(2)] == [2, 2]
    assert rest.get("/schemas/ids/2")["ruleSet"] == RULES


def test_tags_are_not_dropped_in_silence(rest: Rest) -> None:
    tags = [{"schemaEntity": {"entityPath": "Order.a", "entityType": "sr_field"}, "tags": ["PII"]}]
    assert rest.register("s", A, schemaTagsToAdd=tags) == Refused(42201)
    assert rest.register("s", A, schemaTagsToAdd=[], propagateSchemaTags=False) == 1


def test_a_consumer_needs_no_context(rest: Rest, root: Rest) -> None:
    rest.register("moved", A)
    found = root.get("/schemas/ids/1?subject=moved")
    assert root.get("/subjects/moved/versions/1?deleted=true") == found
    assert root.post("/subjects/moved?deleted=true", A) == found
    assert root.post("/subjects/moved", A) == Refused(40401)
    assert root.get("/subjects/:.:moved/versions/1?deleted=true") == Refused(40401)
    root.register("moved", AB)
    assert root.post("/subjects/moved?deleted=true", A) == Refused(40403)


def test_latest_prefers_an_undeleted_version(rest: Rest) -> None:
    rest.register("s", A)
    rest.register("s", AB)
    rest.delete("/subjects/s/versions/2")
    assert rest.get("/subjects/s/versions/latest?deleted=true")["version"] == 1


def test_null_removes_a_field_of_a_config(rest: Rest) -> None:
    rest.put("/config/s", compatibility="NONE", normalize=True, alias="t")
    rest.put("/config/s", compatibility=None, alias=None)
    assert rest.get("/config/s") == {"compatibilityLevel": "BACKWARD", "normalize": True}


def test_a_config_lets_the_flawed_defaults_of_a_connector_pass(rest: Rest) -> None:
    flawed = A.replace('"default": 0', '"default": null')
    assert rest.register("s", flawed) == Refused(42201)
    rest.put("/config", validateNewSchemas=False)
    assert rest.post("/compatibility/subjects/s/versions", flawed) == {"is_compatible": True}
    assert (rest.register("s", flawed), rest.register("s", "{")) == (1, Refused(42201))


def test_a_subject_with_an_imported_flaw_takes_its_next_version(rest: Rest) -> None:
    first, second, third = (
        record(*fields).replace('"default": 0', '"default": "0"', 1) for fields in ("a", "ab", "abc")
    )
    rest.put("/mode/s", mode="IMPORT")
    assert rest.register("s", first, id=7) == 7
    rest.delete("/mode/s")
    assert rest.post("/compatibility/subjects/s/versions", second) == {"is_compatible": True}
    assert (rest.register("s", second), rest.register("other", second)) == (8, Refused(42201))
    rest.put("/config/s", validateNewSchemas=True)
    assert rest.register("s", third) == Refused(42201)


def test_an_imported_option_that_protoc_refuses_is_left_out_of_the_descriptor(rest: Rest) -> None:
    text = 'syntax = "proto3"; message Row { string name = 1 [(acme.secret) = true]; }'
    assert rest.register("s", text, schemaType="PROTOBUF") == Refused(42201)
    rest.put("/mode/s", mode="IMPORT")
    assert rest.register("s", text, schemaType="PROTOBUF", id=7) == 7
    assert rest.get("/schemas/ids/7")["schema"] == text
    file = FileDescriptorProto.FromString(b64decode(rest.get("/schemas/ids/7?format=serialized")["schema"]))
    assert file.message_type[0].field[0].name == "name"


def test_the_page_on_moving_names_the_code_of_an_incompatible_schema(rest: Rest) -> None:
    """Programs that were written for Confluent's older releases test for the code 409."""
    rest.register("s", A)
    refusal = rest.register("s", record(needed="string"))
    page = Path(__file__).parents[2] / "docs/registry/moving.md"
    assert f"`error_code` {refusal.code}" in " ".join(page.read_text().split())


def test_the_java_client_adds_a_field_to_its_rule_sets(rest: Rest) -> None:
    rules = {"domainRules": [{"name": "check", "type": "CEL", "expr": "true"}]}
    rest.register("s", A, ruleSet=rules | {"empty": False}, metadata={"properties": {"major": 2}})
    stored = rest.get("/subjects/s/versions/1")
    assert (stored["ruleSet"], stored["metadata"]) == (rules, {"properties": {"major": "2"}})
    assert rest.put("/config/s", defaultRuleSet=rules | {"empty": False}) == {"defaultRuleSet": rules}
    assert rest.register("s", A, ruleSet={"domainRules": [{"expr": 1}]}) == Refused(42201)


def test_reserved_fields_stay_reserved_and_unused(rest: Rest) -> None:
    def reserving(names: str) -> dict:
        return {"metadata": {"properties": {"confluent:reserved": names}}}

    assert rest.register("unchecked", record("email"), **reserving("email")) == 1
    rest.put("/config", compatibility="NONE", validateFields=True)
    assert rest.get("/config")["validateFields"] is True
    texts = {
        "AVRO": record("email"),
        "JSON": '{"properties": {"email": {}}}',
        "PROTOBUF": "message M { optional bool email = 1; }",
    }
    for kind, text in texts.items():
        assert rest.register("s", text, schemaType=kind, **reserving("x, email")) == Refused(40901)
    assert rest.register("s", record("a"), **reserving("email")) == 2
    assert rest.register("s", record("email")) == Refused(40901)
    checked = rest.post("/compatibility/subjects/s/versions?verbose=true", record("b"), **reserving("x"))
    assert "reserved field email removed" in checked["messages"][0]
    assert rest.register("s", record("b"), **reserving("x,email")) == 3


def test_empty_requests_and_foreign_references_get_confluents_answers(rest: Rest) -> None:
    rest.register("s", A)
    assert rest.put("/config") == {"compatibility": "BACKWARD"}
    assert rest.post("/subjects/s", "") == Refused(40403)
    assert rest.register("t", '{"$ref": "a"}', schemaType="JSON", references=reference("a", "s")) == Refused(
        42201
    )


def test_the_json_converter_names_a_recursive_type_as_draft_4_does(rest: Rest) -> None:
    tree = {"type": "object", "id": "#id1", "properties": {"next": {"$ref": "#id1"}}}
    assert rest.register("s", json.dumps(tree), schemaType="JSON") == 1


def test_tools_learn_the_cluster_and_the_version(root: Rest) -> None:
    assert root.get("/master_available") == {"master_available": True}
    assert root.get("/v1/metadata/version")["version"] == __version__
    clusters = root.get("/v1/metadata/id")["scope"]["clusters"]
    assert clusters["kafka-cluster"] == root.get("/status")["cluster_id"]

"""The replay of other registries' logs."""

import pytest

from kafkawire.private.registry_values import MAX_NUMBER, Config
from kraft.schemas.moving.schemas_topic import MAX_UNREADABLE, SchemasTopic
from kraft.schemas.moving.snapshot import targets_first
from tests.registry.moving.foreign_records import entry, schema, tombstone
from tests.registry.rest_client import reference


def replayed(*records):
    reader = SchemasTopic()
    for offset, record in enumerate(records):
        reader.take(offset, *record)
    return reader


@pytest.mark.parametrize(
    ("later", "ids"),
    [
        ([tombstone("a", 1)], [2]),
        ([tombstone(":.:a", 1, seq=0), schema("a", 1, 3)], [2, 3]),
        ([schema("a", 2, 2, deleted=True)], [1, -2]),
        ([entry("DELETE_SUBJECT", "a", {"version": 1}), entry("DELETE_SUBJECT", "a", None)], [-1, 2]),
        ([entry("DELETE_SUBJECT", "a", {"version": 2}), schema("a", 3, 1)], [-1, -2, 1]),
        ([schema("a", 2, 2, deleted=True), entry("CLEAR_SUBJECT", None, {})], [1]),
        ([schema("a", 2, 2, deleted=True), entry("CLEAR_SUBJECT", ":.eu:", {})], [1, -2]),
        ([schema(":.eu:a", 1, 3, deleted=True), entry("CLEAR_SUBJECT", None, {})], [1, 2]),
        ([entry("DELETE_SUBJECT", "a", {}, seq=2, node=0)], [-1, -2]),
        ([schema("a", 3, 3, seq=2), schema("b", 1, 3, seq=2)], [1, 2, 3]),
        (
            [
                entry("NOOP", None, None),
                entry("MODE", None, {"mode": "IMPORT"}),
                (None, b"x"),
                (b"\xff", b""),
            ],
            [1, 2],
        ),
        ([schema("a", 3, "three"), tombstone("a", 3)], [1, 2]),
    ],
)
def test_the_versions_after_a_log(later, ids):
    reader = replayed(schema("a", 1, 1), schema("a", 2, 2), *later)
    assert [
        -version.id if version.is_deleted else version.id for version in reader.snapshot.versions.values()
    ] == ids
    assert not reader.problem()


@pytest.mark.parametrize(
    ("records", "words"),
    [
        ([(b"order-1", b"{}")], "no record"),
        ([schema("a", 1, 1, seq=0), schema("a", 2, 2, seq=5)], "Redpanda"),
        ([tombstone("b", 1), schema("a", 1, 1, seq=0), schema("a", 2, 2, seq=1)], "Redpanda"),
        ([schema("a", 1, 1, md5="AA==")], "offset 0 is malformed"),
        ([(schema("a", 1, 1)[0], b'{"x":' + b"[" * 100_000)], "malformed"),
        (
            [schema("a", number, None) for number in range(MAX_UNREADABLE + 1)]
            + [tombstone("a", number) for number in range(MAX_UNREADABLE)],
            "malformed",
        ),
    ],
)
def test_a_log_that_cannot_be_trusted_has_a_problem(records, words):
    assert words in replayed(*records).problem()


def test_configs_are_replaced_and_removed():
    full = {"compatibilityLevel": "FULL", "validateRules": True}
    reader = replayed(entry("CONFIG", None, full), entry("CONFIG", "a", full), entry("CONFIG", "a", None))
    assert reader.snapshot.configs == {"": Config("FULL"), "a": None}


def test_unknown_fields_of_a_rule_set_are_ignored_and_malformed_rules_are_not():
    rule = {"name": "check", "type": "CEL", "params": {"days": "7", "flush": "true"}}
    given = {"domainRules": [rule | {"params": {"days": 7, "flush": True}, "rank": 1}], "empty": False}
    records = schema("a", 1, 7, ruleSet=given), entry("CONFIG", "a", {"defaultRuleSet": given})
    snapshot = replayed(*records).snapshot
    assert snapshot.versions["a", 1].content.rule_set == {"domainRules": [rule]}
    assert snapshot.configs["a"].default_rule_set == {"domainRules": [rule]}
    for malformed in ({"domainRules": 5}, {"domainRules": [{"expr": 5}]}):
        assert "has the wrong type" in replayed(schema("a", 1, 7, ruleSet=malformed)).problem()


def test_deleted_ids_stay_reserved_and_margins_do_not_add_up_forever():
    snapshot = replayed(schema("a", 1, 7), tombstone("a", 1), schema(":.eu:a", 1, MAX_NUMBER - 1)).snapshot
    assert {reserved.context: reserved.highest for reserved in snapshot.reservations()} == {
        "": 1007,
        ":.eu:": MAX_NUMBER,
    }
    for _ in range(2000):
        snapshot.counters[""] = next(snapshot.reservations()).highest
    assert snapshot.counters[""] == 1_000_007


def test_a_long_circle_of_references_is_ordered_within_its_context():
    chain = (schema(":.eu:a", n, n, references=reference("x", "a", n % 3000 + 1)) for n in range(1, 3001))
    assert [version.id for version in targets_first(replayed(*chain).snapshot.versions)] == [
        *range(3000, 0, -1)
    ]

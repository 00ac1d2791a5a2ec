"""The SDK executes no data contract rules, and says so to each producer and consumer that they concern."""

from dataclasses import dataclass

import pytest

import kraft
from kraft.schemas.prefix import prefix_of
from kraft.sdk.schemas.api import RegistryApi
from kraft.sdk.schemas.http_transport import HttpTransport
from tests.sdk.schemas.samples import message_class, read, written

RULES = [
    {"name": "hide", "kind": "TRANSFORM", "type": "ENCRYPT", "mode": "WRITEREAD"},
    {"name": "check", "kind": "CONDITION", "type": "CEL", "mode": "WRITE", "expr": "true"},
    {"name": "retired", "kind": "CONDITION", "type": "CEL", "mode": "READ", "disabled": True},
]


@dataclass
class Card:
    number: str


@pytest.mark.cluster
@pytest.mark.kafka(brokers=1)
@pytest.mark.parametrize("form", ["avro", "json_schema", "protobuf"])
async def test_both_sides_warn_once_of_the_rules_that_concern_them(kafka, caplog, form: str) -> None:
    value = message_class("shop.Basket")(cash={"cents": 1}) if form == "protobuf" else Card("4111")
    api = RegistryApi(HttpTransport(kafka.registry_url, None, {}, None, 60))
    await api.configure("cards-value", {"defaultRuleSet": {"domainRules": RULES}})
    serializer = getattr(kraft.SchemaRegistry(kafka.registry_url, timeout=60), form)(type(value))
    assert await read(serializer, await written(serializer, value, "plain")) == value
    assert "rules" not in caplog.text

    data = await written(serializer, value, "cards")
    assert [await read(serializer, data) for _ in range(2)] == [value, value]
    assert caplog.text.count("does not execute: hide (ENCRYPT), check (CEL). Values are sent without") == 1
    assert caplog.text.count("does not execute: hide (ENCRYPT). Values are not decrypted") == 1


async def test_json_is_read_without_the_registry_but_with_a_warning(small, caplog, monkeypatch) -> None:
    monkeypatch.setattr("kraft.sdk.schemas.rules.LOOKUP_TIMEOUT", 0.01)
    serializer = kraft.SchemaRegistry(small.url).json_schema(Card)
    data = await written(serializer, Card("4111"))
    small.scripted.append(None)
    assert [await read(serializer, data) for _ in range(2)] == [Card("4111")] * 2
    assert await read(serializer, prefix_of(2) + data[5:]) == Card("4111")
    assert caplog.text.count("cannot check whether schema") == 1
    assert len(small.requests) <= 2

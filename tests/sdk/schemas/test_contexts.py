"""A registry's ids and subjects are unique only within a context."""

import json
from collections import defaultdict
from dataclasses import make_dataclass

import pytest
from aiohttp import web
from aiohttp.test_utils import RawTestServer

import kraft
from kafkawire.records import DecodedRecord
from kraft.admin.operations.records.decoding.decoders import RecordDecoder
from kraft.admin.operations.records.query import RecordQuery
from kraft.admin.operations.target import REGISTRY_URL, Target
from kraft.schemas.prefix import prefix_of
from tests.sdk.schemas.samples import message_class, read, written

Payment = make_dataclass("Payment", [("payer", str), ("payee", str)])
Swapped = make_dataclass("Payment", [("payee", str), ("payer", str)])


def split(subject: str) -> tuple[str, str]:
    context, _, name = subject.rpartition(":")
    return context, name


class ContextRegistry:
    """Finds ids as Confluent's registry does. Each subject has one version."""

    def __init__(self) -> None:
        self.url = ""
        self.contexts: dict[str, dict[str, dict]] = defaultdict(dict)

    def add(self, subject: str, schema: dict) -> dict:
        context, name = split(subject)
        number = len(self.contexts[context]) + 1
        return self.contexts[context].setdefault(
            name, schema | {"subject": subject, "id": number, "version": 1}
        )

    def _by_id(self, number: int, subject: str) -> dict | None:
        context, name = split(subject)
        named = [] if context else [each[name] for each in self.contexts.values() if name in each]
        return next(
            (each for each in (*named, *self.contexts[context].values()) if each["id"] == number), None
        )

    async def respond(self, request: web.BaseRequest) -> web.Response:
        _, kind, subject, *rest = request.url.parts
        context, name = split(subject)
        if kind == "schemas":
            found = self._by_id(int(rest[0]), request.query.get("subject", ""))
        elif request.method == "POST" and rest:
            schema = await request.json()
            known = all(each["subject"] in self.contexts[context] for each in schema.get("references", ()))
            found = self.add(subject, schema) if known else None
        else:
            found = self.contexts[context].get(name)
        return web.json_response(found or {"error_code": 40403}, status=200 if found else 404)


@pytest.fixture
async def contexts():
    registry = ContextRegistry()
    async with RawTestServer(registry.respond) as server:
        registry.url = f"http://127.0.0.1:{server.port}"
        yield registry


async def read_in(topic: str, serializer, data: bytes):
    return await read(serializer.bind(topic, is_key=False), data)


async def shown(contexts: ContextRegistry, topic: str, data: bytes) -> object:
    """The value as the commands show it."""
    target = Target({"bootstrap.servers": "never-opened:1", REGISTRY_URL: contexts.url}, timeout=60)
    decoder = await RecordDecoder.load(target, RecordQuery(topic))
    (found,) = await decoder.decode([(0, DecodedRecord(0, 0, None, data, []))])
    return json.loads(found.value.text)


async def test_an_id_is_looked_up_in_the_context_of_the_subject(contexts) -> None:
    registry = kraft.SchemaRegistry(contexts.url)
    payment = Payment("ann", "bob")
    other = await written(registry.avro(Swapped), Swapped("bob", "ann"), "other")
    european = registry.avro(Payment, subject=":.eu:payments-value")
    data = await written(european, payment)
    assert data[:5] == other[:5]
    assert await read_in("payments", european, data) == payment
    shared = registry.avro(Payment)
    assert [await read_in(*each) for each in (("other", shared, other), ("payments", shared, data))] == [
        payment
    ] * 2
    assert await shown(contexts, "payments", data) == {"payer": "ann", "payee": "bob"}


@pytest.mark.parametrize("options", [{}, {"subject": ":.eu:t-value"}])
async def test_references_stay_in_the_context_of_their_parent(contexts, options) -> None:
    def add(subject: str, schema: object, *references: str) -> int:
        listed = [{"name": each, "subject": each, "version": 1} for each in references]
        return contexts.add(subject, {"schema": json.dumps(schema), "references": listed})["id"]

    for context, names in (("", ("payee", "payer")), (":.eu:", ("payer", "payee"))):
        add(f"{context}name", {"type": "fixed", "name": "Name", "size": 3 if context else 2})
        fields = [{"name": each, "type": "Name"} for each in names]
        add(f"{context}payment", {"type": "record", "name": "Payment", "fields": fields}, "name")
    data = prefix_of(add(":.eu:t-value", "Payment", "payment")) + b"annbob"
    serializer = kraft.SchemaRegistry(contexts.url).avro(dict[str, bytes], **options)
    assert await read_in("t", serializer, data) == {"payer": b"ann", "payee": b"bob"}


@pytest.mark.cluster
async def test_protobuf_imports_are_registered_and_found_in_the_context(contexts) -> None:
    kind = message_class("shop.Basket")
    contexts.add("shop/money.proto", {"schema": "package shop; message Money {}", "schemaType": "PROTOBUF"})
    serializer = kraft.SchemaRegistry(contexts.url).protobuf(kind, subject=":.eu:t-value")
    data = await written(serializer, kind(cash={"cents": 1}))
    assert list(contexts.contexts[":.eu"]) == ["shop/money.proto", "t-value"]
    assert (await shown(contexts, "t", data))["cash"]["cents"] == "1"


async def test_json_is_not_taken_for_the_avro_of_another_context(contexts) -> None:
    registry = kraft.SchemaRegistry(contexts.url)
    await written(registry.avro(Swapped), Swapped("bob", "ann"))
    data = await written(registry.json_schema(Payment, subject=":.eu:t-value"), Payment("ann", "bob"))
    assert await shown(contexts, "t", data) == {"payer": "ann", "payee": "bob"}

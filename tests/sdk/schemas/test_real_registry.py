"""Apicurio's registry, Confluent's serializers for Python, and Apicurio's Avro serializers for Java."""

import asyncio
import json
import subprocess
from dataclasses import asdict, make_dataclass
from pathlib import Path

import pytest

import kraft
from interop.jvm import SHORT_LIVED, java
from kraft.sdk.schemas.avro_schema import avro_schema
from kraft.sdk.schemas.json_schema import derived_schema
from tests.sdk.schemas.samples import Everything, Order, message_class, read, written
from tests.sdk.servers.apache import fetched

# Confluent's serializers do not retry a registration that collides with another test's.
pytestmark = [pytest.mark.apache, pytest.mark.xdist_group("registry")]

ORDER = Order("ä", 1250)


@pytest.fixture
def registry(registry_url: str) -> kraft.SchemaRegistry:
    return kraft.SchemaRegistry(registry_url, timeout=60)


@pytest.fixture
def theirs(registry_url: str):
    from confluent_kafka.schema_registry import SchemaRegistryClient

    with SchemaRegistryClient({"url": registry_url, "timeout": 60}) as client:
        yield client


@pytest.fixture
def context(name: str):
    from confluent_kafka.serialization import SerializationContext

    return SerializationContext(name, "value")


def versions(form: str) -> list[type]:
    """A type, a compatible successor, and an incompatible successor."""
    if form == "protobuf":
        bodies = ["string id = 1;", "string id = 1; string note = 2;", "int64 id = 1; string note = 2;"]
        return [
            message_class("A", {"a.proto": f'syntax = "proto3"; message A {{{each}}}'}) for each in bodies
        ]
    note = ("note", str, "")
    return [make_dataclass("A", each) for each in ([("id", str)], [("id", str), note], [("id", int), note])]


@pytest.mark.parametrize("form", ["avro", "protobuf", "json_schema"])
async def test_evolution_is_checked_before_anything_is_sent(registry, bootstrap, name, form) -> None:
    first, second, broken = versions(form)
    make = getattr(registry, form)
    key = registry.avro(str)
    async with asyncio.timeout(120), kraft.connect(bootstrap) as k:
        await k.topic(name).create(partitions=1)
        await k.topic(name, key=key, value=make(first, compatibility="BACKWARD")).send(first(id="a"), key="k")
        with pytest.raises(kraft.IncompatibleSchemaError, match=f"{name}-value"):
            await k.topic(name, value=make(broken)).send(broken(id=1))
        topic = k.topic(name, key=key, value=kraft.optional(make(second)))
        await topic.send_many([second(id="b", note="new"), None])
        async with topic.read() as records:
            stored = [await anext(records) for _ in range(3)]
    assert [each.value for each in stored] == [second(id="a"), second(id="b", note="new"), None]
    assert stored[0].key == "k"


@pytest.mark.parametrize("form", ["avro", "protobuf", "json_schema"])
async def test_without_auto_register_the_subject_must_have_the_schema(registry, name, form) -> None:
    kind = versions(form)[0]
    make = getattr(registry, form)
    careful = make(kind, subject=f"{name}/shared", auto_register=False)
    with pytest.raises(kraft.RegistryError, match="does not have this schema"):
        await written(careful, kind(id="a"))
    data = await written(make(kind, subject=f"{name}/shared"), kind(id="a"))
    assert await written(careful, kind(id="a")) == data


@pytest.mark.parametrize(("value", "plain"), [(ORDER, asdict(ORDER)), ("key", "key"), (b"raw", b"raw")])
async def test_avro_agrees_with_confluent(registry, theirs, context, value, plain) -> None:
    from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer

    serializer = registry.avro(type(value))
    ours = await written(serializer, value, context.topic)
    other = AvroSerializer(theirs, json.dumps(avro_schema(type(value))))(plain, context)
    assert ours[5:] == other[5:]
    assert AvroDeserializer(theirs)(ours, context) == plain
    assert await read(serializer, other) == value


async def test_clients_that_start_together_get_the_same_id(registry, name: str) -> None:
    kind = make_dataclass(name, [("id", str)])
    records = await asyncio.gather(*(written(registry.avro(kind), kind("a"), name) for _ in range(3)))
    assert len(set(records)) == 1


async def test_the_references_of_an_avro_writer_are_followed(registry, theirs, name) -> None:
    from confluent_kafka.schema_registry import Schema, SchemaReference

    inner = await written(registry.avro(Order), ORDER, name)
    union = Schema('["null", "Order"]', "AVRO", [SchemaReference("Order", f"{name}-value", 1)])
    data = theirs.register_schema(f"{name}-union", union).to_bytes(5) + b"\2" + inner[5:]
    assert await read(registry.avro(Order), data) == ORDER


async def test_json_agrees_with_confluent(registry, theirs, context) -> None:
    from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer

    ours = await written(registry.json_schema(Order), ORDER, context.topic)
    other = JSONSerializer(json.dumps(derived_schema(Order)), theirs)(asdict(ORDER), context)
    assert JSONDeserializer(None, schema_registry_client=theirs)(ours, context) == asdict(ORDER)
    assert await read(registry.json_schema(Order), other) == ORDER


@pytest.mark.parametrize("path", ["A", "B", "B.D"])
async def test_protobuf_agrees_with_confluent(registry, theirs, context, path: str) -> None:
    from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer

    text = 'syntax = "proto3"; message A {…} message B {… message C {} message D {…}}'
    kind = message_class(path, {"a.proto": text.replace("…", "string id = 1;")})
    ours = await written(registry.protobuf(kind), kind(id="a"))
    other = ProtobufSerializer(kind, theirs)(kind(id="a"), context)
    assert ours[5:] == other[5:]
    assert (
        ProtobufDeserializer(kind)(ours, context)
        == await read(registry.protobuf(kind), other)
        == kind(id="a")
    )


async def test_avro_agrees_with_java(registry, registry_url: str, name: str) -> None:
    value = Everything([ORDER], weights={"a": 0.5}, parent=Everything([]))
    ours = await written(registry.avro(Everything), value)
    program = str(Path(__file__).with_name("AvroEcho.java"))
    arguments = (registry_url.replace("ccompat/v7", "registry/v2"), name, ours.hex())
    command = java(
        await fetched("java-serializers"),
        program,
        *arguments,
        options=[*SHORT_LIVED, "-Dfile.encoding=UTF-8"],
    )
    seen, other = subprocess.check_output(command, timeout=120, encoding="utf-8").splitlines()
    assert json.loads(seen)["orders"] == [asdict(ORDER)]
    assert bytes.fromhex(other)[5:] == ours[5:]
    assert await read(registry.avro(Everything), bytes.fromhex(other)) == value

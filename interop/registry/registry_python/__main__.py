"""Sends each format through a topic that validates schema ids. No two serializers share a cache."""

import argparse
from collections.abc import Callable
from contextlib import closing
from functools import partial
from importlib.metadata import version
from typing import Any

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka import schema_registry as sr
from confluent_kafka.admin import AdminClient
from confluent_kafka.cimpl import NewTopic
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext

from interop.registry.registry_python import samples
from interop.shared.reporting import expect, print_library, refused, run_step

FORMATS = ("AVRO", "PROTOBUF", "JSON")
TIMEOUT = 120


class _Steps:
    def __init__(self, registry: str, bootstrap: str, prefix: str) -> None:
        self._url = registry
        self._kafka: dict[str, Any] = {"bootstrap.servers": bootstrap}
        self._prefix = prefix

    def _client(self, path: str = "") -> Any:
        return sr.SchemaRegistryClient({"url": self._url + path, "timeout": TIMEOUT})

    def _serdes(self, kind: str, settings: dict[str, Any], path: str) -> tuple[Any, Any, Any]:
        """A value, its serializer and its deserializer."""
        writing = self._client(path)
        reading = self._client()
        if kind == "PROTOBUF":
            order = samples.order_class()
            serializer = ProtobufSerializer(order, writing, settings)
            return order(**samples.ORDER), serializer, ProtobufDeserializer(order, None, reading)
        subject = f"{self._prefix}-{kind}-customer{path}"
        writing.register_schema(subject, sr.Schema(samples.CUSTOMERS[kind], kind))
        references = [sr.SchemaReference(samples.CUSTOMER_NAMES[kind], subject, 1)]
        schema = sr.Schema(samples.ORDERS[kind], kind, references)
        if kind == "AVRO":
            return samples.ORDER, AvroSerializer(writing, schema, conf=settings), AvroDeserializer(reading)
        deserializer = JSONDeserializer(None, schema_registry_client=reading)
        return samples.ORDER, JSONSerializer(schema, writing, conf=settings), deserializer

    def _round_trip(self, kind: str, name: str, settings: dict[str, Any], path: str = "") -> Any:
        """Returns the consumed record."""
        value, serialize, deserialize = self._serdes(kind, settings, path)
        topic = f"{self._prefix}-{name}"
        headers: list[Any] = []
        sent: list[Any] = []
        data = serialize(value, SerializationContext(topic, MessageField.VALUE, headers))
        producer = Producer(self._kafka)
        producer.produce(topic, data, headers=headers, on_delivery=lambda *result: sent.append(result))
        producer.flush(TIMEOUT)
        expect("errors", [error for error, _ in sent], [None])
        with closing(Consumer({**self._kafka, "group.id": topic, "enable.auto.commit": False})) as consumer:
            consumer.assign([TopicPartition(topic, 0, sent[0][1].offset())])
            (record,) = consumer.consume(1, TIMEOUT)
        context = SerializationContext(topic, MessageField.VALUE, record.headers())
        expect(kind, deserialize(record.value(), context), value)
        return record

    def first_record(self, kind: str, name: str, path: str = "") -> None:
        topic = NewTopic(f"{self._prefix}-{name}", 1, config={"confluent.value.schema.validation": "true"})
        admin = AdminClient(self._kafka)
        admin.create_topics([topic])[topic.topic].result()
        self._round_trip(kind, name, {}, path)

    def guid(self) -> None:
        for kind in FORMATS:
            record = self._round_trip(kind, kind, {"schema.id.serializer": sr.header_schema_id_serializer})
            expect("headers", list(dict(record.headers())), ["__value_schema_id"])

    def look_up(self) -> None:
        for kind in FORMATS:
            for key in ("normalize.schemas", "use.latest.version"):
                self._round_trip(kind, kind, {"auto.register.schemas": False, key: True})

    def compatibility(self) -> None:
        client = self._client()
        subject = f"{self._prefix}-levels"
        old, new = (sr.Schema(samples.record("Level", height=kind)) for kind in ("long", "int"))
        client.register_schema(subject, old)
        expect("verdict", client.test_compatibility(subject, new), False)
        _expect_error(40901, lambda: client.register_schema(subject, new))
        client.set_compatibility(subject, "FORWARD")
        expect("level", client.get_compatibility(subject), "FORWARD")
        client.register_schema(subject, new)
        expect("versions", client.get_versions(subject), [1, 2])

    def delete(self) -> None:
        client = self._client()
        subject = self._prefix
        schema = sr.Schema(samples.record(self._prefix))
        schema_id = client.register_schema(subject, schema)
        expect("versions", client.delete_subject(subject), [1])
        _expect_error(40401, lambda: client.get_versions(subject))
        expect("type", self._client().get_schema(schema_id).schema_type, "AVRO")
        client.delete_version(subject, 1, permanent=True)
        _expect_error(40403, lambda: self._client().get_schema(schema_id))

    def context(self) -> None:
        """Only the producer knows the context."""
        self.first_record("AVRO", "context", f"/contexts/.{self._prefix}")


def _expect_error(code: int, call: Callable[[], object]) -> None:
    try:
        call()
    except sr.SchemaRegistryError as error:
        expect("error code", error.error_code, code)
    else:
        raise refused("the request")


def main() -> None:
    """Run all steps."""
    parser = argparse.ArgumentParser()
    for name in ("--registry", "--bootstrap", "--prefix"):
        parser.add_argument(name, required=True)
    steps = _Steps(**vars(parser.parse_args()))
    print_library("confluent-kafka", version("confluent-kafka"))
    for kind in FORMATS:
        run_step(kind.lower(), partial(steps.first_record, kind, kind), lambda _: None)
    for step in (steps.guid, steps.look_up, steps.compatibility, steps.delete, steps.context):
        run_step(step.__name__, step, lambda _: None)


if __name__ == "__main__":
    main()

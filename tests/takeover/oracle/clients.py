"""Produces and consumes with librdkafka, which knows nothing of this project. All functions block."""

import hashlib
from collections.abc import Iterable, Mapping
from typing import Any, NamedTuple

from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition

from tests.takeover.oracle.settings import LONGEST
from tests.waiting import PATIENCE, eventually

Partition = tuple[str, int]


class Record(NamedTuple):
    """The arguments of `Producer.produce`. A `timestamp` of 0 means the present."""

    topic: str
    partition: int
    key: bytes | None
    value: bytes | None
    headers: tuple[tuple[str, bytes | None], ...] = ()
    timestamp: int = 0


def client_settings(bootstrap: str, further: Mapping[str, object]) -> dict[str, Any]:
    return {"bootstrap.servers": bootstrap, "log_level": 0, "reconnect.backoff.max.ms": 500, **further}


def new_producer(bootstrap: str, settings: Mapping[str, object]) -> Producer:
    producer = Producer(client_settings(bootstrap, settings))
    producer.list_topics(timeout=PATIENCE)  # without a connection, a timer would delay the producer's id
    return producer


def transactional_producer(
    bootstrap: str, name: str, settings: Mapping[str, object] | None = None
) -> Producer:
    """A producer whose transactions outlast the trial. Aborts the open transaction of its predecessor."""
    own = {
        "transactional.id": name,
        "transaction.timeout.ms": LONGEST - 1000,  # librdkafka adds 100
        # By default this follows the transaction's timeout, which overflows librdkafka's deadlines.
        "socket.timeout.ms": 60_000,
    }
    producer = new_producer(bootstrap, {**own, **(settings or {})})
    producer.init_transactions(PATIENCE)
    return producer


def send(producer: Producer, records: Iterable[Record]) -> None:
    """Send records, and demand an acknowledgement of each."""
    outcomes: list[KafkaError | None] = []
    for record in records:
        arguments = record._asdict() | {"headers": list(record.headers)}
        producer.produce(**arguments, on_delivery=lambda error, _: outcomes.append(error))
    assert producer.flush(PATIENCE) == 0, "records stay unacknowledged"
    assert not any(outcomes), f"a record was refused: {next(filter(None, outcomes))}"


def read(bootstrap: str, starts: Mapping[Partition, int], isolation: str) -> dict[Partition, list[list[Any]]]:
    """The records from `starts` on. Each has its offset, epoch, time, key, value and headers, as JSON."""
    settings = {
        "group.id": "unused",
        "enable.auto.commit": False,
        "auto.offset.reset": "error",
        "enable.partition.eof": True,
        "isolation.level": isolation,
        "check.crcs": True,
        "fetch.wait.max.ms": 50,
    }
    found: dict[Partition, list[list[Any]]] = {each: [] for each in starts}
    unfinished = set(starts)

    def take_more() -> set[Partition]:
        for each in consumer.consume(10_000, 0.1):
            partition = each.topic(), each.partition()
            if each.error() is None:
                headers = [[name, _text(value)] for name, value in each.headers() or ()]
                content = _text(each.key()), _text(each.value()), headers
                found[partition].append([each.offset(), each.leader_epoch(), *each.timestamp(), *content])
            else:
                assert each.error().code() == KafkaError._PARTITION_EOF, f"{partition}: {each.error()}"
                unfinished.discard(partition)
        return unfinished

    with Consumer(client_settings(bootstrap, settings)) as consumer:
        consumer.assign([TopicPartition(*partition, offset) for partition, offset in starts.items()])
        eventually(take_more, lambda left: not left)
    return found


def _text(data: bytes | None) -> str | None:
    """Short data as it is, and long data as a digest."""
    if data is None:
        return None
    return data.decode() if len(data) <= 24 else f"{len(data)} bytes {hashlib.sha256(data).hexdigest()[:12]}"

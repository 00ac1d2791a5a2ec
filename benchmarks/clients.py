"""confluent-kafka clients as the benchmarks use them. Everything here blocks: call it in a thread."""

import contextlib
import time
from typing import NamedTuple

from confluent_kafka import (
    OFFSET_BEGINNING,
    Consumer,
    KafkaError,
    KafkaException,
    Message,
    Producer,
    TopicPartition,
)
from confluent_kafka.admin import AdminClient
from confluent_kafka.cimpl import NewTopic

TIMEOUT = 120.0
"""Seconds after which a client gives up and the benchmark fails."""
FIRST_RECORD_TIMEOUT = 30.0


SESSION_TIMEOUT = 6.0
"""Session timeout of group members, in seconds."""

Setting = str | int | float | bool

FAST_READER: dict[str, Setting] = {
    "group.id": "benchmark",
    "enable.auto.commit": False,
    "queued.min.messages": 1_000_000,
    "queued.max.messages.kbytes": 1_000_000,
    "fetch.message.max.bytes": 10_000_000,
}
"""With the defaults, a consumer pauses between fetches and becomes the bottleneck."""


class Load(NamedTuple):
    """A record count and a value size in bytes."""

    records: int
    size: int

    @property
    def gigabytes(self) -> float:
        """10⁹ bytes of values."""
        return self.records * self.size / 1e9


class ClientFailedError(Exception):
    """A client failed, so the measurement is invalid."""


def quiet(bootstrap: str) -> dict[str, Setting]:
    """Settings for all clients: the bootstrap servers, and no logging of lost connections."""
    return {"bootstrap.servers": bootstrap, "log_level": 0}


def member_settings(bootstrap: str) -> dict[str, Setting]:
    """Settings for a group member that reads from the beginning and commits nothing."""
    return {
        **quiet(bootstrap),
        "group.id": "members",
        "auto.offset.reset": "earliest",
        "enable.auto.commit": False,
        "session.timeout.ms": round(SESSION_TIMEOUT * 1000),
        "heartbeat.interval.ms": 100,
    }


def create_topic(
    bootstrap: str, name: str, partitions: int = 1, replicas: int = 1, config: dict[str, str] | None = None
) -> None:
    """Create a topic and wait until the metadata shows all its leaders."""
    admin = AdminClient(quiet(bootstrap))
    new = NewTopic(name, partitions, replicas, config=config or {})
    admin.create_topics([new])[name].result(timeout=TIMEOUT)
    deadline = time.monotonic() + TIMEOUT
    while time.monotonic() < deadline:
        found = admin.list_topics(name, timeout=5).topics[name].partitions
        if len(found) == partitions and all(partition.leader >= 0 for partition in found.values()):
            return
        time.sleep(0.02)
    raise ClientFailedError(f"{name} has no leaders")


def produce(bootstrap: str, topic: str, load: Load, partitions: int = 1, /, **settings: Setting) -> float:
    """Produce to the first `partitions` in turn, and return the seconds until the last acknowledgement."""
    producer = Producer(
        {
            **quiet(bootstrap),
            "acks": "all",
            "linger.ms": 5,
            "queue.buffering.max.messages": 500_000,
            "delivery.report.only.error": True,
            **{name.replace("_", "."): value for name, value in settings.items()},
        }
    )
    failures: list[KafkaError] = []

    def reported(error: KafkaError | None, _message: Message) -> None:
        if error is not None:
            failures.append(error)

    value = bytes(range(256)) * (load.size // 256 + 1)
    value = value[: load.size]
    deadline = time.monotonic() + TIMEOUT
    started = time.perf_counter()
    for number in range(load.records):
        while True:
            try:
                producer.produce(topic, value, partition=number % partitions, on_delivery=reported)
                break
            except BufferError:
                producer.poll(0.01)
                if time.monotonic() > deadline:
                    raise ClientFailedError("producing took too long") from None
    left = producer.flush(max(1.0, deadline - time.monotonic()))
    seconds = time.perf_counter() - started
    if left or failures:
        raise ClientFailedError(f"{left} records unacknowledged, {len(failures)} refused {failures[:1]}")
    return seconds


def consume(bootstrap: str, topic: str, count: int, **settings: Setting) -> float:
    """Read `count` records of partition 0 from the beginning and return the seconds it took."""
    changed = {name.replace("_", "."): value for name, value in settings.items()}
    consumer = Consumer({**quiet(bootstrap), **FAST_READER, **changed})
    try:
        consumer.assign([TopicPartition(topic, 0, OFFSET_BEGINNING)])
        deadline = time.monotonic() + TIMEOUT
        started = time.perf_counter()
        seen = 0
        while seen < count:
            for message in consumer.consume(10_000, timeout=1.0):
                error = message.error()
                if error is not None:
                    raise KafkaException(error)
                seen += 1
            if time.monotonic() > deadline:
                raise ClientFailedError(f"only {seen} of {count} records arrived")
        return time.perf_counter() - started
    finally:
        consumer.close()


def require_stored(bootstrap: str, topic: str, partitions: int, sent: int) -> None:
    """Raise ClientFailedError unless the topic's partitions have `sent` records in all."""
    with contextlib.closing(Consumer({**quiet(bootstrap), "group.id": topic})) as consumer:
        ends = [
            consumer.get_watermark_offsets(TopicPartition(topic, index), TIMEOUT)[1]
            for index in range(partitions)
        ]
    if sum(ends) != sent:
        raise ClientFailedError(f"{sum(ends)} of {sent} records were stored")


def first_record(bootstrap: str, replicas: int) -> None:
    """Create a topic and produce one record to it."""
    admin = AdminClient(quiet(bootstrap))
    deadline = time.monotonic() + FIRST_RECORD_TIMEOUT
    while True:
        try:
            admin.create_topics([NewTopic("first", 1, replicas)])["first"].result(
                timeout=FIRST_RECORD_TIMEOUT
            )
            break
        except KafkaException:
            # One broker may be ready before the other brokers that it lists.
            if time.monotonic() > deadline:
                raise
            time.sleep(0.02)
    acknowledged: list[KafkaError | None] = []

    def reported(error: KafkaError | None, _message: Message) -> None:
        acknowledged.append(error)

    producer = Producer({**quiet(bootstrap), "acks": "all", "linger.ms": 0})
    producer.produce("first", b"value", on_delivery=reported)
    producer.flush(FIRST_RECORD_TIMEOUT)
    if acknowledged != [None]:
        raise ClientFailedError(f"the first record: {acknowledged}")

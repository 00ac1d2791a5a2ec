"""confluent-kafka's ShareConsumers on one partition. Everything here blocks: call it in a thread.

The partition never runs empty, so no acknowledgement stands behind a waiting fetch. Apache Kafka reads
the header of every batch within `fetch.max.bytes`, however few records it hands out. The consumers therefore
ask for little more than their records need.
"""

import contextlib
import time
from collections.abc import Iterator, Mapping, Set
from concurrent.futures import ThreadPoolExecutor
from typing import NamedTuple

from confluent_kafka import KafkaException, ShareConsumer, TopicPartition
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource

from benchmarks import clients
from benchmarks.clients import TIMEOUT, ClientFailedError, Load

VALUE_BYTES = 100
_FEWEST_BYTES = 1000
"""The lowest `message.max.bytes` of librdkafka, which `fetch.max.bytes` must reach."""
_SPARE_FETCHES = 3
"""Fetches of each member for which records are left after a turn."""


class Shape(NamedTuple):
    """The members, the records of a fetch and of a stored batch, and the records of a full turn."""

    members: int
    fetch: int
    batch: int
    turn: int


class _Member:
    """A consumer in the implicit mode: each fetch accepts the records of the fetch before it."""

    def __init__(self, consumer: ShareConsumer) -> None:
        self.taken = 0
        self.confirmed = 0
        self._consumer = consumer
        consumer.set_acknowledgement_commit_callback(self._count)

    def _count(self, offsets: Mapping[TopicPartition, Set[int]], error: KafkaException | None) -> None:
        if error is None:
            self.confirmed += sum(map(len, offsets.values()))

    def work(self, count: int) -> None:
        """Take at least `count` records, and wait until the broker has confirmed their acceptance."""
        goal = self.taken + count
        deadline = time.monotonic() + TIMEOUT
        while self.taken < goal:
            messages = self._consumer.poll(1.0)
            if messages and (error := messages[0].error()) is not None:
                raise KafkaException(error)
            self.taken += len(messages)
            if time.monotonic() > deadline:
                raise ClientFailedError(f"{goal - self.taken} records did not arrive")
        self._consumer.commit_sync(TIMEOUT)
        if self.confirmed != self.taken:
            raise ClientFailedError(f"{self.confirmed} of {self.taken} acceptances were confirmed")


class ShareGroup:
    """The members of a share group that has its topic's name."""

    def __init__(self, bootstrap: str, topic: str, shape: Shape, members: list[_Member]) -> None:
        self._bootstrap = bootstrap
        self._topic = topic
        self._shape = shape
        self._members = members
        self._produced = 0

    @property
    def _confirmed(self) -> int:
        return sum(each.confirmed for each in self._members)

    def fill(self, count: int) -> None:
        """Produce the records for `work(count)`."""
        shape = self._shape
        wanted = self._confirmed + count + _SPARE_FETCHES * shape.members * (shape.fetch + shape.batch)
        load = Load(max(0, wanted - self._produced), VALUE_BYTES)
        clients.produce(self._bootstrap, self._topic, load, batch_num_messages=shape.batch)
        self._produced += load.records

    def work(self, count: int) -> int:
        """Let the members accept equal parts of at least `count` records. Returns the exact number."""
        before = self._confirmed
        part = max(1, count // len(self._members))
        with ThreadPoolExecutor(len(self._members)) as threads:
            list(threads.map(lambda member: member.work(part), self._members))
        return self._confirmed - before


@contextlib.contextmanager
def share_group(bootstrap: str, topic: str, shape: Shape) -> Iterator[ShareGroup]:
    """Create a topic and its group. The members have their partition after their first `work`."""
    clients.create_topic(bootstrap, topic)
    admin = AdminClient(clients.quiet(bootstrap))
    start = ConfigEntry("share.auto.offset.reset", "earliest", incremental_operation=AlterConfigOpType.SET)
    group = ConfigResource(ConfigResource.Type.GROUP, topic, incremental_configs=[start])
    admin.incremental_alter_configs([group])[group].result(TIMEOUT)
    settings = {
        **clients.quiet(bootstrap),
        "group.id": topic,
        "max.poll.records": shape.fetch,
        "fetch.max.bytes": max(_FEWEST_BYTES, 2 * shape.fetch * VALUE_BYTES),
        "message.max.bytes": _FEWEST_BYTES,
    }
    with contextlib.ExitStack() as stack:
        consumers = [stack.enter_context(ShareConsumer(settings)) for _ in range(shape.members)]
        for each in consumers:
            each.subscribe([topic])
        yield ShareGroup(bootstrap, topic, shape, [_Member(each) for each in consumers])

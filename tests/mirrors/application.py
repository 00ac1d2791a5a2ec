"""The clients of an application that moves between clusters, on confluent-kafka."""

import asyncio
from contextlib import closing, contextmanager
from itertools import count

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition

from tests.waiting import PATIENCE, equal_to, until

TOPIC = "orders"
PARTITIONS = 3
OUTLASTING_MS = 600_000
"""Transactions and members outlast any restart of a broker."""


def settings(bootstrap):
    return {"bootstrap.servers": bootstrap, "reconnect.backoff.max.ms": 500, "log_level": 0}


class Writer:
    """A transactional producer. `committed` has each record's partition, offset and value."""

    def __init__(self):
        self.committed = []
        self._numbers = count()
        self._reports = []
        self._producer = None

    async def connect(self, bootstrap):
        own = {"transactional.id": "shop", "transaction.timeout.ms": OUTLASTING_MS, "compression.type": "lz4"}
        self._producer = Producer(settings(bootstrap) | own)
        await asyncio.to_thread(self._producer.init_transactions, PATIENCE)

    def close(self):
        self._producer = None

    def send(self):
        """Queue ten records for each partition."""
        reports = self._reports
        for index in list(range(PARTITIONS)) * 10:
            value = b"order %50d" % next(self._numbers)
            self._producer.produce(
                TOPIC,
                value,
                partition=index,
                on_delivery=lambda error, message: reports.append((error, message)),
            )

    async def begin(self):
        """Open a transaction in each partition."""
        self._reports = []
        self._producer.begin_transaction()
        self.send()
        assert not await asyncio.to_thread(self._producer.flush, PATIENCE)

    async def commit(self):
        await asyncio.to_thread(self._producer.commit_transaction, PATIENCE)
        self.committed += [_record(message) for _, message in self._reports]

    async def write(self):
        """Abort one transaction, and commit another."""
        await self.begin()
        await asyncio.to_thread(self._producer.abort_transaction, PATIENCE)
        await self.begin()
        await self.commit()


class Reader:
    """A consumer that stores its own offsets and leader epochs. `seen` is like `Writer.committed`."""

    def __init__(self, group_id):
        self.seen = []
        self._group_id = group_id
        self._positions = [TopicPartition(TOPIC, index, 0) for index in range(PARTITIONS)]
        self._consumer = None

    @contextmanager
    def connected(self, bootstrap):
        own = {
            "group.id": self._group_id,
            "isolation.level": "read_committed",
            "enable.auto.commit": False,
            "auto.offset.reset": "earliest",
            "check.crcs": True,
            "session.timeout.ms": OUTLASTING_MS,
            "max.poll.interval.ms": OUTLASTING_MS,
        }
        with closing(Consumer(settings(bootstrap) | own)) as self._consumer:
            self._resume()
            yield

    def _resume(self):
        self._consumer.assign(self._positions)

    async def read_up_to(self, total):
        """Read until `seen` has so many records."""

        def poll():
            while len(self.seen) < total:
                message = self._consumer.poll(0)
                if message is None:
                    break
                if message.error():
                    raise KafkaException(message.error())
                self.seen.append(_record(message))
                self._positions[message.partition()] = TopicPartition(
                    TOPIC, message.partition(), message.offset() + 1, leader_epoch=message.leader_epoch()
                )
            return len(self.seen)

        await until(poll, equal_to(total), despite=(KafkaException,))


class Member(Reader):
    """The member of a group. It resumes at the group's committed offsets."""

    def _resume(self):
        self._consumer.subscribe([TOPIC])

    async def read_up_to(self, total):
        await super().read_up_to(total)
        await until(
            lambda: asyncio.to_thread(self._consumer.commit, offsets=self._positions, asynchronous=False),
            lambda results: not any(result.error for result in results),
            despite=(KafkaException,),
        )


def _record(message):
    return message.partition(), message.offset(), message.value()

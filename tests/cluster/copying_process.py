"""Copies a whole topic in transactions. The copy test kills this process.

`copying_process.py BOOTSTRAP SOURCE TARGET NAME RECORDS`. Before each transaction the process prints "ready"
and waits for a line; afterwards it prints "copied N". It exits with status 0 once the group has committed
RECORDS offsets. On any error it exits with status 3, and the next process resumes from the last committed
transaction.

librdkafka 2.16 may hang in `send_offsets_to_transaction` if the group coordinator dies during the call. A
transaction longer than STUCK_AFTER therefore also ends the process.
"""

import os
import sys
import threading
from typing import Any

from confluent_kafka import Consumer, KafkaException, Message, Producer, TopicPartition

BATCH = 750
TIMEOUT = 30.0
TRANSACTION_TIMEOUT_MS = 10_000
STUCK_AFTER = 6.0
PARTITIONS = 3


class Copier:
    """A read_committed member of the group `copiers`, with one transactional id."""

    def __init__(self, bootstrap: str, source: str, target: str, name: str) -> None:
        self._source = source
        self._target = target
        self._read: list[Message] = []
        quiet = {"bootstrap.servers": bootstrap, "log_level": 0}
        self._producer = Producer(
            {
                **quiet,
                "transactional.id": f"{source}-{name}",
                "transaction.timeout.ms": TRANSACTION_TIMEOUT_MS,
                "linger.ms": 1,
            }
        )
        self._consumer = Consumer(
            {
                **quiet,
                "group.id": f"{source}-copiers",
                # A process that is killed comes back as the same member: the others keep their partitions.
                "group.instance.id": name,
                "session.timeout.ms": 6000,
                "heartbeat.interval.ms": 500,
                "isolation.level": "read_committed",
                "auto.offset.reset": "earliest",
                "enable.auto.commit": False,
            }
        )

    def run(self, records: int) -> None:
        """Raises KafkaException when anything fails."""
        self._producer.init_transactions(TIMEOUT)
        self._consumer.subscribe([self._source], on_revoke=self._forget, on_lost=self._forget)
        while True:
            self._collect()
            if self._read:
                say("ready")
                sys.stdin.readline()
                watchdog = threading.Timer(STUCK_AFTER, give_up, ["stuck"])
                watchdog.start()
                self._copy()
                watchdog.cancel()
            elif self._committed() >= records:
                return

    def _forget(self, _consumer: Any, _partitions: Any) -> None:
        # The new owners of revoked partitions read these records again.
        self._read.clear()

    def _collect(self) -> None:
        self._read.clear()
        while len(self._read) < BATCH:
            message = self._consumer.poll(0.3)
            if message is None:
                return
            if message.error() is None:
                self._read.append(message)

    def _copy(self) -> None:
        positions: dict[int, int] = {}
        self._producer.begin_transaction()
        for message in self._read:
            partition = message.partition()
            offset = message.offset()
            assert partition is not None
            assert offset is not None
            positions[partition] = offset + 1
            self._producer.produce(self._target, message.value(), message.key(), partition)
        self._producer.send_offsets_to_transaction(
            [TopicPartition(self._source, partition, offset) for partition, offset in positions.items()],
            self._consumer.consumer_group_metadata(),
            TIMEOUT,
        )
        self._producer.commit_transaction(TIMEOUT)
        say(f"copied {len(self._read)}")

    def _committed(self) -> int:
        every = [TopicPartition(self._source, partition) for partition in range(PARTITIONS)]
        return sum(max(found.offset, 0) for found in self._consumer.committed(every, TIMEOUT))


def give_up(reason: object) -> None:
    """End at once."""
    say(f"failed {reason}")
    os._exit(3)


def say(line: str) -> None:
    """Print a line for the test."""
    print(line, flush=True)


if __name__ == "__main__":
    *names, count = sys.argv[1:]
    try:
        Copier(*names).run(int(count))
    except KafkaException as failure:
        give_up(failure)
    os._exit(0)
